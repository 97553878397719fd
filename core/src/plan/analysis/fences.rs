//! Which nodes need a fence, how many replicas it requires, and whether a lost primary's fence will
//! close.

use super::failure_domains::FailureDomains;
use super::missing_primaries::{
    MissingPrimary, evidence_about, is_listed, may_hold_copy, may_run_unseen, possibly_alive_replicas,
};
use crate::model::fence::{HOLD_MS, SUSPENDED_TIMEOUT_MS, WriteCondition};
use crate::model::valkey_config::NODE_TIMEOUT;
use crate::model::{LeadershipState, NodeId, NodeReport, Observed, Peer, Shard, Slots, Snapshot};
use crate::view::{ClusterView, Member};

/// The other copies of a member's shard.
pub(crate) struct Rivals {
    /// The number of those that reply and are in sync.
    pub linked: u64,
    /// The number of those that do not reply, and may be promoted across a partition.
    pub silent: u64,
    /// The number of linked ones in the failure domain of the member.
    linked_in_domain: u64,
    /// For a replica, the number of members in its failure domain that are not in sync yet. They would
    /// sync with it after its election across a partition.
    pub joining: u64,
    /// Whether one is on another worker, so that a partition can come between them.
    is_apart: bool,
}

impl Rivals {
    /// Finds the rivals of a member whose shard has a primary that replies.
    pub(crate) fn of<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>, member: &Member<'a>) -> Self {
        let mut rivals = Self { linked: 0, silent: 0, linked_in_domain: 0, joining: 0, is_apart: false };
        let Some((leader, primary)) = v.primary(member.pod.shard) else { return rivals };
        let is_replica = leader.pod.uid != member.pod.uid;
        for other in v.members(member.pod.shard).iter().filter(|other| other.pod.uid != member.pod.uid) {
            let shares_domain = domains.of(other) == domains.of(member);
            if is_linked(other, primary) {
                rivals.linked += 1;
                if shares_domain {
                    rivals.linked_in_domain += 1;
                }
            } else if may_hold_copy(v, other) {
                rivals.silent += 1;
            } else {
                if is_replica && shares_domain && other.node().is_some() {
                    rivals.joining += 1;
                }
                continue;
            }
            rivals.is_apart |= other.pod.worker != member.pod.worker;
        }
        if rivals.silent == 0 && v.silent_copies(&primary.id).any(|id| may_be_promoted(v, id, primary)) {
            rivals.silent = 1;
            rivals.is_apart = true;
        }
        rivals
    }

    /// Returns how many replicas the fence asks for: one more than would be lost together with the
    /// member, but no more than it has. `None` if it needs no fence.
    pub(crate) fn needed_replicas(&self) -> Option<u64> {
        if !self.is_apart {
            return None;
        }
        Some((self.linked_in_domain + 1).min(self.linked + self.silent))
    }
}

/// Whether an unresponsive replica may be promoted although its Pod does not show that: it was in sync
/// and is leaving, or this process is cut off from the API server and does not know the newest Pods.
fn may_be_promoted<'a>(v: &ClusterView<'a>, replica: &'a NodeId, primary: &NodeReport) -> bool {
    let was_in_sync = v.snapshot.history.synced_with(replica, &primary.id).is_some();
    (was_in_sync || !may_hold_fences(v.snapshot))
        && evidence_about(v, replica, Slots::none()).proof_of_death(v).is_none()
}

/// Whether the member is this primary, or acknowledges its writes. One that is about to leave counts,
/// too.
pub(crate) fn is_linked(member: &Member<'_>, primary: &NodeReport) -> bool {
    let Some(node) = member.node() else { return false };
    let follows = member.link().is_some_and(|(of, link)| *of == primary.id && link.in_sync());
    let is_online = member.pod.ip.is_some_and(|ip| primary.online_replicas.contains(&ip));
    node.id == primary.id || (follows && is_online && !node.loading)
}

/// Whether the replicas that are in sync with the shard's primary also get its replies on the cluster bus. Their
/// replication links alone stay up for many seconds after a partition.
pub(crate) fn is_followed(v: &ClusterView<'_>, shard: Shard) -> bool {
    let Some((_, primary)) = v.primary(shard) else { return false };
    let linked = v.replicas_of(&primary.id).iter().filter(|replica| is_linked(replica, primary));
    linked
        .filter_map(Member::node)
        .all(|replica| replica.peers.get(&primary.id).is_some_and(Peer::is_reached))
}

/// Whether this process may keep a node serving whose rivals it cannot see. No other process can
/// get the Lease before the fences that it renews have closed.
pub fn may_hold_fences(s: &Snapshot) -> bool {
    s.leadership == LeadershipState::Leader && s.api_silence_ms <= HOLD_MS
}

/// Whether the node has the settings of a closed fence, and not those of the spec.
pub(crate) fn is_closed(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    shows_closed_fence(v.snapshot, node)
}

/// Whether any responding node has such settings.
pub fn has_tripped_fence(s: &Snapshot) -> bool {
    s.valkey.nodes.values().filter_map(Observed::reported).any(|node| shows_closed_fence(s, node))
}

fn shows_closed_fence(s: &Snapshot, node: &NodeReport) -> bool {
    let Some(shown) = WriteCondition::in_settings(&node.config) else { return false };
    let open = WriteCondition::of_spec(&s.desired);
    shown != open && shown == open.closed(shown.replicas.max(1))
}

/// Whether the fence of a lost primary refuses writes within
/// [`FENCED_AFTER_MS`](crate::model::fence::FENCED_AFTER_MS): it was armed, and it asks for more
/// replicas than can still follow that primary. `successor` is the replica that is to take over.
pub(crate) fn will_be_fenced<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &MissingPrimary<'_, 'a>,
    successor: &NodeId,
) -> bool {
    was_linked(v, successor, primary.id) && has_effective_fence(v, domains, primary)
}

/// Whether a lost primary's fence was armed, and allowed for every replica that may still follow it.
fn has_effective_fence<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &MissingPrimary<'_, 'a>,
) -> bool {
    let Some(member) = primary.pod.filter(|member| was_armed(v, member)) else { return false };
    // The fence has allowed for the replicas in the domain of the primary, and for no others.
    let mut allowed_for = Vec::new();
    for replica in possibly_alive_replicas(v, primary) {
        let silent = evidence_about(v, replica, Slots::none());
        if !was_linked(v, replica, primary.id) || domains.of_missing(&silent) != domains.of(member) {
            return false;
        }
        allowed_for.push(silent.address);
    }
    for other in v.members(member.pod.shard).iter().filter(|other| other.pod.uid != member.pod.uid) {
        // A member that has joined the cluster may have started to sync without this side knowing.
        let may_follow = may_hold_copy(v, other) || (may_run_unseen(v, other) && is_listed(v, other));
        if may_follow && !allowed_for.contains(&other.pod.ip) {
            return false;
        }
    }
    true
}

/// Whether the replica was seen in sync with this primary, and is not recorded as unlinked.
fn was_linked(v: &ClusterView<'_>, replica: &NodeId, primary: &NodeId) -> bool {
    let history = &v.snapshot.history;
    history.synced_with(replica, primary).is_some() && !history.copies.unlinked_since.contains_key(replica)
}

/// Whether every node of a lost majority that could serve beside a primary on this side has a fence.
///
/// One takeover may restore the majority here, after which Valkey replaces the other lost primaries by
/// itself. Fences are missing for a moment after a change of roles, and too low while a replica joins.
pub(crate) fn is_lost_majority_fenced<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>) -> bool {
    for primary in domains.missing() {
        let has_successor = primary.replicas.iter().any(|replica| may_succeed(v, replica, primary));
        if has_successor && !has_effective_fence(v, domains, primary) {
            return false;
        }
    }
    if !domains.can_elect_behind_cut() {
        return true;
    }
    let mut cut_off_copies =
        v.all_members().filter(|m| v.primary(m.pod.shard).is_some() && may_hold_copy(v, m));
    cut_off_copies.all(|m| was_armed(v, m))
}

/// Whether Valkey or the operator could promote this replica of a lost primary.
fn may_succeed(v: &ClusterView<'_>, replica: &Member<'_>, primary: &MissingPrimary<'_, '_>) -> bool {
    let was_in_sync =
        replica.node().is_some_and(|node| v.snapshot.history.synced_with(&node.id, primary.id).is_some());
    (replica.is_in_service() || was_in_sync) && !replica.is_stale()
}

/// Whether the fence of a lost member was being renewed when it last replied.
fn was_armed(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    v.snapshot.history.last_contacts.get(&member.pod.uid).is_some_and(|contact| contact.was_armed)
}

/// Whether the node timeout of the node is suspended, so that it serves without a majority.
pub(crate) fn has_suspended_timeout(node: &NodeReport) -> bool {
    node.config.get(NODE_TIMEOUT).is_some_and(|ms| ms.parse() == Ok(SUSPENDED_TIMEOUT_MS))
}
