//! Detects lost writes: tracks members that become unresponsive and, when they return, compares their writes with the
//! current primary's.
//!
//! Only the Pods of current and former primaries have a role label.

use super::copy_history::was_promoted;
use crate::model::history::{ObservationHistory, UNREACHABLE};
use crate::model::lost_writes::{Absence, LossExtent, LossHistory, LostWrites, WriteHistory};
use crate::model::node::{one_per_peer_list, one_per_read_peer_list};
use crate::model::pod::RoleLabel;
use crate::model::{NodeReport, Observed, Pod, ProbeFailure, Role, Shard, Slots, Snapshot};

/// How long a loss is remembered, in milliseconds. The status cannot be written while the API server is
/// unavailable, and a standby only reports losses once it becomes the leader.
const LOSS_RETENTION_MS: i64 = 3_600_000;

/// Updates the history of losses. `history.copies`, `history.lag` and `history.safety.departed` must be up to date,
/// and `history.unreachable_since` must be from the previous pass.
pub(super) fn record_losses(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    if !s.recorded.formation_complete {
        return;
    }
    record_absences(history, s, reports);
    record_lagging_successors(history, s);
    record_untracked_podless_primaries(&mut history.losses, s);
    if history.losses.absent.is_empty() && history.losses.recent_losses.is_empty() {
        return;
    }
    for node in reports {
        compare_returning_node(&mut history.losses, s, node);
    }
    run_deferred_comparisons(&mut history.losses, s);
    let lists: Vec<_> = one_per_peer_list(reports.iter().copied()).collect();
    record_returns_without_comparison(&mut history.losses, s, reports);
    history.losses.recent_losses.retain(|loss| s.now.since(loss.at) < LOSS_RETENTION_MS);
    history.losses.absent.retain(|id, absence| {
        let is_listed = lists.is_empty() || lists.iter().any(|node| node.peers.lines().contains_key(id));
        let has_shard = || s.kubernetes.pods.values().any(|pod| pod.shard == absence.shard);
        let has_returned = absence.uncompared.is_some() || absence.has_uncompared_return();
        let awaits_comparison = has_returned && has_shard();
        is_listed
            || history.safety.departed.contains_key(id)
            || awaits_comparison
            || has_silent_pod(s, absence)
    });
}

fn pod_of<'a>(s: &'a Snapshot, absence: &Absence) -> Option<&'a Pod> {
    s.kubernetes.pods.get(absence.pod.as_ref()?)
}

/// Whether the member still has a Pod, which does not respond.
fn has_silent_pod(s: &Snapshot, absence: &Absence) -> bool {
    pod_of(s, absence)
        .is_some_and(|pod| matches!(s.valkey.nodes.get(&pod.uid), Some(Observed::Unreachable(_))))
}

/// Starts tracking members that are unresponsive or may have been deposed, so that they are compared on their return.
fn record_absences(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    let absence = |pod: &Pod, was_primary: bool| Absence {
        pod: Some(pod.name.clone()),
        shard: pod.shard,
        was_primary,
        slots: Slots::none(),
        uncompared: None,
        changes: s.monitors.last_contacts.get(&pod.uid).map(|contact| contact.changes),
        is_compared: false,
        was_replaced: false,
        rejoined_at: None,
    };
    for pod in s.kubernetes.pods.values() {
        match s.valkey.nodes.get(&pod.uid) {
            Some(Observed::Unreachable(_)) => {
                let peers = one_per_peer_list(reports.iter().copied()).flat_map(|node| node.peers.iter());
                for (id, peer) in peers.filter(|(_, peer)| peer.ip == pod.ip && !peer.handshake) {
                    // A primary that is still tracked from an earlier outage may have taken writes since.
                    if !peer.slots.is_empty() && !history.unreachable_since.contains_key(&pod.uid) {
                        history.losses.absent.entry(id.clone()).and_modify(|old| old.is_compared = false);
                    }
                    let tracked =
                        history.losses.absent.entry(id.clone()).or_insert_with(|| absence(pod, false));
                    if !tracked.is_compared {
                        tracked.was_primary |=
                            !peer.slots.is_empty() || pod.role_label.is_some() || was_promoted(pod, peer);
                        tracked.slots = tracked.slots.or(&peer.slots);
                    }
                }
            }
            // The role label reveals a failover that this operator process did not observe.
            Some(Observed::Reported(node)) if has_unseen_failover(history, pod, node) => {
                history.losses.absent.entry(node.id.clone()).or_insert_with(|| absence(pod, true));
            }
            Some(_) | None => {}
        }
    }
}

/// Records the writes that a new primary had not received from its failed predecessor. The promotion of a stale copy,
/// or of one from outside the in-sync set, has its own report.
fn record_lagging_successors(history: &mut ObservationHistory, s: &Snapshot) {
    for (shard, lost) in
        history.lag.shards.iter().filter_map(|(shard, lag)| Some((*shard, lag.lost.as_ref()?)))
    {
        let Some((primary, _)) = primary_and_all_respond(s, shard) else { continue };
        let is_stale = primary.is_marked_stale() || s.history.copies.behind.contains(&primary.id);
        let was_excluded = s.recorded.in_sync.get(&shard).is_some_and(|set| {
            // The record has whole seconds.
            let has_new_loss = set.loss.as_ref().is_some_and(|loss| loss.since > lost.at.plus_ms(-1000));
            has_new_loss || !set.members.contains_key(&primary.id)
        });
        if !is_stale && !was_excluded {
            let (pod, slots, extent) =
                (Some(lost.pod.clone()), primary.slots().clone(), LossExtent::Lag(lost.lag));
            history.losses.recent_losses.push(LostWrites { at: s.now, pod, shard, slots, extent });
        }
    }
}

/// Starts tracking former primaries that respond although their Pod is gone, and that were replaced before this
/// operator process started. No Pod names their shard, so it is found by comparing their replication history with
/// each current primary's.
fn record_untracked_podless_primaries(losses: &mut LossHistory, s: &Snapshot) {
    let podless: Vec<_> = s.valkey.podless_nodes.values().filter_map(Observed::reported).collect();
    if podless.is_empty() {
        return;
    }
    for shard in s.desired.shards() {
        let Some((primary, _)) = primary_and_all_respond(s, shard) else { continue };
        for node in &podless {
            if let Some(LossExtent::Bytes(_)) = node.write_history.missing_from(&primary.write_history, None)
            {
                losses.absent.entry(node.id.clone()).or_insert(Absence {
                    pod: None,
                    shard,
                    was_primary: true,
                    slots: Slots::none(),
                    changes: None,
                    uncompared: None,
                    is_compared: false,
                    was_replaced: false,
                    rejoined_at: None,
                });
            }
        }
    }
}

/// Records a possible loss for each former primary that is back, but that the operator cannot compare: it has missed a
/// password rotation, or the path to it has stayed broken since its peers reached it again.
fn record_returns_without_comparison(losses: &mut LossHistory, s: &Snapshot, reports: &[&NodeReport]) {
    let lists: Vec<_> = one_per_read_peer_list(reports.iter().copied()).collect();
    for (id, absence) in losses.absent.iter_mut().filter(|(_, absence)| absence.was_primary) {
        let failure = s.valkey.podless_nodes.get(id).filter(|observed| observed.reported().is_none());
        let refuses = failure == Some(&Observed::Unreachable(ProbeFailure::Auth));
        let mut listings =
            lists.iter().filter_map(|node| node.peers.get(id)).filter(|peer| peer.is_reached());
        let is_back = listings.clone().next().is_some();
        let has_rejoined = listings.any(|peer| peer.replica_of.is_some());
        // A node without a Pod is forgotten or killed within seconds, so one sign of its return has to be enough.
        let is_out_of_reach = if has_silent_pod(s, absence) {
            has_rejoined
        } else {
            absence.rejoined_at.is_some() || (is_back && absence.was_replaced && failure.is_some())
        };
        absence.rejoined_at = is_out_of_reach.then(|| absence.rejoined_at.unwrap_or(s.now));
        let is_overdue = absence.rejoined_at.is_some_and(|at| s.now.duration_since(at) >= UNREACHABLE);
        if (refuses && (is_back || s.history.safety.departed.contains_key(id))) || is_overdue {
            losses.recent_losses.extend(absence.record_loss(LossExtent::Unknown, &Slots::none(), s.now));
        }
    }
}

/// Whether the node may have been deposed, according to its role label or to the history of unresponsive slot owners.
fn has_unseen_failover(history: &ObservationHistory, pod: &Pod, node: &NodeReport) -> bool {
    let is_labelled = pod.role_label == Some(RoleLabel::Deposed) && !node.is_marked_stale();
    let copies = &history.copies;
    is_labelled || copies.unresponsive_owners.contains(&node.id) || copies.just_deposed.contains(&node.id)
}

/// Compares the writes of a node that has returned with those of its shard's primary. A node that still claims slots
/// may go on accepting writes, so it is compared again in later passes.
fn compare_returning_node(losses: &mut LossHistory, s: &Snapshot, node: &NodeReport) {
    let Some(absence) = losses.absent.get_mut(&node.id) else { return };
    absence.rejoined_at = None;
    let Some((primary, all_respond)) = primary_and_all_respond(s, absence.shard) else {
        // There is no primary to compare with yet. Save the node's history for `run_deferred_comparisons`.
        absence.uncompared = absence.was_primary.then(|| node.write_history.clone());
        return;
    };
    absence.uncompared = None;
    if primary.id == node.id {
        if !absence.is_compared {
            let lost = writes_lost_to_returning_node(s, absence.shard, node);
            absence.is_compared = lost.is_some() || !absence.was_primary;
            losses.recent_losses.extend(lost);
        }
        // Keep tracking the node while any member is unresponsive, since that member may have replaced
        // it.
        if all_respond {
            losses.absent.remove(&node.id);
        }
        return;
    }
    let (node_writes, primary_writes) = (&node.write_history, &primary.write_history);
    let was_primary = absence.was_primary || node_writes.has_branched_from(primary_writes);
    if was_primary {
        losses.recent_losses.extend(absence.compare(
            node_writes,
            primary_writes,
            &primary.slots().or(node.slots()),
            s.now,
        ));
    }
    if let Role::Replica { link, .. } = node.role {
        absence.is_compared |= was_primary;
        let is_labelled = pod_of(s, absence).is_some_and(|pod| pod.role_label.is_some());
        if link.in_sync() && !is_labelled && !s.history.copies.unresponsive_owners.contains(&node.id) {
            losses.absent.remove(&node.id);
        }
    }
}

/// Compares the former primaries that returned while their shards had no responding primary.
fn run_deferred_comparisons(losses: &mut LossHistory, s: &Snapshot) {
    for (id, absence) in &mut losses.absent {
        if let Some((primary, _)) = primary_and_all_respond(s, absence.shard) {
            absence.was_replaced = primary.id != *id;
            if let Some(node_writes) = absence.uncompared.take() {
                losses.recent_losses.extend(absence.compare(
                    &node_writes,
                    &primary.write_history,
                    primary.slots(),
                    s.now,
                ));
            }
        } else if absence.was_replaced
            && !s.recorded.shards_with_slots.contains(&absence.shard)
            && let Some(node_writes) = absence.uncompared.take()
        {
            // The shard was removed meanwhile, so compare with an empty history: no node continues its writes.
            losses.recent_losses.extend(absence.compare(
                &node_writes,
                &WriteHistory::default(),
                &Slots::none(),
                s.now,
            ));
        }
    }
}

/// Returns the writes that were lost when `winner` displaced the node that is labelled as the shard's primary. This
/// happens if `winner` was elected on the other side of a partition, and kept the slots after the partition healed.
fn writes_lost_to_returning_node(s: &Snapshot, shard: Shard, winner: &NodeReport) -> Option<LostWrites> {
    let pod = s.kubernetes.pods.values().find(|pod| pod.shard == shard && pod.is_labelled_primary())?;
    let loser = s.valkey.nodes.get(&pod.uid)?.reported().filter(|node| node.id != winner.id)?;
    let extent = loser.write_history.missing_from(&winner.write_history, None)?;
    Some(LostWrites { at: s.now, pod: Some(pod.name.clone()), shard, slots: winner.slots().clone(), extent })
}

/// Returns the shard's highest-epoch slot owner, and whether all members are responsive.
fn primary_and_all_respond(s: &Snapshot, shard: Shard) -> Option<(&NodeReport, bool)> {
    let members = s.kubernetes.pods.values().filter(|pod| pod.shard == shard);
    let observed: Vec<_> = members.filter_map(|pod| s.valkey.nodes.get(&pod.uid)).collect();
    let owners = observed.iter().filter_map(|seen| seen.reported()).filter(|node| !node.slots().is_empty());
    let all_respond = observed.iter().all(|seen| seen.reported().is_some());
    Some((owners.max_by_key(|node| node.epoch)?, all_respond))
}
