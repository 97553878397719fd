//! Tests what the operator does and reports when it cannot connect to nodes, its changes are reverted, the spec is
//! invalid, or members have different memory limits.

use testkit::plan_world::{change_world, parse_world};
use valkey_cluster_core::api::{State, ValkeyClusterStatus};
use valkey_cluster_core::model::{NodeStep, Observed, Snapshot, SpecSource, Step};
use valkey_cluster_core::view::history::record_snapshot;

use super::clusters::{plan_for, report_for};

fn condition<'s>(status: &'s ValkeyClusterStatus, type_: &str) -> Option<&'s str> {
    status.conditions.iter().find(|c| c.type_ == type_ && c.status == "True").map(|c| c.message.as_str())
}

fn record_in_history(s: &mut Snapshot) {
    let mut history = s.history.clone();
    record_snapshot(&mut history, s);
    s.history = history;
}

#[test]
fn invalid_spec_does_not_mask_lost_primary() {
    let mut s = parse_world(&["cluster 1x1 healthy", "dead 0-0 Refused"]).unwrap();
    s.desired.source = SpecSource::LastWorking("a typo".to_owned());
    let status = report_for(&s, None).status;
    assert_eq!((status.state, status.reason.as_str()), (Some(State::Failed), "InvalidSpec"));
    assert!(status.message.starts_with("a typo; also: No primary"), "{}", status.message);
}

#[test]
fn reports_expired_certificate_as_root_cause() {
    for failure in ["Auth", "Reset"] {
        let silent = format!("all nodes silent={failure}");
        let mut s = parse_world(&["cluster 1x1 healthy", "tls wanted=b/m given=a/l", &silent]).unwrap();
        s.secrets.certificates.as_mut().unwrap().expires = Some(s.now);
        record_in_history(&mut s);
        s.now = s.now.plus_ms(60_000);
        let status = report_for(&s, None).status;
        assert_eq!((status.state, status.reason.as_str()), (Some(State::Degraded), "CertificateRefused"));
        let text = serde_json::to_string(&status).unwrap();
        assert!(
            text.contains("tls-auth-clients no") && !text.contains("delete") && !text.contains("No primary"),
            "{text}"
        );
    }
}

#[test]
fn tripped_fence_sets_condition_and_gauge() {
    let mut s = parse_world(&["cluster 1x1 healthy", "past expired", "node 0-1 silent=Timeout"]).unwrap();
    assert_eq!(report_for(&s, None).gauges.tripped_fences, 0);
    change_world(&mut s, &["node 0-0 config.min-replicas-to-write=1 config.min-replicas-max-lag=2"]).unwrap();
    let report = report_for(&s, None);
    assert!(condition(&report.status, "FenceTripped").unwrap().contains("valkey-c-0-0"));
    assert_eq!(report.gauges.tripped_fences, 1);
}

#[test]
fn reverted_change_backs_off_and_warns() {
    let lines = [
        "cluster 1x1 healthy",
        "spec config.hz=20",
        "all nodes config.hz=20",
        "node 0-0 config.hz=10",
        "pod 0-0 before.hz=10",
    ];
    let (mut s, mut attempts) = (parse_world(&lines).unwrap(), 0);
    for _ in 0..600 {
        s.now = s.now.plus_ms(100);
        record_in_history(&mut s);
        for proposal in plan_for(&s).steps {
            s.history.repeats.record(&proposal, s.now);
            attempts += 1;
        }
    }
    assert_eq!(attempts, 11, "the backoff should limit the attempts per minute");
    let report = report_for(&s, None);
    assert!(
        report.events.iter().any(|event| event.warning && event.note.contains("(hz) keeps being undone"))
    );

    change_world(&mut s, &["node 0-0 config.hz=20"]).unwrap();
    s.now = s.now.plus_ms(75_000);
    record_in_history(&mut s);
    assert_eq!(report_for(&s, None).status.state, Some(State::Ready));
}

#[test]
fn slow_optional_move_does_not_degrade() {
    let moving = "pod 0-2 worker=w4 asked=w4 instead-of=0-1 age=30000 trouble=SlowStart";
    let mut s = parse_world(&["cluster 3x1 healthy", "worker w4 open", "pod 0-2 pending", moving]).unwrap();
    assert_eq!(condition(&report_for(&s, None).status, "Degraded"), None);
    change_world(&mut s, &["dead 0-1 Refused", "pod 0-2 age=301000"]).unwrap();
    assert_eq!(
        report_for(&s, None).status.reason,
        "SlowStart",
        "the Pod should be reported once its shard needs it"
    );
}

/// Returns a cluster whose primary was resized from a memory limit of 96Mi to 512Mi. Its replica still has 96Mi, and
/// both nodes still have the `maxmemory` for that limit.
fn resized_cluster(extra_lines: &[&str]) -> Snapshot {
    let lines = [
        "cluster 1x1 healthy",
        "pod 0-0 memory=536870912",
        "pod 0-1 memory=100663296",
        "all nodes config.maxmemory=65431142",
    ];
    parse_world(&[&lines, extra_lines].concat()).unwrap()
}

fn planned_primary_maxmemory(s: &Snapshot) -> Option<String> {
    plan_for(s).steps.into_iter().find_map(|proposal| match proposal.step {
        Step::Node(NodeStep::Configure { on, mut settings, .. }) if on.pod.as_str() == "valkey-c-0-0" => {
            settings.remove("maxmemory")
        }
        _ => None,
    })
}

#[test]
fn smallest_replica_caps_maxmemory() {
    assert_eq!(planned_primary_maxmemory(&resized_cluster(&[])), None);
    assert_eq!(
        planned_primary_maxmemory(&resized_cluster(&["dead 0-1 Refused", "pod 0-1 finished=900000:100"])),
        None
    );
    assert_eq!(planned_primary_maxmemory(&resized_cluster(&["spec config.maxmemory=300mb"])), None);
    assert_eq!(
        planned_primary_maxmemory(&resized_cluster(&["pod 0-1 memory=536870912"])).as_deref(),
        Some("348966092")
    );
}

#[test]
fn lowers_maxmemory_only_without_evictions() {
    let light = resized_cluster(&["node 0-0 config.maxmemory=348966092 used=10000000"]);
    assert_eq!(planned_primary_maxmemory(&light).as_deref(), Some("65431142"));
    let full = resized_cluster(&["node 0-0 config.maxmemory=348966092 used=150000000"]);
    assert_eq!(planned_primary_maxmemory(&full), None);
    assert!(condition(&report_for(&full, None).status, "MemoryOvercommitted").unwrap().contains("96 MiB"));
}

#[test]
fn exports_do_not_delay_each_other() {
    let mut s =
        parse_world(&["cluster 1x0 healthy", "pod 0-0 memory=134217728", "node 0-0 waiting=127.0.0.1"])
            .unwrap();
    for _ in 0..6 {
        let Some(Observed::Reported(node)) = s.valkey.nodes.values_mut().next() else { panic!("no report") };
        node.syncs.requested += 1;
        node.syncs.forks += 1;
        record_in_history(&mut s);
        assert!(
            plan_for(&s)
                .steps
                .iter()
                .any(|proposal| matches!(proposal.step, Step::Node(NodeStep::GuardFork { .. })))
        );
    }
}
