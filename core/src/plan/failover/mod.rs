//! Rules for the primary of a shard: it is dead, it has no Pod, or another member should lead.

pub(crate) mod fences;
pub(crate) mod forced_failover;
pub(crate) mod lost_shard;
pub(crate) mod minority;
pub(crate) mod podless_primary;
pub mod requested_hand_over;
pub(crate) mod spread_primaries;
