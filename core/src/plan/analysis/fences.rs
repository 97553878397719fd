//! Which nodes need a fence, how many replicas it asks for, and whether that of a lost primary
//! closes.

use super::failure_domains::FailureDomains;
use super::missing_primaries::{
    MissingPrimary, evidence_about, is_listed, may_hold_copy, may_run_unseen, possibly_alive_replicas,
};
use crate::model::fence::{HOLD_MS, SUSPENDED_TIMEOUT_MS, WriteCondition};
use crate::model::valkey_config::NODE_TIMEOUT;
use crate::model::{LeadershipState, NodeId, NodeReport, Slots, Snapshot};
use crate::view::{ClusterView, Member};

/// The other copies of a member's shard.
pub(crate) struct Rivals {
    /// The number of those that reply and are in sync.
    pub linked: u64,
    /// The number of those that do not reply, and may be promoted behind a cut.
    pub silent: u64,
    /// The number of linked ones in the failure domain of the member.
    beside: u64,
    /// For a replica, the number of members in its failure domain that are not in sync yet. They
    /// would sync with it after its election behind a cut.
    pub joining: u64,
    /// Whether one is on another worker, so that a cut can come between them.
    is_apart: bool,
}

impl Rivals {
    /// Finds the rivals of a member whose shard has a primary that replies.
    pub(crate) fn of<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>, member: &Member<'a>) -> Self {
        let mut rivals = Self { linked: 0, silent: 0, beside: 0, joining: 0, is_apart: false };
        let Some((leader, primary)) = v.primary(member.pod.shard) else { return rivals };
        let is_replica = leader.pod.uid != member.pod.uid;
        for other in v.members(member.pod.shard).iter().filter(|other| other.pod.uid != member.pod.uid) {
            if is_linked(other, primary) {
                rivals.linked += 1;
                rivals.beside += u64::from(domains.of(other) == domains.of(member));
            } else if may_hold_copy(v, other) {
                rivals.silent += 1;
            } else {
                let is_beside = other.node().is_some() && domains.of(other) == domains.of(member);
                rivals.joining += u64::from(is_replica && is_beside);
                continue;
            }
            rivals.is_apart |= other.pod.worker != member.pod.worker;
        }
        if rivals.silent == 0 && v.silent_copies(&primary.id).any(|id| may_be_promoted(v, id, primary)) {
            (rivals.silent, rivals.is_apart) = (1, true);
        }
        rivals
    }

    /// Returns how many replicas the fence asks for: one more than would be lost together with the
    /// member, but no more than it has. `None` if it needs no fence.
    pub(crate) fn needed_replicas(&self) -> Option<u64> {
        self.is_apart.then(|| (self.beside + 1).min(self.linked + self.silent))
    }
}

/// Whether a silent replica may be promoted although its Pod does not show that: it was in sync and
/// is leaving, or this process is cut off from the API server and does not know the newest Pods.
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

/// Whether this process may keep a node serving whose rivals it cannot see. No other process can
/// get the Lease before the fences that it renews have closed.
pub(crate) fn may_hold_fences(s: &Snapshot) -> bool {
    s.leadership == LeadershipState::Leader && s.api_silence_ms <= HOLD_MS
}

/// Whether the node has the settings of a closed fence, and not those of the spec.
pub(crate) fn is_closed(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let Some(shown) = WriteCondition::in_settings(&node.config) else { return false };
    let open = WriteCondition::of_spec(&v.snapshot.desired);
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
    let history = &v.snapshot.history;
    let Some(member) = primary.pod else { return false };
    let was_linked = |replica: &NodeId| {
        history.synced_with(replica, primary.id).is_some()
            && !history.copies.unlinked_since.contains_key(replica)
    };
    if !was_armed(v, member) || !was_linked(successor) {
        return false;
    }
    // The fence has allowed for the replicas in the domain of the primary, and for no others.
    let mut allowed_for = Vec::new();
    for replica in possibly_alive_replicas(v, primary) {
        let silent = evidence_about(v, replica, Slots::none());
        if !was_linked(replica) || domains.of_missing(&silent) != domains.of(member) {
            return false;
        }
        allowed_for.push(silent.address);
    }
    // A member that has joined the cluster may have begun to sync, before anyone here heard of that.
    let may_follow = |m: &&Member<'_>| may_hold_copy(v, m) || (may_run_unseen(v, m) && is_listed(v, m));
    let others = v.members(member.pod.shard).iter().filter(|other| other.pod.uid != member.pod.uid);
    others.filter(may_follow).all(|other| allowed_for.contains(&other.pod.ip))
}

/// Whether every node of a lost majority that could serve beside a primary on this side has a fence.
///
/// One takeover may restore the majority here, after which Valkey replaces the other lost primaries by
/// itself. Fences are missing for a moment after a change of roles.
pub(crate) fn is_lost_majority_fenced<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>) -> bool {
    for primary in domains.missing() {
        let has_successor = primary.replicas.iter().any(|replica| may_succeed(v, replica, primary));
        if has_successor && !primary.pod.is_some_and(|member| was_armed(v, member)) {
            return false;
        }
    }
    if !domains.can_elect_behind_cut() {
        return true;
    }
    let has_primary_here = |m: &&Member<'_>| v.primary(m.pod.shard).is_some();
    v.all_members().filter(has_primary_here).filter(|m| may_hold_copy(v, m)).all(|m| was_armed(v, m))
}

/// Whether Valkey or the operator could promote this replica of a lost primary.
fn may_succeed(v: &ClusterView<'_>, replica: &Member<'_>, primary: &MissingPrimary<'_, '_>) -> bool {
    let was_in_sync = |node: &NodeReport| v.snapshot.history.synced_with(&node.id, primary.id).is_some();
    (replica.is_in_service() || replica.node().is_some_and(was_in_sync)) && !replica.is_stale()
}

/// Whether the fence of a lost member was being renewed when it last replied.
fn was_armed(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    v.snapshot.history.last_contacts.get(&member.pod.uid).is_some_and(|contact| contact.was_armed)
}

/// Whether the node timeout of the node is suspended, so that it serves without a majority.
pub(crate) fn has_suspended_timeout(node: &NodeReport) -> bool {
    node.config.get(NODE_TIMEOUT).is_some_and(|ms| ms.parse() == Ok(SUSPENDED_TIMEOUT_MS))
}
