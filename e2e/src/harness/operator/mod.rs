//! The operator under test: installed, as a process, or of an earlier release.

pub(crate) mod operator_install;
pub(crate) mod operator_metrics;
pub(crate) mod operator_process;
pub(crate) mod operator_usage;
pub(crate) mod previous_release;
