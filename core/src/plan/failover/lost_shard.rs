//! Lost shard: if every copy of a shard is lost, assigns its slots to new, empty members and clearly reports
//! the loss. The rest of the cluster is unchanged.
//!
//! First, all nodes forget the dead owner. A new member is then introduced, takes the slots and bumps its
//! epoch (2.1 s in total, measured on Valkey 8.0.1 and 9.1.2). Unless the owner is forgotten first, the other
//! nodes take the slots back from the new member.
//!
//! Only a node that is proven dead loses its slots. A node that is merely unreachable keeps them,
//! however long that lasts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::model::ids::short_id;
use crate::model::{
    Advice, BlockReason, Blocked, NodeReport, NodeStep, Observed, Phase, Plan, Proposal, Reason, Shard,
    Slots, Stage, Target,
};
use crate::plan::analysis::formation;
use crate::plan::analysis::liveness::declared_dead;
use crate::plan::analysis::liveness::{
    Reachability, UnresponsiveNode, may_have_last_copy, missing_primaries, possibly_alive_replicas,
    proof_for_member, unresponsive_member_with_copy,
};
use crate::plan::analysis::shards::{count_shards_with_slots, has_slots, orphaned_slots};
use crate::view::{ClusterView, Member};

pub(crate) fn restart_lost_shards(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    let missing = missing_primaries(v);
    let importers: Vec<_> = v.responding().filter(|(_, n)| !n.open_slots.incoming.is_empty()).collect();
    plan.steps.extend(missing.iter().flat_map(|primary| forget_lost_primary(v, primary, &importers)));
    reassign_lost_slots(v, &missing, &mut plan);
    plan
}

/// Forgets the dead owner of a shard that has no copy left, which leaves its slots without an owner (orphaned).
/// Partly migrated slots are first claimed by the nodes that received their keys. `importers` are the targets of
/// all unfinished key-by-key migrations.
fn forget_lost_primary(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    importers: &[(&Member<'_>, &NodeReport)],
) -> Vec<Proposal> {
    if primary.proof_of_loss(v).is_none()
        || primary.reachability == Reachability::Responding
        || !primary.replicas.is_empty()
        || possibly_alive_replicas(v, primary).next().is_some()
        || unresponsive_member_with_copy(v, primary).is_some()
    {
        return Vec::new();
    }
    let claims: Vec<Proposal> =
        importers.iter().filter_map(|(m, n)| claim_partly_migrated_slots(m, n, primary)).collect();
    if !claims.is_empty() {
        return claims;
    }
    let nodes_listing_it = v.responding().filter(|(_, n)| n.peers.contains_key(primary.id));
    let on: Vec<Target> = nodes_listing_it.filter_map(|(m, _)| m.target()).collect();
    let note = format!("{} and all copies of slots {} are dead", short_id(primary.id), primary.slots);
    let step = NodeStep::ForgetLostPrimary { id: primary.id.clone(), at: primary.address, on };
    vec![Proposal::new(step, Reason::Repair, note)]
}

/// Claims the slots that were migrating from the dead owner to this primary.
fn claim_partly_migrated_slots(
    m: &Member<'_>,
    n: &NodeReport,
    primary: &UnresponsiveNode<'_, '_>,
) -> Option<Proposal> {
    let slots = n.open_slots.incoming.get(primary.id)?.and(&primary.slots);
    if slots.is_empty() || m.link().is_some() {
        return None;
    }
    let note = format!("the keys received from {} are all that is left of these slots", short_id(primary.id));
    let step = NodeStep::ClaimImportedSlots {
        on: m.target()?,
        from: primary.id.clone(),
        at: primary.address,
        slots,
    };
    Some(Proposal::new(step, Reason::Repair, note))
}

/// Assigns orphaned slots, which no node claims or lists, to the shards without a primary.
fn reassign_lost_slots(v: &ClusterView<'_>, missing: &[UnresponsiveNode<'_, '_>], plan: &mut Plan) {
    if v.owned_slots().is_all() {
        return;
    }
    let orphaned = orphaned_slots(v);
    // While slots are migrating, node reports may be inconsistent because they are taken at different
    // times.
    let moving = v.responding().any(|(_, n)| n.is_moving_slots());
    if orphaned.is_empty() || moving || missing.iter().any(|primary| primary.shard().is_none()) {
        return;
    }
    let ownerless = ownerless_shards(v, missing);
    if let Some(m) = possible_unseen_owner(v, &ownerless) {
        plan.blocked.extend(unproven_owner_problem(v, m, &orphaned));
        return;
    }

    if orphaned == Slots::all()
        && v.snapshot.valkey.podless_nodes.values().any(|g| matches!(g, Observed::Reported(_)))
    {
        plan.wait(
            None,
            Stage::Electing,
            "Slots are unassigned, but a node without a Pod is still running".to_owned(),
        );
        return;
    }
    let receivers: Vec<(Shard, Option<Target>)> =
        ownerless.iter().map(|s| (*s, slot_receiver(v, *s))).collect();
    // If all slots were lost, assign none until every shard has a receiver that the other nodes list. The operator
    // only introduces new nodes to each other, and a node with slots no longer counts as new.
    if orphaned == Slots::all() && receivers.iter().any(|(_, receiver)| receiver.is_none()) {
        plan.wait(None, Stage::JoiningNodes, "All data was lost; forming the cluster again".to_owned());
        return;
    }
    let shares = split_orphaned_slots(v, &orphaned, &ownerless);
    for ((shard, receiver), slots) in receivers.into_iter().zip(shares).filter(|(_, s)| !s.is_empty()) {
        match receiver {
            Some(on) => {
                let note = format!("all copies of shard {shard} were lost; starting it empty");
                plan.steps.push(Proposal::new(
                    NodeStep::ReassignLostSlots { on, slots },
                    Reason::Repair,
                    note,
                ));
            }
            None => plan.wait(
                Some(shard),
                Stage::AssigningSlots,
                format!("Slots {slots} are waiting for a new member of shard {shard}"),
            ),
        }
    }
    if !ownerless.is_empty() || !missing.is_empty() {
        return;
    }
    if !v.snapshot.desired.refills_lost_shards() {
        plan.steps.extend(assign_to_smallest_shard(v, orphaned));
    } else if let Some(shard) = (0..=u16::MAX).map(Shard).find(|shard| !has_slots(v, *shard)) {
        // A refill empties its shard, so these slots need one of their own, even if the spec has none to spare.
        plan.wait(
            Some(shard),
            Stage::AssigningSlots,
            format!("Slots {orphaned} are lost, and go to shard {shard}"),
        );
        plan.lost_slots.insert(shard, orphaned);
    }
}

/// Returns the shards that should have slots but have no primary, not even an unresponsive one.
fn ownerless_shards(v: &ClusterView<'_>, missing: &[UnresponsiveNode<'_, '_>]) -> Vec<Shard> {
    let with_missing_primary: BTreeSet<Shard> = missing.iter().filter_map(UnresponsiveNode::shard).collect();
    (0..count_shards_with_slots(v))
        .map(Shard)
        .filter(|&shard| {
            has_slots(v, shard) && v.primary(shard).is_none() && !with_missing_primary.contains(&shard)
        })
        .collect()
}

/// Returns an unresponsive member that may still own the orphaned slots or hold their data.
///
/// Peer lists cannot rule this out. A new node lists its peers before it learns their slots, and even a slot
/// owner's list may omit the slots of a member that stopped responding long ago.
fn possible_unseen_owner<'v, 'a>(v: &'v ClusterView<'a>, ownerless: &[Shard]) -> Option<&'v Member<'a>> {
    let no_owner_replies = v.responding_owners().next().is_none();
    for member in v.all_members() {
        if no_owner_replies && may_own_slots(v, member) {
            return Some(member);
        }
        if ownerless.contains(&member.pod.shard) && may_have_last_copy(v, member) {
            return Some(member);
        }
    }
    None
}

/// Returns each ownerless shard's share of the orphaned slots: its slots from the status, or else an even
/// share. Any remainder, such as recently migrated slots, goes to the first shard.
fn split_orphaned_slots(v: &ClusterView<'_>, orphaned: &Slots, ownerless: &[Shard]) -> Vec<Slots> {
    let shard_count = count_shards_with_slots(v);
    let mut unassigned = orphaned.clone();
    let mut shares: Vec<Slots> = Vec::with_capacity(ownerless.len());
    for shard in ownerless {
        let recorded = v.snapshot.recorded.slots.get(shard).cloned();
        let share = recorded.unwrap_or_else(|| Slots::share(shard.0, shard_count)).and(&unassigned);
        unassigned = unassigned.minus(&share);
        shares.push(share);
    }
    if let Some(first) = shares.first_mut() {
        *first = first.or(&unassigned);
    }
    shares
}

/// Assigns slots that a failure has left without a shard to the owner with the fewest slots.
fn assign_to_smallest_shard(v: &ClusterView<'_>, slots: Slots) -> Option<Proposal> {
    let owners = v.responding().filter(|(m, n)| m.is_staying() && !n.slots().is_empty());
    let on = owners.min_by_key(|(_, n)| n.slots().len()).and_then(|(m, _)| m.target())?;
    Some(Proposal::new(
        NodeStep::ReassignLostSlots { on, slots },
        Reason::Repair,
        "no node lists an owner for these slots",
    ))
}

/// Returns the member that receives the shard's slots. All other nodes must already list it.
///
/// A member with keys is preferred over a new member: it was promoted before it learned of its slots,
/// and holds what remains of their data.
fn slot_receiver(v: &ClusterView<'_>, shard: Shard) -> Option<Target> {
    let candidates = v.staying(shard).filter(|m| can_receive_slots(v, m));
    let best = candidates.max_by_key(|m| (m.node().map_or(0, |node| node.keys), Reverse(m.pod.index)))?;
    best.target()
}

fn can_receive_slots(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some(node) = member.node() else { return false };
    if member.link().is_some() || !node.replication_enabled || node.loading {
        return false;
    }
    let mut others = v
        .responding()
        .filter(|(m, other)| m.is_staying() && other.replication_enabled && other.id != node.id);
    others.all(|(_, other)| other.peers.get(&node.id).is_some_and(|peer| !peer.handshake))
}

/// Whether the member's Pod is running but unresponsive and not proven dead. If no slot owner responds,
/// this member may own slots.
fn may_own_slots(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let unreachable = m.node().is_none() && m.pod.phase == Phase::Running;
    unreachable && proof_for_member(v, m).is_none()
}

fn unproven_owner_problem(v: &ClusterView<'_>, m: &Member<'_>, slots: &Slots) -> Option<Blocked> {
    let unreachable_for = v.snapshot.history.unreachable_for(&m.pod.uid, v.snapshot.now);
    if unreachable_for <= formation::START_TIMEOUT || v.is_alive(m) {
        return None;
    }
    let problem =
        format!("Slots {slots} are unavailable: {} is not responding but may still be running", m.pod.name);
    let next = declared_dead::give_up_advice(v, m, declared_dead::last_copy_warning(v.snapshot));
    Some(Blocked::new(BlockReason::Unproven, Some(m.pod.shard), Advice::new(problem, next)))
}
