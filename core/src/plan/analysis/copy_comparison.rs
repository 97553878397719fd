//! Which replicas differ from their primaries, and whose data their shards keep.

use std::collections::BTreeSet;

use super::closed_shards::closed_shards;
use crate::model::copy_comparison::{ComparedReplica, DifferingCopy, KeptCopy};
use crate::model::{NodeReport, NodeStep, Shard, Snapshot, Step};
use crate::view::comparison_history::comparable_replicas;
use crate::view::{ClusterView, Member};

/// Returns the comparison that must succeed just before this step, if it is a planned failover.
///
/// A primary that is about to stop cannot wait for a result, and hands over even to a replica whose difference is
/// confirmed.
pub fn comparison_before(s: &Snapshot, step: &Step) -> Option<NodeStep> {
    let Step::Node(NodeStep::HandOver { on: successor, from, .. }) = step else { return None };
    let v = ClusterView::new(s);
    let can_wait = v.by_id(&from.node)?.is_staying();
    let (mut replicas, mut required) = (Vec::new(), BTreeSet::new());
    for (replica, primary) in comparable_replicas(s) {
        let entry = s.history.comparisons.replicas.get(&replica.id);
        if primary.id != from.node || entry.and_then(ComparedReplica::confirmed_difference).is_some() {
            continue;
        }
        replicas.extend(v.by_id(&replica.id).and_then(Member::target));
        if can_wait && replica.id == successor.node {
            required.insert(replica.id.clone());
        }
    }
    if replicas.is_empty() {
        return None;
    }
    Some(NodeStep::CompareCopies { on: from.clone(), replicas, required })
}

/// Whether the member differs from its primary or did in its last comparison, and the user has not chosen its data.
pub(crate) fn is_distrusted(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some(node) = m.node() else { return false };
    match v.snapshot.recorded.copies.of(&node.id) {
        Some(copy) => copy.keep != Some(KeptCopy::Replica),
        None => v.snapshot.history.comparisons.has_differed(&node.id),
    }
}

/// Returns the shards with a difference that the status does not record yet.
pub(crate) fn suspected_shards(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let s = v.snapshot;
    let entries = s.history.comparisons.replicas.iter();
    let suspects =
        entries.filter(|(id, entry)| !entry.differences.is_empty() && s.recorded.copies.of(id).is_none());
    suspects.filter_map(|(id, _)| Some(v.by_id(id)?.pod.shard)).collect()
}

/// Whether this differing replica has become its shard's primary.
pub(crate) fn has_taken_over(v: &ClusterView<'_>, copy: &DifferingCopy) -> bool {
    v.primary(copy.shard).is_some_and(|(_, primary)| primary.id == copy.node)
}

/// Returns the differing replicas to record in the status. A copy joins the end of the list when it becomes due for
/// replacement, so that it never overtakes a running repair.
pub(crate) fn differing_copies(v: &ClusterView<'_>) -> Vec<DifferingCopy> {
    let (mut copies, mut added) = (Vec::new(), Vec::new());
    for copy in &v.snapshot.recorded.copies.differing {
        if has_taken_over(v, copy) {
            if copy.keep == Some(KeptCopy::Replica) {
                added.extend(members_without_chosen_data(v, copy));
            }
        } else if !has_lost_its_data(v, copy) {
            match users_choice(v, copy) {
                Some(choice) => added.push(DifferingCopy { keep: Some(choice), ..copy.clone() }),
                None => copies.push(copy.clone()),
            }
        }
    }
    for copy in added.into_iter().chain(newly_confirmed(v)) {
        if !copies.iter().any(|listed| listed.node == copy.node) {
            copies.push(copy);
        }
    }
    copies
}

/// Returns the replicas whose difference from their current primary this process has confirmed.
fn newly_confirmed(v: &ClusterView<'_>) -> Vec<DifferingCopy> {
    let mut copies = Vec::new();
    for (id, entry) in &v.snapshot.history.comparisons.replicas {
        let (Some(difference), Some(member)) = (entry.confirmed_difference(), v.by_id(id)) else { continue };
        let is_replica = member.link().is_some_and(|(primary, _)| *primary == entry.primary);
        if is_replica && v.snapshot.recorded.copies.of(id).is_none() {
            copies.push(DifferingCopy {
                shard: member.pod.shard,
                node: id.clone(),
                pod: member.pod.name.clone(),
                difference: difference.to_string(),
                keep: difference.is_primary_original.then_some(KeptCopy::Primary),
            });
        }
    }
    copies
}

/// Whether the differing data no longer exists: the replica is gone, or a load or a full sync has replaced its data.
fn has_lost_its_data(v: &ClusterView<'_>, copy: &DifferingCopy) -> bool {
    let primary = v.primary(copy.shard).map(|(_, primary)| primary);
    let Some(replica) = v.by_id(&copy.node).and_then(Member::node) else {
        let is_listed = v.listed_ids_without_reply().contains(&copy.node);
        return !is_listed && (primary.is_some() || v.owned_slots().is_all());
    };
    if closed_shards(v).contains(&copy.shard) {
        return true;
    }
    // A replica that is due for replacement may have had such a sync before it diverged.
    copy.keep != Some(KeptCopy::Primary) && primary.is_some_and(|primary| was_copied_from(replica, primary))
}

fn was_copied_from(replica: &NodeReport, primary: &NodeReport) -> bool {
    replica.write_history.was_copied_from(&primary.write_history)
}

/// Returns the copy that the user has named in the annotation, if a choice is outstanding and only one is named.
fn users_choice(v: &ClusterView<'_>, copy: &DifferingCopy) -> Option<KeptCopy> {
    if copy.keep.is_some() {
        return None;
    }
    let (chosen, (_, primary)) = (&v.snapshot.requests.accept_loss, v.primary(copy.shard)?);
    match (chosen.contains(&primary.id), chosen.contains(&copy.node)) {
        (true, false) => Some(KeptCopy::Primary),
        (false, true) => Some(KeptCopy::Replica),
        (true, true) | (false, false) => None,
    }
}

/// Returns the members to replace now that the chosen replica has taken over.
fn members_without_chosen_data(v: &ClusterView<'_>, chosen: &DifferingCopy) -> Vec<DifferingCopy> {
    let Some((_, primary)) = v.primary(chosen.shard) else { return Vec::new() };
    let mut copies = Vec::new();
    for member in v.staying(chosen.shard) {
        let Some(node) = member.node() else { continue };
        if node.id != primary.id && !was_copied_from(node, primary) {
            copies.push(DifferingCopy {
                shard: chosen.shard,
                node: node.id.clone(),
                pod: member.pod.name.clone(),
                difference: format!("the data of {} was chosen", chosen.pod),
                keep: Some(KeptCopy::Primary),
            });
        }
    }
    copies
}
