//! Rules that apply the spec's objects, settings, users, certificates and function libraries.

pub(crate) mod announcements;
pub mod certificates;
pub(crate) mod connections;
pub(crate) mod functions;
pub(crate) mod node_services;
pub(crate) mod objects;
mod password_rotation;
pub(crate) mod routes;
pub(crate) mod settings;
pub mod tls_mode;
pub mod users;
