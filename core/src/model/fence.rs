//! The fence: a primary that hears from neither the operator nor its replicas refuses writes.
//!
//! With `Safe`, a fence is a standing `min-replicas-to-write` that the [in-sync set](super::in_sync) records.
//!
//! With `Fast`, the leading operator keeps commands waiting on the node that set `min-replicas-to-write`, and
//! replaces them before they run. That *arms* the fence. When they run, it is *closed*, which stops
//! the writes only if replicas are missing, too. See `docs/contribute/design/fencing.md`.

use std::collections::BTreeMap;

use super::desired::Desired;
use super::ids::{Moment, NodeId};
use super::setting_values::without_quotes;
use super::writes::{MAX_LAG, MIN_REPLICAS};

/// Milliseconds between two renewals of a fence.
pub const RENEWAL_MS: u64 = 1_500;

/// Milliseconds after its last renewal at which a fence closes.
pub const CLOSES_AFTER_MS: u64 = 3_000;

/// The part of [`CLOSES_AFTER_MS`] that is a second wait. A node that was busy during the first one
/// uses it to read the renewal and the acknowledgements of its replicas.
pub const LAST_WAIT_MS: u64 = 500;

/// Seconds without an acknowledgement after which a closed fence no longer counts a replica.
/// Replicas acknowledge once a second, so that 1 would also exclude healthy ones.
pub const LAG_S: u64 = 2;

/// Milliseconds after the loss of a primary by which its fence refuses writes. Valkey counts the lag
/// in whole seconds, and once a second (`refreshGoodReplicasCount` of Valkey 8.0 to 9.1).
pub const FENCED_AFTER_MS: i64 = (LAG_S.cast_signed() + 2) * 1000;

/// Milliseconds by which a journal Pod can delay that. It counts as a replica, and stops acknowledging this long
/// after the real ones.
pub const JOURNAL_DELAY_MS: i64 = 2_000;

/// The longest write pause on a replica whose primary is about to find itself in a minority, in milliseconds. It
/// also delays replication if that primary returns, so it begins late.
pub const LONGEST_HOLD_MS: i64 = 4_500;

/// For how many milliseconds after a renewal of its Lease the leader renews fences. That allows one
/// failed renewal. The fences then close long before another process can get the Lease.
pub const HOLD_MS: i64 = 4_500;

/// The lowest node timeout for `spec.failoverPolicy.mode: Safe`, in milliseconds. With less, Valkey could
/// elect a replica before the fence of its primary has closed.
pub const SAFE_NODE_TIMEOUT_MS: u32 = 5_000;

/// The node timeout of nodes that serve without a majority of the primaries: a week, in
/// milliseconds. They then suspect no node, and so do not report the cluster as down.
pub const SUSPENDED_TIMEOUT_MS: u32 = 604_800_000;

/// The replicas that a primary needs to accept writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteCondition {
    /// `min-replicas-to-write`.
    pub replicas: u64,
    /// `min-replicas-max-lag`, in seconds. The condition is off if this is 0.
    pub lag_s: u64,
}

impl WriteCondition {
    /// The defaults of Valkey.
    const DEFAULT: Self = Self { replicas: 0, lag_s: 10 };

    /// Returns the condition of an open fence: that of `spec.config`, or else Valkey's default.
    pub fn of_spec(desired: &Desired) -> Self {
        Self {
            replicas: number_in(&desired.config, MIN_REPLICAS).unwrap_or(Self::DEFAULT.replicas),
            lag_s: number_in(&desired.config, MAX_LAG).unwrap_or(Self::DEFAULT.lag_s),
        }
    }

    /// Returns the condition in the settings of a node, if it was read.
    pub fn in_settings(config: &BTreeMap<String, String>) -> Option<Self> {
        Some(Self { replicas: number_in(config, MIN_REPLICAS)?, lag_s: number_in(config, MAX_LAG)? })
    }

    /// Returns the condition of a closed fence that needs this many replicas. It is never weaker
    /// than this one.
    #[must_use]
    pub fn closed(self, replicas: u64) -> Self {
        if self.lag_s == 0 {
            return Self { replicas, lag_s: LAG_S };
        }
        Self { replicas: replicas.max(self.replicas), lag_s: LAG_S.min(self.lag_s) }
    }

    /// Returns the settings that put the condition into effect.
    pub fn settings(self) -> BTreeMap<String, String> {
        [(MIN_REPLICAS, self.replicas), (MAX_LAG, self.lag_s)]
            .map(|(key, value)| (key.to_owned(), value.to_string()))
            .into()
    }
}

/// Whether the fence applies this key instead of the rule for `spec.config`. A value that Valkey
/// will refuse is left to that rule, which reports it.
pub fn is_setting_of_fence(desired: &Desired, key: &str) -> bool {
    [MIN_REPLICAS, MAX_LAG].contains(&key)
        && (!desired.config.contains_key(key) || number_in(&desired.config, key).is_some())
}

fn number_in(config: &BTreeMap<String, String>, key: &str) -> Option<u64> {
    let number: i32 = without_quotes(config.get(key)?).parse().ok()?;
    u64::try_from(number).ok()
}

/// The commands that wait on a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fence {
    /// The condition of the spec.
    pub open: WriteCondition,
    /// The condition that they set.
    pub closed: WriteCondition,
    /// Milliseconds after which a closed fence opens by itself; `None` if only an operator opens it.
    pub expires_after_ms: Option<u64>,
    /// For a replica, a slot of its primary. A replica refuses `WAIT`, and waits for a key instead.
    pub replicated_slot: Option<u16>,
}

/// What this process does with the fence of a node. The fence of a node without an order is
/// disarmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FenceOrder {
    /// Arms the fence and renews it. A renewal that comes late also opens it.
    Arm(Fence),
    /// Neither renews nor disarms the fence, so that it closes.
    LetClose,
}

/// What the monitor of a node read last, before it lost its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LastContact {
    /// Whether an operator was renewing the fence of the node.
    pub was_armed: bool,
    /// The number of changes to its keys so far (`rdb_changes_since_last_save`).
    pub changes: u64,
}

/// Primary → since when its worker is lost: for the operator or for Kubernetes, and for all nodes
/// that reply.
pub type LostPrimaries = BTreeMap<NodeId, Moment>;

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(settings: &[(&str, &str)]) -> Desired {
        let config = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Desired { config, ..Desired::default() }
    }

    #[test]
    fn a_closed_fence_is_never_weaker_than_the_spec() {
        let closed = |settings: &[(&str, &str)]| {
            let WriteCondition { replicas, lag_s } = WriteCondition::of_spec(&spec(settings)).closed(1);
            (replicas, lag_s)
        };
        assert_eq!(closed(&[]), (1, 2));
        assert_eq!(closed(&[(MIN_REPLICAS, "2"), (MAX_LAG, "1")]), (2, 1));
        assert_eq!(closed(&[(MIN_REPLICAS, "2"), (MAX_LAG, "0")]), (1, 2), "a lag of 0 switches it off");
    }

    #[test]
    fn a_value_that_valkey_refuses_is_left_to_the_rule_that_reports_it() {
        for value in ["many", "-1", "3000000000"] {
            assert!(!is_setting_of_fence(&spec(&[(MIN_REPLICAS, value)]), MIN_REPLICAS), "{value}");
        }
        assert!(is_setting_of_fence(&spec(&[(MIN_REPLICAS, "1")]), MIN_REPLICAS));
        assert!(is_setting_of_fence(&spec(&[]), MAX_LAG));
    }
}
