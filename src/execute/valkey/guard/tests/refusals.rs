//! Checks each of the guards' rejections by its message, so that removing or weakening a check fails a test.
//! See `testing::facts` for the notation, such as `a1 master 0-9`.

use std::fmt::Debug;

use super::super::testing::{facts, id, ip, slots};
use super::super::*;
use crate::model::{ReplicationLink, Revision, Shard};

#[track_caller]
fn assert_rejected<T: Debug>(outcome: Result<T, String>, expected_message: &str) {
    let message = outcome.expect_err(expected_message);
    assert!(message.contains(expected_message), "expected {expected_message:?} in {message:?}");
}

/// The view of node `a`, a migration's source.
fn source_view() -> NodeFacts {
    facts(5, &["a1 master 0-9", "b2 master 10-19"])
}

/// The view of node `b`, a migration's target.
fn target_view() -> NodeFacts {
    facts(5, &["b2 master 10-19", "a1 master 0-9"])
}

#[test]
fn migration_requires_mutually_known_primaries() {
    let migrating_slots = slots("0-4");
    let check = |a: &NodeFacts, b: &NodeFacts| check_migrate_by_key(a, b, &migrating_slots);
    assert_eq!(check(&source_view(), &target_view()), Ok(Checked::Proceed(migrating_slots.clone())));
    assert_eq!(
        check(&source_view(), &facts(5, &["b2 master 0-2", "a1 master 3-9"])),
        Ok(Checked::Proceed(slots("3-4")))
    );
    assert_eq!(
        check(&source_view(), &facts(5, &["b2 master 0-4", "a1 master 5-9"])),
        Ok(Checked::AlreadyDone)
    );
    assert_rejected(
        check(&facts(5, &["a1 slave:b", "b2 master 0-9"]), &target_view()),
        "it has become a replica",
    );
    assert_rejected(
        check(&source_view(), &facts(5, &["b2 slave:a", "a1 master 0-9"])),
        "its target has become a replica",
    );
    assert_rejected(
        check_migrate_by_key(&source_view(), &target_view(), &slots("8-9 20")),
        "it no longer owns slots 20",
    );
    for peer_line in ["b2 slave:a", "b2 master,fail"] {
        assert_rejected(
            check(&facts(5, &["a1 master 0-9", peer_line]), &target_view()),
            "it does not see its target as a running primary",
        );
    }
    assert_rejected(check(&facts(5, &["a1 master 0-9"]), &target_view()), "do not know each other");
    assert_rejected(check(&source_view(), &facts(5, &["b2 master 10-19"])), "do not know each other");
    assert_rejected(
        check(&source_view(), &facts(5, &["b2 master 10-19", "a1 handshake"])),
        "do not know each other",
    );
}

#[test]
fn migration_target_must_know_slot_owner() {
    let check =
        |peer_line| check_migrate_by_key(&source_view(), &facts(0, &["b2 master", peer_line]), &slots("0-4"));
    assert_rejected(check("a1 master"), "its target does not list an owner for slots 0-4 yet");
    assert_rejected(check("a1 master 0-2"), "its target does not list an owner for slots 3-4 yet");
    assert_eq!(check("a1 master 0-9"), Ok(Checked::Proceed(slots("0-4"))));
}

#[test]
fn replica_without_live_data_can_switch_primary() {
    let check = |f: &NodeFacts| check_replicate(f, &id('b'));
    assert_eq!(check(&facts(0, &["a1 slave:c", "b2 master 0-4", "c3 master 5-9"])), Ok(Checked::Proceed(())));
    assert_eq!(
        check(&facts(9, &["a1 slave:c", "b2 master 0-9"])),
        Ok(Checked::Proceed(())),
        "a replica of a forgotten primary should be allowed to switch"
    );
    assert_rejected(check(&facts(9, &["a1 slave:c", "b2 master 0-4", "c3 master 5-9"])), "still owns slots");
}

#[test]
fn meet_rejects_handshake_without_address() {
    let established = facts(5, &["a1 master 0-9", "b2 master 10-19", "d4 master 20-29"]);
    let no_ips = BTreeSet::new();
    assert_eq!(
        check_meet(&established, &facts(0, &["c3 master", "e2 handshake"]), &no_ips),
        Ok(Checked::Proceed(()))
    );
    let mut without_address = facts(0, &["c3 master", "e2 handshake"]);
    without_address.others[0].ip = None;
    assert_rejected(check_meet(&established, &without_address, &no_ips), "could merge two clusters");
}

#[test]
fn atomic_migration_rejects_open_slots() {
    let migrating_slots = slots("0-4");
    assert_eq!(
        check_migrate_slots(&source_view(), &target_view(), &migrating_slots),
        Ok(Checked::Proceed(migrating_slots.clone()))
    );
    assert_rejected(
        check_migrate_slots(
            &facts(5, &["a1 master 0-9 [5->-b]", "b2 master"]),
            &target_view(),
            &migrating_slots,
        ),
        "has open slots",
    );
    assert_rejected(
        check_migrate_slots(
            &source_view(),
            &facts(5, &["b2 master [5-<-a]", "a1 master 0-9"]),
            &migrating_slots,
        ),
        "has open slots",
    );
    assert_rejected(
        check_migrate_slots(&facts(5, &["a1 slave:b", "b2 master 0-9"]), &target_view(), &migrating_slots),
        "has become a replica",
    );
}

#[test]
fn keeps_state_of_active_migration() {
    assert_eq!(
        check_clear_migration_state(&facts(5, &["a1 master 0-9 [5->-b]", "b2 master"]), &slots("6-7")),
        Ok(())
    );
    assert_rejected(
        check_clear_migration_state(&facts(5, &["a1 master 0-9 [5->-b]", "b2 master"]), &slots("5-7")),
        "its own slot 5 is still open",
    );
    assert_rejected(
        check_clear_migration_state(&facts(5, &["a1 slave:b", "b2 master 0-9"]), &slots("5")),
        "it has become a replica",
    );
}

#[test]
fn claims_only_importing_slots() {
    let check = |f: &NodeFacts| check_claim_imported_slots(f, &NodeId::new("a"), &slots("5-6"));
    let importing = ["b2 master 10-19 [5-<-a] [6-<-a]", "a1 master,fail 0-9"];
    assert_eq!(check(&facts(5, &importing)), Ok(slots("5-6")));
    assert_eq!(
        check(&facts(5, &["b2 master 6 10-19 [5-<-a]", "a1 master,fail 0-5"])),
        Ok(slots("5")),
        "only the unclaimed slot should remain"
    );
    for other in ["b2 master [5-<-a]", "b2 master [5-<-a] [6-<-c]", "b2 master [5-<-a] [6->-a]"] {
        assert_rejected(check(&facts(5, &[other, "a1 master 0-9"])), "it is not importing slot 6");
    }
    assert_rejected(
        check(&facts(5, &["b2 slave:c", "c3 master", "a1 master 0-9"])),
        "it has become a replica of",
    );
}

#[test]
fn detects_unobserved_pods() {
    let pod = |uid: &str| {
        let (name, uid) = (PodName::new("p"), PodUid::new(uid));
        Pod::new(name, uid, (Shard(0), 0), Revision::new("r"))
    };
    let observed_pods = BTreeMap::from([(PodName::new("p"), pod("1"))]);
    let check = |name: &str, uid: &str| {
        check_all_pods_seen(&observed_pods, [(&PodName::new(name), &PodUid::new(uid))])
    };
    assert_eq!((check("p", "1"), check_all_pods_seen(&observed_pods, [])), (Ok(()), Ok(())));
    assert_rejected(check("p", "2"), "p has not been observed yet");
    assert_rejected(check("q", "1"), "q has not been observed yet");
}

#[test]
fn checks_purge_and_configure_preconditions() {
    assert_eq!(check_purge_keys(&source_view()), Ok(()));
    assert_rejected(check_purge_keys(&facts(5, &["a1 slave:b", "b2 master 0-9"])), "it has become a replica");
    assert_eq!(
        (check_configure(&facts(3, &["a1 master"]), false), check_configure(&facts(0, &["a1 master"]), true)),
        (Ok(()), Ok(()))
    );
    assert_rejected(check_configure(&facts(3, &["a1 master"]), true), "it now holds 3 keys");
}

#[test]
fn never_removes_primary_or_last_copy() {
    assert_rejected(check_retire(&source_view()), "it has become a primary");
    assert_rejected(check_forget(&source_view(), &id('a'), true), "it is that node");
    assert_eq!(check_empty(&facts(0, &["a1 master", "b2 master 0-9"])), Ok(()));
    assert_rejected(check_empty(&facts(0, &["a1 master 0-9"])), "owns 10 slots and holds 0 keys");
    assert_rejected(check_empty(&facts(1, &["a1 master"])), "owns 0 slots and holds 1 keys");
    assert_eq!(check_isolated(&facts(0, &["a1 master 0-9"])), Ok(()));
    assert_rejected(
        check_isolated(&facts(0, &["a1 master 0-9", "b2 master"])),
        "its node knows 1 other nodes and holds 0 keys",
    );
    assert_rejected(
        check_isolated(&facts(1, &["a1 master 0-9"])),
        "its node knows 0 other nodes and holds 1 keys",
    );
    for in_use in
        [facts(0, &["a1 master", "b2 master"]), facts(1, &["a1 master"]), facts(0, &["a1 master 5"])]
    {
        assert_rejected(check_unused(&in_use), "its node is in use");
    }
    assert_eq!(check_obsolete(&facts(7, &["a1 master", "b2 master 0-9"])), Ok(()));
    assert_eq!(check_obsolete(&facts(7, &["a1 slave:b", "b2 master"])), Ok(()));
    assert_rejected(check_obsolete(&facts(7, &["a1 slave:b", "b2 master 0-9"])), "which owns 10 slots");
    assert_rejected(check_obsolete(&facts(7, &["a1 master 0-9"])), "its node owns 10 slots");
    assert_rejected(check_retired(&facts(5, &["a1 slave:b", "b2 master 0-9"])), "is not retired");
    assert_rejected(
        check_retired(&facts(5, &["a1 master,nofailover 0-9", "b2 slave:a"])),
        "has become a primary",
    );
    assert_rejected(check_replica(&facts(5, &["a1 slave:b"])), "does not know its primary");
    let mut replica = facts(5, &["a1 slave:b", "b2 master 0-9"]);
    assert_eq!(check_replica(&replica), Ok((id('b'), ip(2))));
    replica.others[0].ip = None;
    assert_rejected(check_replica(&replica), "has lost the address of its primary");
    assert_rejected(
        check_holds_data(&facts(5, &["c2 master 0-9"]), &id('b')),
        "a different node responds at the address of its primary",
    );
    assert_rejected(check_holds_data(&facts(5, &["b2 master"]), &id('b')), "owns no slots");
    assert_eq!((check_enough_copies(2, 2), check_enough_copies(0, 0)), (Ok(()), Ok(())));
    assert_rejected(check_enough_copies(1, 2), "has 1 other replicas online, but 2 must remain");
}

#[test]
fn hand_over_requires_matching_views() {
    let primary = || facts(5, &["a1 master 0-9", "b2 slave:a"]);
    let replica = || facts(5, &["b2 slave:a", "a1 master 0-9"]);
    assert_eq!(check_hand_over(&replica(), &primary()), Ok(()));
    assert_rejected(
        check_hand_over(&facts(5, &["b2 slave:c", "c3 master 0", "a1 master 0-9"]), &primary()),
        "no longer replicates from",
    );
    assert_rejected(
        check_hand_over(&facts(5, &["b2 master 0-9", "a1 slave:b"]), &primary()),
        "no longer replicates from",
    );
    assert_rejected(check_hand_over(&replica(), &facts(5, &["a1 master", "b2 slave:a"])), "owns no slots");
    assert_rejected(
        check_hand_over(&facts(5, &["b2 slave,nofailover:a", "a1 master 0-9"]), &primary()),
        "it is retired",
    );
    for peer_line in
        ["a1 master 0-9 !", "a1 master,fail 0-9", "a1 master,fail? 0-9", "a1 handshake", "c3 master 0-9"]
    {
        assert_rejected(
            check_hand_over(&facts(5, &["b2 slave:a", peer_line]), &primary()),
            "has lost contact with its primary on the cluster bus",
        );
    }
    for listed in ["b2 slave:c", "b2 master", "b2 handshake", "d4 slave:a"] {
        let owner = facts(5, &["a1 master 0-9", listed]);
        assert_rejected(check_hand_over(&replica(), &owner), "does not list it as its replica yet");
    }
    assert_rejected(
        check_hand_over(&replica(), &facts(5, &["a1 master 0-9", "b2 slave:a !"])),
        "its primary cannot reach it",
    );
    assert_rejected(
        check_hand_over(&replica(), &facts(5, &["a1 master 0-9 [5->-c]", "b2 slave:a"])),
        "has open slots",
    );
}

#[test]
fn hand_over_requires_responsive_bus() {
    // Pings to the nodes in `late` have been unanswered for 500 ms.
    let with_late_pings = |view: &[&str], late: &[char]| {
        let mut facts = facts(5, view);
        facts.now_ms = 10_000;
        for line in &mut facts.others {
            line.ping_sent = if late.iter().any(|name| line.id == id(*name)) { 9_500 } else { 9_990 };
        }
        facts
    };
    let replica = |late: &[char]| {
        with_late_pings(&["b2 slave:a", "a1 master 0-9", "c3 master 10", "d4 master 11"], late)
    };
    let primary = |late: &[char]| {
        with_late_pings(&["a1 master 0-9", "b2 slave:a", "c3 master 10", "d4 master 11"], late)
    };
    assert_eq!(check_hand_over(&replica(&[]), &primary(&[])), Ok(()));
    assert_eq!(check_hand_over(&replica(&['c']), &primary(&['c', 'd'])), Ok(()));
    assert_rejected(
        check_hand_over(&replica(&['a']), &primary(&[])),
        "has lost contact with its primary on the cluster bus",
    );
    assert_rejected(
        check_hand_over(&replica(&['c', 'd']), &primary(&[])),
        "cannot reach a majority of slot owners",
    );
    assert_rejected(check_hand_over(&replica(&[]), &primary(&['b'])), "its primary cannot reach it");
}

#[test]
fn computes_replication_lag() {
    let primary = |offset| Replication::Primary { replicas: Vec::new(), offset };
    let replica = |up, syncing, offset| Replication::Replica {
        host: "10.0.0.1".to_owned(),
        link: ReplicationLink { up, syncing, offset, idle_seconds: 0 },
        down_seconds: None,
    };
    assert_eq!(replication_lag(&primary(7), &replica(true, false, 7)), Ok(0));
    assert_eq!(replication_lag(&primary(7), &replica(true, false, 9)), Ok(0));
    assert_eq!(replication_lag(&primary(9), &replica(true, false, 7)), Ok(2));
    for link in [replica(false, false, 7), replica(true, true, 7)] {
        assert_eq!(replication_lag(&primary(7), &link), Err("its replication link is down".to_owned()));
    }
    for (primary, replica) in [(primary(7), primary(7)), (replica(true, false, 7), replica(true, false, 7))] {
        assert_eq!(replication_lag(&primary, &replica), Err("the two nodes have changed roles".to_owned()));
    }
}

#[test]
fn hostname_redirects_require_all_hostnames() {
    let mut node = facts(5, &["a1 master 0-9", "b2 master 10-19", "c3 master,fail", "d4 handshake"]);
    assert_rejected(check_hostname_redirects(&node), &format!("hostname of {}", id('b')));
    node.others[0].hostname = Some("b.svc".to_owned());
    assert_rejected(check_hostname_redirects(&node), &format!("hostname of {}", id('a')));
    node.own.hostname = Some("a.svc".to_owned());
    assert_eq!(check_hostname_redirects(&node), Ok(()));
}
