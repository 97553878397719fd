use std::net::Ipv4Addr;

use super::*;
use crate::model::{OpenSlots, Version};

fn ip(n: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, 0, n))
}

fn id(n: u8) -> NodeId {
    NodeId::new(format!("n{n}"))
}

fn peer_entry(n: u8, slots: &str, primary: Option<u8>) -> (NodeId, Peer) {
    let peer = Peer {
        announced: None,
        ip: Some(ip(n)),
        replica_of: primary.map(id),
        slots: slots.parse().unwrap(),
        epoch: 7,
        handshake: false,
        failed: false,
        suspected: false,
        connected: true,
        answers: true,
        endpoint: None,
    };
    (id(n), peer)
}

/// Node 1 owns slots, node 2 is its replica, and node 3 owns the other slots.
fn entries() -> BTreeMap<NodeId, Peer> {
    BTreeMap::from([
        peer_entry(1, "0-99", None),
        peer_entry(2, "", Some(1)),
        peer_entry(3, "100-16383", None),
    ])
}

const HEALTHY_LINK: ReplicationLink =
    ReplicationLink { up: true, syncing: false, offset: 50, idle_seconds: 0 };

/// Returns the previous full report of node `n`. Node 2 is a replica of node 1, and all others are primaries.
fn last_report(n: u8) -> NodeReport {
    NodeReport {
        uptime_ms: 1000,
        role: if n == 2 {
            Role::Replica { of: id(1), link: HEALTHY_LINK }
        } else {
            Role::Primary { slots: Slots::none() }
        },
        epoch: 7,
        users: Some(BTreeMap::new()),
        ..NodeReport::empty(id(n), Version::new(9, 1, 2))
    }
}

fn summary(n: u8, slots: &str, primary: Option<u8>) -> NodeSummary {
    NodeSummary {
        id: id(n),
        counters: ClusterCounters { known_nodes: 3, size: 2, current_epoch: 7, slots_assigned: 16384 },
        state_ok: true,
        epoch: 7,
        primary_link: primary.map(|of| (ip(of), HEALTHY_LINK)),
        slots: slots.parse().unwrap(),
        online_replicas: BTreeSet::from([ip(2)]),
        has_sync_waiters: false,
        keys: 12,
        memory: None,
        primary_password: None,
        config: BTreeMap::new(),
    }
}

#[test]
fn infers_report_from_summary_and_shared_list() {
    let entries = Arc::new(entries());
    let owner = summary(1, "0-99", None).infer_report(&last_report(1), 500, &entries).unwrap();
    assert_eq!((owner.slots().to_string().as_str(), owner.keys, owner.uptime_ms), ("0-99", 12, 1500));
    assert!(owner.peers.is_inferred() && owner.peers.len() == 2 && !owner.peers.contains_key(&id(1)));
    let replica = summary(2, "", Some(1)).infer_report(&last_report(2), 0, &entries).unwrap();
    assert_eq!(replica.role, Role::Replica { of: id(1), link: HEALTHY_LINK });
}

#[test]
fn rejects_summary_contradicting_peer_list() {
    let entries = Arc::new(entries());
    let is_rejected = |summary: NodeSummary| {
        summary
            .infer_report(&last_report(u8::from(summary.primary_link.is_some()) + 1), 0, &entries)
            .is_none()
    };
    assert!(!is_rejected(summary(1, "0-99", None)) && !is_rejected(summary(2, "", Some(1))));
    assert!(is_rejected(summary(1, "0-98", None)), "should reject different slots");
    assert!(is_rejected(summary(1, "", None)), "should reject a primary that lost its slots");
    assert!(is_rejected(summary(2, "", Some(3))), "should reject a different primary");
    assert!(
        is_rejected(NodeSummary { primary_link: None, ..summary(2, "", None) }),
        "should reject a different role"
    );
    assert!(
        is_rejected(NodeSummary { epoch: 8, ..summary(1, "0-99", None) }),
        "should reject a different epoch"
    );
    assert!(
        is_rejected(NodeSummary { state_ok: false, ..summary(1, "0-99", None) }),
        "should reject a node that reports the cluster as down"
    );
    assert!(
        is_rejected(NodeSummary {
            primary_link: Some((ip(1), ReplicationLink { up: false, ..HEALTHY_LINK })),
            ..summary(2, "", None)
        }),
        "should reject a replica whose link is down"
    );
    assert!(
        is_rejected(NodeSummary { id: id(3), ..summary(1, "100-16383", None) }),
        "should reject a different node ID"
    );
    let unlisted = NodeSummary { id: id(9), ..summary(1, "0-99", None) };
    assert!(unlisted.infer_report(&last_report(9), 0, &entries).is_none(), "should reject an unlisted node");
    let was_replica = NodeReport { role: last_report(2).role, ..last_report(1) };
    assert!(
        summary(1, "0-99", None).infer_report(&was_replica, 0, &entries).is_none(),
        "should reject a newly promoted replica"
    );
    let moving = NodeReport {
        open_slots: OpenSlots { outgoing: BTreeMap::from([(id(3), Slots::all())]), ..OpenSlots::default() },
        ..last_report(1)
    };
    assert!(
        summary(1, "0-99", None).infer_report(&moving, 0, &entries).is_none(),
        "should reject a node with partly migrated slots"
    );
}

#[test]
fn conflicting_entries_become_unknown() {
    let a = Arc::new(entries());
    assert!(Arc::ptr_eq(&common_entries(&a, &Arc::new(entries())), &a), "equal lists should stay shared");
    let other = [peer_entry(1, "0-49", None), peer_entry(2, "", Some(3)), peer_entry(4, "", None)];
    let both = common_entries(&a, &Arc::new(BTreeMap::from(other)));
    assert_eq!(both.keys().map(NodeId::as_str).collect::<Vec<_>>(), ["n1", "n2"]);
    assert_eq!((both[&id(1)].slots.to_string().as_str(), &both[&id(2)].replica_of), ("0-49", &None));
}

#[test]
fn inferred_lists_have_no_failure_flags() {
    let clean = Arc::new(entries());
    assert!(Arc::ptr_eq(&without_failure_flags(&clean), &clean));
    let mut entries = entries();
    for peer in entries.values_mut() {
        (peer.suspected, peer.failed, peer.connected) = (true, true, false);
    }
    assert_eq!(without_failure_flags(&Arc::new(entries)), clean);
}
