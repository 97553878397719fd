//! Scenarios that replace members: image and template changes, drains and taints.

pub(crate) mod canary;
pub(crate) mod drain;
pub(crate) mod eviction;
pub(crate) mod last_copy;
pub(crate) mod pod_template;
pub(crate) mod required_spread;
pub(crate) mod stopped_changes;
pub(crate) mod taints;
pub(crate) mod valkey_upgrade;
pub(crate) mod worker_replacement;
