//! Small helpers that are not specific to Valkey or Kubernetes.

pub mod clock;
pub mod mutex;
pub(crate) mod parallel;
pub(crate) mod ticks;
