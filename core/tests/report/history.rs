//! Tests `status.history` over several reconciliation passes.

use std::time::Duration;

use valkey_cluster_core::api::history_status::{HistoryEntry, HistoryKind, recent_failures};
use valkey_cluster_core::model::crash::{CrashLog, CrashReport};
use valkey_cluster_core::model::{Observed, Phase, PodName, PodProblem, PodUid, ProbeFailure};

use super::passes::SimulatedCluster;

const PROMOTE_REPLICA: [&str; 2] = ["node 1-1 primary=5461-10921 epoch=9", "known"];

/// Returns a paused cluster, in which only the test changes anything.
fn cluster(shape: &str) -> SimulatedCluster {
    let mut c = SimulatedCluster::new(&[&format!("cluster {shape} healthy")]);
    c.snapshot.desired.paused = true;
    c
}

fn fail(c: &mut SimulatedCluster, member: &str, failure: ProbeFailure) {
    c.snapshot.valkey.nodes.insert(PodUid::new(format!("u{member}")), Observed::Unreachable(failure));
}

/// Lets the kubelet report that a member has exited.
fn exit(c: &mut SimulatedCluster, member: &str, (code, reason): (i32, &str), crash_log: CrashLog) {
    fail(c, member, ProbeFailure::Refused);
    let pod = c.snapshot.kubernetes.pods.get_mut(&PodName::new(format!("valkey-c-{member}"))).unwrap();
    pod.phase = Phase::Finished { at: c.snapshot.now, ran_ms: 60_000 };
    pod.problem = Some(PodProblem { reason: reason.to_owned(), message: format!("code {code}") });
    (pod.exit_code, pod.crash_log) = (Some(code), crash_log);
}

fn assertion() -> CrashLog {
    CrashLog::Read(CrashReport { cause: "failed assertion".to_owned(), stack_trace: vec!["main".to_owned()] })
}

fn summary(c: &SimulatedCluster) -> Vec<String> {
    let line = |e: &HistoryEntry| {
        format!("{:?} {} {} > {} {:?}", e.kind, e.reason, e.pod, e.successor, e.downtime_ms)
    };
    c.status.history.iter().map(line).collect()
}

#[test]
fn crash_and_failover_are_one_entry_in_either_order() {
    for is_exit_first in [false, true] {
        let mut c = cluster("3x1");
        fail(&mut c, "1-0", ProbeFailure::Refused);
        c.snapshot
            .monitors
            .unanswered_since
            .insert(PodUid::new("u1-0"), c.snapshot.now - Duration::from_millis(30));
        if is_exit_first {
            exit(&mut c, "1-0", (139, "Error"), CrashLog::Reading);
        }
        c.pass();
        c.after(&PROMOTE_REPLICA);
        exit(&mut c, "1-0", (139, "Error"), assertion());
        c.pass();
        assert_eq!(summary(&c), ["Exit Crashed valkey-c-1-0 > valkey-c-1-1 Some(1030)"]);
        let entry = c.status.history[0].clone();
        assert_eq!((entry.shard, entry.worker.as_str()), (Some(1), "w2"));
        assert_eq!((entry.message.as_str(), entry.stack_trace.len()), ("failed assertion", 1));

        c.restart_operator();
        exit(&mut c, "1-0", (139, "Error"), CrashLog::Absent);
        c.pass();
        c.after(&["pod 1-0 absent"]);
        assert_eq!(c.status.history, [entry], "a new operator process should change nothing");
    }
}

#[test]
fn exit_explains_the_failover_of_a_primary_that_was_already_unresponsive() {
    for earlier in [ProbeFailure::Busy, ProbeFailure::Timeout, ProbeFailure::Reset] {
        let mut c = cluster("3x1");
        fail(&mut c, "1-0", earlier);
        c.pass();
        c.wait(10);
        exit(&mut c, "1-0", (137, "OOMKilled"), CrashLog::Absent);
        c.pass();
        c.after(&PROMOTE_REPLICA);
        assert_eq!(summary(&c), ["Exit OOMKilled valkey-c-1-0 > valkey-c-1-1 Some(12000)"], "{earlier:?}");
    }
}

#[test]
fn lost_worker_explains_the_failover_of_a_busy_primary() {
    let mut c = cluster("3x1");
    fail(&mut c, "1-0", ProbeFailure::Busy);
    c.pass();
    fail(&mut c, "1-0", ProbeFailure::Timeout);
    c.snapshot.monitors.unacknowledged.insert(PodUid::new("u1-0"));
    c.after(&PROMOTE_REPLICA);
    assert_eq!(summary(&c), ["Failover WorkerUnreachable valkey-c-1-0 > valkey-c-1-1 Some(1000)"]);
}

#[test]
fn crash_long_after_a_failover_is_a_new_entry() {
    let mut c = cluster("3x1");
    // A firewall that rejects connections looks like an exit.
    fail(&mut c, "1-0", ProbeFailure::Refused);
    c.pass();
    c.after(&PROMOTE_REPLICA);
    c.wait(7200);
    exit(&mut c, "1-0", (139, "Error"), assertion());
    c.pass();
    c.after(&[]);
    let failover = "Failover NodeRefuses valkey-c-1-0 > valkey-c-1-1 Some(1000)";
    assert_eq!(summary(&c), ["Exit Crashed valkey-c-1-0 >  None", failover]);
    assert_eq!(recent_failures(&c.status.history, c.snapshot.now), 1);
}

#[test]
fn exit_code_gives_the_reason_without_a_log() {
    let cases = [
        (139, "Error", "Crashed"),
        (137, "Error", "Killed"),
        (137, "OOMKilled", "OOMKilled"),
        (1, "Error", "Exited"),
    ];
    for (code, reason, expected) in cases {
        let mut c = cluster("3x1");
        exit(&mut c, "2-1", (code, reason), CrashLog::Absent);
        c.pass();
        assert_eq!(summary(&c), [format!("Exit {expected} valkey-c-2-1 >  None")]);
    }
}

#[test]
fn long_script_is_listed_but_a_short_one_is_not() {
    for (seconds, expected) in [(2, None), (60, Some("Outage NodeBusy valkey-c-1-0 >  Some(62000)"))] {
        let mut c = cluster("3x1");
        let healthy = c.snapshot.valkey.nodes.clone();
        fail(&mut c, "1-0", ProbeFailure::Timeout);
        c.pass();
        c.wait(seconds);
        fail(&mut c, "1-0", ProbeFailure::Busy);
        c.pass();
        c.snapshot.valkey.nodes = healthy;
        c.after(&[]);
        assert_eq!(summary(&c), Vec::from_iter(expected));
        assert_eq!(recent_failures(&c.status.history, c.snapshot.now), 0);
    }
}

#[test]
fn failover_without_an_operator_is_listed_without_a_downtime() {
    let mut c = cluster("3x1");
    c.restart_operator();
    c.change(&["pod 1-0 absent"]);
    c.after(&PROMOTE_REPLICA);
    assert_eq!(summary(&c), ["Failover Unknown valkey-c-1-0 > valkey-c-1-1 None"]);
}

#[test]
fn history_is_bounded_and_stable_when_many_pods_exit() {
    let mut c = cluster("30x1");
    (0..30).for_each(|shard| exit(&mut c, &format!("{shard}-1"), (139, "Error"), assertion()));
    c.pass();
    let history = c.status.history.clone();
    assert_eq!(
        (history.len(), history.iter().filter(|entry| !entry.stack_trace.is_empty()).count()),
        (10, 5)
    );
    c.after(&[]);
    assert_eq!(c.status.history, history);
    assert_eq!(recent_failures(&history, c.snapshot.now), 1, "they are one incident");
}

#[test]
fn planned_failovers_neither_count_nor_displace_crashes() {
    let mut c = cluster("3x1");
    for member in ["0-1", "2-1"] {
        exit(&mut c, member, (139, "Error"), assertion());
        c.after(&[]);
    }
    for round in 0..20 {
        let (new, old) = if round % 2 == 0 { (1, 0) } else { (0, 1) };
        let promote = format!("node 1-{new} primary=5461-10921 epoch={}", 10 + round);
        c.after(&[&promote, &format!("node 1-{old} replica=1-{new}"), "known"]);
    }
    let count = |kind| c.status.history.iter().filter(|entry| entry.kind == kind).count();
    assert_eq!(
        [HistoryKind::PlannedFailover, HistoryKind::Exit, HistoryKind::Failover].map(count),
        [5, 2, 0]
    );
    assert_eq!(recent_failures(&c.status.history, c.snapshot.now), 2);
    assert_eq!(recent_failures(&c.status.history, c.snapshot.now + Duration::from_hours(1)), 0);
}
