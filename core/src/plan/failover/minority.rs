//! Serving without a majority: if a worker or zone failure takes out at least half of the primaries, the
//! remaining nodes would return `CLUSTERDOWN` after the node timeout, and for up to 5 s after a takeover.
//! Their node timeout is suspended until they regain a majority.
//!
//! That timeout also stops a partitioned primary that has been replaced. It is therefore suspended only on the side
//! of the partition that can reach the API server, and only on nodes that are fenced or need no fence.

use crate::model::failover_settings::FailoverMode;
use crate::model::fence::SUSPENDED_TIMEOUT_MS;
use crate::model::pod::RoleLabel;
use crate::model::valkey_config::NODE_TIMEOUT;
use crate::model::{NodeReport, NodeStep, Peer, Plan, Proposal, Reason};
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::fences::fast::{
    OtherCopies, is_tripped, may_elect_unfenced_copy, may_renew_fences,
};
use crate::plan::analysis::fences::has_suspended_timeout;
use crate::plan::analysis::fences::safe::is_safe_without_timeout;
use crate::plan::analysis::quorum::{election_quorum, has_responding_majority};
use crate::view::{ClusterView, Member};

pub(crate) fn serve_without_majority(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let domains = FailureDomains::new(v);
    let is_outnumbered = !has_responding_majority(v);
    let should_suspend = is_outnumbered && domains.lost_domain().is_some() && !v.snapshot.desired.paused;
    for (member, node) in v.responding() {
        let (timeout, note) = if has_suspended_timeout(node) {
            let why = if has_majority_again(v, node) {
                "it can reach a majority of the primaries again"
            } else if disconnected_from(v, node).any(has_suspended_timeout) {
                "it has to reconnect to a node that is responding again"
            } else {
                continue;
            };
            (v.snapshot.desired.node_timeout_ms(), why)
        } else if should_suspend && node.state_ok && may_keep_serving(v, &domains, member, node) {
            (SUSPENDED_TIMEOUT_MS, "it must keep serving while at least half of the primaries are lost")
        } else {
            continue;
        };
        let Some(on) = member.target() else { continue };
        let settings = [(NODE_TIMEOUT.to_owned(), timeout.to_string())].into();
        plan.steps.push(Proposal::new(NodeStep::KeepServing { on, settings }, Reason::Repair, note));
    }
    plan
}

/// Whether the node can safely keep serving without the protection of its node timeout.
fn may_keep_serving<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    member: &Member<'a>,
    node: &NodeReport,
) -> bool {
    let s = v.snapshot;
    // A deposed primary has been replaced, but still claims its slots.
    let is_deposed = member.pod.role_label == Some(RoleLabel::Deposed) && !node.slots().is_empty();
    if is_deposed || disconnected_from(v, node).next().is_some() {
        return false;
    }
    let needs_timeout = match s.desired.failover.mode {
        FailoverMode::Safe => !is_safe_without_timeout(s, member),
        FailoverMode::Fast => may_elect_unfenced_copy(v, domains, member.pod.shard),
        FailoverMode::Unfenced => false,
    };
    // An atomic slot migration within the isolated domain can still give an empty node slots.
    if needs_timeout && (!node.slots().is_empty() || node.is_moving_slots()) {
        return false;
    }
    let has_unresponsive_copy = OtherCopies::of(v, domains, member).unresponsive > 0;
    // If the primary and all its copies respond, no node on the other side can take over this shard.
    if v.primary(member.pod.shard).is_some() && !has_unresponsive_copy {
        return true;
    }
    // Otherwise this process must have reached the API server since the loss, and a slot owner needs a fence that
    // this process is renewing or that has already tripped.
    if !s.history.lost_primaries.values().all(|since| s.has_reached_api_since(*since)) {
        return false;
    }
    let is_fence_renewed = may_renew_fences(s) && !domains.is_majority_missing();
    node.slots().is_empty() || is_fence_renewed || is_tripped(v, node)
}

/// Whether the node would see a majority with the normal timeout. Contact in either direction counts, because
/// its outgoing links recover slowly after a long partition.
fn has_majority_again(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let in_contact = v
        .responding_owners()
        .filter(|owner| owner.id == node.id || reaches(node, owner) || reaches(owner, node));
    in_contact.count() >= election_quorum(v) || v.peer_lists().voters() == 0
}

/// Returns the responsive nodes that have no link to or from `node`. Valkey 9.1 retries connections at
/// a fraction of the node timeout, so two nodes with suspended timeouts would stay disconnected for
/// hours.
fn disconnected_from<'a>(v: &ClusterView<'a>, node: &NodeReport) -> impl Iterator<Item = &'a NodeReport> {
    let others = v.responding().map(|(_, other)| other);
    others.filter(|other| has_no_link(node, other) && has_no_link(other, node))
}

fn has_no_link(from: &NodeReport, to: &NodeReport) -> bool {
    from.peers.get(&to.id).is_some_and(|peer| !peer.connected)
}

fn reaches(from: &NodeReport, to: &NodeReport) -> bool {
    from.peers.get(&to.id).is_some_and(Peer::is_reached)
}
