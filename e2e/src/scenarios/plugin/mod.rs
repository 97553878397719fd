//! Scenarios for `kubectl valkey`.

pub(crate) mod broken_installations;
pub(crate) mod diagnosis;
pub(crate) mod forecasts;
pub(crate) mod plugin_commands;
pub(crate) mod program;
pub(crate) mod unusable_clusters;
