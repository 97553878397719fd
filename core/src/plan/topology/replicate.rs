//! Attaches each member of a shard to the shard's primary with `CLUSTER REPLICATE`. In a shard that has no slots
//! yet, the primary is the node chosen to receive them.
//!
//! A replica is not moved to another primary while its current primary still owns slots. If that primary has
//! failed, the replica may be the last good copy and about to be elected (found by simulation).
//!
//! A replica without keys has nothing to lose, so it is moved anyway. Without this exception, a replica whose
//! primary died during formation would follow the dead node forever.

use crate::model::failover_settings::FailoverMode;
use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Role, Shard, Slots, Stage, Waiting};
use crate::plan::analysis::addresses::host_names;
use crate::plan::analysis::addresses::reach;
use crate::plan::analysis::quorum::election_quorum;
use crate::plan::analysis::{addresses, modules, shards};
use crate::plan::steps::fork_guard;
use crate::view::{ClusterView, Member};

pub(crate) fn attach_replicas(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let uses_host_names = v.snapshot.desired.host_names.is_some() && host_names::are_in_use(v);
    for (shard, members) in v.shards() {
        let has_slots = shards::has_slots(v, shard);
        match shards::primary_or_designated(v, shard) {
            Some((primary_member, primary)) => {
                let replicate_steps: Vec<Proposal> =
                    members.iter().filter_map(|m| replicate_step(v, m, primary, uses_host_names)).collect();
                // Allow the full sync before attaching the replicas. The primary then forks as soon as they
                // connect, instead of up to a second later.
                if let Some(first) = replicate_steps.first() {
                    plan.steps.extend(fork_guard::allow_sync_steps(v, primary_member, first.why));
                }
                plan.steps.extend(replicate_steps);
                plan.waiting.extend(waiting_for_sync(v, shard, primary));
            }
            None if v.snapshot.recorded.formation_complete && has_slots => {
                plan.wait(Some(shard), Stage::Electing, format!("Shard {shard} has no available primary"));
            }
            None => {}
        }
    }
    plan
}

/// Returns the step that attaches this member to the primary, if that is needed and safe.
fn replicate_step(
    v: &ClusterView<'_>,
    m: &Member<'_>,
    primary: &NodeReport,
    uses_host_names: bool,
) -> Option<Proposal> {
    let node = m.node()?;
    if m.is_prestarted() || awaits_address(v, m, node) || (uses_host_names && !is_discoverable(v, node)) {
        return None;
    }
    let knows_primary = || node.peers.get(&primary.id).is_some_and(|p| !p.handshake);
    if node.id == primary.id || !m.is_staying() || !node.slots().is_empty() || !primary.replication_enabled {
        return None;
    }
    let can_attach = match &node.role {
        Role::Primary { .. } => node.keys == 0 && !awaits_slot_owners(v, m, node),
        Role::Replica { of, .. } => *of != primary.id && (node.keys == 0 || owns_nothing(v, node, of)),
    };
    (can_attach && knows_primary() && modules::can_all_replicate(v, m.pod.shard))
        .then(|| m.target())
        .flatten()
        .map(|on| {
            let reason = if v.snapshot.recorded.formation_complete { Reason::Capacity } else { Reason::Form };
            let explanation = format!("replica of shard {}", on.shard);
            Proposal::new(NodeStep::Replicate { on, primary: primary.id.clone() }, reason, explanation)
        })
}

/// The uptime in milliseconds after which a new node replicates even if it has not learned every primary's
/// slots (see `awaits_slot_owners`). Applies only with the `Fast` failover policy, and only if the shard has no
/// in-sync replica.
const SLOT_OWNERS_TIMEOUT_MS: i64 = 15_000;

/// Whether a new node must wait before it replicates, because it has yet to learn the slots of a responding
/// primary.
///
/// A replica that stands for election computes the quorum from the slot-owning primaries that it knows. If it
/// knows too few, its quorum is too small. In a network partition it could then win with only half of the
/// votes, and both sides would act as the majority. That cannot happen if the true quorum is at most two, so
/// the node does not wait then.
fn awaits_slot_owners(v: &ClusterView<'_>, m: &Member<'_>, node: &NodeReport) -> bool {
    if !v.snapshot.recorded.formation_complete || election_quorum(v) <= 2 {
        return false;
    }
    // If the primary is the only copy, stop waiting once it is about to stop or the wait has timed out.
    let primary_is_stopping = v.primary(m.pod.shard).is_some_and(|(primary, _)| !primary.is_staying());
    let is_overdue =
        node.uptime_ms > SLOT_OWNERS_TIMEOUT_MS && v.snapshot.desired.failover.mode != FailoverMode::Safe;
    if (primary_is_stopping || is_overdue) && v.synced_replicas(m.pod.shard).is_empty() {
        return false;
    }
    let known_slots = Slots::from_ranges(node.peers.values().flat_map(|peer| peer.slots.ranges()).copied());
    v.responding_owners().any(|owner| !owner.slots().overlaps(&known_slots))
}

/// How long a new node waits for its stable address before it replicates, in milliseconds. That usually
/// takes half a second, and redundancy matters more than the address.
const ADDRESS_TIMEOUT_MS: i64 = 3_000;

/// Whether the node is about to announce its stable address, and should do so before it replicates. A node
/// that has not been assigned one does not wait.
fn awaits_address(v: &ClusterView<'_>, m: &Member<'_>, node: &NodeReport) -> bool {
    v.snapshot.recorded.formation_complete
        && addresses::desired_for(v, m).is_some()
        && addresses::announced_by(v, m).is_none()
        && reach::address_wait_ms(v, node) < ADDRESS_TIMEOUT_MS
}

/// Whether the node is ready for clients to discover it, in a cluster that redirects by hostname.
/// Clients see it as soon as it becomes a replica.
///
/// Hostnames take up to 1.6 s to propagate. After a timeout, the node replicates anyway, because
/// redundancy matters more than the hostname.
fn is_discoverable(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    node.uptime_ms > HOST_NAME_TIMEOUT_MS
        || (node.redirects_by_hostname() && host_names::is_known_by_name(v, node))
}

/// The uptime after which a node may replicate without a hostname, in milliseconds.
const HOST_NAME_TIMEOUT_MS: i64 = 15_000;

/// Whether the node `id` owns no slots, according to its own report, to `node`, and to all other peer lists.
fn owns_nothing(v: &ClusterView<'_>, node: &NodeReport, id: &crate::model::NodeId) -> bool {
    let is_listed_without_slots = node.peers.get(id).is_none_or(|p| p.slots.is_empty());
    let reports_no_slots = v.by_id(id).and_then(Member::node).is_none_or(|n| n.slots().is_empty());
    is_listed_without_slots && reports_no_slots && v.listed_slots(id).is_empty()
}

/// Returns a status entry if replicas have yet to sync. Retiring replicas, which the operator is about to
/// remove, are subtracted from the count.
fn waiting_for_sync(v: &ClusterView<'_>, shard: Shard, primary: &NodeReport) -> Option<Waiting> {
    let members = v.staying(shard).filter(|m| m.node().is_some_and(|n| n.id != primary.id));
    let out_of_sync = members.filter(|m| !crate::view::member::is_in_sync_with(m, primary)).count();
    let retiring = v.staying(shard).filter(|m| m.node().is_some_and(NodeReport::is_retiring)).count();
    (out_of_sync > retiring).then(|| Waiting {
        shard: Some(shard),
        stage: Stage::Syncing,
        message: format!("Waiting for replicas of shard {shard} to sync: {} left", out_of_sync - retiring),
    })
}
