//! Limits a process that is not the leader to forced failovers of dead primaries, and to steps that
//! keep nodes serving.
//!
//! A forced failover relies only on evidence from Valkey, is decided by the other primaries' votes, and
//! is safe to repeat. So if the leader fails together with a primary, the failover does not wait for a
//! leader election.
//!
//! With the `Fast` failover policy, a crashed primary is also replaced when no voters are left, provided that
//! every operator process would choose the same replica.
//!
//! A process that has never been the leader gives the leader a head start. If two processes told different replicas
//! to start an election at the same time, the votes could be split.

use std::time::Duration;

use super::review::Review;
use crate::model::liveness::may_act_on_refusal;
use crate::model::step::{DeathEvidence, FailoverBasis};
use crate::model::{LeadershipState, NodeStep, Phase, Snapshot, Step};
use crate::plan::analysis::liveness::{UnresponsiveNode, possibly_alive_replicas};
use crate::view::ClusterView;

/// The leader's head start after a primary fails. The leader needs about 100 ms.
const HEAD_START: Duration = Duration::from_millis(300);
/// How long after losing a primary a process without the Lease may replace it. If the process has been isolated for
/// longer, the shard may have new members that it has not seen.
const RECENT_CRASH: Duration = Duration::from_secs(10);

pub(super) fn restrict_non_leader(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let role = v.snapshot.leadership;
    if role == LeadershipState::Leader {
        return;
    }
    let plan = &mut review.plan;
    plan.balance_record = None;
    plan.steps.retain(|proposal| is_safe_without_lease(v, &proposal.step));
    if role == LeadershipState::Standby && !is_head_start_over(v.snapshot) {
        // Every remaining step either keeps a node serving or forces a failover.
        plan.is_left_to_leader = plan.steps.iter().any(|proposal| !proposal.step.only_keeps_serving());
        plan.steps.retain(|proposal| proposal.step.only_keeps_serving());
    }
}

/// Whether a process that is not the leader may run this step. A failover without votes qualifies only if the
/// primary is proven to have just crashed, the replica was in sync, and no unresponsive replica could be
/// promoted instead.
fn is_safe_without_lease(v: &ClusterView<'_>, step: &Step) -> bool {
    let s = v.snapshot;
    let Step::Node(NodeStep::ForceFailover { on, dead, by: FailoverBasis::WithoutVotes(proof), .. }) = step
    else {
        return step.policy().purpose.needs_no_lease();
    };
    // Another leader may have removed the replica from its in-sync set.
    if s.desired.records_in_sync_sets() {
        return false;
    }
    let is_proven = match proof {
        DeathEvidence::ContainerExited => true,
        DeathEvidence::Refused => may_act_on_refusal(s.leadership),
        _ => false,
    };
    let is_recent = s.history.primary_missing_since.is_none_or(|since| s.now < since + RECENT_CRASH);
    let was_in_sync = s.history.synced_with(&on.node, dead).is_some()
        && !s.history.copies.unlinked_since.contains_key(&on.node)
        && !s.history.copies.behind.contains(&on.node);
    let primary = UnresponsiveNode::of(v, dead);
    // A replica that refuses connections may only be behind a firewall, and another process could
    // promote it.
    let mut others = v.members(on.shard).iter().filter(|member| member.pod.ip != primary.address);
    let has_rival = others.any(|member| member.pod.phase == Phase::Running && member.node().is_none())
        || possibly_alive_replicas(v, &primary).next().is_some();
    is_proven && is_recent && was_in_sync && !has_rival
}

fn is_head_start_over(snapshot: &Snapshot) -> bool {
    let Some(missing_since) = snapshot.history.primary_missing_since else { return false };
    snapshot.now.duration_since(missing_since) >= HEAD_START
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::FailureBackoff;
    use crate::model::step::{ApiStep, DeathEvidence, FailoverBasis, NodeStep, Step, Target};
    use crate::model::{Moment, NodeId, ObservationHistory, Plan, PodName, PodUid, Proposal, Reason, Shard};

    const NOW: Moment = Moment(100_000);

    fn target() -> Target {
        let (pod, uid) = (PodName::new("replica"), PodUid::new("replica"));
        Target { pod, uid, shard: Shard(0), node: NodeId::new("b".repeat(40)), ip: [10, 0, 0, 1].into() }
    }

    fn plan(by: FailoverBasis) -> Plan {
        let dead = NodeId::new("a".repeat(40));
        let promote = Step::Node(NodeStep::ForceFailover {
            on: target(),
            dead,
            at: None,
            by,
            offset: 0,
            witnesses: Vec::new(),
        });
        let steps =
            [promote, Step::Api(ApiStep::MarkFormed)].map(|step| Proposal::new(step, Reason::Repair, ""));
        Plan { steps: steps.into(), ..Plan::default() }
    }

    /// Returns how many steps remain once a primary has been missing for `missing_for`, and whether the
    /// failover is deferred to the leader.
    fn step_count_and_deferral(
        leadership: LeadershipState,
        by: FailoverBasis,
        missing_for: Duration,
    ) -> (usize, bool) {
        let history = ObservationHistory {
            primary_missing_since: Some(NOW - missing_for),
            ..ObservationHistory::default()
        };
        let backoff = FailureBackoff::default();
        let mut review = Review::new(plan(by), &backoff, NOW);
        let snapshot = Snapshot { now: NOW, leadership, history, ..Snapshot::default() };
        restrict_non_leader(&ClusterView::new(&snapshot), &mut review);
        (review.plan.steps.len(), review.plan.is_left_to_leader)
    }

    #[test]
    fn leader_keeps_all_steps() {
        assert_eq!(
            step_count_and_deferral(
                LeadershipState::Leader,
                FailoverBasis::ConnectionRefused,
                Duration::ZERO
            ),
            (2, false)
        );
    }

    #[test]
    fn expired_lease_allows_only_elected_failovers() {
        assert_eq!(
            step_count_and_deferral(
                LeadershipState::LeaseExpired,
                FailoverBasis::ConnectionRefused,
                Duration::ZERO
            ),
            (1, false)
        );
        assert_eq!(
            step_count_and_deferral(
                LeadershipState::LeaseExpired,
                FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited),
                Duration::ZERO
            ),
            (0, false)
        );
    }

    #[test]
    fn standby_gives_leader_head_start() {
        assert_eq!(
            step_count_and_deferral(
                LeadershipState::Standby,
                FailoverBasis::MajoritySuspects,
                Duration::ZERO
            ),
            (0, true)
        );
        assert_eq!(
            step_count_and_deferral(LeadershipState::Standby, FailoverBasis::MajoritySuspects, HEAD_START),
            (1, false)
        );
        assert_eq!(
            step_count_and_deferral(
                LeadershipState::Standby,
                FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited),
                HEAD_START
            ),
            (0, false)
        );
    }
}
