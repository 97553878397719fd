//! Tests the forced failover guards.

use super::*;
use crate::execute::valkey::guard::testing::{facts, id, slots};
use crate::model::ReplicationLink;
use crate::valkey::protocol::{Direction, OpenSlot};

const UP: ReplicationLink = ReplicationLink { up: true, syncing: false, offset: 50, idle_seconds: 0 };
const DOWN: ReplicationLink = ReplicationLink { up: false, syncing: false, offset: 50, idle_seconds: 0 };

const CANDIDATE: &[&str] = &["b2 slave:a", "a1 master 0-9 !", "d4 master 10-19", "e5 master 20-29"];

/// Builds a cluster in which primary `a` is dead, `b` (the candidate) and `c` are its replicas, and `d`
/// and `e` own the other slots.
fn scene(others: &[(&[&str], Option<ReplicationLink>)]) -> FailoverFacts {
    FailoverFacts {
        candidate: facts(9, CANDIDATE),
        link: Some(DOWN),
        asked: others.len(),
        others: others.iter().map(|(view, link)| (facts(9, view), *link)).collect(),
        there: AddressOwner::Free,
    }
}

fn claim(dead: &NodeId, by: FailoverBasis) -> FailoverRequest<'_> {
    FailoverRequest { dead, by, offset: 50 }
}

const ALIVE: &[&str] = &["d4 master 10-19", "a1 master 0-9", "b2 slave:a"];
const LOST: &[&str] = &["d4 master 10-19", "a1 master 0-9 !", "b2 slave:a"];
const SUSPECTS: &[&str] = &["d4 master 10-19", "a1 master,fail? 0-9", "b2 slave:a"];
const SIBLING: &[&str] = &["c3 slave:a", "a1 master 0-9 !"];

#[test]
fn a_refusal_needs_a_second_witness() {
    let dead = id('a');
    let go = |s: &FailoverFacts| check_forced_failover(s, claim(&dead, FailoverBasis::ConnectionRefused));
    assert_eq!(go(&scene(&[(LOST, None)])), Ok(Some(())));
    assert!(go(&scene(&[(ALIVE, None)])).unwrap_err().starts_with("no other node has lost"));
    assert_eq!(go(&scene(&[(ALIVE, None), (SUSPECTS, None)])), Ok(Some(())));
    assert_eq!(go(&scene(&[(ALIVE, None), (SIBLING, Some(DOWN))])), Ok(Some(())));
}

#[test]
fn witnesses_that_do_not_answer_in_time_are_no_witnesses() {
    let dead = id('a');
    let go = |s: &FailoverFacts| check_forced_failover(s, claim(&dead, FailoverBasis::ConnectionRefused));
    let pair = FailoverFacts { asked: 0, ..scene(&[]) };
    assert_eq!(go(&pair), Ok(Some(())), "there is no other node");
    let slow = FailoverFacts { asked: 2, ..scene(&[]) };
    assert!(go(&slow).unwrap_err().starts_with("no other node responded"));
}

#[test]
fn declaration_of_a_user_does_not_outweigh_a_connected_node() {
    let dead = id('a');
    for by in [
        FailoverBasis::WithoutVotes(DeathEvidence::DeclaredByUser),
        FailoverBasis::WithoutData(DeathEvidence::DeclaredByUser),
    ] {
        let go = |s: &FailoverFacts| check_forced_failover(s, claim(&dead, by));
        assert_eq!(
            go(&FailoverFacts { candidate: facts(0, CANDIDATE), ..scene(&[(SUSPECTS, None)]) }),
            Ok(Some(()))
        );
        assert!(go(&scene(&[(SUSPECTS, None), (ALIVE, None)])).unwrap_err().contains("is still connected"));
    }
}

#[test]
fn primary_that_replies_or_is_connected_stays() {
    let dead = id('a');
    let stopped = |s: &FailoverFacts, by| check_forced_failover(s, claim(&dead, by)).unwrap_err();
    let fine = scene(&[(LOST, None), (SIBLING, Some(DOWN))]);
    for by in [
        FailoverBasis::ConnectionRefused,
        FailoverBasis::WithoutVotes(DeathEvidence::Refused),
        FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited),
    ] {
        let alive = FailoverFacts { there: AddressOwner::Itself, ..fine.clone() };
        assert!(stopped(&alive, by).ends_with("it is alive"));
        let unclear = FailoverFacts { there: AddressOwner::Unclear, ..fine.clone() };
        assert!(stopped(&unclear, by).starts_with("an unknown process responds"));
    }
    let own = FailoverFacts { link: Some(UP), ..fine.clone() };
    assert!(stopped(&own, FailoverBasis::ConnectionRefused).starts_with("a replica is still connected"));
    let sibling = scene(&[(LOST, None), (SIBLING, Some(UP))]);
    assert!(stopped(&sibling, FailoverBasis::ConnectionRefused).starts_with("a replica is still connected"));
    assert!(
        stopped(&sibling, FailoverBasis::WithoutVotes(DeathEvidence::Refused))
            .starts_with("a replica is still connected")
    );
}

#[test]
fn only_data_that_was_seen_in_sync_takes_over() {
    let dead = id('a');
    let stopped = |s: &FailoverFacts| {
        check_forced_failover(s, claim(&dead, FailoverBasis::ConnectionRefused)).unwrap_err()
    };
    let fine = scene(&[(LOST, None)]);
    let syncing = ReplicationLink { syncing: true, ..DOWN };
    assert!(stopped(&FailoverFacts { link: Some(syncing), ..fine.clone() }).contains("full sync"));
    let behind = ReplicationLink { offset: 49, ..DOWN };
    assert!(stopped(&FailoverFacts { link: Some(behind), ..fine.clone() }).contains("has been replaced"));
    assert!(stopped(&FailoverFacts { link: None, ..fine.clone() }).contains("replication"));
    let elsewhere = facts(9, &["b2 slave:d", "d4 master 10-19"]);
    assert!(
        stopped(&FailoverFacts { candidate: elsewhere, ..fine.clone() }).contains("no longer replicates")
    );
    let done = facts(9, &["b2 master 0-9", "d4 master 10-19"]);
    assert_eq!(
        check_forced_failover(
            &FailoverFacts { candidate: done, ..fine },
            claim(&dead, FailoverBasis::ConnectionRefused)
        ),
        Ok(None)
    );
}

#[test]
fn unreachable_primary_needs_suspicion_by_a_majority() {
    let dead = id('a');
    let go = |s: &FailoverFacts| check_forced_failover(s, claim(&dead, FailoverBasis::MajoritySuspects));
    let e: &[&str] = &["e5 master 20-29", "a1 master,fail? 0-9"];
    assert!(go(&scene(&[(SUSPECTS, None), (ALIVE, None)])).unwrap_err().starts_with("1 slot owners"));
    assert_eq!(go(&scene(&[(SUSPECTS, None), (e, None)])), Ok(Some(())));
    // A replica's suspicion does not count, and neither does a broken link without a failure flag.
    let replica: &[&str] = &["c3 slave:a", "a1 master,fail? 0-9"];
    assert!(go(&scene(&[(SUSPECTS, None), (replica, Some(DOWN)), (LOST, None)])).is_err());
}

#[test]
fn unreachable_host_needs_unanswered_pings_of_the_replicas_and_a_majority() {
    let dead = id('a');
    let go = |s: &FailoverFacts| check_forced_failover(s, claim(&dead, FailoverBasis::HostUnreachable));
    let waiting = |view: &[&str], ms: i64| {
        let mut facts = NodeFacts { now_ms: 1 + ms, ..facts(9, view) };
        facts.others[0].ping_sent = 1;
        facts
    };
    let with_waits = |[candidate, sibling, d, e]: [i64; 4]| FailoverFacts {
        candidate: waiting(&["b2 slave:a", "a1 master 0-9", "d4 master 10-19", "e5 master 20-29"], candidate),
        link: Some(UP),
        others: vec![
            (waiting(&["c3 slave:a", "a1 master 0-9"], sibling), Some(UP)),
            (waiting(ALIVE, d), None),
            (waiting(&["e5 master 20-29", "a1 master 0-9"], e), None),
        ],
        ..scene(&[])
    };
    assert_eq!(go(&with_waits([500; 4])), Ok(Some(())));
    assert!(go(&with_waits([5, 500, 500, 500])).unwrap_err().contains("still responds to its replica b"));
    assert!(go(&with_waits([500, 5, 500, 500])).unwrap_err().contains("still responds to its replica c"));
    assert!(go(&with_waits([500, 500, 5, 500])).unwrap_err().starts_with("1 slot owners are waiting"));
    let mut migrating = with_waits([500; 4]);
    let open = OpenSlot { slot: 10, direction: Direction::Migrating, other: dead.clone() };
    migrating.others[1].0.own.open_slots.push(open);
    assert!(go(&migrating).unwrap_err().starts_with("slots are migrating"));
    let is_back = FailoverFacts { there: AddressOwner::Itself, ..with_waits([500; 4]) };
    assert!(go(&is_back).unwrap_err().ends_with("it is alive"));
}

#[test]
fn evidence_of_kubernetes_needs_no_witness_and_empty_replicas_hold_no_keys() {
    let dead = id('a');
    let alone = scene(&[]);
    assert_eq!(
        check_forced_failover(
            &alone,
            claim(&dead, FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited))
        ),
        Ok(Some(()))
    );
    assert!(
        check_forced_failover(
            &alone,
            claim(&dead, FailoverBasis::WithoutData(DeathEvidence::ContainerExited))
        )
        .unwrap_err()
        .contains("9 keys")
    );
    let empty = FailoverFacts { candidate: facts(0, &["b2 slave:a", "a1 master 0-9 !"]), ..alone };
    assert_eq!(
        check_forced_failover(&empty, claim(&dead, FailoverBasis::WithoutData(DeathEvidence::Refused))),
        Ok(Some(()))
    );
}

#[test]
fn lost_primary_is_forgotten_only_by_nodes_without_its_data() {
    let dead = id('a');
    assert_eq!(check_forget_lost_primary(&facts(9, LOST), &dead), Ok(Some(())));
    assert_eq!(check_forget_lost_primary(&facts(9, &["d4 master 10-19"]), &dead), Ok(None));
    assert!(check_forget_lost_primary(&facts(9, SIBLING), &dead).unwrap_err().contains("may hold a copy"));
    assert!(check_forget_lost_primary(&facts(9, &["a1 master 0-9"]), &dead).is_err());
}

#[test]
fn orphaned_slots_are_reassigned() {
    let fresh = facts(0, &["f6 master", "d4 master 10-19"]);
    assert_eq!(check_reassign_lost_slots(&fresh, &slots("0-9")), Ok(slots("0-9")));
    assert_eq!(check_reassign_lost_slots(&facts(9, &["d4 master 10-19"]), &slots("0-9")), Ok(slots("0-9")));
    assert_eq!(check_reassign_lost_slots(&facts(0, &["f6 master 0-9"]), &slots("0-9")), Ok(Slots::none()));
    assert_eq!(
        check_reassign_lost_slots(&facts(3, &["f6 master"]), &slots("0-9")),
        Ok(slots("0-9")),
        "all that is left of them"
    );
    assert!(check_reassign_lost_slots(&facts(0, &["f6 slave:d", "d4 master"]), &slots("0-9")).is_err());
    assert!(check_reassign_lost_slots(&fresh, &slots("0-10")).unwrap_err().contains("lists slots 10"));
}
