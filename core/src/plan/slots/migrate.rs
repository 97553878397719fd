//! Slot migration: the steps that the rules for duplicate owners, scale-in and balancing share.
//!
//! Everything is derived from observed state: slot owners, running migrations and partly migrated slots. A
//! spec change therefore needs no special handling. Each source runs one migration at a time, with the next
//! ones queued before it finishes. Different sources work in parallel.

use std::collections::{BTreeMap, BTreeSet};

use super::next_migration::{self, MemberSlotMove};
use super::open_slots::slots_with_stale_state;
use crate::model::{
    MigrationState, NodeReport, Peer, Plan, Reason, Role, Shard, Stage, Waiting, valkey_config,
};
use crate::plan::algorithms::slot_moves::SlotMove;
use crate::plan::analysis::addresses::host_names;
use crate::plan::analysis::addresses::reach;
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::journal::awaits_journal;
use crate::plan::analysis::members;
use crate::plan::analysis::rival_epochs::epoch_to_exceed;
use crate::plan::analysis::shards::primary_or_designated;
use crate::plan::analysis::slot_ownership::slots_left;
use crate::plan::analysis::users::admits_clients;
use crate::view::member::is_in_sync_with;
use crate::view::{ClusterView, Member};

/// The length of a source's migration queue. Migrations run sequentially (one snapshot at a time), and the
/// queue keeps the source busy until the next pass. It is short enough not to hold up a planned failover for
/// long (see docs/contribute/design/slot-migration.md).
const QUEUED_MIGRATIONS: usize = 3;

/// Proposes the moves that can start now, and reports why the rest are waiting or backing off.
pub(crate) fn propose_moves(v: &ClusterView<'_>, desired_moves: &[SlotMove], note: &str, plan: &mut Plan) {
    if desired_moves.is_empty() {
        return;
    }
    if let Some(why) = migration_blocker(v) {
        plan.wait(None, Stage::MovingSlots, format!("Slot migration is on hold {why}"));
        return;
    }
    let mut sources: BTreeMap<Shard, Vec<&SlotMove>> = BTreeMap::new();
    for m in desired_moves {
        sources.entry(m.from).or_default().push(m);
    }
    let awaiting_cleanup: BTreeSet<Shard> = slots_with_stale_state(v).keys().map(|on| on.shard).collect();
    for (from, moves) in sources {
        // Sources begin with different targets, so that the work is spread.
        let start = usize::from(from.0) % moves.len().max(1);
        let rotated_moves = moves.iter().cycle().skip(start).take(moves.len());
        let Some((source, owner)) = v.primary(from) else { continue };
        let mut capacity = if source.is_staying() { migration_capacity(source, owner) } else { 0 };
        for m in
            rotated_moves.filter(|m| !awaiting_cleanup.contains(&m.from) && !awaiting_cleanup.contains(&m.to))
        {
            if capacity == 0 {
                break;
            }
            let is_only_source = !desired_moves.iter().any(|other| other.to == m.to && other.from != from);
            let Some(target) = ready_target(v, m.to, plan) else { continue };
            let m =
                MemberSlotMove { source, target, slots: &m.slots, is_only_source, why: Reason::Scale, note };
            capacity -= next_migration::propose_migrations(v, &m, capacity, plan);
        }
    }
}

/// Returns the reason if a network partition prevents migrations from starting, worded to follow "Slot
/// migration is on hold".
fn migration_blocker(v: &ClusterView<'_>) -> Option<&'static str> {
    // The unreachable majority may have elected a replica in place of a source primary. A new shard that received
    // slots from the old primary would never learn of that, and would serve them at the same time as the elected
    // one.
    if FailureDomains::new(v).is_majority_missing() {
        return Some("while most primaries are unreachable");
    }
    // After a forced failover, the primaries' config epochs must be raised above any that the partitioned nodes
    // may have. Wait for that, because it cannot be done during a migration.
    epoch_to_exceed(v).map(|_| "until all primaries have higher epochs than the unreachable nodes")
}

/// Returns how many more migrations the owner can start now. It starts none while it is importing slots
/// or has partly migrated slots.
///
/// With a memory limit, migrations are not queued. Deleting the moved keys would overlap with the next
/// migration's fork and trigger copy-on-write for most pages, even with writes paused.
fn migration_capacity(source: &Member<'_>, owner: &NodeReport) -> usize {
    let running = || owner.slot_migrations.iter().filter(|j| j.state == MigrationState::Running);
    if !owner.open_slots.is_empty() || running().any(|j| j.incoming) {
        return 0;
    }
    let max_migrations = if source.pod.memory_limit.is_some() { 1 } else { QUEUED_MIGRATIONS };
    max_migrations.saturating_sub(running().count())
}

/// Returns the member that receives a shard's slots, or reports why the shard is not ready for them.
fn ready_target<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard, plan: &mut Plan) -> Option<&'v Member<'a>> {
    if let Some(why) = why_not_ready_for_slots(v, shard) {
        let message = format!("Shard {shard} cannot receive slots yet: {why}");
        let entry = Waiting { shard: Some(shard), stage: Stage::MovingSlots, message };
        if !plan.waiting.contains(&entry) {
            plan.waiting.push(entry);
        }
        return None;
    }
    primary_or_designated(v, shard).map(|(target, _)| target)
}

/// Reports how many slots are still to be moved, as progress for the user.
pub(crate) fn report_slots_left(v: &ClusterView<'_>, plan: &mut Plan) {
    let left = slots_left(v);
    if left > 0 {
        let message = format!("Migrating slots: {left} left");
        plan.wait(None, Stage::MovingSlots, message);
    }
}

/// Returns why the shard cannot receive slots yet. Only a fully replicated shard may receive data.
pub(crate) fn why_not_ready_for_slots(v: &ClusterView<'_>, shard: Shard) -> Option<String> {
    let Some((member, node)) = primary_or_designated(v, shard) else {
        return Some("its primary is not responding".to_owned());
    };
    for m in v.staying(shard) {
        if let Some(why) = members::reason_to_recreate(v, m) {
            return Some(format!("{} must be recreated first: {why}", m.pod.name));
        }
    }
    if !member.is_staying() || !node.replication_enabled || node.loading {
        return Some(format!("{} is not ready", member.pod.name));
    }
    if let Some(m) = v.staying(shard).find(|m| m.node().is_some() && !admits_clients(v, m)) {
        return Some(format!("{} is missing users that the other members have", m.pod.name));
    }
    let in_sync = v.staying(shard).filter(|m| is_in_sync_with(m, node)).count();
    if in_sync < usize::from(v.snapshot.desired.replicas) {
        return Some(format!("{in_sync} of {} replicas are in sync", v.snapshot.desired.replicas));
    }
    if awaits_journal(v, member) {
        return Some(format!("the journal is not reading from {} yet", member.pod.name));
    }
    if !node.state_ok {
        return Some(format!("{} does not report the cluster as ok yet", member.pod.name));
    }
    if let Some(m) = v.staying(shard).find(|m| m.node().is_some() && !reach::can_take_clients(v, m)) {
        return Some(format!("clients cannot reach {} yet", m.pod.name));
    }
    if !host_names::is_known_by_name(v, node) {
        return Some(format!("not all nodes know the hostname of {}", member.pod.name));
    }
    // An empty node starts with a different node timeout, and must have switched to the one in the spec.
    let final_timeout = v.snapshot.desired.node_timeout_ms().to_string();
    if !valkey_config::is_in_effect(node, "cluster-node-timeout", &final_timeout, &v.snapshot.valkey.applied)
    {
        return Some(format!("{} still uses the node-timeout of an empty node", member.pod.name));
    }
    let mut members = v.staying(shard).filter_map(Member::node);
    if !members.all(|n| is_known_by_owners(v, n)) {
        return Some("not all primaries know its members yet".to_owned());
    }
    (node.slots().is_empty() && !reaches_all_owners(v, node))
        .then(|| format!("{} cannot reach every primary", member.pod.name))
}

/// Whether the node reaches every slot owner. Its first slot gives it a vote, and an owner that does not learn of that
/// would keep serving with the old majority while the new one replaces it.
fn reaches_all_owners(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let is_reached = |owner: &NodeReport| node.peers.get(&owner.id).is_some_and(Peer::is_reached);
    v.missing_slot_owners().is_empty() && v.responding_owners().all(is_reached)
}

/// Whether the node and every slot owner list each other, and the owners know its current role.
/// Otherwise it cannot take part in elections, or its slot claims would not propagate.
pub(crate) fn is_known_by_owners(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let mut owners = v.responding_owners().filter(|n| n.id != node.id);
    let role_is_known = |n: &NodeReport| {
        let listed_primary = n.peers.get(&node.id).map(|p| p.replica_of.as_ref());
        match &node.role {
            Role::Primary { .. } => listed_primary == Some(None),
            Role::Replica { of, .. } => listed_primary == Some(Some(of)),
        }
    };
    owners.all(|n| ClusterView::know_each_other(n, node) && role_is_known(n))
}
