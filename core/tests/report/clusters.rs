//! Cluster fixtures and golden-file comparison for the report tests.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use testkit::defaults::{self, START};
use testkit::report::report;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::FailureBackoff;
use valkey_cluster_core::model::pod::RoleLabel;
use valkey_cluster_core::model::{
    ClusterKey, Desired, EffectiveSpec, KubernetesState, Moment, NodeId, NodeReport, Observed, Outcome, Peer,
    Phase, Plan, Pod, PodName, PodUid, RecordedState, ReplicationLink, Revision, Role, SecretState, Shard,
    Slots, Snapshot, StepResult, Version, WorkerName,
};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::report::types::Report;

/// Compares the status, the events and some metrics with `core/tests/golden/report/<name>.yaml`.
pub(crate) fn golden(name: &str, report: &Report) {
    let mut text = serde_saphyr::to_string(&serde_json::to_value(&report.status).unwrap()).unwrap();
    for event in &report.events {
        let kind = if event.warning { "Warning" } else { "Normal" };
        writeln!(text, "# {kind} {}: {}", event.reason, event.note).unwrap();
    }
    let (shards, members, spread) =
        (&report.gauges.shards, &report.gauges.members, report.gauges.worker_spread);
    writeln!(text, "# shards {shards:?} members {members:?} spread {spread}").unwrap();
    testkit::golden::check(&format!("core/tests/golden/report/{name}.yaml"), &text);
}

/// Returns a cluster of three shards with this many replicas and three workers, before any Pod
/// exists.
pub(crate) fn empty(replicas: u16) -> Snapshot {
    let workers = (0..3).map(|i| defaults::worker(&format!("w{i}"), None));
    Snapshot {
        now: Moment(START),
        desired: EffectiveSpec::unadjusted(Desired {
            key: ClusterKey { namespace: "ns".into(), name: "c".into(), uid: "u".into() },
            ..defaults::desired(3, replicas)
        }),
        revision: Revision::new("r1"),
        low_timeout_budget: 40,
        kubernetes: KubernetesState {
            workers: Arc::new(workers.map(|w| (w.name.clone(), w)).collect()),
            ..KubernetesState::default()
        },
        secrets: SecretState { credentials_known: true, ..SecretState::default() },
        recorded: RecordedState {
            shards_with_slots: (0..3).map(Shard).collect(),
            ..RecordedState::default()
        },
        ..Snapshot::default()
    }
}

pub(crate) fn pod_uid(shard: u16, index: u16) -> PodUid {
    PodUid::new(format!("uid-{shard}-{index}"))
}

pub(crate) fn pod_name(shard: u16, index: u16) -> PodName {
    PodName::new(format!("valkey-c-{shard}-{index}"))
}

pub(crate) fn ip(shard: u16, index: u16) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, shard.try_into().unwrap(), index.try_into().unwrap()))
}

pub(crate) fn id(shard: u16, index: u16) -> NodeId {
    NodeId::new(format!("{shard}{index}").repeat(20))
}

pub(crate) fn pod(shard: u16, index: u16, phase: Phase) -> Pod {
    Pod {
        worker: Some(WorkerName::new(format!("w{}", (shard + index) % 3))),
        ip: (phase == Phase::Running).then(|| ip(shard, index)),
        phase,
        created: Moment(START),
        ..Pod::new(pod_name(shard, index), pod_uid(shard, index), (Shard(shard), index), Revision::new("r1"))
    }
}

/// Returns a cluster whose Pods are all Pending.
pub(crate) fn pending_cluster(replicas: u16) -> Snapshot {
    let mut s = empty(replicas);
    for (shard, index) in member_positions(replicas) {
        s.kubernetes.pods.insert(pod_name(shard, index), pod(shard, index, Phase::Pending));
    }
    s
}

/// Returns the (shard, index) of every member of three shards. Index 0 is the primary.
pub(crate) fn member_positions(replicas: u16) -> impl Iterator<Item = (u16, u16)> {
    (0..3).flat_map(move |shard| (0..=replicas).map(move |index| (shard, index)))
}

/// Returns the report of a healthy node in a formed cluster with this many replicas per shard.
pub(crate) fn node(replicas: u16, shard: u16, index: u16) -> NodeReport {
    let slots_of = |shard: u16| Slots::share(shard, 3);
    let peers = member_positions(replicas).filter(|position| *position != (shard, index)).map(|(s, i)| {
        let peer = Peer {
            announced: None,
            ip: Some(ip(s, i)),
            replica_of: (i > 0).then(|| id(s, 0)),
            slots: if i == 0 { slots_of(s) } else { Slots::none() },
            epoch: u64::from(s * 10 + i + 1),
            handshake: false,
            failed: false,
            suspected: false,
            connected: true,
            answers: true,
            endpoint: None,
        };
        (id(s, i), peer)
    });
    let link = ReplicationLink { up: true, syncing: false, offset: 100, idle_seconds: 0 };
    NodeReport {
        uptime_ms: 60_000,
        role: if index == 0 {
            Role::Primary { slots: slots_of(shard) }
        } else {
            Role::Replica { of: id(shard, 0), link }
        },
        epoch: u64::from(shard * 10 + index + 1),
        peers: peers.collect(),
        online_replicas: if index == 0 {
            (1..=replicas).map(|i| ip(shard, i)).collect()
        } else {
            BTreeSet::new()
        },
        users: Some([("default".to_owned(), "on nopass ~* &* +@all".to_owned())].into()),
        config: [
            ("cluster-node-timeout", "6000"),
            ("cluster-ping-interval", "250"),
            ("crash-memcheck-enabled", "no"),
            ("cluster-manual-failover-timeout", "2000"),
            ("cluster-replica-no-failover", "no"),
            ("loading-process-events-interval-bytes", "32768"),
            ("shutdown-on-sigterm", "failover"),
        ]
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .into(),
        ..NodeReport::empty(id(shard, index), Version::new(9, 1, 5))
    }
}

/// Returns a formed cluster with all replicas in sync.
pub(crate) fn formed(replicas: u16) -> Snapshot {
    let mut s = empty(replicas);
    s.recorded.formation_started = true;
    s.recorded.formation_complete = true;
    for (shard, index) in member_positions(replicas) {
        let mut running = pod(shard, index, Phase::Running);
        running.gate = Some(true);
        running.role_label = (index == 0).then_some(RoleLabel::Primary);
        s.kubernetes.pods.insert(pod_name(shard, index), running);
        s.valkey.nodes.insert(pod_uid(shard, index), Observed::Reported(node(replicas, shard, index)));
    }
    s
}

/// Removes a member's Pod and node report. Its peers still list it.
pub(crate) fn lose_member(s: &mut Snapshot, shard: u16, index: u16) {
    s.kubernetes.pods.remove(&pod_name(shard, index));
    s.valkey.nodes.remove(&pod_uid(shard, index));
}

/// Modifies a member's node report.
pub(crate) fn change_node(s: &mut Snapshot, shard: u16, index: u16, modify: impl Fn(&mut NodeReport)) {
    let Some(Observed::Reported(node)) = s.valkey.nodes.get_mut(&pod_uid(shard, index)) else {
        panic!("no such node")
    };
    modify(node);
}

pub(crate) fn plan_for(s: &Snapshot) -> Plan {
    plan(s, &FailureBackoff::default())
}

pub(crate) fn successful_results(plan: &Plan) -> Vec<StepResult> {
    plan.steps.iter().map(|p| StepResult { proposal: p.clone(), outcome: Outcome::Done }).collect()
}

/// Plans a pass and returns its report, assuming that every step succeeds.
pub(crate) fn report_for(s: &Snapshot, previous: Option<&ValkeyClusterStatus>) -> Report {
    let plan = plan_for(s);
    report(s, &plan, &successful_results(&plan), previous)
}

/// Returns the status of a healthy cluster with one replica per shard.
pub(crate) fn healthy_status() -> ValkeyClusterStatus {
    report_for(&formed(1), None).status
}
