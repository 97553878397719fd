//! Tests the cluster check against canned Valkey replies.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::*;

fn addr(n: usize) -> SocketAddr {
    format!("127.0.1.{n}:7000").parse().unwrap()
}

/// Returns node `n`'s `CLUSTER NODES` line as seen by `viewer`. Nodes 1 and 2 are primaries, and 3 and
/// 4 are their replicas.
fn line(n: usize, viewer: usize) -> String {
    let (role, slots) = match n {
        1 => ("master -", " 0-8191"),
        2 => ("master -", " 8192-16383"),
        3 => ("slave id1", ""),
        _ => ("slave id2", ""),
    };
    let myself = if n == viewer { "myself," } else { "" };
    let (role, primary) = role.split_once(' ').unwrap();
    let epoch = if n % 2 == 1 { 1 } else { 2 };
    format!("id{n} 127.0.1.{n}:7000@17000 {myself}{role} {primary} 0 0 {epoch} connected{slots}\n")
}

fn facts(viewer: usize) -> NodeFacts {
    let text: String = (1..=4).map(|n| line(n, viewer)).collect();
    let replication = match viewer {
        1 | 2 => {
            format!("role:master\nslave0:ip=127.0.1.{},port=7000,state=online,offset=1,lag=0\n", viewer + 2)
        }
        _ => "role:slave\nmaster_link_status:up\nmaster_sync_in_progress:0\nloading:0\n".to_owned(),
    };
    NodeFacts {
        shard: format!("shard{}", if viewer % 2 == 1 { 1 } else { 2 }),
        view: View::read(&text).unwrap(),
        state_ok: true,
        replication: Replication::read(&replication),
        node_timeout_ms: Some(2000),
    }
}

fn healthy_nodes() -> BTreeMap<usize, NodeFacts> {
    (1..=4).map(|n| (n, facts(n))).collect()
}

fn check(nodes: &BTreeMap<usize, NodeFacts>) -> ClusterCheck {
    let answer_by_node = (1..=4).map(|n| match nodes.get(&n) {
        Some(facts) => (addr(n), Answer::Answered(Box::new(facts.clone()))),
        None => (addr(n), Answer::Unresponsive("connection refused".to_owned())),
    });
    ClusterCheck { answer_by_node: answer_by_node.collect() }
}

/// Returns the problems reported after `change` is applied to a healthy cluster's replies.
fn problems(change: impl FnOnce(&mut BTreeMap<usize, NodeFacts>)) -> Vec<String> {
    let mut nodes = healthy_nodes();
    change(&mut nodes);
    check(&nodes).problems()
}

/// Replaces text in one node's view.
fn edit_view(nodes: &mut BTreeMap<usize, NodeFacts>, viewer: usize, from: &str, to: &str) {
    let text: String = (1..=4).map(|n| line(n, viewer)).collect();
    assert!(text.contains(from), "{text}");
    nodes.get_mut(&viewer).unwrap().view = View::read(&text.replace(from, to)).unwrap();
}

#[test]
fn healthy_cluster_reports_topology_without_problems() {
    let check = check(&healthy_nodes());
    assert_eq!(check.problems(), Vec::<String>::new());
    assert!(check.formed());
    assert_eq!(check.covered_slots(), 16_384);
    let shards = check.shards();
    let topology: Vec<_> =
        shards.iter().map(|s| (s.id.as_str(), s.primary_addr, s.slots, s.copies())).collect();
    assert_eq!(topology, [("shard1", Some(addr(1)), 8192, 2), ("shard2", Some(addr(2)), 8192, 2)]);
    assert_eq!(shards[0].replicas[0].addr, addr(3));
    let expected = Expected { shards: Some(2), replicas: Some(1), node_timeout_ms: Some(2000) };
    assert_eq!(check.problems_against(&expected), Vec::<String>::new());
    let expected = Expected { shards: Some(3), replicas: Some(2), node_timeout_ms: Some(5000) };
    // One problem for the shard count, one per shard for its copies, and one per node for its timeout.
    assert_eq!(check.problems_against(&expected).len(), 1 + 2 + 4);
}

#[test]
fn detects_disagreements_between_nodes() {
    let reported = problems(|nodes| {
        edit_view(nodes, 4, "id1 127.0.1.1:7000@17000 master", "id1 127.0.1.1:7000@17000 master,fail?");
    });
    assert_eq!(reported, ["127.0.1.4:7000 sees 127.0.1.1:7000 as fail?"]);
    let reported = problems(|nodes| edit_view(nodes, 4, "slave id1", "master -"));
    assert_eq!(
        reported,
        ["127.0.1.4:7000 and 127.0.1.3:7000 disagree on the role or primary of 127.0.1.3:7000"]
    );
    let reported = problems(|nodes| edit_view(nodes, 3, " 8192-16383", " 8192-16000"));
    assert_eq!(reported, ["127.0.1.3:7000 sees 7809 slots at 127.0.1.2:7000, it owns 8192"]);
    let reported = problems(|nodes| edit_view(nodes, 2, "id4 127.0.1.4", "id9 127.0.1.9"));
    assert_eq!(reported.len(), 2, "one missing and one unexpected node: {reported:?}");
    assert!(reported[1].contains("id9 at 127.0.1.9:7000"), "{reported:?}");
}

#[test]
fn detects_unowned_contested_and_migrating_slots() {
    let reported =
        problems(|nodes| (1..=4).for_each(|viewer| edit_view(nodes, viewer, " 8192-16383", " 8193-16383")));
    assert_eq!(reported, ["1 slots have no responsive owner"]);
    let reported =
        problems(|nodes| (1..=4).for_each(|viewer| edit_view(nodes, viewer, " 8192-16383", " 8191-16383")));
    assert_eq!(reported, ["1 slots have several owners, e.g. 8191: [127.0.1.1:7000, 127.0.1.2:7000]"]);
    let reported = problems(|nodes| edit_view(nodes, 1, " 0-8191", " 0-8191 [7->-id2]"));
    assert_eq!(reported, ["127.0.1.1:7000 has migrating slots: [7->-id2]"]);
}

#[test]
fn detects_epoch_collision_and_failed_state() {
    let reported = problems(|nodes| {
        (1..=4).for_each(|viewer| {
            let myself = if viewer == 2 { "myself," } else { "" };
            let from = format!("{myself}master - 0 0 2");
            edit_view(nodes, viewer, &from, &from.replace("0 0 2", "0 0 1"));
        });
        nodes.get_mut(&3).unwrap().state_ok = false;
    });
    assert_eq!(reported.len(), 2, "{reported:?}");
    assert!(reported[0].starts_with("config epoch 1 is shared"), "{reported:?}");
    assert_eq!(reported[1], "127.0.1.3:7000 reports that the cluster state is not ok");
}

#[test]
fn in_sync_requires_both_sides_to_agree() {
    let reported = problems(|nodes| nodes.get_mut(&3).unwrap().replication.link_up = false);
    assert_eq!(reported, ["replica 127.0.1.3:7000 has no link to its primary"]);
    let reported =
        problems(|nodes| nodes.get_mut(&1).unwrap().replication.replicas[0].state = "wait_bgsave".into());
    assert_eq!(reported, ["replica 127.0.1.3:7000 is not listed online by its primary"]);
    let mut nodes = healthy_nodes();
    nodes.get_mut(&3).unwrap().replication.syncing = true;
    let copies: Vec<_> = check(&nodes).shards().iter().map(Shard::copies).collect();
    assert_eq!(copies, [1, 2]);
}

#[test]
fn unresponsive_primary_leaves_zero_copies() {
    let mut nodes = healthy_nodes();
    nodes.remove(&1);
    let check = check(&nodes);
    let topology: Vec<_> =
        check.shards().iter().map(|s| (s.id.clone(), s.primary_addr, s.copies())).collect();
    assert_eq!(topology, [("shard1".to_owned(), None, 0), ("shard2".to_owned(), Some(addr(2)), 2)]);
    assert!(!check.formed());
    assert_eq!(check.covered_slots(), 8192);
    assert!(check.problems()[0].contains("is not responding: connection refused"));
}

#[test]
fn sampler_keeps_answering_node_whose_address_is_unmapped() {
    let mut nodes = healthy_nodes();
    nodes.remove(&4);
    let maps_nothing: crate::AddressMap = std::sync::Arc::new(|_| None);
    let found = redundancy_sampler::found_nodes(&check(&nodes), &maps_nothing);
    assert_eq!(Vec::from_iter(found), [addr(1), addr(2), addr(3)]);
}
