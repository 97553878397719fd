//! `spec.failoverPolicy`: the trade-off between availability and data loss when a worker is lost.

/// The settings of `spec.failoverPolicy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FailoverSettings {
    /// When a primary that may still be running is replaced.
    pub mode: FailoverMode,
    /// How long to wait before recreating a shard that has no reachable copy, in milliseconds; `None`
    /// waits forever.
    pub give_up_after_ms: Option<i64>,
}

/// The valid combinations of `mode` and `fencing`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum FailoverMode {
    /// A replica takes over at once, and a fence stops the old primary within seconds.
    #[default]
    Fast,
    /// `Fast` without fences: the operator never replaces a primary that may still accept writes.
    Unfenced,
    /// A replica is promoted only after its primary has stopped accepting writes.
    Safe,
}
