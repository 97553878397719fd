//! Parses simulated clusters from a few lines: a cluster in a usual state, then the differences.
//!
//! ```text
//! cluster 3x1 healthy            # new | pending | fresh | latched | healthy
//! spec replicas=2 paused=true    # shards, replicas, paused, purge, deleting, config.<key>
//! status whole=false             # formed, whole, served, shape, budget
//! member 0-2                     # an additional replica, in sync
//! pod 1-0 terminating            # by shard and index; absent, ip, worker, gate, revision,
//!                                # failures, trouble, age, asked, pinned, counted, mislabelled,
//!                                # instead-of=<s>-<i>, memory=<bytes>: its limit
//! spread node.shard=Required     # node|zone . shard|primaries|pods; pinned=a,b
//! refused hz=abc no integer      # the reply of every node to CONFIG SET
//! worker w4 open zone=a          # closed, cordoned, shunned, room=<n>, lost=<ms ago>,
//!                                # out-of-service, removed, selector=<k>=<v>
//! node 1-0 silent=Timeout        # primary, replica, epoch, keys, link, isolated, admitted, state,
//!                                # loading, version, config.<key>, says=<id>: the id it reports
//! peer 0-0 1-0 failed            # how the first node lists the second: absent, handshake, failed,
//!                                # suspected, slots, ip, epoch
//! tls wanted=b/m given=a+b/l before=a/l    # <ca>+<ca>/<certificate>; refused, auth=required
//! node 0-0 tls=a/l               # the certificates that a node uses
//! tls off                        # removed from the spec
//! pod 0-1 bare                   # created without certificates
//! node 0-0 speaks=plain          # tls, half
//! node 0-0 data=1000 used=2000 limit=4000  # bytes
//! node 0-0 job=1-0:0-99          # <s>-<i>:<slots>[:failed]; also incoming=, out=, in=
//! dead 1-0 Refused               # the process has ended: all others have lost the connection
//! user app on nopass +get        # a user of the spec that every node has
//! user app missing               # the Secret with its passwords does not exist
//! node 1-0 lacks=app has=eve     # users of a node; users=hidden
//! node 1-0 takes=old,new login=new         # passwords of the system users
//! passwords new                  # the current ones of the system users; former, asked
//! unpodded 1-0                   # the Pod object is gone, the process still replies
//! names used                     # asked, announced, used (by all nodes), off (not in the spec)
//! node 0-0 refers=addresses      # or names, announced: it has a name that the others do not know
//! pod 0-0 nameless               # created by an earlier release
//! past name valkey-c-0-2 500     # a Pod had this name until so many ms ago
//! past lost                      # the operator has just started: the cluster memory is empty
//! past home 1-0 w2               # the last known worker of a node
//! suspected 1-0                  # by all other nodes
//! declared-dead n1-0                   # declared dead by annotation
//! podless dead ip=10.0.9.9 slots=0-99 seen=Refused by=0-0,1-0    # a podless node
//! ```

mod accounts;
mod apply;
mod certificates;
mod functions;
mod host_names;
mod memory;
mod nodes;
mod places;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use valkey_cluster_core::model::acl::{AclList, SystemUserHashes, described};
use valkey_cluster_core::model::announcement::HOST_NAME;
use valkey_cluster_core::model::{
    Moment, NodeId, NodeReport, ObservationHistory, Observed, OpenSlots, Peer, Peers, Phase, Pod, PodName,
    PodUid, ReplicationLink, Revision, Role, Shard, Slots, Snapshot, Version, Worker, WorkerName,
    valkey_config,
};
use valkey_cluster_core::plan::configuration::users;
use valkey_cluster_core::view::history::record_snapshot;

use crate::defaults;

/// The time of every case, in milliseconds.
const NOW: i64 = 1_000_000;

/// The initial state of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    New,
    Pending,
    Fresh,
    Latched,
    Healthy,
}

/// Parses the lines of a case.
///
/// # Errors
/// If a line has an unknown word, or refers to a member that does not exist.
pub fn world(lines: &[&str]) -> Result<Snapshot, String> {
    let (first, rest) =
        lines.split_first().ok_or("a world begins with: cluster <shards>x<replicas> <state>")?;
    let mut s = cluster(first)?;
    for line in rest {
        apply::line(&mut s, line).map_err(|why| format!("{line:?}: {why}"))?;
    }
    Ok(s)
}

fn cluster(line: &str) -> Result<Snapshot, String> {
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
        "latched" => State::Latched,
        "healthy" => State::Healthy,
        other => return Err(format!("unknown state {other:?}")),
    };
    let mut s = empty(count(shards)?, count(replicas)?);
    s.formation_started = state >= State::Latched;
    s.formation_complete = state == State::Healthy;
    s.shards_with_slots = if s.formation_complete { s.desired.shards().collect() } else { BTreeSet::new() };
    if state > State::New {
        let all: Vec<(Shard, u16)> =
            s.desired.shards().flat_map(|sh| (0..=s.desired.replicas).map(move |i| (sh, i))).collect();
        for (shard, index) in all {
            member(&mut s, shard, index, state);
        }
    }
    if state == State::Healthy {
        acquaint(&mut s);
        let mut past = ObservationHistory::default();
        record_snapshot(&mut past, &s);
        s.history = past;
    }
    Ok(s)
}

fn empty(shards: u16, replicas: u16) -> Snapshot {
    Snapshot {
        now: Moment(NOW),
        desired: defaults::desired(shards, replicas),
        revision: Revision::new("now"),
        formation_started: false,
        formation_complete: false,
        shards_with_slots: BTreeSet::new(),
        shape: None,
        outdated_objects: BTreeSet::new(),
        conflicting_manager: None,
        credentials_known: true,
        odd_passwords: BTreeSet::new(),
        certificates: None,
        accounts: Some(accounts("old")),
        passwords: BTreeMap::new(),
        pods: BTreeMap::new(),
        unavailable_pod_names: BTreeSet::new(),
        workers: (1..=3).map(|i| worker(&format!("w{i}"))).collect(),
        nodes: BTreeMap::new(),
        podless_nodes: BTreeMap::new(),
        low_timeout_budget: 40,
        applied: BTreeMap::new(),
        request: None,
        declared_dead: BTreeSet::new(),
        functions: valkey_cluster_core::model::Functions::default(),
        history: ObservationHistory::default(),
    }
}

/// Returns the password hashes of the system users; `generation` is their suffix.
fn accounts(generation: &str) -> SystemUserHashes {
    SystemUserHashes {
        operator: format!("operator-{generation}"),
        replication: format!("replication-{generation}"),
        exporter: format!("exporter-{generation}"),
        ..SystemUserHashes::default()
    }
}

/// Returns the users of a node that accepts these passwords.
fn shown(generations: &[&str], version: Version, admitted: bool) -> AclList {
    let mut shown = users::of_file(&accounts("old"));
    for user in ["operator", "replication", "exporter"] {
        let digests: Vec<String> = generations.iter().map(|g| format!("{user}-{g}")).collect();
        let digests: Vec<&str> = digests.iter().map(String::as_str).collect();
        let imports = user == "replication" && admitted && version >= valkey_config::JOBS_SINCE;
        let user = format!("_{user}");
        let rules = users::system_rules(&user, user != "_replication" || admitted, imports, &digests);
        shown.insert(user, described(&rules).unwrap());
    }
    shown
}

fn worker(name: &str) -> (WorkerName, Worker) {
    (WorkerName::new(name), defaults::worker(name, None))
}

fn ip(shard: Shard, index: u16) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, u8::try_from(shard.0).unwrap_or(255), u8::try_from(index).unwrap_or(255)))
}

fn node_id(shard: Shard, index: u16) -> NodeId {
    NodeId::new(format!("n{shard}-{index}"))
}

fn pod_name(shard: Shard, index: u16) -> PodName {
    PodName::new(format!("valkey-c-{shard}-{index}"))
}

/// Adds a Pod on its usual worker: the copies of a shard are on consecutive workers.
fn member(s: &mut Snapshot, shard: Shard, index: u16, state: State) {
    let started = state > State::Pending;
    let pod = Pod {
        worker: Some(WorkerName::new(format!("w{}", 1 + (shard.0 + index) % 3))),
        ip: started.then(|| ip(shard, index)),
        phase: if started { Phase::Running } else { Phase::Pending },
        gate: (state == State::Healthy).then_some(true),
        has_exporter: true,
        labelled_primary: state == State::Healthy && index == 0,
        created: Moment(NOW - 5000),
        ..Pod::new(
            pod_name(shard, index),
            PodUid::new(format!("u{shard}-{index}")),
            (shard, index),
            s.revision.clone(),
        )
    };
    if started {
        s.nodes.insert(pod.uid.clone(), Observed::Reported(report(s, shard, index, state)));
    }
    s.pods.insert(pod.name.clone(), pod);
}

/// Adds a replica in sync that all nodes know.
fn one_more(s: &mut Snapshot, (shard, index): (Shard, u16)) {
    member(s, shard, index, State::Healthy);
    let primary = PodUid::new(format!("u{shard}-0"));
    if let Some(Observed::Reported(node)) = s.nodes.get_mut(&primary) {
        node.online_replicas.insert(ip(shard, index));
    }
    acquaint(s);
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
        if state == State::Latched { valkey_config::FORMING_TIMEOUT_MS } else { s.desired.node_timeout_ms() };
    let mut config = valkey_config::managed(version, timeout);
    config.insert("cluster-replica-no-failover".into(), "no".into());
    config.insert("maxmemory-policy".into(), "noeviction".into());
    config.insert("maxmemory".into(), "0".into());
    NodeReport {
        id: node_id(shard, index),
        version,
        uptime_ms: 5000,
        role,
        open_slots: OpenSlots::default(),
        slot_migrations: Vec::new(),
        memory: None,
        state_ok: healthy,
        epoch: if healthy { u64::from(shard.0) + 1 } else { 0 },
        peers: Peers::default(),
        online_replicas: if healthy && index == 0 {
            (1..=s.desired.replicas).map(|i| ip(shard, i)).collect()
        } else {
            BTreeSet::new()
        },
        keys: if healthy { 10 } else { 0 },
        loading: false,
        replication_enabled: state >= State::Latched,
        users: Some(shown(&["old"], version, state >= State::Latched)),
        primary_password: Some("replication-old".into()),
        config,
    }
}

/// Makes all nodes list each other with the state that each one reports.
fn acquaint(s: &mut Snapshot) {
    let reports: Vec<(IpAddr, NodeReport)> =
        s.pods.values().filter_map(|p| Some((p.ip?, s.nodes.get(&p.uid)?.now()?.clone()))).collect();
    for seen in s.nodes.values_mut() {
        let Observed::Reported(node) = seen else { continue };
        let others = reports.iter().filter(|(_, r)| r.id != node.id);
        node.peers = others.map(|(ip, r)| (r.id.clone(), listed(*ip, r))).collect();
    }
}

fn listed(ip: IpAddr, r: &NodeReport) -> Peer {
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
        named: r.config.get(HOST_NAME).is_some_and(|name| !name.is_empty()),
    }
}
