use super::*;
use crate::model::step::{DeathEvidence, FailoverBasis, Step, Target};
use crate::model::{NodeId, PodName, PodUid, Proposal, Reason, Shard};

const NOW: Moment = Moment(100_000);

fn target() -> Target {
    let (pod, uid) = (PodName::new("replica"), PodUid::new("replica"));
    Target { pod, uid, shard: Shard(0), node: NodeId::new("b".repeat(40)), ip: [10, 0, 0, 1].into() }
}

fn plan(by: FailoverBasis) -> Plan {
    let dead = NodeId::new("a".repeat(40));
    let promote = Step::ForceFailover { on: target(), dead, at: None, by, offset: 0, witnesses: Vec::new() };
    let steps = [promote, Step::MarkFormed].map(|step| Proposal::new(step, Reason::Repair, ""));
    Plan { steps: steps.into(), ..Plan::default() }
}

/// Returns how many steps remain if a primary has been missing for this time, and whether they are
/// left to the leader for now.
fn left(standing: LeadershipState, by: FailoverBasis, missing_ms: i64) -> (usize, bool) {
    let past = ObservationHistory {
        primary_missing_since: Some(NOW.plus_ms(-missing_ms)),
        ..ObservationHistory::default()
    };
    let mut plan = plan(by);
    let held = restrict(&mut plan, standing, &past, NOW);
    (plan.steps.len(), held)
}

#[test]
fn the_leader_does_everything() {
    assert_eq!(left(LeadershipState::Leader, FailoverBasis::ConnectionRefused, 0), (2, false));
}

#[test]
fn without_a_valid_lease_only_what_votes_decide() {
    assert_eq!(left(LeadershipState::LeaseExpired, FailoverBasis::ConnectionRefused, 0), (1, false));
    assert_eq!(
        left(LeadershipState::LeaseExpired, FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited), 0),
        (0, false)
    );
}

#[test]
fn a_standby_leaves_the_leader_a_moment() {
    assert_eq!(left(LeadershipState::Standby, FailoverBasis::MajoritySuspects, 0), (0, true));
    assert_eq!(left(LeadershipState::Standby, FailoverBasis::MajoritySuspects, FIRST_MS), (1, false));
    assert_eq!(
        left(LeadershipState::Standby, FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited), FIRST_MS),
        (0, false)
    );
}

#[test]
fn a_standby_looks_less_often() {
    let often = Duration::from_millis(20);
    assert_eq!(pause(LeadershipState::Leader, false, often), often);
    assert_eq!(pause(LeadershipState::LeaseExpired, false, often), often);
    assert_eq!(pause(LeadershipState::Standby, false, often), LOOK);
    assert!(pause(LeadershipState::Standby, true, Duration::from_secs(30)) < LOOK);
}

#[test]
fn a_standby_that_is_woken_rests_unless_something_was_lost() {
    let a_moment = Some(Duration::from_millis(400));
    assert_eq!(rest(LeadershipState::Standby, a_moment, false, false), Some(Duration::from_millis(600)));
    assert_eq!(rest(LeadershipState::Standby, a_moment, true, false), None);
    assert_eq!(rest(LeadershipState::Standby, None, false, false), None);
    assert_eq!(rest(LeadershipState::Standby, Some(LOOK), false, false), None);
    assert_eq!(rest(LeadershipState::Standby, Some(LOOK), false, true), Some(LOOK), "a new cluster");
    assert_eq!(rest(LeadershipState::Standby, Some(LOOK), true, true), None);
    assert_eq!(rest(LeadershipState::Standby, Some(LOOK_AT_NEW), false, true), None);
    assert_eq!(rest(LeadershipState::Leader, a_moment, false, false), None);
    assert_eq!(rest(LeadershipState::LeaseExpired, a_moment, false, false), None);
}
