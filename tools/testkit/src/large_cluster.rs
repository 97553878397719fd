//! Generates snapshots of large clusters. Every node has its own report, but the nodes share a small
//! number of peer lists.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use valkey_cluster_core::model::acl::SystemUserHashes;
use valkey_cluster_core::model::ping_interval::PingIntervals;
use valkey_cluster_core::model::pod::RoleLabel;
use valkey_cluster_core::model::{
    EffectiveSpec, KubernetesState, Moment, NodeId, NodeReport, Observed, Peer, Peers, Phase, Pod, PodName,
    PodUid, ProbeFailure, RecordedState, ReplicationLink, Revision, Role, SecretState, Shard, Slots,
    Snapshot, SyncRecord, Version, Worker, WorkerName, Zone, valkey_config,
};
use valkey_cluster_core::plan::configuration::users::initial_acl_users;

use crate::defaults;

const NOW: i64 = 1_000_000;
/// Number of separately allocated peer lists in a cluster with failed nodes. Their contents are identical, but
/// they stand in for the differing views that real nodes have while news of a failure spreads.
const PEER_LISTS: usize = 4;
const WORKERS: u16 = 60;
/// Number of members that join at once.
const JOINING_MEMBERS: u16 = 125;

/// Returns a cluster that matches its spec.
pub fn settled(shards: u16, replicas: u16) -> Snapshot {
    let mut s = empty(shards, replicas);
    for shard in (0..shards).map(Shard) {
        for index in 0..=replicas {
            add_member(&mut s, shard, index, "now");
        }
    }
    fill_peer_lists(&mut s);
    s
}

/// Returns a cluster in a rolling update. A third of the shards are up to date, one shard has an
/// in-sync replacement, and the rest are waiting.
pub fn upgrading(shards: u16, replicas: u16) -> Snapshot {
    let mut s = settled(shards, replicas);
    for pod in s.kubernetes.pods.values_mut().filter(|p| p.shard.0 >= shards / 3) {
        pod.revision = Revision::new("before");
    }
    let shard = Shard(shards / 3);
    add_member(&mut s, shard, replicas + 1, "now");
    fill_peer_lists(&mut s);
    s
}

/// Returns a cluster in which every other member has exited, including half of the primaries.
pub fn half_dead(shards: u16, replicas: u16) -> Snapshot {
    let mut s = settled(shards, replicas);
    let is_dead = |p: &Pod| (p.shard.0 + p.index).is_multiple_of(2);
    let dead: Vec<(PodUid, NodeId)> = s
        .kubernetes
        .pods
        .values()
        .filter(|p| is_dead(p))
        .map(|p| (p.uid.clone(), id(p.shard, p.index)))
        .collect();
    let at = Moment(NOW - 3000);
    for pod in s.kubernetes.pods.values_mut().filter(|p| is_dead(p)) {
        pod.phase = Phase::Finished { at, ran_ms: 500_000 };
    }
    for (uid, _) in &dead {
        s.valkey.nodes.insert(uid.clone(), Observed::Unreachable(ProbeFailure::Refused));
        s.history.unreachable_since.insert(uid.clone(), at);
    }
    let ids: BTreeSet<NodeId> = dead.into_iter().map(|(_, id)| id).collect();
    for id in &ids {
        s.valkey.podless_nodes.insert(id.clone(), Observed::Unreachable(ProbeFailure::Refused));
    }
    mark_failed(&mut s, &ids);
    s
}

/// Returns a cluster in which up to 125 shards have each lost a member. The replacements are running
/// but have not met any other node.
pub fn joining(shards: u16, replicas: u16) -> Snapshot {
    let mut s = empty(shards, replicas);
    for shard in (0..shards).map(Shard) {
        for index in 0..=replicas - u16::from(shard.0 < JOINING_MEMBERS) {
            add_member(&mut s, shard, index, "now");
        }
    }
    fill_peer_lists(&mut s);
    for shard in (0..shards.min(JOINING_MEMBERS)).map(Shard) {
        let pod = Pod { gate: None, ..pod(shard, replicas, "now") };
        let mut node = report(&s, shard, replicas);
        node.role = Role::Primary { slots: Slots::none() };
        (node.keys, node.epoch, node.state_ok, node.uptime_ms) = (0, 0, false, 100);
        s.valkey.nodes.insert(pod.uid.clone(), Observed::Reported(node));
        s.kubernetes.pods.insert(pod.name.clone(), pod);
    }
    s
}

/// Marks these nodes as failed in all peer lists and breaks the links to them. Failed primaries are
/// still listed with their slots, and failed replicas with their primary.
fn mark_failed(s: &mut Snapshot, ids: &BTreeSet<NodeId>) {
    for observed in s.valkey.nodes.values_mut() {
        if let Observed::Reported(node) = observed
            && let Role::Replica { of, link } = &mut node.role
            && ids.contains(of)
        {
            link.up = false;
        }
    }
    let mut lines = full_peer_list(s);
    for id in ids {
        let (shard, index) = shard_and_index(id);
        let dead = Peer { failed: true, connected: false, ..peer_entry(id) };
        let dead = match index {
            0 => Peer { slots: Slots::share(shard.0, s.desired.shards), ..dead },
            _ => Peer { replica_of: Some(self::id(shard, 0)), ..dead },
        };
        lines.insert(id.clone(), dead);
    }
    share_peer_lists(s, &lines, PEER_LISTS);
}

/// Returns the peer entry of a node without slots.
fn peer_entry(id: &NodeId) -> Peer {
    let (shard, index) = shard_and_index(id);
    Peer {
        ip: Some(ip(shard, index)),
        replica_of: None,
        slots: Slots::none(),
        epoch: u64::from(shard.0) + 1,
        handshake: false,
        failed: false,
        suspected: false,
        connected: true,
        answers: true,
        announced: None,
        endpoint: None,
    }
}

fn empty(shards: u16, replicas: u16) -> Snapshot {
    Snapshot {
        now: Moment(NOW),
        desired: EffectiveSpec::unadjusted(defaults::desired(shards, replicas)),
        revision: Revision::new("now"),
        low_timeout_budget: 40,
        kubernetes: KubernetesState {
            workers: Arc::new((0..WORKERS).map(worker).collect()),
            ..KubernetesState::default()
        },
        secrets: SecretState { credentials_known: true, ..SecretState::default() },
        recorded: RecordedState {
            formation_started: true,
            formation_complete: true,
            shards_with_slots: (0..shards).map(Shard).collect(),
            ..RecordedState::default()
        },
        ..Snapshot::default()
    }
}

fn worker(n: u16) -> (WorkerName, Worker) {
    let name = format!("w{n:03}");
    let worker = defaults::worker(&name, Some(Zone::new(format!("z{}", n % 3))));
    (worker.name.clone(), worker)
}

/// Returns a node ID of realistic length. A hash prefix makes the IDs sort in arbitrary order, and the suffix
/// encodes the shard and index.
fn id(shard: Shard, index: u16) -> NodeId {
    let n = u32::from(shard.0) << 4 | u32::from(index);
    NodeId::new(format!("{:08x}{n:032x}", n.wrapping_mul(2_654_435_761)))
}

fn uid(shard: Shard, index: u16) -> PodUid {
    PodUid::new(format!("{shard}-{index}-5b1f9a3e-7f6d-4c58-9f5e"))
}

fn shard_and_index(id: &NodeId) -> (Shard, u16) {
    let n = u32::from_str_radix(&id.as_str()[32..], 16).unwrap();
    (Shard(u16::try_from(n >> 4).unwrap()), u16::try_from(n & 15).unwrap())
}

fn ip(shard: Shard, index: u16) -> IpAddr {
    IpAddr::V4(Ipv4Addr::from(0x0A00_0000 + (u32::from(shard.0) << 4) + u32::from(index)))
}

/// Returns a member's Pod. Each shard uses three consecutive workers, one per zone, and the primary's zone
/// rotates from shard to shard.
fn pod(shard: Shard, index: u16, revision: &str) -> Pod {
    Pod {
        worker: Some(WorkerName::new(format!("w{:03}", (3 * shard.0 + (shard.0 + index) % 3) % WORKERS))),
        ip: Some(ip(shard, index)),
        phase: Phase::Running,
        gate: Some(true),
        role_label: (index == 0).then_some(RoleLabel::Primary),
        created: Moment(NOW - 500_000),
        ..Pod::new(
            PodName::new(format!("valkey-c-{shard}-{index}")),
            uid(shard, index),
            (shard, index),
            Revision::new(revision),
        )
    }
}

fn add_member(s: &mut Snapshot, shard: Shard, index: u16, revision: &str) {
    let pod = pod(shard, index, revision);
    s.valkey.nodes.insert(pod.uid.clone(), Observed::Reported(report(s, shard, index)));
    s.kubernetes.pods.insert(pod.name.clone(), pod);
    let node_id = id(shard, index);
    if index > 0 {
        s.history.synced.insert(node_id, SyncRecord { primary: id(shard, 0), offset: 100, since: Moment(0) });
        if let Some(Observed::Reported(primary)) = s.valkey.nodes.get_mut(&uid(shard, 0)) {
            primary.online_replicas.insert(ip(shard, index));
        }
    }
}

/// Returns an in-sync member's report, with an empty peer list.
fn report(s: &Snapshot, shard: Shard, index: u16) -> NodeReport {
    let version = Version::new(9, 1, 2);
    let mut config = valkey_config::managed_settings(version, s.desired.node_timeout_ms());
    let ping_interval_ms = PingIntervals::new(&s.desired, s.desired.node_timeout_ms()).short_ms;
    config.insert(valkey_config::PING_INTERVAL.into(), ping_interval_ms.to_string());
    config.insert("cluster-replica-no-failover".into(), "no".into());
    NodeReport {
        uptime_ms: 500_000,
        role: match index {
            0 => Role::Primary { slots: Slots::share(shard.0, s.desired.shards) },
            _ => Role::Replica {
                of: id(shard, 0),
                link: ReplicationLink { up: true, syncing: false, offset: 100, idle_seconds: 0 },
            },
        },
        epoch: u64::from(shard.0) + 1,
        keys: 10,
        users: Some(initial_acl_users(&SystemUserHashes::default())),
        config,
        ..NodeReport::empty(id(shard, index), version)
    }
}

/// Builds the complete peer list from the nodes' own reports.
fn full_peer_list(s: &Snapshot) -> BTreeMap<NodeId, Peer> {
    let reports = s.valkey.nodes.values().filter_map(Observed::reported);
    let to_entry = |n: &NodeReport| {
        let replica_of = match &n.role {
            Role::Replica { of, .. } => Some(of.clone()),
            Role::Primary { .. } => None,
        };
        (n.id.clone(), Peer { slots: n.slots().clone(), replica_of, ..peer_entry(&n.id) })
    };
    reports.map(to_entry).collect()
}

fn fill_peer_lists(s: &mut Snapshot) {
    let lines = full_peer_list(s);
    share_peer_lists(s, &lines, 1);
}

/// Allocates `lists` copies of the peer list `lines` and shares them among the nodes round-robin.
fn share_peer_lists(s: &mut Snapshot, lines: &BTreeMap<NodeId, Peer>, lists: usize) {
    let lists: Vec<_> = (0..lists).map(|_| Arc::new(lines.clone())).collect();
    for (i, observed) in s.valkey.nodes.values_mut().enumerate() {
        if let Observed::Reported(node) = observed {
            node.peers = Peers::shared(Arc::clone(&lists[i % lists.len()]), node.id.clone());
        }
    }
}
