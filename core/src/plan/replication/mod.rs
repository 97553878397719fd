//! Rules about copying the data of a shard: when a primary may fork, and what happens to a copy
//! that cannot catch up.

pub(crate) mod full_sync;
pub(crate) mod stale;
