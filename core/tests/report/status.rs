//! Tests the status and events in common situations, mostly against golden files.

use testkit::defaults::START;
use testkit::plan_world;
use testkit::report::report;
use valkey_cluster_core::api::{ValkeyCluster, ValkeyClusterSpec, ValkeyClusterStatus};
use valkey_cluster_core::model::FailureBackoff;
use valkey_cluster_core::model::fence::LastContact;
use valkey_cluster_core::model::{
    ApiStep, Failure, Memory, Moment, Object, Observed, Outcome, Plan, PodProblem, ProbeFailure, Proposal,
    Reason, Revision, Role, Slots, Snapshot, Step, StepResult,
};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::report::invalid_spec_status;
use valkey_cluster_core::report::types::Report;
use valkey_cluster_core::view::history::record_snapshot;

use super::clusters::{
    change_node, empty, formed, golden, healthy_status, id, lose_member, member_positions, pending_cluster,
    plan_for, pod_name, pod_uid, report_for,
};

#[test]
fn reports_new_cluster() {
    let mut s = empty(1);
    s.kubernetes.outdated_objects = [Object::Secret, Object::ConfigMap, Object::Service].into();
    golden("01-new", &report_for(&s, None));
}

#[test]
fn reports_image_pull_failure() {
    let mut s = pending_cluster(1);
    for pod in s.kubernetes.pods.values_mut() {
        let (reason, message) =
            ("ErrImagePull".to_owned(), "docker.io/valkey/valkey:nope: not found".to_owned());
        pod.problem = Some(PodProblem { reason, message });
    }
    let first = report_for(&s, None);
    golden("02-image", &first);
    for pod in s.kubernetes.pods.values_mut() {
        pod.problem.as_mut().unwrap().reason = "ImagePullBackOff".into();
    }
    let next = report_for(&s, Some(&first.status));
    assert_eq!(
        (next.status, next.events),
        (first.status, vec![]),
        "the kubelet's alternating reasons should not change the status"
    );
}

#[test]
fn reports_unschedulable_pod() {
    let mut s = pending_cluster(1);
    let (reason, message) =
        ("Unschedulable".to_owned(), "0/3 nodes are available: 3 Insufficient memory.".to_owned());
    s.kubernetes.pods.get_mut(&pod_name(2, 1)).unwrap().problem = Some(PodProblem { reason, message });
    golden("03-unschedulable", &report_for(&s, None));
}

#[test]
fn reports_pending_pods_after_five_minutes() {
    let mut s = pending_cluster(0);
    s.now = Moment(START + 300_000);
    assert!(report_for(&s, None).status.conditions.iter().all(|c| c.type_ != "Degraded"));
    s.now = Moment(START + 300_001);
    let first = report_for(&s, None);
    golden("04-not-started", &first);
    s.now = Moment(START + 350_000);
    assert_eq!(
        report_for(&s, Some(&first.status)).status,
        first.status,
        "messages should not contain durations"
    );
}

#[test]
fn reports_joining_nodes() {
    let mut s = formed(1);
    s.recorded.formation_complete = false;
    for (shard, index) in member_positions(1) {
        change_node(&mut s, shard, index, |n| {
            n.state_ok = false;
            n.peers.entries_mut().retain(|id, _| index == 0 && !id.as_str().ends_with('1'));
            n.online_replicas.clear();
            if index > 0 {
                n.role = Role::Primary { slots: Slots::none() };
            }
        });
    }
    golden("05-joining", &report_for(&s, None));
}

#[test]
fn reports_completed_formation() {
    let mut s = formed(1);
    s.recorded.formation_complete = false;
    golden("06-formed", &report_for(&s, None));
}

#[test]
fn stable_cluster_keeps_same_status() {
    let first = healthy_status();
    let mut later = formed(1);
    later.now = Moment(START + 3_600_000);
    let next = report_for(&later, Some(&first));
    assert_eq!(next.status, first);
    assert_eq!(next.events, vec![]);
    let read_back: ValkeyClusterStatus =
        serde_json::from_value(serde_json::to_value(&first).unwrap()).unwrap();
    assert_eq!(read_back, first, "the status should survive a JSON round trip");
}

#[test]
fn reports_lost_primary() {
    let mut s = formed(1);
    lose_member(&mut s, 1, 0);
    s.now = Moment(START + 1000);
    golden("07-primary-lost", &report_for(&s, Some(&healthy_status())));
}

#[test]
fn reports_completed_failover() {
    let before = {
        let mut s = formed(1);
        lose_member(&mut s, 1, 0);
        report_for(&s, Some(&healthy_status())).status
    };
    let mut s = formed(1);
    lose_member(&mut s, 1, 0);
    change_node(&mut s, 1, 1, |n| n.role = Role::Primary { slots: Slots::share(1, 3) });
    s.now = Moment(START + 2000);
    golden("08-took-over", &report_for(&s, Some(&before)));
}

#[test]
fn reports_lost_replica() {
    let mut s = formed(1);
    lose_member(&mut s, 2, 1);
    change_node(&mut s, 2, 0, |n| n.online_replicas.clear());
    golden("09-replica-lost", &report_for(&s, Some(&healthy_status())));
}

#[test]
fn reports_adding_replicas() {
    let mut s = formed(1);
    s.desired.replicas = 2;
    s.desired.generation = 2;
    let first = report_for(&s, Some(&healthy_status()));
    golden("10-more-replicas", &first);
    assert_eq!(report_for(&s, Some(&first.status)).status.operation.unwrap().kind.to_string(), "ScalingOut");
}

#[test]
fn reports_removing_replicas() {
    let mut s = formed(1);
    s.desired.replicas = 0;
    s.desired.generation = 2;
    golden("11-fewer-replicas", &report_for(&s, Some(&healthy_status())));
}

#[test]
fn reports_paused_cluster() {
    let mut s = formed(1);
    s.desired.replicas = 2;
    s.desired.generation = 2;
    s.desired.paused = true;
    golden("12-paused", &report_for(&s, Some(&healthy_status())));
    let mut idle = formed(1);
    idle.desired.paused = true;
    let status = report_for(&idle, Some(&healthy_status())).status;
    assert_eq!(
        status.state.unwrap().to_string(),
        "Ready",
        "a healthy cluster should stay Ready while paused"
    );
    assert_eq!((status.reason.as_str(), status.operation), ("Paused", None));
    lose_member(&mut idle, 1, 0);
    let status = report_for(&idle, Some(&healthy_status())).status;
    assert_eq!(status.reason, "PrimaryLost");
    assert!(status.message.ends_with("; Reconciliation is paused (spec.paused is true)"));
    assert_eq!(status.operation.unwrap().progress, "Paused", "the pending repair should show as paused");
}

/// An event about one existing Pod references it, so that `kubectl describe pod` shows the event. An event about
/// several Pods lists them in its note instead.
#[test]
fn events_reference_affected_pods() {
    let mut s = formed(1);
    change_node(&mut s, 1, 0, |n| n.online_replicas.clear());
    lose_member(&mut s, 1, 0);
    change_node(&mut s, 1, 1, |n| n.role = Role::Primary { slots: Slots::share(1, 3) });
    let report = report_for(&s, Some(&healthy_status()));
    let failover = report.events.iter().find(|e| e.reason == "FailoverCompleted").unwrap();
    assert_eq!(failover.pod, Some((pod_name(1, 1), pod_uid(1, 1))));
    let created = report.events.iter().find(|e| e.reason == "PodCreated").unwrap();
    assert_eq!(created.pod, None, "the event should not reference a Pod that does not exist yet");
    let many = report_for(&plan_world::parse_world(&["cluster 100x1 new"]).unwrap(), None);
    let created = many.events.iter().find(|e| e.reason == "PodCreated").unwrap();
    assert!(created.note.len() <= 1024 && created.note.ends_with(" more"), "{}", created.note);
    assert!(created.note.matches("valkey-").count() > 30, "{}", created.note);
}

#[test]
fn reports_unknown_setting() {
    let mut s = formed(1);
    s.desired.config.insert("maxmemry".into(), "1gb".into());
    s.desired.generation = 2;
    golden("13-setting", &report_for(&s, Some(&healthy_status())));
}

/// All rejected settings are reported together, and the cluster stays Ready.
#[test]
fn reports_all_rejected_settings() {
    let mut s = formed(1);
    let config = [
        ("maxmemory-policy", "lru"),
        ("hz", "abc"),
        ("maxmemory", "100Mi"),
        ("timeout", "5s"),
        ("nonsense", "1"),
    ];
    s.desired.config = config.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    for (shard, index) in member_positions(1) {
        for (key, value) in &config[..4] {
            change_node(&mut s, shard, index, |n| drop(n.config.insert((*key).to_owned(), "0".to_owned())));
            let rejection =
                ((*value).to_owned(), Err(format!("ERR {key} - argument must be a memory value")));
            s.valkey.applied.insert((id(shard, index), (*key).to_owned()), rejection);
        }
    }
    let first = report_for(&s, Some(&healthy_status()));
    for (key, value) in config {
        assert!(first.status.message.contains(key) && first.status.message.contains(value), "{key}");
    }
    assert_eq!(first.status.reason, "SettingRefused");
    let ready = first.status.conditions.iter().find(|c| c.type_ == "Ready").unwrap();
    assert_eq!(ready.status, "True");
    assert_eq!(
        report_for(&s, Some(&first.status)).status,
        first.status,
        "the status should be stable across passes"
    );
}

/// The message shows the limit rather than the usage, so that it does not change on every pass.
#[test]
fn reports_full_memory() {
    let mut s = formed(1);
    let fill = |s: &mut Snapshot, used: u64, evicts: bool| {
        change_node(s, 1, 0, |n| {
            n.memory = Some(Memory { used, limit: 43_620_761, evicts, ..Memory::default() });
        });
    };
    fill(&mut s, 43_700_000, false);
    let first = report_for(&s, Some(&healthy_status()));
    golden("23-memory-full", &first);
    let before = s.clone();
    record_snapshot(&mut s.history, &before);
    fill(&mut s, 42_000_000, false);
    assert_eq!(
        report_for(&s, Some(&first.status)).status,
        first.status,
        "a small drop in usage should not change the status"
    );
    fill(&mut s, 30_000_000, false);
    assert_eq!(report_for(&s, Some(&first.status)).status, healthy_status());
    fill(&mut s, 43_700_000, true);
    assert_eq!(
        report_for(&s, Some(&first.status)).status,
        healthy_status(),
        "a node that evicts keys should not count as full"
    );
}

#[test]
fn reports_quota_rejection() {
    let s = empty(0);
    let error = "pods \"valkey-c-0-0\" is forbidden: exceeded quota: pods, requested: pods=1";
    let mut backoff = FailureBackoff::default();
    let failing = plan_for(&s)
        .steps
        .into_iter()
        .find(|p| matches!(p.step, Step::Api(ApiStep::CreatePod { .. })))
        .unwrap();
    backoff.record_failure(&failing.step, s.now, Failure::from_api(error));
    let held_back = plan(&s, &backoff);
    let step = failing.step.clone();
    let failed = StepResult { proposal: failing, outcome: Outcome::Failed(Failure::from_api(error)) };
    let first = report(&s, &held_back, &[failed], None);
    golden("14-quota", &first);
    let mut later = s.clone();
    later.now = s.now.plus_ms(100);
    backoff.record_failure(&step, later.now, Failure::from_api(error));
    let next = report(&later, &plan(&later, &backoff), &[], Some(&first.status));
    assert_eq!(next.status, first.status, "the status should not include the retry delay");
}

#[test]
fn no_node_responds() {
    let mut s = formed(1);
    for (uid, observed) in &mut s.valkey.nodes {
        *observed = Observed::Unreachable(ProbeFailure::Timeout);
        s.history.unreachable_since.insert(uid.clone(), s.now.plus_ms(-5_000));
    }
    let report = report_for(&s, Some(&healthy_status()));
    golden("15-silent", &report);
    assert_eq!(report.status.topology.len(), 3, "the topology should be retained");
}

/// A running but unresponsive replica is reported after ten seconds, with a distinct reason for each
/// kind of failure. The message stays the same across passes.
#[test]
fn each_probe_failure_has_distinct_reason() {
    let kinds = [
        (ProbeFailure::Refused, "NodeRefuses", "connection refused"),
        (ProbeFailure::Timeout, "NodeSilent", "request timed out"),
        (ProbeFailure::Reset, "NodeResets", "connection reset"),
        (ProbeFailure::Auth, "NodeRejectsOperator", "ACL was changed"),
        (ProbeFailure::Busy, "NodeBusy", "busy with a script"),
        (ProbeFailure::Garbled, "NodeUnclear", "unexpected response"),
    ];
    for (kind, reason, expected) in kinds {
        let mut s = formed(1);
        s.valkey.nodes.insert(pod_uid(1, 1), Observed::Unreachable(kind));
        s.history.unreachable_since.insert(pod_uid(1, 1), s.now);
        // The node's monitor was connected, and its host still acknowledges packets.
        s.monitors.last_contacts.insert(pod_uid(1, 1), LastContact { was_armed: false, changes: 0 });
        let degraded_condition = |s: &Snapshot| {
            let status = report_for(s, Some(&healthy_status())).status;
            let degraded = status.conditions.into_iter().find(|c| c.type_ == "Degraded");
            degraded.filter(|c| c.reason == reason && c.message.contains("valkey-c-1-1"))
        };
        s.now = s.now.plus_ms(10_000);
        assert!(degraded_condition(&s).is_none(), "{reason} should not be reported during the grace period");
        s.now = s.now.plus_ms(1);
        let first = degraded_condition(&s).unwrap_or_else(|| panic!("{reason} is not reported"));
        assert!(first.message.contains(expected), "{first:?}");
        s.now = s.now.plus_ms(10_000);
        assert_eq!(
            degraded_condition(&s).map(|c| c.message),
            Some(first.message),
            "messages should not contain durations"
        );
    }
}

/// The operator can reach the node, but the node cannot reach enough peers on the cluster bus.
#[test]
fn reports_clusterdown_node() {
    let mut s = formed(1);
    change_node(&mut s, 1, 1, |n| n.state_ok = false);
    let observe_at = |s: &mut Snapshot, ms: i64| {
        s.now = Moment(START + ms);
        let mut history = s.history.clone();
        record_snapshot(&mut history, s);
        s.history = history;
    };
    let reported =
        |s: &Snapshot| report_for(s, Some(&healthy_status())).status.message.contains("CLUSTERDOWN");
    observe_at(&mut s, 0);
    observe_at(&mut s, 10_000);
    assert!(!reported(&s), "CLUSTERDOWN should not be reported during the grace period");
    observe_at(&mut s, 10_001);
    golden("21-clusterdown", &report_for(&s, Some(&healthy_status())));
    let mut leaderless = s.clone();
    lose_member(&mut leaderless, 0, 0);
    assert!(!reported(&leaderless), "a lost primary should suppress the CLUSTERDOWN report");
    change_node(&mut s, 1, 1, |n| n.state_ok = true);
    observe_at(&mut s, 10_002);
    change_node(&mut s, 1, 1, |n| n.state_ok = false);
    observe_at(&mut s, 20_000);
    assert!(!reported(&s), "a recovery should restart the grace period");
}

#[test]
fn reports_outdated_pods() {
    let mut s = formed(1);
    s.revision = Revision::new("r2");
    let status = report_for(&s, Some(&healthy_status())).status;
    let operation = status.operation.unwrap();
    assert_eq!((operation.kind.to_string(), operation.done, operation.total), ("Upgrading".to_owned(), 0, 6));
    assert_eq!(status.state.unwrap().to_string(), "Reconciling");
    s.desired.paused = true;
    let status = report_for(&s, Some(&healthy_status())).status;
    assert_eq!(status.state.unwrap().to_string(), "Ready");
    assert!(status.message.starts_with("Cluster is healthy; 6 pods run an outdated spec; Reconciliation"));
}

#[test]
fn formed_flag_never_resets() {
    let s = empty(1);
    let mark_formed = Proposal::new(ApiStep::MarkFormed, Reason::Form, "slots are about to be assigned");
    let formed_status =
        report(&s, &Plan::default(), &[StepResult { proposal: mark_formed, outcome: Outcome::Done }], None)
            .status;
    assert!(formed_status.formed);
    assert!(report_for(&s, Some(&formed_status)).status.formed);
    assert!(formed_status.topology.is_empty(), "the topology should be empty until formation completes");
}

#[test]
fn counters_only_grow() {
    let (mut s, mut previous, mut last) = (formed(1), healthy_status(), (0, 0));
    s.desired.replicas = 0;
    s.desired.generation = 2;
    for shard in [0, 2, 1] {
        lose_member(&mut s, shard, 1);
        change_node(&mut s, shard, 0, |n| n.online_replicas.clear());
        previous = report_for(&s, Some(&previous)).status;
        let Some(operation) = &previous.operation else { continue };
        let progress = (operation.done, operation.total);
        assert!(
            progress.0 >= last.0 && progress.1 >= last.1,
            "progress went backwards from {last:?} to {progress:?}"
        );
        last = progress;
    }
}

#[test]
fn reports_invalid_spec() {
    let mut cr = ValkeyCluster::new("c", ValkeyClusterSpec::default());
    (cr.metadata.namespace, cr.metadata.generation) = (Some("ns".to_owned()), Some(7));
    cr.status = Some(healthy_status());
    let message = "spec.shards is 0: set it to a number from 1 to 1000";
    let status = invalid_spec_status(&cr, cr.status.as_ref().unwrap(), message, Moment(START + 5000));
    assert_eq!(status.formed, cr.status.as_ref().unwrap().formed);
    cr.status = Some(status.clone());
    assert_eq!(
        invalid_spec_status(&cr, cr.status.as_ref().unwrap(), message, Moment(START + 9000)),
        status,
        "repeating the report should not change the status"
    );
    let gauges = valkey_cluster_core::report::types::Gauges::default();
    golden("16-refused", &Report { status, events: vec![], gauges, ..report_for(&formed(1), None) });
}

/// Checks the Kubernetes API conventions: conditions have a time and the observed generation, and
/// reasons are one word.
#[test]
fn conditions_follow_api_conventions() {
    let mut silent = formed(1);
    silent.valkey.nodes.values_mut().for_each(|observed| *observed = Observed::NotProbed);
    for s in [&empty(0), &pending_cluster(1), &formed(2), &silent] {
        let status = report_for(s, None).status;
        assert!(status.conditions.len() >= 4);
        for c in &status.conditions {
            assert_eq!(c.observed_generation, Some(1), "{}", c.type_);
            assert!(c.reason.chars().all(char::is_alphanumeric) && !c.reason.is_empty(), "{c:?}");
            assert!(c.reason.starts_with(char::is_uppercase) && !c.message.is_empty(), "{c:?}");
        }
        assert_eq!(status.observed_generation, Some(1));
    }
}

#[test]
fn reports_verdict_per_declared_dead_node() {
    let mut s = formed(1);
    // Declare three nodes dead: 1-0, which has lost its Pod and times out, 2-0, which still replies, and an unknown ID.
    s.requests.declared_dead = [id(1, 0), id(2, 0), id(9, 9)].into();
    let pod = s.kubernetes.pods.remove(&pod_name(1, 0)).unwrap();
    s.valkey.nodes.remove(&pod.uid);
    s.valkey.podless_nodes.insert(id(1, 0), Observed::Unreachable(ProbeFailure::Timeout));
    for (shard, index) in member_positions(1).filter(|at| *at != (1, 0)) {
        change_node(&mut s, shard, index, |n| {
            n.peers.entries_mut().get_mut(&id(1, 0)).unwrap().suspected = true;
        });
    }
    let first = report_for(&s, None);
    golden("17-declared-dead", &first);
    let again = report_for(&s, Some(&first.status));
    let verdict_reasons = ["NodeVouchedFor", "VouchRefused"];
    assert!(
        again.events.iter().all(|e| !verdict_reasons.contains(&e.reason.as_str())),
        "each verdict should be reported only once"
    );
}
