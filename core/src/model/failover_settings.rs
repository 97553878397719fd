//! `spec.failoverPolicy`: what the loss of a worker may cost.

/// The settings of `spec.failoverPolicy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FailoverSettings {
    /// Whether a replica is promoted only after its primary has stopped accepting writes.
    pub is_safe: bool,
    /// Whether fencing is off, and with it the replacement of primaries that may still accept writes.
    pub is_unfenced: bool,
    /// Milliseconds after which a shard without a reachable copy starts again; `None` is never.
    pub give_up_after_ms: Option<i64>,
}
