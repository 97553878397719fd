//! Tests the forced failover guards. A node's view has one string per known node, starting with itself: `a1
//! master 0-9` is node `a` at IP 10.0.0.1 with slots 0-9, `b2 slave:a` is a replica of `a`, and `!` marks a
//! broken bus link. `facts` takes a key count and a view.

use super::*;
use crate::execute::valkey::guard::testing::{facts, id, slots};
use crate::model::ReplicationLink;
use crate::valkey::protocol::{Direction, OpenSlot};

const LINK_UP: ReplicationLink = ReplicationLink { up: true, syncing: false, offset: 50, idle_seconds: 0 };
const LINK_DOWN: ReplicationLink = ReplicationLink { up: false, syncing: false, offset: 50, idle_seconds: 0 };

const CANDIDATE: &[&str] = &["b2 slave:a", "a1 master 0-9 !", "d4 master 10-19", "e5 master 20-29"];

/// Builds a cluster in which primary `a` is dead, `b` (the candidate) and `c` are its replicas, and `d`
/// and `e` own the other slots.
fn failover_facts(others: &[(&[&str], Option<ReplicationLink>)]) -> FailoverFacts {
    FailoverFacts {
        candidate: facts(9, CANDIDATE),
        link: Some(LINK_DOWN),
        queried: others.len(),
        others: others.iter().map(|(view, link)| (facts(9, view), *link)).collect(),
        address_owner: AddressOwner::Free,
    }
}

fn request(dead: &NodeId, by: FailoverBasis) -> FailoverRequest<'_> {
    FailoverRequest { dead, by, offset: 50 }
}

/// This view and the next two are those of `d`, the primary of another shard.
const SEES_PRIMARY_ALIVE: &[&str] = &["d4 master 10-19", "a1 master 0-9", "b2 slave:a"];
const SEES_LINK_DOWN: &[&str] = &["d4 master 10-19", "a1 master 0-9 !", "b2 slave:a"];
const SUSPECTS_PRIMARY: &[&str] = &["d4 master 10-19", "a1 master,fail? 0-9", "b2 slave:a"];
/// The view of `c`, the dead primary's other replica.
const SIBLING: &[&str] = &["c3 slave:a", "a1 master 0-9 !"];

#[test]
fn refused_connection_needs_second_witness() {
    let dead = id('a');
    let check = |evidence: &FailoverFacts| {
        check_forced_failover(evidence, request(&dead, FailoverBasis::ConnectionRefused))
    };
    assert_eq!(check(&failover_facts(&[(SEES_LINK_DOWN, None)])), Ok(Checked::Proceed(())));
    assert!(
        check(&failover_facts(&[(SEES_PRIMARY_ALIVE, None)]))
            .unwrap_err()
            .starts_with("no other node has lost")
    );
    assert_eq!(
        check(&failover_facts(&[(SEES_PRIMARY_ALIVE, None), (SUSPECTS_PRIMARY, None)])),
        Ok(Checked::Proceed(()))
    );
    assert_eq!(
        check(&failover_facts(&[(SEES_PRIMARY_ALIVE, None), (SIBLING, Some(LINK_DOWN))])),
        Ok(Checked::Proceed(()))
    );
}

#[test]
fn timed_out_witnesses_do_not_count() {
    let dead = id('a');
    let check = |evidence: &FailoverFacts| {
        check_forced_failover(evidence, request(&dead, FailoverBasis::ConnectionRefused))
    };
    let two_nodes = FailoverFacts { queried: 0, ..failover_facts(&[]) };
    assert_eq!(check(&two_nodes), Ok(Checked::Proceed(())), "a two-node cluster should need no witness");
    let timed_out = FailoverFacts { queried: 2, ..failover_facts(&[]) };
    assert!(check(&timed_out).unwrap_err().starts_with("no other node responded"));
}

#[test]
fn connected_peer_overrides_user_declaration() {
    let dead = id('a');
    for by in [
        FailoverBasis::WithoutVotes(DeathEvidence::DeclaredByUser),
        FailoverBasis::WithoutData(DeathEvidence::DeclaredByUser),
    ] {
        let check = |evidence: &FailoverFacts| check_forced_failover(evidence, request(&dead, by));
        assert_eq!(
            check(&FailoverFacts {
                candidate: facts(0, CANDIDATE),
                ..failover_facts(&[(SUSPECTS_PRIMARY, None)])
            }),
            Ok(Checked::Proceed(()))
        );
        assert!(
            check(&failover_facts(&[(SUSPECTS_PRIMARY, None), (SEES_PRIMARY_ALIVE, None)]))
                .unwrap_err()
                .contains("is still connected")
        );
    }
}

#[test]
fn keeps_responsive_or_connected_primary() {
    let dead = id('a');
    let rejection =
        |evidence: &FailoverFacts, by| check_forced_failover(evidence, request(&dead, by)).unwrap_err();
    let valid = failover_facts(&[(SEES_LINK_DOWN, None), (SIBLING, Some(LINK_DOWN))]);
    for by in [
        FailoverBasis::ConnectionRefused,
        FailoverBasis::WithoutVotes(DeathEvidence::Refused),
        FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited),
    ] {
        let alive = FailoverFacts { address_owner: AddressOwner::SamePrimary, ..valid.clone() };
        assert!(rejection(&alive, by).ends_with("it is alive"));
        let unclear = FailoverFacts { address_owner: AddressOwner::Unclear, ..valid.clone() };
        assert!(rejection(&unclear, by).starts_with("an unknown process responds"));
    }
    let candidate_connected = FailoverFacts { link: Some(LINK_UP), ..valid.clone() };
    assert!(
        rejection(&candidate_connected, FailoverBasis::ConnectionRefused)
            .starts_with("a replica is still connected")
    );
    let sibling_connected = failover_facts(&[(SEES_LINK_DOWN, None), (SIBLING, Some(LINK_UP))]);
    assert!(
        rejection(&sibling_connected, FailoverBasis::ConnectionRefused)
            .starts_with("a replica is still connected")
    );
    assert!(
        rejection(&sibling_connected, FailoverBasis::WithoutVotes(DeathEvidence::Refused))
            .starts_with("a replica is still connected")
    );
}

#[test]
fn promotes_only_in_sync_replica() {
    let dead = id('a');
    let rejection = |evidence: &FailoverFacts| {
        check_forced_failover(evidence, request(&dead, FailoverBasis::ConnectionRefused)).unwrap_err()
    };
    let valid = failover_facts(&[(SEES_LINK_DOWN, None)]);
    let syncing = ReplicationLink { syncing: true, ..LINK_DOWN };
    assert!(rejection(&FailoverFacts { link: Some(syncing), ..valid.clone() }).contains("full sync"));
    let behind = ReplicationLink { offset: 49, ..LINK_DOWN };
    assert!(rejection(&FailoverFacts { link: Some(behind), ..valid.clone() }).contains("has been replaced"));
    assert!(rejection(&FailoverFacts { link: None, ..valid.clone() }).contains("replication"));
    let other_shard_replica = facts(9, &["b2 slave:d", "d4 master 10-19"]);
    assert!(
        rejection(&FailoverFacts { candidate: other_shard_replica, ..valid.clone() })
            .contains("no longer replicates")
    );
    let promoted = facts(9, &["b2 master 0-9", "d4 master 10-19"]);
    assert_eq!(
        check_forced_failover(
            &FailoverFacts { candidate: promoted, ..valid },
            request(&dead, FailoverBasis::ConnectionRefused)
        ),
        Ok(Checked::AlreadyDone)
    );
}

#[test]
fn unreachable_primary_needs_majority_suspicion() {
    let dead = id('a');
    let check = |evidence: &FailoverFacts| {
        check_forced_failover(evidence, request(&dead, FailoverBasis::MajoritySuspects))
    };
    let e_suspects: &[&str] = &["e5 master 20-29", "a1 master,fail? 0-9"];
    assert!(
        check(&failover_facts(&[(SUSPECTS_PRIMARY, None), (SEES_PRIMARY_ALIVE, None)]))
            .unwrap_err()
            .starts_with("1 slot owners")
    );
    assert_eq!(
        check(&failover_facts(&[(SUSPECTS_PRIMARY, None), (e_suspects, None)])),
        Ok(Checked::Proceed(()))
    );
    // A replica's suspicion does not count, and neither does a broken link without a failure flag.
    let replica: &[&str] = &["c3 slave:a", "a1 master,fail? 0-9"];
    assert!(
        check(&failover_facts(&[
            (SUSPECTS_PRIMARY, None),
            (replica, Some(LINK_DOWN)),
            (SEES_LINK_DOWN, None)
        ]))
        .is_err()
    );
}

#[test]
fn unreachable_host_needs_unanswered_pings() {
    let dead = id('a');
    let check = |evidence: &FailoverFacts| {
        check_forced_failover(evidence, request(&dead, FailoverBasis::HostUnreachable))
    };
    // Builds a node whose ping to the dead primary has been unanswered for `ms` milliseconds.
    let with_pending_ping = |view: &[&str], ms: i64| {
        let mut facts = NodeFacts { now_ms: 1 + ms, ..facts(9, view) };
        facts.others[0].ping_sent = 1;
        facts
    };
    let with_ping_ages = |[candidate, sibling, d, e]: [i64; 4]| FailoverFacts {
        candidate: with_pending_ping(
            &["b2 slave:a", "a1 master 0-9", "d4 master 10-19", "e5 master 20-29"],
            candidate,
        ),
        link: Some(LINK_UP),
        others: vec![
            (with_pending_ping(&["c3 slave:a", "a1 master 0-9"], sibling), Some(LINK_UP)),
            (with_pending_ping(SEES_PRIMARY_ALIVE, d), None),
            (with_pending_ping(&["e5 master 20-29", "a1 master 0-9"], e), None),
        ],
        ..failover_facts(&[])
    };
    assert_eq!(check(&with_ping_ages([500; 4])), Ok(Checked::Proceed(())));
    assert!(
        check(&with_ping_ages([5, 500, 500, 500])).unwrap_err().contains("still responds to its replica b")
    );
    assert!(
        check(&with_ping_ages([500, 5, 500, 500])).unwrap_err().contains("still responds to its replica c")
    );
    assert!(check(&with_ping_ages([500, 500, 5, 500])).unwrap_err().starts_with("1 slot owners are waiting"));
    let mut migrating = with_ping_ages([500; 4]);
    let open = OpenSlot { slot: 10, direction: Direction::Migrating, other: dead.clone() };
    migrating.others[1].0.own.open_slots.push(open);
    assert!(check(&migrating).unwrap_err().starts_with("slots are migrating"));
    let recovered = FailoverFacts { address_owner: AddressOwner::SamePrimary, ..with_ping_ages([500; 4]) };
    assert!(check(&recovered).unwrap_err().ends_with("it is alive"));
}

#[test]
fn validates_takeover_without_witnesses() {
    let dead = id('a');
    let alone = failover_facts(&[]);
    assert_eq!(
        check_forced_failover(
            &alone,
            request(&dead, FailoverBasis::WithoutVotes(DeathEvidence::ContainerExited))
        ),
        Ok(Checked::Proceed(()))
    );
    assert!(
        check_forced_failover(
            &alone,
            request(&dead, FailoverBasis::WithoutData(DeathEvidence::ContainerExited))
        )
        .unwrap_err()
        .contains("9 keys")
    );
    let empty = FailoverFacts { candidate: facts(0, &["b2 slave:a", "a1 master 0-9 !"]), ..alone };
    assert_eq!(
        check_forced_failover(&empty, request(&dead, FailoverBasis::WithoutData(DeathEvidence::Refused))),
        Ok(Checked::Proceed(()))
    );
}

#[test]
fn replicas_never_forget_lost_primary() {
    let dead = id('a');
    assert_eq!(check_forget_lost_primary(&facts(9, SEES_LINK_DOWN), &dead), Ok(Checked::Proceed(())));
    assert_eq!(check_forget_lost_primary(&facts(9, &["d4 master 10-19"]), &dead), Ok(Checked::AlreadyDone));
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
        "a primary that holds the only remaining keys should get the slots"
    );
    assert!(check_reassign_lost_slots(&facts(0, &["f6 slave:d", "d4 master"]), &slots("0-9")).is_err());
    assert!(check_reassign_lost_slots(&fresh, &slots("0-10")).unwrap_err().contains("lists slots 10"));
}
