//! Rules that apply the spec's objects, settings, users, certificates and function libraries.

pub mod certificates;
pub(crate) mod functions;
pub(crate) mod generated_secrets;
pub(crate) mod memory_pressure;
pub(crate) mod objects;
mod password_rotation;
pub(crate) mod settings;
pub mod tls_mode;
pub mod users;
