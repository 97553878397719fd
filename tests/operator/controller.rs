//! Tests the watches and the controller against an in-process API server, on virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::{ConfigMap, Event, Pod, Secret};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use kube::runtime::controller::Action;
use serde_json::json;
use simulation::api_server::controller::{
    cluster, pod, run_controller, secret, start_watches, wait_until_idle, worker,
};
use simulation::api_server::{ApiServer, Fault};
use tokio::time::{sleep, timeout};
use valkey_cluster_operator::api::spec::DisruptionBudgetMode;
use valkey_cluster_operator::api::{self, ValkeyCluster};
use valkey_cluster_operator::controller::reconcile::reconcile;
use valkey_cluster_operator::error::{Error, Result};
use valkey_cluster_operator::kubernetes::watch::Namespaces;
use valkey_cluster_operator::model::Shard;
use valkey_cluster_operator::model::{PodName, PodProblem, Template};
use valkey_cluster_operator::observe;
use valkey_cluster_operator::resources::disruption_budgets;
use valkey_cluster_operator::state::context::Ctx;
use valkey_cluster_operator::telemetry::ClusterGauges;

async fn reconcile_noop(_: Arc<ValkeyCluster>, _: Arc<Ctx>) -> Result<Action> {
    Ok(Action::await_change())
}

#[tokio::test(start_paused = true)]
async fn reconciles_existing_and_new_clusters() {
    let server = ApiServer::default();
    server.put(&cluster("ns", "a"));
    server.put(&cluster("other", "b"));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let controller = run_controller(&ctx, reconcile_noop);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a", "b"]);
    server.put(&cluster("ns", "c"));
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["c"]);
    sleep(Duration::from_hours(1)).await;
    assert!(controller.passes.take().is_empty(), "a settled cluster should not be reconciled");
    assert!(server.writes().is_empty(), "{:?}", server.writes());
}

#[tokio::test(start_paused = true)]
async fn requeues_with_backoff_on_failure() {
    let server = ApiServer::default();
    server.put(&cluster("ns", "good"));
    server.put(&cluster("ns", "bad"));
    server.put(&cluster("ns", "buggy"));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let controller = run_controller(&ctx, |cluster, _| async move {
        match cluster.name_any().as_str() {
            "good" => Ok(Action::requeue(Duration::from_mins(1))),
            "bad" => Err(Error::valkey("refused")),
            _ => panic!("a bug"),
        }
    });
    sleep(Duration::from_secs(125)).await;
    assert_eq!(controller.passes.start_seconds("good"), [0, 60, 120]);
    // The backoff doubles from 250 ms to 16 s, and is then capped at 30 s.
    let backoff_times = [0, 0, 1, 2, 4, 8, 16, 32, 62, 92, 122];
    assert_eq!(controller.passes.start_seconds("bad"), backoff_times);
    assert_eq!(
        controller.passes.start_seconds("buggy"),
        backoff_times,
        "a panic should back off like an error"
    );
    let text = ctx.metrics.encode().unwrap();
    assert!(text.contains(r#"valkey_operator_reconcile_errors_total{reason="valkey"} 11"#), "{text}");
    assert!(text.contains(r#"valkey_operator_reconcile_errors_total{reason="panic"} 11"#), "{text}");
    assert!(text.contains("valkey_operator_reconciles_total 25"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn only_relevant_changes_trigger_reconciliation() {
    let server = ApiServer::default();
    let (a, _b) = (server.put(&cluster("ns", "a")), server.put(&cluster("ns", "b")));
    server.put(&worker("w1"));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let controller = run_controller(&ctx, reconcile_noop);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a", "b"]);

    let mut a1 = server.put(&pod(&a, "valkey-a-0-0"));
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"], "a new Pod should trigger a pass");
    a1.status = serde_json::from_str(r#"{"phase": "Running"}"#).unwrap();
    server.put(&a1);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"], "a Pod status change should trigger a pass");
    server.remove::<Pod>("ns", "valkey-a-0-0");
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"], "a Pod deletion should trigger a pass");

    let mut changed = a.clone();
    changed.status = serde_json::from_str(r#"{"message": "ours"}"#).unwrap();
    server.put(&changed);
    wait_until_idle().await;
    assert!(controller.passes.take().is_empty(), "a status update should not trigger a pass");
    changed.spec.shards = 4;
    changed = server.put(&changed);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"], "a spec change should trigger a pass");
    changed.annotations_mut().insert("note".into(), "x".into());
    server.put(&changed);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"], "a new annotation should trigger a pass");

    let mut config = ConfigMap { metadata: pod(&a, "valkey-a").metadata, ..ConfigMap::default() };
    server.put(&config);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"]);
    config.data = Some([("valkey.conf".to_owned(), "someone's edit".to_owned())].into());
    server.put(&config);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"], "editing an owned object should trigger a pass");
    server.put(&secret(&a));
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a"], "an unowned Secret should be matched by label");

    ctx.triggers.cluster_named("ns", "b");
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["b"], "a lost monitor connection should trigger a pass");
}

#[tokio::test(start_paused = true)]
async fn worker_cache_keeps_only_scheduling_fields() {
    let server = ApiServer::default();
    server.put(&worker("w1"));
    let cached = start_watches(&server, &Namespaces::All).await.workers();
    assert!(cached[0].status.as_ref().is_some_and(|s| s.images.is_none() && s.conditions.is_some()));
    let observed = observe::kubernetes::worker_from_node(&cached[0], &Template::default());
    assert_eq!((observed.schedulable, observed.capacity), (true, Some(7)));
}

#[tokio::test(start_paused = true)]
async fn drops_state_for_deleted_cluster() {
    let server = ApiServer::default();
    let a = server.put(&cluster("ns", "a"));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let controller = run_controller(&ctx, |cluster, ctx: Arc<Ctx>| async move {
        ctx.metrics.set_cluster_gauges(
            "ns",
            &cluster.name_any(),
            &ClusterGauges { worker_spread: 1, ..ClusterGauges::default() },
        );
        // The pass is still running when the cluster is deleted.
        sleep(Duration::from_secs(2)).await;
        ctx.metrics.set_cluster_gauges("ns", &cluster.name_any(), &ClusterGauges::default());
        Ok(Action::requeue(Duration::from_mins(1)))
    });
    wait_until_idle().await;
    server.remove::<ValkeyCluster>("ns", "a");
    sleep(Duration::from_mins(5)).await;
    assert_eq!(controller.passes.take(), ["a"]);
    assert!(ctx.metrics.encode().unwrap().contains(r#"valkey_operator_cluster_deleted{cluster="a""#));
    sleep(Duration::from_mins(15)).await;
    assert!(!ctx.metrics.encode().unwrap().contains(r#"cluster="a""#));

    // A cluster recreated under the same name is treated as new.
    let recreated = server.put(&cluster("ns", "a"));
    assert_ne!(a.uid(), recreated.uid());
    sleep(Duration::from_secs(5)).await;
    assert_eq!(controller.passes.take(), ["a"]);
    assert!(ctx.metrics.encode().unwrap().contains(r#"cluster="a""#));
}

#[tokio::test(start_paused = true)]
async fn relist_finds_missed_changes() {
    let server = ApiServer::default();
    let (a, b) = (server.put(&cluster("ns", "a")), server.put(&cluster("ns", "b")));
    server.put(&pod(&a, "valkey-a-0-0"));
    server.put(&pod(&b, "valkey-b-0-0"));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let controller = run_controller(&ctx, reconcile_noop);
    wait_until_idle().await;
    controller.passes.take();

    server.fault(|call| (call.verb == "watch" || call.verb == "list").then_some(Fault::Break));
    server.compact();
    wait_until_idle().await;
    server.remove::<Pod>("ns", "valkey-a-0-0");
    server.compact();
    sleep(Duration::from_mins(2)).await;
    assert_eq!(controller.passes.take(), [""; 0]);
    server.heal();
    // Watches retry after at most 5 s, jitter included.
    sleep(Duration::from_secs(11)).await;
    assert_eq!(controller.passes.take(), ["a"], "only the cluster that lost a Pod should be reconciled");
    assert_eq!(ctx.pods_of(&a.uid().unwrap()), []);
    assert_eq!(ctx.pods_of(&b.uid().unwrap()).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn watches_only_configured_namespaces() {
    let server = ApiServer::default();
    server.put(&cluster("n1", "a"));
    server.put(&cluster("n2", "b"));
    server.put(&cluster("n3", "c"));
    let ctx = start_watches(&server, &Namespaces::Only(vec!["n1".into(), "n3".into()])).await;
    let controller = run_controller(&ctx, reconcile_noop);
    wait_until_idle().await;
    assert_eq!(controller.passes.take(), ["a", "c"]);
    server.compact();
    sleep(Duration::from_secs(11)).await;
    assert_eq!(ctx.stores.clusters.len(), 2, "relisting a namespace should keep other namespaces' objects");
    assert!(
        server
            .calls()
            .iter()
            .all(|c| c.namespace != "n2" && (c.resource == "nodes" || !c.namespace.is_empty()))
    );
}

#[tokio::test(start_paused = true)]
async fn shutdown_drains_running_reconciliations() {
    let server = ApiServer::default();
    server.put(&cluster("ns", "a"));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let (started, ended) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (started_count, ended_count) = (Arc::clone(&started), Arc::clone(&ended));
    let controller = run_controller(&ctx, move |_, _| {
        let (started_count, ended_count) = (Arc::clone(&started_count), Arc::clone(&ended_count));
        async move {
            started_count.fetch_add(1, Ordering::SeqCst);
            sleep(Duration::from_secs(7)).await;
            ended_count.fetch_add(1, Ordering::SeqCst);
            Ok(Action::requeue(Duration::from_secs(1)))
        }
    });
    wait_until_idle().await;
    controller.stop.cancel();
    server.put(&cluster("ns", "late"));
    timeout(Duration::from_secs(8), controller.task)
        .await
        .expect("the controller should stop once the running pass finishes")
        .unwrap();
    assert_eq!((started.load(Ordering::SeqCst), ended.load(Ordering::SeqCst)), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn limits_concurrency_and_deduplicates_triggers() {
    let server = ApiServer::default();
    for i in 0..200 {
        server.put(&cluster("ns", &format!("c{i:03}")));
    }
    let ctx = start_watches(&server, &Namespaces::All).await;
    let (running, peak) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (running_count, peak_count) = (Arc::clone(&running), Arc::clone(&peak));
    let controller = run_controller(&ctx, move |_, _| {
        let (running_count, peak_count) = (Arc::clone(&running_count), Arc::clone(&peak_count));
        async move {
            peak_count.fetch_max(running_count.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            sleep(Duration::from_millis(100)).await;
            running_count.fetch_sub(1, Ordering::SeqCst);
            Ok(Action::await_change())
        }
    });
    for _ in 0..5 {
        ctx.triggers.cluster_named("ns", "c007");
    }
    sleep(Duration::from_secs(6)).await;
    assert_eq!(peak.load(Ordering::SeqCst), 4, "four passes should run concurrently");
    let passes = controller.passes.take();
    assert!((200..=201).contains(&passes.len()), "{} passes", passes.len());
}

/// Secrets are listed and watched as metadata only. Their contents are read only if a cluster references or owns
/// them. This runs full reconciliations, but the Pods never get IP addresses.
#[tokio::test(start_paused = true)]
async fn reads_only_referenced_secrets() {
    let server = ApiServer::default();
    server.put(&worker("w1"));
    let mut users = cluster("ns", "users");
    users.spec.users = serde_json::from_value(json!([
        { "name": "app", "passwordSecret": { "name": "app-password", "keys": ["pw"] } }
    ]))
    .unwrap();
    let mut encrypted = cluster("ns", "tls");
    encrypted.spec.networking =
        serde_json::from_value(json!({ "tls": { "certificates": { "server": { "secretName": "certs" } } } }))
            .unwrap();
    for name in ["app-password", "certs", "unrelated", "internal-affairs"] {
        let data = json!({ "pw": "c2VjcmV0", "tls.crt": "", "tls.key": "", "ca.crt": "" });
        let secret = json!({ "metadata": { "namespace": "ns", "name": name }, "data": data });
        server.put(&serde_json::from_value::<Secret>(secret).unwrap());
    }
    server.put(&users);
    server.put(&encrypted);
    let ctx = start_watches(&server, &Namespaces::All).await;
    let controller = run_controller(&ctx, reconcile);
    sleep(Duration::from_secs(5)).await;
    // Updating a Secret can also trigger a read.
    for mut secret in server.all::<Secret>() {
        secret.labels_mut().insert("touched".into(), "yes".into());
        server.put(&secret);
    }
    sleep(Duration::from_secs(5)).await;
    assert!(controller.passes.take().len() > 2);
    let calls = server.calls();
    let secret_calls = || calls.iter().filter(|c| c.resource == "secrets");
    let lists: Vec<_> = secret_calls().filter(|c| c.name.is_empty() && c.verb != "create").collect();
    assert!(lists.iter().any(|c| c.verb == "watch") && lists.iter().all(|c| c.metadata_only), "{lists:?}");
    let mut read: Vec<&str> = secret_calls().filter(|c| c.verb == "get").map(|c| c.name.as_str()).collect();
    read.sort_unstable();
    read.dedup();
    let referenced = [
        "app-password",
        "certs",
        "internal-tls-certificates",
        "internal-tls-system-passwords",
        "internal-users-system-passwords",
    ];
    assert_eq!(read, referenced);
}

#[tokio::test(start_paused = true)]
async fn disruption_budgets_follow_spec() {
    let server = ApiServer::default();
    server.put(&worker("w1"));
    let mut a = cluster("ns", "a");
    (a.spec.shards, a.spec.replicas) = (2, Some(0));
    let mut a = server.put(&a);
    // Budgets left over from removed shards.
    let desired = valkey_cluster_operator::api::desired(&a).unwrap();
    for shard in [Shard(2), Shard(3)] {
        server.put(&disruption_budgets::build(&desired, shard));
    }
    let ctx = start_watches(&server, &Namespaces::All).await;
    let _controller = run_controller(&ctx, reconcile);
    let min_available = || {
        ["valkey-a", "internal-a-shard-1", "internal-a-shard-2", "internal-a-shard-3"]
            .map(|name| server.find::<PodDisruptionBudget>("ns", name)?.spec?.min_available)
    };
    let protected = [Some(IntOrString::Int(1)), Some(IntOrString::Int(1)), None, None];
    sleep(Duration::from_secs(3)).await;
    assert_eq!(min_available(), protected);
    a.spec.pod_disruption_budget.mode = DisruptionBudgetMode::Disabled;
    server.put(&a);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(min_available(), [None, None, None, None]);
    a.spec.pod_disruption_budget.mode = DisruptionBudgetMode::Cluster;
    server.put(&a);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(min_available(), protected);
}

/// Returns a Pod of `owner` that was created `age` ago and has not started a container.
fn pending_pod(owner: &ValkeyCluster, shard: u16, age: SignedDuration) -> Pod {
    let mut pod = pod(owner, &format!("valkey-a-{shard}-0"));
    for (key, value) in [("valkey.io/shard-index", shard.to_string()), ("valkey.io/node-index", "0".into())] {
        pod.labels_mut().insert(key.into(), value);
    }
    pod.metadata.uid = Some(format!("pod-{shard}"));
    pod.metadata.creation_timestamp = Some(Time(Timestamp::now() - age));
    pod
}

/// Returns an Event about a Pod that occurred `age` seconds ago.
fn event(uid: &str, type_: &str, reason: &str, age: i64) -> Event {
    serde_json::from_value(json!({
        "metadata": { "namespace": "ns", "name": format!("{uid}-{reason}") }, "type": type_, "reason": reason,
        "message": format!("{reason} it is"), "involvedObject": { "kind": "Pod", "uid": uid },
        "lastTimestamp": Time(Timestamp::now() - SignedDuration::from_secs(age)),
    }))
    .unwrap()
}

#[tokio::test(start_paused = true)]
async fn reports_latest_warning_for_stuck_pod() {
    let server = ApiServer::default();
    let a = server.put(&cluster("ns", "a"));
    let (old, young) = (SignedDuration::from_secs(11), SignedDuration::from_secs(5));
    for (shard, age) in [(0, old), (1, old), (2, young)] {
        server.put(&pending_pod(&a, shard, age));
    }
    for event in [
        event("pod-0", "Warning", "FailedScheduling", 9),
        event("pod-0", "Warning", "FailedMount", 6),
        event("pod-0", "Normal", "AddedInterface", 3),
        event("pod-1", "Normal", "Pulled", 3),
        event("pod-2", "Warning", "TooSoon", 3),
        event("pod-9", "Warning", "AnotherPod", 1),
    ] {
        server.put(&event);
    }
    let ctx = start_watches(&server, &Namespaces::All).await;
    let uid = a.metadata.uid.as_deref().unwrap();
    let problems = async || {
        let mut memory = ctx.memory.lock_cluster(uid).await;
        let last = memory.published.last_status(&a);
        let observation = observe::observe(&ctx, &a, &last, api::desired(&a).unwrap(), &mut memory);
        let snapshot = Box::pin(observation).await.unwrap();
        (0..3)
            .map(|shard| {
                snapshot.kubernetes.pods[&PodName::new(format!("valkey-a-{shard}-0"))].problem.clone()
            })
            .collect::<Vec<_>>()
    };
    let problem = |reason: &str, message: &str| {
        Some(PodProblem { reason: reason.to_owned(), message: message.to_owned() })
    };
    let slow_start = problem("SlowStart", "it is waiting for its worker's kubelet");
    let event_requests = || server.calls().iter().filter(|c| c.resource == "events").count();
    assert_eq!(problems().await, [problem("FailedMount", "FailedMount it is"), slow_start.clone(), None]);
    assert_eq!(event_requests(), 1, "one request should cover all Pods");
    assert_eq!(problems().await, [problem("FailedMount", "FailedMount it is"), slow_start.clone(), None]);
    assert_eq!(event_requests(), 1, "events should not be read in every pass");
    // Backdate the last read of the events, so that the next pass reads them again.
    ctx.memory.lock_cluster(uid).await.slow_starts.0 = ctx.clock.now().plus_ms(-5_000);
    server.fault(|call| (call.resource == "events").then_some(Fault::Refuse(403, "Forbidden")));
    assert_eq!(
        problems().await,
        [slow_start.clone(), slow_start, None],
        "a failed read should not fail the pass"
    );
}

#[tokio::test(start_paused = true)]
async fn throttles_progress_updates() {
    let server = ApiServer::default();
    server.put(&worker("w1"));
    server.use_real_timestamps();
    let before_any_status = Arc::new(server.put(&cluster("ns", "a")));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let reconcile_once = async || {
        Box::pin(reconcile(Arc::clone(&before_any_status), Arc::clone(&ctx))).await.unwrap();
        wait_until_idle().await;
    };
    let calls = |resource| server.calls().iter().filter(|c| c.resource == resource && c.name == "a").count();
    let pods_in_status = || server.find::<ValkeyCluster>("ns", "a").unwrap().status.unwrap().replicas;
    reconcile_once().await;
    reconcile_once().await;
    assert_eq!((calls("valkeyclusters/status"), pods_in_status()), (1, 0), "progress should be throttled");
    sleep(Duration::from_secs(2)).await;
    reconcile_once().await;
    assert!(pods_in_status() > 0, "the delayed progress update should be written");
    sleep(Duration::from_secs(2)).await;
    reconcile_once().await;
    assert_eq!(calls("valkeyclusters/status"), 2, "a lagging watch should not cause a conflict");
}
