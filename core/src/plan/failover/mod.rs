//! Rules for a primary that is dead, has no Pod, or should hand over to another member.

pub(crate) mod busy_primary;
pub(crate) mod fences;
pub(crate) mod forced_failover;
pub(crate) mod hold_writes;
pub(crate) mod in_sync;
pub(crate) mod lost_shard;
pub(crate) mod minority;
pub(crate) mod outnumbered_primary;
pub(crate) mod ping_interval;
pub(crate) mod podless_primary;
pub mod requested_hand_over;
pub(crate) mod spread_primaries;
