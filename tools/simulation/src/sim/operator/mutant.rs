//! Operator variants for mutation testing. Each disables one planner rule, limit or other protection.

use std::fmt;
use std::sync::Arc;

use testkit::report::report;
use valkey_cluster_operator::model::balance::PerSlot;
use valkey_cluster_operator::model::stalls::Stalls;
use valkey_cluster_operator::model::{FailureBackoff, ObservationHistory, Plan, Snapshot};
use valkey_cluster_operator::plan;
use valkey_cluster_operator::plan::record::recorded_state;

/// The part of the operator that is disabled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mutant {
    /// The unmodified operator.
    #[default]
    None,
    /// A planner rule.
    Rule(&'static str),
    /// One of the `LIMITS` on when the planner may take a step.
    Limit(&'static str),
    /// A protection against memory exhaustion, data loss or stalled migrations, identified by a Valkey
    /// setting name or a constant in this module.
    Protection(&'static str),
}

const DISRUPTION_BUDGET: &str = "the budget of disruptions";
const PENDING_ROLE_CHANGES: &str = "changes of roles that are on their way";
const SPEC_PAUSED: &str = "the pause";
const UPGRADE_WARNING: &str = "the warning before an upgrade";

/// The fork guard.
pub const WRITE_THROTTLING: &str = "the pacing of writers";
/// The protections in case the fork guard stops running: the node aborts the fork by itself, and the write pause lasts
/// longer than the sync.
pub const FORK_FAIL_SAFE: &str = "the guard that fails safe";
/// The protection that blocks the eviction of a shard's last copy.
pub const EVICTION_BUDGETS: &str = "the disruption budgets";
/// The protection that replaces the Pod of a former primary that was still running when a failover promoted its
/// replica.
pub const REPLACE_DEPOSED: &str = "the memory of deposed primaries";
/// The protection that uses measured slot sizes, instead of the average size, to check that a new slot
/// assignment fits in memory.
pub const MEASURED_SIZES: &str = "the measured sizes of slots";
/// The protection that rolls back a stalled migration and lets planned failovers proceed despite it.
pub const ROLLBACK: &str = "the rollback of stalled migrations";

/// The limits that can be disabled.
pub const LIMITS: &[&str] = &[DISRUPTION_BUDGET, PENDING_ROLE_CHANGES, SPEC_PAUSED, UPGRADE_WARNING];

impl Mutant {
    /// Returns the plan that this mutant produces.
    pub fn plan(self, snapshot: &Snapshot, backoff: &FailureBackoff) -> Plan {
        let plan_for = |cloned: Snapshot| plan::plan(&cloned, backoff);
        let cloned = || snapshot.clone();
        match self {
            Mutant::Rule(disabled_rule) => plan::plan_with(snapshot, backoff, |rule| rule != disabled_rule),
            Mutant::Limit(DISRUPTION_BUDGET) => {
                let mut desired = cloned().desired;
                desired.max_disrupted_shards = u16::MAX;
                plan_for(Snapshot { desired, ..cloned() })
            }
            Mutant::Limit(PENDING_ROLE_CHANGES) => {
                let edited_history = ObservationHistory { role_changes: Vec::new(), ..cloned().history };
                plan_for(Snapshot { history: edited_history, ..cloned() })
            }
            Mutant::Limit(SPEC_PAUSED) => {
                let mut desired = cloned().desired;
                desired.paused = false;
                plan_for(Snapshot { desired, ..cloned() })
            }
            Mutant::Limit(UPGRADE_WARNING) => {
                // Pretend that the status already shows the warning, so that the planner does not wait for it.
                let status = report(snapshot, &Plan::default(), &[], None).status;
                let mut warned = cloned();
                warned.recorded.known_faults = recorded_state(&status).known_faults;
                plan_for(warned)
            }
            Mutant::Protection(MEASURED_SIZES) if snapshot.desired.balance.is_none() => {
                let mut without_sizes = cloned();
                Arc::make_mut(&mut without_sizes.valkey.sizes.latest).bytes = PerSlot::default();
                plan_for(without_sizes)
            }
            Mutant::Protection(ROLLBACK) => {
                let edited_history = ObservationHistory { stalls: Stalls::default(), ..cloned().history };
                plan_for(Snapshot { history: edited_history, ..cloned() })
            }
            Mutant::Protection(REPLACE_DEPOSED) => {
                let mut without_deposed = cloned();
                without_deposed.history.copies.unresponsive_owners.clear();
                plan_for(without_deposed)
            }
            Mutant::None | Mutant::Limit(_) | Mutant::Protection(_) => plan::plan(snapshot, backoff),
        }
    }

    /// Whether this mutant disables the protection that this Valkey setting provides, so that the operator
    /// must not apply it.
    pub(crate) fn omits_setting(self, key: &str) -> bool {
        matches!(self, Mutant::Protection(name) if name == key)
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mutant::None => write!(f, "nothing"),
            Mutant::Rule(name) => write!(f, "rule {name}"),
            Mutant::Limit(name) => write!(f, "admission: {name}"),
            Mutant::Protection(name) => write!(f, "protection: {name}"),
        }
    }
}
