//! Fencing: a primary that loses contact with both the operator and its replicas rejects writes.
//!
//! In `Safe` failover mode, the fence is a permanent `min-replicas-to-write` setting, recorded in the [in-sync
//! set](super::in_sync).
//!
//! In `Fast` mode, the operator's leader *arms* the fence by queueing commands that set `min-replicas-to-write` on a
//! blocked connection, and keeps *renewing* it by replacing that connection before they run. If they do run, the fence
//! *trips*, which stops writes only if the replicas are unreachable too. It stays tripped until the setting is *reset*.
//! Closing the connection discards the commands, which *disarms* the fence. See `docs/contribute/design/fencing.md`.

use std::collections::BTreeMap;

use super::desired::Desired;
use super::setting_values::without_quotes;
use super::writes::{MAX_LAG, MIN_REPLICAS};

/// The fence renewal interval, in milliseconds.
pub const RENEWAL_MS: u64 = 1_500;

/// How long after its last renewal a fence trips, in milliseconds.
pub const TRIPS_AFTER_MS: u64 = 3_000;

/// The fence's connection blocks twice in a row, for [`TRIPS_AFTER_MS`] in total. This is the second wait, in
/// milliseconds. If a node stalls throughout the first wait, the second lets it read the pending renewal and its
/// replicas' acknowledgements before the fence trips.
pub const LAST_WAIT_MS: u64 = 500;

/// A tripped fence stops counting a replica after this many seconds without an acknowledgement.
/// Replicas acknowledge once per second, so a value of 1 would also exclude healthy replicas.
pub const LAG_S: u64 = 2;

/// The maximum time from losing a primary until its fence rejects writes, in milliseconds. Valkey
/// measures lag in whole seconds and checks it once per second (`refreshGoodReplicasCount` in Valkey
/// 8.0 to 9.1).
pub const FENCED_AFTER_MS: i64 = (LAG_S.cast_signed() + 2) * 1000;

/// How much a continuous backup's journal Pod can add to [`FENCED_AFTER_MS`], in milliseconds. The Pod counts as a
/// replica, and stops acknowledging this long after the real replicas do.
pub const JOURNAL_DELAY_MS: i64 = 2_000;

/// How long the leader keeps renewing fences after it last renewed its Lease, in milliseconds. This
/// tolerates one failed Lease renewal, and the fences still trip long before another process can
/// acquire the Lease.
pub const RENEW_WITHOUT_LEASE_MS: i64 = 4_500;

/// The minimum node timeout for `spec.failoverPolicy.mode: Safe`, in milliseconds. With a shorter
/// timeout, Valkey could elect a replica before the old primary's fence has tripped.
pub const SAFE_NODE_TIMEOUT_MS: u32 = 5_000;

/// The node timeout used to keep serving without a majority of primaries: one week, in milliseconds.
/// Nodes then never suspect a peer, so they do not report the cluster as down.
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
    /// Valkey's defaults.
    const DEFAULT: Self = Self { replicas: 0, lag_s: 10 };

    /// Returns the condition that applies until the fence trips, taken from `spec.config` or Valkey's
    /// defaults.
    pub fn from_spec(desired: &Desired) -> Self {
        Self {
            replicas: numeric_setting(&desired.config, MIN_REPLICAS).unwrap_or(Self::DEFAULT.replicas),
            lag_s: numeric_setting(&desired.config, MAX_LAG).unwrap_or(Self::DEFAULT.lag_s),
        }
    }

    /// Extracts the condition from a node's settings, if they include it.
    pub fn in_settings(config: &BTreeMap<String, String>) -> Option<Self> {
        Some(Self {
            replicas: numeric_setting(config, MIN_REPLICAS)?,
            lag_s: numeric_setting(config, MAX_LAG)?,
        })
    }

    /// Returns the condition for a tripped fence that requires `replicas` replicas. It is never weaker
    /// than `self`.
    #[must_use]
    pub fn tripped(self, replicas: u64) -> Self {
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

/// Whether the fence manages this setting, rather than the planner rule that applies `spec.config`. Invalid values
/// are left to that rule, which reports Valkey's error.
pub fn is_fence_setting(desired: &Desired, key: &str) -> bool {
    [MIN_REPLICAS, MAX_LAG].contains(&key)
        && (!desired.config.contains_key(key) || numeric_setting(&desired.config, key).is_some())
}

fn numeric_setting(config: &BTreeMap<String, String>, key: &str) -> Option<u64> {
    let number: i32 = without_quotes(config.get(key)?).parse().ok()?;
    u64::try_from(number).ok()
}

/// Parameters for the fence commands queued on a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fence {
    /// The condition from the spec, which applies until the fence trips.
    pub untripped: WriteCondition,
    /// The condition that is set when the fence trips.
    pub tripped: WriteCondition,
    /// How long until a tripped fence resets by itself, in milliseconds; `None` if only an operator
    /// resets it.
    pub expires_after_ms: Option<u64>,
    /// On a replica, one of its primary's slots. Replicas reject `WAIT`, so the connection blocks on a
    /// key in this slot instead.
    pub replicated_slot: Option<u16>,
}

/// What this process should do with a node's fence. A fence with no `FenceOrder` is disarmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FenceOrder {
    /// Arms the fence and keeps renewing it. A late renewal also resets the fence, in case it has tripped.
    Arm(Fence),
    /// Lets the fence trip by neither renewing nor disarming it.
    LetTrip,
}

/// A node's last known state before the operator's monitoring connection to it was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LastContact {
    /// Whether an operator was renewing the node's fence.
    pub was_armed: bool,
    /// The node's key change counter (`rdb_changes_since_last_save`).
    pub changes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(settings: &[(&str, &str)]) -> Desired {
        let config = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Desired { config, ..Desired::default() }
    }

    #[test]
    fn tripped_fence_never_weakens_spec() {
        let tripped = |settings: &[(&str, &str)]| {
            let WriteCondition { replicas, lag_s } = WriteCondition::from_spec(&spec(settings)).tripped(1);
            (replicas, lag_s)
        };
        assert_eq!(tripped(&[]), (1, 2));
        assert_eq!(tripped(&[(MIN_REPLICAS, "2"), (MAX_LAG, "1")]), (2, 1));
        assert_eq!(
            tripped(&[(MIN_REPLICAS, "2"), (MAX_LAG, "0")]),
            (1, 2),
            "a lag of 0 should disable the spec's condition"
        );
    }

    #[test]
    fn leaves_invalid_values_to_config_rule() {
        for value in ["many", "-1", "3000000000"] {
            assert!(!is_fence_setting(&spec(&[(MIN_REPLICAS, value)]), MIN_REPLICAS), "{value}");
        }
        assert!(is_fence_setting(&spec(&[(MIN_REPLICAS, "1")]), MIN_REPLICAS));
        assert!(is_fence_setting(&spec(&[]), MAX_LAG));
    }
}
