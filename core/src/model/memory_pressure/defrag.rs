//! The settings for active defragmentation, the first remedy for memory pressure.

use crate::model::ids::Version;

/// Setting that enables active defragmentation. Builds that use the system's allocator, such as Debian's, reject
/// it, and do not start with it in their configuration file.
pub const ACTIVE_DEFRAG: &str = "activedefrag";

/// Earlier versions can crash while defragmenting if a client uses `EVAL` with more than 500 different scripts
/// (valkey-io/valkey#1310).
pub const DEFRAG_SINCE: Version = Version::new(8, 0, 2);

/// The settings that determine when and how fast a node defragments, in the order of [`defrag_settings`].
pub const DEFRAG_SETTINGS: [&str; 5] = [
    "active-defrag-ignore-bytes",
    "active-defrag-threshold-lower",
    "active-defrag-threshold-upper",
    "active-defrag-cycle-min",
    "active-defrag-cycle-max",
];

/// Returns the values of [`DEFRAG_SETTINGS`] for a memory limit in bytes.
///
/// Defragmentation starts once 1/32 of the limit and 5% of the allocated memory are wasted, with 5% of a CPU, and
/// uses half a CPU from 20%. With Valkey's defaults, a 256Mi cache whose values grew peaked at 307 MiB, and with
/// these at 216 MiB (measured on Valkey 9.1.0).
pub fn defrag_settings(limit: u64) -> impl Iterator<Item = (&'static str, u64)> {
    DEFRAG_SETTINGS.into_iter().zip([(limit / 32).max(1), 5, 20, 5, 50])
}

/// Returns how long defragmentation gets before a member with this memory limit in bytes is replaced, in
/// milliseconds. Most pages only become free near the end of a pass over all keys.
pub fn defrag_time_ms(limit: u64) -> i64 {
    const BASE_MS: i64 = 30_000;
    const MS_PER_MIB: i64 = 20;
    BASE_MS + (limit >> 20).cast_signed() * MS_PER_MIB
}
