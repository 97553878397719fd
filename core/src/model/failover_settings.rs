//! `spec.failoverPolicy`: the trade-off between availability and data loss when a worker is lost.

/// The settings of `spec.failoverPolicy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FailoverSettings {
    /// Whether a replica is promoted only after its primary has stopped accepting writes.
    pub is_safe: bool,
    /// Whether fencing is disabled. If so, the operator never replaces a primary that may still accept
    /// writes.
    pub is_unfenced: bool,
    /// How long to wait before recreating a shard that has no reachable copy, in milliseconds; `None`
    /// waits forever.
    pub give_up_after_ms: Option<i64>,
}
