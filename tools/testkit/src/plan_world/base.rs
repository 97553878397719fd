//! Builds the initial cluster for a planner test case, and defines its names, IDs and addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use valkey_cluster_core::model::acl::{AclList, SystemUserHashes, expected_line};
use valkey_cluster_core::model::addresses::external::ServiceTarget;
use valkey_cluster_core::model::balance::{SizeObservation, SlotSizes};
use valkey_cluster_core::model::ping_interval::PingIntervals;
use valkey_cluster_core::model::pod::RoleLabel;
use valkey_cluster_core::model::{
    EffectiveSpec, KubernetesState, Moment, NodeId, NodeReport, ObservationHistory, Observed, Peer, Phase,
    Pod, PodName, PodUid, ReplicationLink, Revision, Role, SecretState, Shard, Slots, Snapshot, ValkeyState,
    Version, Worker, WorkerName, valkey_config,
};
use valkey_cluster_core::plan::configuration::users;
use valkey_cluster_core::view::history::record_snapshot;

use crate::defaults;

/// The current time in every test case, in milliseconds.
pub(super) const NOW: i64 = 1_000_000;

/// The initial state of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    /// No Pods exist.
    New,
    /// The Pods exist but have not started.
    Pending,
    /// The nodes are running, but are empty and have not met.
    Fresh,
    /// Like `Fresh`, but the status records that formation has started. Test cases call this `latched`.
    Forming,
    /// Formation is complete, and all replicas are in sync.
    Healthy,
}

pub(super) fn parse_cluster_line(line: &str) -> Result<Snapshot, String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let ["cluster", size, state] = words.as_slice() else {
        return Err(format!("cluster <shards>x<replicas> <state>, not {line:?}"));
    };
    let (shards, replicas) = size.split_once('x').ok_or("<shards>x<replicas>")?;
    let count = |t: &str| t.parse::<u16>().map_err(|_| format!("not a number: {t:?}"));
    let state = match *state {
        "new" => State::New,
        "pending" => State::Pending,
        "fresh" => State::Fresh,
        "latched" => State::Forming,
        "healthy" => State::Healthy,
        other => return Err(format!("unknown state {other:?}")),
    };
    let mut s = empty(count(shards)?, count(replicas)?);
    s.recorded.formation_started = state >= State::Forming;
    s.recorded.formation_complete = state == State::Healthy;
    s.recorded.shards_with_slots =
        if s.recorded.formation_complete { s.desired.shards().collect() } else { BTreeSet::new() };
    if state > State::New {
        let members: Vec<(Shard, u16)> =
            s.desired.shards().flat_map(|sh| (0..=s.desired.replicas).map(move |i| (sh, i))).collect();
        for (shard, index) in members {
            add_member(&mut s, shard, index, state);
        }
    }
    if state == State::Healthy {
        rebuild_peer_lists(&mut s);
        let mut history = ObservationHistory::default();
        record_snapshot(&mut history, &s);
        for record in history.synced.values_mut() {
            record.since = Moment(0);
        }
        for entry in history.comparisons.replicas.values_mut() {
            entry.is_equal = true;
        }
        s.history = history;
    }
    Ok(s)
}

fn empty(shards: u16, replicas: u16) -> Snapshot {
    Snapshot {
        now: Moment(NOW),
        desired: EffectiveSpec::unadjusted(defaults::desired(shards, replicas)),
        revision: Revision::new("now"),
        low_timeout_budget: 40,
        kubernetes: KubernetesState {
            workers: Arc::new((1..=3).map(|i| worker(&format!("w{i}"))).collect()),
            ..KubernetesState::default()
        },
        secrets: SecretState {
            credentials_known: true,
            system_users: Some(password_hashes("old")),
            ..SecretState::default()
        },
        valkey: ValkeyState {
            sizes: SizeObservation {
                latest: SlotSizes { measured: Slots::all(), ..SlotSizes::default() }.into(),
                incomplete_since: None,
            },
            ..ValkeyState::default()
        },
        ..Snapshot::default()
    }
}

/// Returns fake password hashes for the system users, such as `operator-old` if `generation` is `old`.
pub(super) fn password_hashes(generation: &str) -> SystemUserHashes {
    SystemUserHashes {
        operator: format!("operator-{generation}"),
        replication: format!("replication-{generation}"),
        exporter: format!("exporter-{generation}"),
        transfer: format!("transfer-{generation}"),
        ..SystemUserHashes::default()
    }
}

/// Returns the ACL users of a node that accepts the system passwords of these generations, such as `old`
/// and `new`.
pub(super) fn acl_list(generations: &[&str], version: Version, replication_enabled: bool) -> AclList {
    let mut acl_users = users::initial_acl_users(&password_hashes("old"));
    for user in ["operator", "replication", "exporter"] {
        let digests: Vec<String> = generations.iter().map(|g| format!("{user}-{g}")).collect();
        let digests: Vec<&str> = digests.iter().map(String::as_str).collect();
        let can_import_slots =
            user == "replication" && replication_enabled && version >= valkey_config::SLOT_MIGRATION_SINCE;
        let user = format!("_{user}");
        let rules = users::system_rules(
            &user,
            user != "_replication" || replication_enabled,
            can_import_slots,
            &digests,
        );
        acl_users.insert(user, expected_line(&rules).unwrap());
    }
    acl_users
}

pub(super) fn worker(name: &str) -> (WorkerName, Worker) {
    (WorkerName::new(name), defaults::worker(name, None))
}

pub(super) fn ip(shard: Shard, index: u16) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, u8::try_from(shard.0).unwrap_or(255), u8::try_from(index).unwrap_or(255)))
}

/// Returns a Service's cluster IP: 10.96.SHARD.INDEX for per-node Services, and 10.96.255.x otherwise.
pub(super) fn service_ip(target: ServiceTarget) -> IpAddr {
    let [high, low] = match target {
        ServiceTarget::Member(shard, index) => [shard.0, index].map(|n| u8::try_from(n).unwrap_or(255)),
        ServiceTarget::AnyMember => [255, 0],
        ServiceTarget::Primary => [255, 1],
    };
    IpAddr::V4(Ipv4Addr::new(10, 96, high, low))
}

pub(super) fn node_id(shard: Shard, index: u16) -> NodeId {
    NodeId::new(format!("n{shard}-{index}"))
}

pub(super) fn pod_name(shard: Shard, index: u16) -> PodName {
    PodName::new(format!("valkey-c-{shard}-{index}"))
}

/// Adds a Pod on its default worker. A shard's members are placed on consecutive workers.
pub(super) fn add_member(s: &mut Snapshot, shard: Shard, index: u16, state: State) {
    let started = state > State::Pending;
    let pod = Pod {
        worker: Some(WorkerName::new(format!("w{}", 1 + (shard.0 + index) % 3))),
        ip: started.then(|| ip(shard, index)),
        phase: if started { Phase::Running } else { Phase::Pending },
        gate: (state == State::Healthy).then_some(true),
        has_exporter: true,
        role_label: (state == State::Healthy && index == 0).then_some(RoleLabel::Primary),
        created: Moment(NOW - 5000),
        ..Pod::new(
            pod_name(shard, index),
            PodUid::new(format!("u{shard}-{index}")),
            (shard, index),
            s.revision.clone(),
        )
    };
    if started {
        s.valkey.nodes.insert(pod.uid.clone(), Observed::Reported(report(s, shard, index, state)));
    }
    s.kubernetes.pods.insert(pod.name.clone(), pod);
}

/// Adds an in-sync replica that all nodes know about.
pub(super) fn add_replica(s: &mut Snapshot, (shard, index): (Shard, u16)) {
    add_member(s, shard, index, State::Healthy);
    let primary = PodUid::new(format!("u{shard}-0"));
    if let Some(Observed::Reported(node)) = s.valkey.nodes.get_mut(&primary) {
        node.online_replicas.insert(ip(shard, index));
    }
    rebuild_peer_lists(s);
}

fn report(s: &Snapshot, shard: Shard, index: u16, state: State) -> NodeReport {
    let healthy = state == State::Healthy;
    let role = match (healthy, index) {
        (true, 0) => Role::Primary { slots: Slots::share(shard.0, s.desired.shards) },
        (true, _) => Role::Replica {
            of: node_id(shard, 0),
            link: ReplicationLink { up: true, syncing: false, offset: 100, idle_seconds: 0 },
        },
        (false, _) => Role::Primary { slots: Slots::none() },
    };
    let version = Version::new(9, 1, 2);
    let timeout =
        if state == State::Forming { valkey_config::FORMING_TIMEOUT_MS } else { s.desired.node_timeout_ms() };
    let mut config = valkey_config::managed_settings(version, timeout);
    let ping_interval_ms = PingIntervals::new(&s.desired, timeout).short_ms;
    config.insert(valkey_config::PING_INTERVAL.into(), ping_interval_ms.to_string());
    config.insert("cluster-replica-no-failover".into(), "no".into());
    config.insert("maxmemory-policy".into(), "noeviction".into());
    config.insert("maxmemory".into(), "0".into());
    NodeReport {
        uptime_ms: 5000,
        role,
        state_ok: healthy,
        epoch: if healthy { u64::from(shard.0) + 1 } else { 0 },
        online_replicas: if healthy && index == 0 {
            (1..=s.desired.replicas).map(|i| ip(shard, i)).collect()
        } else {
            BTreeSet::new()
        },
        keys: if healthy { 10 } else { 0 },
        replication_enabled: state >= State::Forming,
        users: Some(acl_list(&["old"], version, state >= State::Forming)),
        primary_password: Some("replication-old".into()),
        config,
        ..NodeReport::empty(node_id(shard, index), version)
    }
}

/// Rebuilds every node's peer list from the other nodes' own reports.
pub(super) fn rebuild_peer_lists(s: &mut Snapshot) {
    let reports: Vec<(IpAddr, NodeReport)> = s
        .kubernetes
        .pods
        .values()
        .filter_map(|p| Some((p.ip?, s.valkey.nodes.get(&p.uid)?.reported()?.clone())))
        .collect();
    for observed in s.valkey.nodes.values_mut() {
        let Observed::Reported(node) = observed else { continue };
        let others = reports.iter().filter(|(_, r)| r.id != node.id);
        node.peers = others.map(|(ip, r)| (r.id.clone(), peer_entry(*ip, r))).collect();
    }
}

pub(super) fn peer_entry(ip: IpAddr, r: &NodeReport) -> Peer {
    let replica_of = match &r.role {
        Role::Replica { of, .. } => Some(of.clone()),
        Role::Primary { .. } => None,
    };
    Peer {
        ip: Some(ip),
        replica_of,
        slots: r.slots().clone(),
        epoch: r.epoch,
        handshake: false,
        failed: false,
        suspected: false,
        connected: true,
        answers: true,
        announced: r.announced_ip(),
        endpoint: r.endpoint().map(Into::into),
    }
}
