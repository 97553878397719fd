//! Rules that create, replace, label and remove the members of a shard.

pub mod finished_pods;
pub(crate) mod given_up;
pub(crate) mod lagging;
pub(crate) mod memory_loans;
pub(crate) mod missing;
pub(crate) mod new_member;
pub(crate) mod obsolete;
pub(crate) mod pod_labels;
pub(crate) mod podless;
pub mod prestart;
pub mod readiness_gate;
pub(crate) mod removal_order;
pub mod resize;
pub mod surplus;
pub(crate) mod terminating;
pub mod unreachable;
pub(crate) mod upgrade_and_drain;
