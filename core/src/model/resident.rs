//! A node's resident memory, which is what the kernel counts towards its container's limit.

/// The part of `used_memory_rss` that is code, which the kernel can reclaim, in bytes.
pub const CODE_BYTES: u64 = 8 << 20;

/// A node's resident memory and what it consists of. Sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Resident {
    /// `used_memory_rss` without [`CODE_BYTES`]; up to 100 ms old.
    pub total: u64,
    /// Free pages, which the allocator returns to the kernel within 10 s, or at once after `MEMORY PURGE`.
    pub purgeable: u64,
    /// All allocated memory (`used_memory`), including `buffers`.
    pub allocated: u64,
    /// The buffers for clients, replicas and the cluster bus, each of which has a limit of its own.
    pub buffers: u64,
}

impl Resident {
    /// Returns the memory that a purge would not free.
    pub fn held(&self) -> u64 {
        self.total.saturating_sub(self.purgeable)
    }

    /// Returns the memory that remains once the buffers have drained.
    pub fn lasting(&self) -> u64 {
        self.held().saturating_sub(self.buffers)
    }

    /// Returns the memory that a fresh copy of the data would not need: mostly fragmentation and loaded scripts.
    pub fn wasted(&self) -> u64 {
        self.held().saturating_sub(self.allocated)
    }
}
