//! Decides how many snapshots a Pod transfers at once, from its resources.

use valkey_cluster_core::resources::pod::transfer::{DEFAULT_STREAMS, MEMORY_PER_STREAM};

/// The most streams in any Pod. At 200 MB/s each, they fill a 100 Gbit/s link.
pub(crate) const MAX_STREAMS: u64 = 64;
/// The memory that a backup or verification needs apart from its streams, in bytes.
const COPY_RESERVE: u64 = 64 << 20;
/// The memory for a backup stream with a single upload in flight, in bytes.
const MIN_COPY_STREAM_BYTES: u64 = 24 << 20;
/// The memory that a load needs apart from its streams, in bytes.
const LOAD_RESERVE: u64 = 256 << 20;
/// The memory for one stream of a load, apart from its largest value, in bytes.
const LOAD_STREAM_BYTES: u64 = 96 << 20;
/// The number of streams that fit into [`LOAD_RESERVE`], if their values total at most [`RESERVE_VALUE_BYTES`].
const RESERVE_STREAMS: u64 = 4;
const RESERVE_VALUE_BYTES: u64 = 64 << 20;
/// The memory for one part in flight, in bytes. It can use twice its size during compression or download.
const PART_IN_FLIGHT_BYTES: u64 = 16 << 20;
/// Four parts in flight sustain 300 MB/s per shard at a storage latency of 100 ms.
const MAX_PARTS_IN_FLIGHT: u64 = 4;

/// What a transfer Pod's resources allow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    /// The memory limit in bytes; 0 if it is unknown.
    pub(crate) memory_limit: u64,
    /// The most streams, whatever the memory.
    pub(crate) max_streams: u64,
}

/// How a transfer reads or writes its snapshots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Streams {
    /// The number of concurrent snapshots.
    pub(crate) count: usize,
    /// The number of concurrent part uploads or downloads per snapshot.
    pub(crate) parts_in_flight: u64,
}

impl Capacity {
    /// Returns the streams for backing up or verifying this many snapshots.
    pub(crate) fn for_copying(self, snapshots: usize) -> Streams {
        let slow_streams = match self.memory_limit {
            0 => DEFAULT_STREAMS,
            limit => DEFAULT_STREAMS.min(limit.saturating_sub(COPY_RESERVE) / MIN_COPY_STREAM_BYTES),
        };
        let count = (self.memory_limit / MEMORY_PER_STREAM).max(slow_streams).min(self.max_streams);
        self.for_copying_all(snapshots.min(usize::try_from(count).unwrap_or(1)))
    }

    /// Returns the streams for backing up this many snapshots at once.
    pub(crate) fn for_copying_all(self, snapshots: usize) -> Streams {
        Streams::sharing(self.memory_limit.saturating_sub(COPY_RESERVE), snapshots as u64)
    }

    /// Returns the streams for loading snapshots whose largest values have these sizes in bytes. Each stream buffers a
    /// whole value, so there must be room for the largest ones to coincide.
    pub(crate) fn for_loading(self, mut largest_values: Vec<u64>) -> Streams {
        largest_values.sort_unstable_by(|a, b| b.cmp(a));
        let spare_bytes = self.memory_limit.saturating_sub(LOAD_RESERVE);
        let (mut count, mut value_bytes) = (0, 0_u64);
        for size in largest_values {
            let (more, more_bytes) = (count + 1, value_bytes.saturating_add(size));
            let fits_reserve = more <= RESERVE_STREAMS && more_bytes <= RESERVE_VALUE_BYTES;
            let fits = fits_reserve || more_bytes.saturating_add(more * LOAD_STREAM_BYTES) <= spare_bytes;
            if count > 0 && (!fits || more > self.max_streams) {
                break;
            }
            (count, value_bytes) = (more, more_bytes);
        }
        Streams::sharing(spare_bytes.saturating_sub(value_bytes), count)
    }
}

impl Streams {
    fn sharing(spare_bytes: u64, count: u64) -> Self {
        let count = count.max(1);
        Self {
            count: usize::try_from(count).unwrap_or(1),
            parts_in_flight: (spare_bytes / (count * PART_IN_FLIGHT_BYTES)).clamp(1, MAX_PARTS_IN_FLIGHT),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(memory_mib: u64) -> Capacity {
        Capacity { memory_limit: memory_mib << 20, max_streams: MAX_STREAMS }
    }

    #[test]
    fn backup_streams_follow_memory_limit() {
        let counts = [32, 128, 256, 1024, 4096, 65_536].map(|mib| pod(mib).for_copying(100).count);
        assert_eq!(counts, [1, 2, 8, 8, 32, 64]);
        assert_eq!(pod(4096).for_copying(24), Streams { count: 24, parts_in_flight: 4 });
        assert_eq!(Capacity { max_streams: 16, ..pod(4096) }.for_copying(24).count, 16);
    }

    #[test]
    fn large_values_cost_only_their_own_memory() {
        let count = |memory_mib, large_mib: &[u64]| {
            let sizes = large_mib.iter().map(|mib| mib << 20).chain([0; 24]);
            pod(memory_mib).for_loading(sizes.take(24).collect()).count
        };
        assert_eq!([count(256, &[]), count(1024, &[]), count(4096, &[])], [4, 8, 24]);
        assert_eq!([count(256, &[17]), count(1024, &[17]), count(4096, &[17; 24])], [4, 7, 24]);
        assert_eq!([count(1024, &[512]), count(1024, &[512; 24]), count(256, &[512])], [2, 1, 1]);
    }
}
