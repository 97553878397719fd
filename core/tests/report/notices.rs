//! Tests that busy primaries, known Valkey bugs and conflicting function libraries are reported without
//! raising false alarms.

use testkit::defaults::START;
use testkit::plan_world::parse_world;
use valkey_cluster_core::api::reported_status::Reported;
use valkey_cluster_core::model::advice::Warning;
use valkey_cluster_core::model::functions::NodeLibraries;
use valkey_cluster_core::model::{
    Moment, Observed, ProbeFailure, ReplicationLink, Revision, Role, Snapshot, Version,
};
use valkey_cluster_core::plan::record::recorded_state;
use valkey_cluster_core::report::types::Report;
use valkey_cluster_core::view::history::record_snapshot;

use super::clusters::{
    change_node, formed, golden, healthy_status, id, member_positions, pod_name, pod_uid, report_for,
};

#[test]
fn briefly_busy_primary_is_not_lost() {
    let unresponsive = |failure, ms: i64| {
        let mut s = formed(1);
        s.now = Moment(START + 60_000);
        s.valkey.nodes.insert(pod_uid(1, 0), Observed::Unreachable(failure));
        s.history.unreachable_since.insert(pod_uid(1, 0), s.now.plus_ms(-ms));
        s
    };
    let report = |s: &Snapshot| report_for(s, Some(&healthy_status()));
    for failure in [ProbeFailure::Timeout, ProbeFailure::Busy] {
        let early = report(&unresponsive(failure, 4_999));
        let condition = early.status.conditions.iter().find(|c| c.type_ == "Ready").unwrap();
        assert_eq!((condition.reason.as_str(), early.events), ("PrimaryBusy", vec![]), "{failure:?}");
        assert!(early.status.conditions.iter().all(|c| c.type_ != "Degraded"), "{failure:?}");
    }
    let mut lost_by_peers = unresponsive(ProbeFailure::Timeout, 5_000);
    for (shard, index) in member_positions(1).filter(|position| *position != (1, 0)) {
        change_node(&mut lost_by_peers, shard, index, |n| {
            n.peers.entries_mut().get_mut(&id(1, 0)).unwrap().answers = false;
        });
    }
    assert_eq!(report(&lost_by_peers).status.reason, "PrimaryLost");
    for (failure, reason) in [
        (ProbeFailure::Timeout, "NodeSilent"),
        (ProbeFailure::Busy, "NodeBusy"),
        (ProbeFailure::TooManyClients, "TooManyClients"),
    ] {
        let status = report(&unresponsive(failure, 60_000)).status;
        assert_eq!(status.reason, reason, "a primary that is known to be alive should not count as lost");
        assert!(!format!("{status:?}").contains("taint"), "{status:?}");
    }
    assert_eq!(
        report(&unresponsive(ProbeFailure::Refused, 0)).status.reason,
        "PrimaryLost",
        "a primary that refuses connections should count as lost"
    );
    let mut suspected = unresponsive(ProbeFailure::Timeout, 2_000);
    for shard in [0, 2] {
        change_node(&mut suspected, shard, 0, |n| {
            n.peers.entries_mut().get_mut(&id(1, 0)).unwrap().suspected = true;
        });
    }
    assert_eq!(
        report(&suspected).status.reason,
        "PrimaryLost",
        "a primary that a majority suspects should count as lost"
    );
}

#[test]
fn reports_slow_loading_replicas() {
    let status_after_loading = |ms: i64| {
        let mut s = formed(1);
        s.now = Moment(START + 60_000);
        change_node(&mut s, 0, 1, |n| n.loading = true);
        let mut before = Snapshot { now: s.now.plus_ms(-ms), ..s.clone() };
        for observed in
            [before.valkey.nodes[&pod_uid(0, 1)].clone(), Observed::Unreachable(ProbeFailure::Timeout)]
        {
            // A loading node only responds intermittently.
            before.valkey.nodes.insert(pod_uid(0, 1), observed);
            record_snapshot(&mut s.history, &before);
        }
        report_for(&s, Some(&healthy_status())).status
    };
    assert_ne!(status_after_loading(9_000).reason, "NodeBusy");
    let status = status_after_loading(11_000);
    assert_eq!(status.reason, "NodeBusy");
    assert!(status.message.contains(&format!("{}: loading data", pod_name(0, 1))), "{}", status.message);
}

#[test]
fn crashing_exporters_do_not_empty_service() {
    let mut s = formed(1);
    for pod in s.kubernetes.pods.values_mut() {
        pod.gate = Some(true);
    }
    assert!(!s.has_lost_all_ready_members());
    for pod in s.kubernetes.pods.values_mut() {
        pod.unready = true;
    }
    assert!(s.has_lost_all_ready_members(), "the Service should list all Pods when none is Ready");
    s.kubernetes.pods.get_mut(&pod_name(0, 0)).unwrap().unready = false;
    assert!(!s.has_lost_all_ready_members());
}

#[test]
fn each_lost_primary_emits_event() {
    let lost = |shards: &[u16]| {
        let mut s = formed(1);
        s.now = Moment(START + 60_000);
        for shard in shards {
            s.valkey.nodes.insert(pod_uid(*shard, 0), Observed::Unreachable(ProbeFailure::Refused));
        }
        s
    };
    let events = |r: &Report| r.events.iter().filter(|e| e.reason == "PrimaryLost").count();
    let first = report_for(&lost(&[0]), Some(&healthy_status()));
    let second = report_for(&lost(&[0, 1]), Some(&first.status));
    let same = report_for(&lost(&[0, 1]), Some(&second.status));
    assert_eq!([&first, &second, &same].map(events), [1, 1, 0]);
}

#[test]
fn reports_known_bugs_around_upgrade() {
    let mut s = formed(1);
    s.desired.template.image = "valkey:9.1.2".into();
    for (shard, index) in member_positions(1) {
        change_node(&mut s, shard, index, |n| (n.version, n.keys) = (Version::new(8, 1, 1), 10));
    }
    let fault = |r: &Report| r.status.conditions.iter().find(|c| c.type_ == "KnownFault").cloned();
    assert_eq!(recorded_state(&healthy_status()).known_faults, [""; 0]);
    let first = report_for(&s, Some(&healthy_status()));
    let condition = fault(&first).unwrap();
    assert!(
        condition.message.contains("valkey:9.1.2: Valkey 9.1.0 to 9.1.2 crashes"),
        "{}",
        condition.message
    );
    assert!(first.events.iter().any(|e| e.warning && e.reason == "KnownFault"));
    assert_eq!(
        recorded_state(&first.status).known_faults,
        ["valkey:9.1.2/stream-upgrade", "8.1.1/publish+script-debug"]
    );
    assert!(
        !report_for(&s, Some(&first.status)).events.iter().any(|e| e.reason == "KnownFault"),
        "the bug should be reported only once"
    );

    for (shard, index) in member_positions(1) {
        change_node(&mut s, shard, index, |n| n.version = Version::new(9, 1, 2));
    }
    let running = fault(&report_for(&s, Some(&first.status))).unwrap().message;
    assert!(
        running.starts_with("Valkey 9.1.2 has a heap overflow") && !running.contains("crashes"),
        "{running}"
    );
    // If the tag is not a version, the version comes from the first Pod that runs the image.
    s.desired.template.image = "valkey:latest".into();
    change_node(&mut s, 0, 0, |n| n.version = Version::new(8, 1, 1));
    s.kubernetes.pods.get_mut(&pod_name(0, 0)).unwrap().revision = Revision::new("before");
    assert!(fault(&report_for(&s, None)).unwrap().message.contains("crashes"));
    assert_eq!(fault(&report_for(&formed(1), Some(&first.status))), None, "9.1.5 should have no known bugs");
}

#[test]
fn reports_conflicting_function_library() {
    let mut s = formed(1);
    s.valkey.functions.settled = true;
    for shard in 0..3 {
        let libraries = [("lib".to_owned(), shard.to_string())].into();
        s.valkey.functions.by_node.insert(id(shard, 0), NodeLibraries { libraries, deleted: false });
    }
    let report = report_for(&s, Some(&healthy_status()));
    let condition = report.status.conditions.iter().find(|c| c.type_ == "FunctionsDiffer").unwrap();
    assert!(condition.message.contains("Function library lib"), "{}", condition.message);
    assert_eq!(report.status.state, healthy_status().state, "the conflict should not affect the state");
}

/// A replica that cannot sync because it runs an older version than its primary is reported after a grace period.
/// This happens if clients wrote data that the older version cannot read.
#[test]
fn reports_blocked_downgrade() {
    let mut s = formed(1);
    change_node(&mut s, 2, 1, |n| {
        n.version = Version::new(8, 1, 1);
        n.role = Role::Replica {
            of: id(2, 0),
            link: ReplicationLink { up: false, syncing: false, offset: 0, idle_seconds: 0 },
        };
    });
    change_node(&mut s, 2, 0, |n| n.online_replicas.clear());
    let observe_at = |s: &mut Snapshot, ms: i64| {
        s.now = Moment(START + ms);
        let mut history = s.history.clone();
        record_snapshot(&mut history, s);
        s.history = history;
    };
    observe_at(&mut s, 0);
    let reports_downgrade = |s: &Snapshot| report_for(s, None).status.message.contains("newer version");
    observe_at(&mut s, 20_000);
    assert!(!reports_downgrade(&s), "a full sync should get a grace period");
    // Starting another full sync does not restart the grace period.
    change_node(&mut s, 2, 1, |n| {
        n.role = Role::Replica {
            of: id(2, 0),
            link: ReplicationLink { up: false, syncing: true, offset: 0, idle_seconds: 0 },
        }
    });
    observe_at(&mut s, 20_001);
    golden("20-no-way-back", &report_for(&s, None));
    change_node(&mut s, 2, 1, |n| n.version = Version::new(9, 1, 1));
    observe_at(&mut s, 20_002);
    assert!(!reports_downgrade(&s), "an older patch version should not be reported");
}

/// A slow node is reported, and the cluster stays Ready, because the node still serves.
#[test]
fn slow_node_keeps_cluster_ready() {
    let mut s = formed(1);
    s.monitors.slow = [pod_uid(2, 0)].into();
    let report = report_for(&s, Some(&healthy_status()));
    golden("22-slow", &report);
    let ready = report.status.conditions.iter().find(|c| c.type_ == "Ready").unwrap();
    assert_eq!(ready.status, "True");
    s.monitors.slow = [pod_uid(7, 0)].into();
    assert_eq!(
        report_for(&s, Some(&healthy_status())).status,
        healthy_status(),
        "a deleted Pod should not be reported as slow"
    );
}

/// Returns a cluster with a lost primary, a known fault and a password warning.
fn cluster_with_warnings() -> Snapshot {
    let lines = ["cluster 3x1 healthy", "all nodes has=app", "all nodes version=9.1.2", "user app"];
    let mut s = parse_world(&lines).unwrap();
    let primary = s.kubernetes.pods.values().next().unwrap().uid.clone();
    s.valkey.nodes.insert(primary, Observed::Unreachable(ProbeFailure::Refused));
    s.secrets.password_warnings = [Warning { advice: "newline".into(), id: "app/logins/a".into() }].into();
    s
}

/// Counts the events for each of the three problems in `cluster_with_warnings`.
fn count_warnings(report: &Report) -> [usize; 3] {
    ["PrimaryLost", "KnownFault", "PasswordEndsWithNewline"]
        .map(|reason| report.events.iter().filter(|event| event.reason == reason).count())
}

#[test]
fn rewording_repeats_no_events() {
    let s = cluster_with_warnings();
    let mut first = report_for(&s, None);
    assert_eq!(count_warnings(&first), [1; 3]);
    for condition in &mut first.status.conditions {
        condition.message = "an earlier wording".into();
    }
    assert_eq!(count_warnings(&report_for(&s, Some(&first.status))), [0; 3]);
}

#[test]
fn older_status_repeats_no_events() {
    let s = cluster_with_warnings();
    let mut status = report_for(&s, None).status;
    status.reported = Reported::default();
    assert_eq!(count_warnings(&report_for(&s, Some(&status))), [0; 3]);
}

#[test]
fn self_signed_certificate_is_only_a_warning() {
    let mut s = parse_world(&["cluster 1x1 healthy", "tls wanted=a/l given=a/l"]).unwrap();
    let before = report_for(&s, None).status;
    s.secrets.certificates.as_mut().unwrap().is_self_signed = true;
    let status = report_for(&s, None).status;
    assert_eq!(status.state, before.state);
    assert!(status.conditions.iter().any(|c| c.reason == "SelfSignedCertificate"), "{status:?}");
}
