//! Rules for replicating a shard's data: when a primary may fork, and what happens to a replica that cannot
//! catch up or that differs.

pub(crate) mod copy_comparison;
pub(crate) mod full_sync;
pub(crate) mod stale;
