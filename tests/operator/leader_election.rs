//! Tests leader election against an in-process API server, on virtual time.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use simulation::api_server::{ApiServer, Fault};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use valkey_cluster_operator::kubernetes::leader_election::{
    Election, ElectionOutcome, Leadership, LeaseSettings, OtherLeader,
};
use valkey_cluster_operator::model::PodUid;
use valkey_cluster_operator::telemetry::Metrics;

struct Candidate {
    leadership: Leadership,
    stop: CancellationToken,
    task: JoinHandle<ElectionOutcome>,
    metrics: Metrics,
}

fn candidate(server: &ApiServer, identity: &str) -> Candidate {
    let metrics = Metrics::new().unwrap();
    let api = Api::namespaced(server.client("ns"), "ns");
    let (election, leadership) =
        Election::new(api, LeaseSettings::new("operator", identity), metrics.clone());
    let stop = CancellationToken::new();
    let task = tokio::spawn(election.run(stop.clone()));
    Candidate { leadership, stop, task, metrics }
}

fn holder(server: &ApiServer) -> String {
    let lease: Lease = server.find("ns", "operator").expect("the Lease should exist");
    lease.spec.unwrap().holder_identity.unwrap()
}

fn leader_count(candidates: &[Candidate]) -> usize {
    candidates.iter().filter(|c| c.leadership.holds_lease()).count()
}

#[tokio::test(start_paused = true)]
async fn elects_single_stable_leader() {
    let server = ApiServer::default();
    let candidates: Vec<_> = (0..20).map(|i| candidate(&server, &format!("p{i}"))).collect();
    for second in 0..60 {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(leader_count(&candidates), 1, "leaders after {second} s");
    }
    let lease: Lease = server.find("ns", "operator").unwrap();
    assert_eq!(lease.spec.unwrap().lease_transitions, Some(0));
}

#[tokio::test(start_paused = true)]
async fn standby_learns_what_the_leader_cannot_reach() {
    let server = ApiServer::default();
    let leader = candidate(&server, "leader");
    sleep(Duration::from_secs(1)).await;
    let standby = candidate(&server, "standby");
    for uids in [&["a", "b"][..], &[]] {
        let cut_off: BTreeSet<PodUid> = uids.iter().copied().map(PodUid::new).collect();
        leader.leadership.publish_cut_off(cut_off.clone());
        sleep(Duration::from_secs(5)).await;
        assert_eq!(
            standby.leadership.other_leader(),
            Some(OtherLeader { identity: "leader".to_owned(), cut_off })
        );
        assert_eq!(leader.leadership.other_leader(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn takeover_waits_full_lease_duration() {
    let server = ApiServer::default();
    let dead = candidate(&server, "dead");
    sleep(Duration::from_secs(5)).await;
    dead.task.abort();
    // Start the candidates when the Lease has already expired according to its timestamps. They must not
    // trust another process's clock, and so must wait the full lease duration themselves.
    sleep(Duration::from_mins(1)).await;
    let candidates: Vec<_> = (0..20).map(|i| candidate(&server, &format!("p{i}"))).collect();
    sleep(Duration::from_secs(15)).await;
    assert_eq!(leader_count(&candidates), 0, "no candidate may take over within 15 s");
    sleep(Duration::from_secs(4)).await;
    assert_eq!(leader_count(&candidates), 1);
    let lease: Lease = server.find("ns", "operator").unwrap();
    assert_eq!(lease.spec.unwrap().lease_transitions, Some(1), "only one takeover should succeed");
}

#[tokio::test(start_paused = true)]
async fn conflict_does_not_grant_lease() {
    let server = ApiServer::default();
    // Every write conflicts with a change by another process.
    server.fault(|call| (call.verb == "create").then_some(Fault::Refuse(409, "AlreadyExists")));
    let candidate = candidate(&server, "a");
    sleep(Duration::from_secs(30)).await;
    assert!(!candidate.leadership.holds_lease());
    assert!(!candidate.task.is_finished(), "the candidate should keep retrying");
    server.heal();
    sleep(Duration::from_secs(3)).await;
    assert!(candidate.leadership.holds_lease());
}

#[tokio::test(start_paused = true)]
async fn exits_on_persistent_unauthorized() {
    let server = ApiServer::default();
    let candidate = candidate(&server, "a");
    let refuse = || server.fault(|_| Some(Fault::Refuse(401, "Unauthorized")));
    for _ in 0..3 {
        refuse();
        sleep(Duration::from_secs(20)).await;
        server.heal();
        sleep(Duration::from_secs(7)).await;
    }
    assert!(!candidate.task.is_finished(), "briefly rejected tokens should be tolerated");
    refuse();
    let outcome = timeout(Duration::from_secs(40), candidate.task).await.unwrap().unwrap();
    assert_eq!(outcome, ElectionOutcome::Unauthorized);
}

#[tokio::test(start_paused = true)]
async fn api_outage_suspends_leadership() {
    for fault in [Fault::Silence, Fault::Break, Fault::Refuse(500, "InternalError")] {
        let server = ApiServer::default();
        let candidate = candidate(&server, "a");
        sleep(Duration::from_secs(5)).await;
        assert!(candidate.leadership.holds_lease());

        let injected = fault.clone();
        server.fault(move |_| Some(injected.clone()));
        sleep(Duration::from_secs(7)).await;
        assert!(candidate.leadership.holds_lease(), "{fault:?}: the Lease should be valid for 10 s");
        sleep(Duration::from_secs(4)).await;
        assert!(!candidate.leadership.holds_lease(), "{fault:?}: the Lease should expire after 10 s");
        sleep(Duration::from_hours(1)).await;
        assert!(!candidate.task.is_finished(), "{fault:?}: the candidate should keep running");
        assert!(candidate.metrics.encode().unwrap().contains("valkey_operator_leader 0"), "{fault:?}");

        server.heal();
        sleep(Duration::from_secs(7)).await;
        assert!(candidate.leadership.holds_lease(), "{fault:?}: the candidate should regain the Lease");
    }
}

#[tokio::test(start_paused = true)]
async fn partitioned_leader_steps_down_before_takeover() {
    let server = ApiServer::default();
    let old = candidate(&server, "old");
    sleep(Duration::from_secs(5)).await;
    // A second endpoint shares the objects but not the faults, so only the old leader is partitioned.
    let other_endpoint = server.separate_handle();
    let new = candidate(&other_endpoint, "new");
    sleep(Duration::from_secs(5)).await;
    server.fault(|_| Some(Fault::Silence));
    let mut elapsed = Duration::ZERO;
    let tick = Duration::from_millis(100);
    while !new.leadership.holds_lease() {
        sleep(tick).await;
        elapsed += tick;
        assert!(
            !(old.leadership.holds_lease() && new.leadership.holds_lease()),
            "two leaders after {elapsed:?}"
        );
        assert!(elapsed < Duration::from_secs(25), "no takeover within 25 s");
    }
    assert!(!old.task.is_finished(), "an API outage must not stop the process");
    server.heal();
    let outcome = timeout(Duration::from_secs(10), old.task)
        .await
        .expect("the old leader should notice the takeover within one retry")
        .unwrap();
    assert_eq!(outcome, ElectionOutcome::Lost { holder: "new".into() });
    assert!(!old.leadership.holds_lease());
    assert!(new.leadership.holds_lease());
}

#[tokio::test(start_paused = true)]
async fn shutdown_releases_lease() {
    let server = ApiServer::default();
    let first = candidate(&server, "first");
    sleep(Duration::from_secs(1)).await;
    let mut second = candidate(&server, "second");
    sleep(Duration::from_secs(3)).await;
    assert_eq!(holder(&server), "first");

    first.stop.cancel();
    assert_eq!(first.task.await.unwrap(), ElectionOutcome::Stopped);
    assert!(!first.leadership.holds_lease());
    assert_eq!(holder(&server), "");
    timeout(Duration::from_millis(2100), second.leadership.wait_until_leader())
        .await
        .expect("the standby should take over within one 2 s retry");
    assert_eq!(holder(&server), "second");
}

#[tokio::test(start_paused = true)]
async fn standby_shutdown_leaves_lease_alone() {
    let server = ApiServer::default();
    let _leader = candidate(&server, "leader");
    sleep(Duration::from_secs(1)).await;
    let standby = candidate(&server, "standby");
    sleep(Duration::from_secs(3)).await;
    standby.stop.cancel();
    assert_eq!(standby.task.await.unwrap(), ElectionOutcome::Stopped);
    assert_eq!(holder(&server), "leader");
}

#[tokio::test(start_paused = true)]
async fn recovers_from_lost_response() {
    let server = ApiServer::default();
    // The write succeeds, but its response is lost.
    let mut first = true;
    server.fault(move |call| {
        (call.verb == "create" && std::mem::take(&mut first)).then_some(Fault::BreakAfter)
    });
    let candidate = candidate(&server, "a");
    sleep(Duration::from_secs(3)).await;
    assert!(candidate.leadership.holds_lease());
    assert_eq!(holder(&server), "a");
}

#[tokio::test(start_paused = true)]
async fn recreates_deleted_lease() {
    let server = ApiServer::default();
    let candidate = candidate(&server, "a");
    sleep(Duration::from_secs(1)).await;
    server.remove::<Lease>("ns", "operator");
    sleep(Duration::from_secs(3)).await;
    assert!(candidate.leadership.holds_lease());
    assert_eq!(holder(&server), "a");
}
