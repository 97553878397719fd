//! Scenarios that change the number of shards or replicas.

pub(crate) mod autoscaler;
pub(crate) mod migration_interrupted;
pub(crate) mod purge_keys;
pub(crate) mod scale_in_insufficient_memory;
pub(crate) mod scale_large_data;
pub(crate) mod scale_replicas;
pub(crate) mod scale_shards;
pub(crate) mod scale_under_load;
pub(crate) mod scale_with_failed_shard;
pub(crate) mod stuck_slot;
