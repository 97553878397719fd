//! Certificate validation, and the Secret that nodes load their certificates from.

pub mod any_certificate;
pub mod certificates;
pub mod external_server;
pub mod secret;
