//! Tests the guards with recorded and hand-written `CLUSTER NODES` output. `facts` takes a key count and one
//! string per known node, starting with the node itself: `a1 master 0-9` is node `a` at IP 10.0.0.1 with slots
//! 0-9, `b2 slave:a` is a replica of `a`, and `!` marks a broken bus link.

mod refusals;

use super::testing::{facts, id, ip, recorded_facts, slots};
use super::*;
use crate::model::{PodName, PodUid, Shard};
use crate::valkey::testing::VERSIONS;

fn no_ips() -> BTreeSet<IpAddr> {
    BTreeSet::new()
}

#[test]
fn rejects_mismatched_node_id() {
    let on =
        Target { pod: PodName::new("p"), uid: PodUid::new("u"), shard: Shard(0), node: id('a'), ip: ip(1) };
    assert_eq!(check_identity(&facts(0, &["a1 master"]), &on), Ok(()));
    let error = check_identity(&facts(0, &["b1 master"]), &on).unwrap_err();
    assert!(error.starts_with("a different node responds at the address of p: bbbb"), "{error}");
}

#[test]
fn assigns_unowned_slots_to_empty_primaries() {
    let fresh = facts(0, &["a1 master"]);
    assert_eq!(check_assign_slots(&fresh, &slots("0-9")), Ok(Checked::Proceed(slots("0-9"))));
    // An earlier pass has assigned some or all of the slots.
    assert_eq!(
        check_assign_slots(&facts(0, &["a1 master 0-4"]), &slots("0-9")),
        Ok(Checked::Proceed(slots("5-9")))
    );
    assert_eq!(check_assign_slots(&facts(7, &["a1 master 0-9"]), &slots("0-9")), Ok(Checked::AlreadyDone));
    let rejection = |f: NodeFacts| check_assign_slots(&f, &slots("0-9")).unwrap_err();
    assert_eq!(rejection(facts(1, &["a1 master"])), "it holds 1 key, so it is not new");
    assert!(rejection(facts(0, &["a1 slave:b", "b2 master"])).starts_with("it has become a replica"));
    assert!(
        rejection(facts(0, &["a1 master", "b2 master 9-20"])).starts_with("it lists slots 9 for node bbbb")
    );
}

#[test]
fn initial_epoch_requires_no_peers() {
    for version in VERSIONS {
        assert_eq!(check_set_epoch(&recorded_facts(version, "nodes-alone", 0), 4), Ok(Checked::Proceed(4)));
        // The node that recorded `nodes-formed` already has epoch 1.
        assert_eq!(check_set_epoch(&recorded_facts(version, "nodes-formed", 0), 1), Ok(Checked::AlreadyDone));
        assert_eq!(
            check_set_epoch(&recorded_facts(version, "nodes-formed", 0), 4),
            Err("it already has epoch 1".to_owned())
        );
    }
    assert_eq!(
        check_set_epoch(&facts(0, &["a1 master", "b2 handshake"]), 4),
        Err("it already knows 1 other nodes".to_owned())
    );
}

#[test]
fn possibly_replaced_primary_cannot_bump_epoch() {
    assert_eq!(check_bump_epoch(&facts(5, &["a1 master 0-9", "b2 slave:a", "c3 master !"])), Ok(()));
    let error = check_bump_epoch(&facts(5, &["a1 master 0-9", "b2 slave:a !"])).unwrap_err();
    assert!(error.starts_with("it cannot reach its replica"), "{error}");
    assert_eq!(
        check_bump_epoch(&facts(5, &["a1 slave:b", "b2 master 0-9"])),
        Err("it owns no slots".to_owned())
    );
}

#[test]
fn meet_rejects_separate_clusters() {
    let x = facts(5, &["a1 master 0-9", "b2 master 10-19"]);
    let y = facts(5, &["c3 master 0-9", "d4 master 10-19"]);
    let error = check_meet(&x, &y, &no_ips()).unwrap_err();
    assert!(error.contains("could merge two clusters"), "{error}");
    // Rejected even if both list the same address, because addresses are reused.
    let y = facts(5, &["c3 master 0-9", "d2 master 10-19"]);
    assert!(check_meet(&x, &y, &BTreeSet::from([ip(1), ip(3)])).is_err());
}

#[test]
fn meet_accepts_new_nodes_and_shared_peers() {
    let established = facts(5, &["a1 master 0-9", "b2 master 10-19"]);
    let fresh = facts(0, &["c3 master"]);
    assert_eq!(check_meet(&established, &fresh, &no_ips()), Ok(Checked::Proceed(())));
    assert_eq!(check_meet(&fresh, &established, &no_ips()), Ok(Checked::Proceed(())));
    // A node is not new if it holds keys or claims another node's slots.
    assert!(check_meet(&established, &facts(1, &["c3 master"]), &no_ips()).is_err());
    let conflict = check_meet(&established, &facts(0, &["c3 master 5-12"]), &no_ips()).unwrap_err();
    assert_eq!(conflict, "slots 5-12 would have two owners");
    assert_eq!(
        check_meet(&facts(0, &["a1 master 0-9"]), &facts(0, &["c3 master 10-19"]), &no_ips()),
        Ok(Checked::Proceed(()))
    );
    // `c` and `d` list only each other. `c` counts as new only if `d` is a verified member and neither owns
    // slots.
    let (single_node, pair) = (facts(5, &["a1 master 0-9"]), facts(0, &["c3 master", "d4 master"]));
    assert!(check_meet(&single_node, &pair, &BTreeSet::from([ip(1), ip(3)])).is_err());
    assert_eq!(
        check_meet(&single_node, &pair, &BTreeSet::from([ip(1), ip(3), ip(4)])),
        Ok(Checked::Proceed(()))
    );
    let owner = facts(0, &["c3 master", "d4 master 10-19"]);
    assert!(check_meet(&single_node, &owner, &BTreeSet::from([ip(1), ip(3), ip(4)])).is_err());
    // Both nodes list `b` as a peer, so they are already in the same cluster.
    let other = facts(5, &["c3 slave:b", "b2 master 10-19"]);
    assert_eq!(check_meet(&established, &other, &no_ips()), Ok(Checked::Proceed(())));
    // One side lists the other already; then both do.
    let one_sided = facts(5, &["c3 master", "a1 master 0-9"]);
    assert_eq!(check_meet(&established, &one_sided, &no_ips()), Ok(Checked::Proceed(())));
    let mutual = facts(5, &["a1 master 0-9", "c3 master"]);
    assert_eq!(check_meet(&mutual, &one_sided, &no_ips()), Ok(Checked::AlreadyDone));
}

#[test]
fn meet_resumes_interrupted_formation() {
    let first_part = facts(0, &["a1 master 0-9", "b2 master"]);
    let second_part = facts(0, &["c3 master 10-19", "d4 slave:c"]);
    assert_eq!(check_meet(&first_part, &second_part, &no_ips()), Ok(Checked::Proceed(())));
    for other in [facts(1, &["c3 master 10-19", "d4 master"]), facts(0, &["c3 master", "d4 master 5-19"])] {
        let error = check_meet(&first_part, &other, &no_ips()).unwrap_err();
        assert!(error.contains("could merge two clusters"), "{error}");
    }
}

#[test]
fn meet_allows_handshakes_with_members() {
    let established = facts(5, &["a1 master 0-9", "b2 master 10-19"]);
    // c has just received `CLUSTER MEET` for b, whose address a lists.
    assert_eq!(
        check_meet(&established, &facts(0, &["c3 master", "e2 handshake"]), &no_ips()),
        Ok(Checked::Proceed(()))
    );
    // `c` has a handshake with an address that `a` does not list, which is only allowed for a verified
    // member.
    let handshaking = facts(0, &["c3 master", "e9 handshake"]);
    assert!(check_meet(&established, &handshaking, &no_ips()).is_err());
    assert_eq!(check_meet(&established, &handshaking, &BTreeSet::from([ip(9)])), Ok(Checked::Proceed(())));
    // A pending handshake does not count as a shared peer.
    let x = facts(5, &["a1 master 0-9", "e9 handshake"]);
    let y = facts(5, &["c3 master", "d4 master", "e9 handshake"]);
    assert!(check_meet(&x, &y, &no_ips()).is_err());
}

#[test]
fn replicate_never_discards_slot_data() {
    let check = |f: &NodeFacts| check_replicate(f, &id('b'));
    assert_eq!(check(&facts(0, &["a1 master", "b2 master 0-9"])), Ok(Checked::Proceed(())));
    assert_eq!(check(&facts(9, &["a1 slave:b", "b2 master 0-9"])), Ok(Checked::AlreadyDone));
    assert_eq!(check(&facts(9, &["a1 slave:c", "b2 master 0-9", "c3 master"])), Ok(Checked::Proceed(())));
    let rejection = |f: NodeFacts| check(&f).unwrap_err();
    assert_eq!(rejection(facts(0, &["a1 master 5", "b2 master 0-4"])), "it owns slots 5");
    assert_eq!(rejection(facts(3, &["a1 master", "b2 master 0-9"])), "it is a primary and holds 3 keys");
    assert!(rejection(facts(0, &["a1 master", "b2 handshake"])).starts_with("it does not know bbbb"));
    assert!(rejection(facts(0, &["a1 master", "b2 slave:c", "c3 master"])).starts_with("it lists bbbb"));
    let refusal = rejection(facts(9, &["a1 slave:c", "b2 master 0-4", "c3 master,fail 5-9"]));
    assert!(refusal.ends_with("still owns slots"), "{refusal}");
}

#[test]
fn forgets_slot_owner_only_in_empty_cluster() {
    let with_failed_owner = facts(5, &["a1 master 0-4", "b2 master,fail 5-9"]);
    assert_eq!(
        check_forget(&with_failed_owner, &id('b'), false),
        Err("it lists that node as the owner of slots 5-9".to_owned())
    );
    assert_eq!(check_forget(&with_failed_owner, &id('b'), true), Ok(Checked::Proceed(())));
    assert_eq!(check_forget(&with_failed_owner, &id('c'), false), Ok(Checked::AlreadyDone));
    assert_eq!(
        check_forget(&facts(5, &["a1 master", "b2 master,fail"]), &id('b'), false),
        Ok(Checked::Proceed(()))
    );
    let replica = facts(5, &["a1 slave:b", "b2 master,fail"]);
    assert_eq!(check_forget(&replica, &id('b'), true), Err("it still replicates from that node".to_owned()));
    assert!(check_forget(&replica, &id('a'), true).is_err());
    for version in VERSIONS {
        let view = recorded_facts(version, "nodes-failed-replica", 5);
        let dead = view.others.iter().find(|n| n.has_flag(Flag::Failed)).unwrap().id.clone();
        assert_eq!(check_forget(&view, &dead, false), Ok(Checked::Proceed(())));
    }
}

#[test]
fn removal_requires_another_copy() {
    for version in VERSIONS {
        assert_eq!(check_unused(&recorded_facts(version, "nodes-alone", 0)), Ok(()));
        assert!(check_unused(&recorded_facts(version, "nodes-alone", 1)).is_err());
        let error = check_unused(&recorded_facts(version, "nodes-formed", 32)).unwrap_err();
        assert_eq!(error, "its node is in use: it knows 5 other nodes, owns 5461 slots and holds 32 keys");
    }
    let leaving = facts(5, &["a1 slave,nofailover:b", "b2 master 0-9"]);
    assert_eq!(check_retired(&leaving), Ok((id('b'), ip(2))));
    assert!(check_retired(&facts(5, &["a1 slave:b", "b2 master 0-9"])).is_err());
    assert!(check_retired(&facts(5, &["a1 master,nofailover 0-9", "b2 slave:a"])).is_err());
    assert!(check_retire(&facts(5, &["a1 master"])).is_err() && check_retire(&leaving).is_ok());
    assert_eq!(check_holds_data(&facts(5, &["b2 master 0-9"]), &id('b')), Ok(()));
    assert!(check_holds_data(&facts(5, &["b2 master"]), &id('b')).is_err());
    assert!(check_holds_data(&facts(5, &["c2 master 0-9"]), &id('b')).is_err());
}

#[test]
fn marks_only_demoted_or_resyncing_replicas_stale() {
    let replica = |keys| facts(keys, &["b2 slave:a", "a1 master 0-16383"]);
    assert_eq!(check_mark_stale(&replica(5), &id('a'), false, true), Ok(()));
    assert_eq!(check_mark_stale(&replica(0), &id('a'), true, false), Ok(()));
    assert!(check_mark_stale(&replica(0), &id('a'), false, true).is_err());
    assert!(check_mark_stale(&replica(5), &id('a'), false, false).is_err());
    assert!(check_mark_stale(&facts(5, &["b2 master 0-16383"]), &id('a'), true, true).is_err());
}

#[test]
fn shutdown_rejects_promoted_node() {
    assert_eq!(check_shutdown(&facts(5, &["b2 slave:a", "a1 master 0-16383"]), &id('b')), Ok(()));
    assert_eq!(check_shutdown(&facts(5, &["b2 master 0-16383", "a1 slave:b !"]), &id('b')), Ok(()));
    assert!(check_shutdown(&facts(5, &["b2 master 0-16383", "a1 slave:b"]), &id('b')).is_err());
    assert!(check_shutdown(&facts(0, &["c2 master"]), &id('b')).is_err());
}

#[test]
fn stops_busy_primary_only_if_replica_has_its_data() {
    let replica = facts(5, &["b2 slave:a", "a1 master 0-16383"]);
    let link = ReplicationLink { up: false, syncing: false, offset: 100, idle_seconds: 0 };
    assert_eq!(check_stop_busy_primary(&replica, Some(link), &id('a'), 100), Ok(()));
    assert!(check_stop_busy_primary(&replica, Some(link), &id('a'), 101).is_err());
    assert!(check_stop_busy_primary(&replica, Some(link), &id('c'), 100).is_err());
    assert!(check_stop_busy_primary(&replica, None, &id('a'), 100).is_err());
    let syncing = ReplicationLink { syncing: true, ..link };
    assert!(check_stop_busy_primary(&replica, Some(syncing), &id('a'), 100).is_err());
}
