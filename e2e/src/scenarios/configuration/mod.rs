//! Scenarios for live configuration changes and invalid specs.

pub(crate) mod alerts;
pub(crate) mod default_deny;
pub(crate) mod exporter;
pub(crate) mod incidents;
pub(crate) mod invalid_spec;
pub(crate) mod live_settings;
pub(crate) mod manual;
pub(crate) mod network_policy;
mod outsider;
pub(crate) mod password_rotation;
pub(crate) mod users;
pub(crate) mod valkey_io_manifests;
