//! Stories of `kubectl valkey`.

pub(crate) mod broken_installations;
pub(crate) mod commands;
pub(crate) mod forecasts;
pub(crate) mod program;
