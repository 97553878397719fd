//! Scenarios for TLS, turning it on and off, and hostname verification.

pub(crate) mod client_libraries;
pub(crate) mod encryption;
pub(crate) mod host_names;
pub(crate) mod tls_on_and_off;
