//! Finds the replicas that can be compared with their primaries, and tracks which of them are due.

use std::collections::BTreeMap;

use crate::model::copy_comparison::{ComparedReplica, ComparisonHistory};
use crate::model::ids::NodeId;
use crate::model::node::{NodeReport, Observed, Role};
use crate::model::setting_values::without_quotes;
use crate::model::snapshot::Snapshot;

/// Setting that keeps a replica from evicting keys by itself.
const REPLICA_IGNORES_MAXMEMORY: &str = "replica-ignore-maxmemory";

/// Returns each replica that can be compared now, with its primary. Replicas that the status already lists as
/// differing are left out.
pub(crate) fn comparable_replicas(s: &Snapshot) -> Vec<(&NodeReport, &NodeReport)> {
    let setting = s.desired.config.get(REPLICA_IGNORES_MAXMEMORY);
    let may_replicas_evict = setting.is_some_and(|value| without_quotes(value).eq_ignore_ascii_case("no"));
    if !s.recorded.formation_complete || may_replicas_evict {
        return Vec::new();
    }
    let reports = || s.valkey.nodes.values().filter_map(Observed::reported);
    let owners: BTreeMap<&NodeId, &NodeReport> =
        reports().filter(|node| !node.slots().is_empty()).map(|node| (&node.id, node)).collect();
    let mut pairs = Vec::new();
    for replica in reports() {
        let Role::Replica { of, link } = &replica.role else { continue };
        let Some(primary) = owners.get(of) else { continue };
        let is_current = link.in_sync() && !link.is_stalled() && !replica.loading;
        let is_discarded = replica.is_retiring() || s.recorded.copies.of(&replica.id).is_some();
        // Valkey omits the keys of importing slots from its counts.
        if is_current && !is_discarded && !primary.runs_slot_migration() {
            pairs.push((replica, *primary));
        }
    }
    pairs
}

/// Keeps one entry for each comparable replica. A replica is due again when its primary or that primary's slots have
/// changed, and after any time in which it could not be compared.
pub(super) fn record_replicas(history: &mut ComparisonHistory, s: &Snapshot) {
    let mut earlier = std::mem::take(&mut history.replicas);
    for (replica, primary) in comparable_replicas(s) {
        let mut entry = match earlier.remove(&replica.id) {
            Some(entry) if entry.primary == primary.id => entry,
            _ => ComparedReplica::new(primary.id.clone(), primary.slots().clone()),
        };
        if entry.slots != *primary.slots() {
            (entry.slots, entry.is_equal) = (primary.slots().clone(), false);
        }
        history.replicas.insert(replica.id.clone(), entry);
    }
}
