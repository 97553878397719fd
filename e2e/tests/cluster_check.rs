//! Tests `ClusterCheck` and the redundancy sampler against healthy and broken clusters of real Valkey
//! processes. The sampler checks a cluster periodically and records how many copies each shard has.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

mod common;

use std::time::Duration;

use common::processes::{Processes, node_config};
use common::shape::ClusterShape;
use common::{REPLY_TIMEOUT, THREE_SHARDS, all_versions, call_node, formed_cluster, run_alone, wait_until};
use ledger::cluster_check::{ClusterCheck, Expected, Sampler};
use ledger::resp::{Access, Credentials};

const HEALTHY: Expected = Expected { shards: Some(3), replicas: Some(1), node_timeout_ms: Some(2000) };

/// Returns connection settings with a long timeout. Connections to a dead node still fail immediately.
fn access_with_long_timeout() -> Access {
    Access { extra_latency: REPLY_TIMEOUT, ..Access::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepts_formed_cluster_and_flags_unjoined_node() {
    let _alone = run_alone().await;
    for root in all_versions() {
        let mut processes = Processes::cluster(root, THREE_SHARDS, "").await;
        let access = access_with_long_timeout();
        let check = ClusterCheck::run(&access, &processes.addrs()).await;
        assert_eq!(check.problems_against(&HEALTHY), Vec::<String>::new(), "Valkey {}", root.version);
        let shards = check.shards();
        for number in 0..3 {
            let shard =
                shards.iter().find(|shard| shard.primary_addr == Some(processes.addr(number))).unwrap();
            let (first, last) = THREE_SHARDS.slots(number);
            assert_eq!(shard.slots, usize::from(last - first) + 1);
            assert_eq!(shard.replicas[0].addr, processes.addr(THREE_SHARDS.replica(number, 0)));
        }
        let unjoined = processes.add();
        let problems = ClusterCheck::run(&access, &processes.addrs()).await.problems();
        let unknown_peer = format!("{} does not know {}", processes.addr(0), processes.addr(unjoined));
        assert!(problems.contains(&unknown_peer), "Valkey {}: {problems:?}", root.version);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sampler_tracks_failover_and_crash() {
    let _alone = run_alone().await;
    let mut processes = formed_cluster(THREE_SHARDS).await;
    let access = access_with_long_timeout();
    let sampler = Sampler::start(
        access.clone(),
        vec![processes.addr(0)],
        Some(Sampler::as_announced()),
        Sampler::INTERVAL,
    );
    wait_until("the sampler tracks all nodes", async || {
        sampler.latest().answer_by_node.len() == 6 && sampler.latest().formed()
    })
    .await;

    // Shard 0 fails over, keeping both copies and its shard ID. Shard 1 loses its replica permanently.
    let replica = processes.addr(THREE_SHARDS.replica(0, 0));
    call_node(replica, &["CLUSTER", "FAILOVER"]).await;
    let addrs = processes.addrs();
    ClusterCheck::wait(&access, &addrs, &HEALTHY, Duration::from_secs(10)).await.unwrap();
    // The latest sample may have been taken during the failover.
    let has_all_shards = || sampler.latest().formed() && sampler.latest().shards().len() == 3;
    wait_until("the sampler sees three shards again", async || has_all_shards()).await;
    let shards_before_kill = sampler.latest().shards();
    let before_kill = sampler.elapsed();
    processes.server(THREE_SHARDS.replica(1, 0)).kill();
    let after_kill = sampler.elapsed();
    let affected_shard = shards_before_kill
        .iter()
        .find(|shard| shard.primary_addr == Some(processes.addr(1)))
        .unwrap()
        .id
        .clone();
    wait_until("the sampler sees the loss", async || {
        sampler.latest().shards().iter().any(|shard| shard.id == affected_shard && shard.copies() == 1)
    })
    .await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let history = sampler.stop().await.unwrap();

    let time_below_two_copies = history.time_below_copies(2);
    let reported = time_below_two_copies[&affected_shard];
    let (max_dead_time, min_dead_time) =
        (history.end.saturating_sub(before_kill), history.end.saturating_sub(after_kill));
    assert!(
        reported <= max_dead_time + Duration::from_millis(200),
        "{reported:?} below two copies, dead for {max_dead_time:?}"
    );
    assert!(
        reported + Duration::from_secs(1) > min_dead_time,
        "{reported:?} below two copies, dead for {min_dead_time:?}"
    );
    assert_eq!(shards_before_kill.len(), 3);
    // Nodes are not sampled at exactly the same time, so during the failover a sample may show the slots on
    // both nodes or on neither. Allow a short time without an owner.
    assert!(history.time_with_uncovered_slots() < Duration::from_millis(200), "{}", history.summary());
    assert_eq!(history.by_second().last().unwrap().copies[&affected_shard], 1, "{}", history.summary());
    assert!(history.first_formed().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticates_with_credentials() {
    let _alone = run_alone().await;
    let acl = "user default off\nuser judge on >open ~* &* +@all\n";
    let config = node_config().with_acl(acl);
    let processes = Processes::start(common::newest_version(), 1, config);
    let unauthenticated = ClusterCheck::run(&access_with_long_timeout(), &processes.addrs()).await.problems();
    assert!(unauthenticated[0].contains("NOAUTH"), "{unauthenticated:?}");
    let login = |password: &str| {
        let credentials = Credentials { user: Some("judge".into()), password: Some(password.into()) };
        access_with_long_timeout().with_login(credentials)
    };
    let refused = ClusterCheck::run(&login("wrong"), &processes.addrs()).await.problems();
    assert!(refused[0].contains("authentication failed: WRONGPASS"), "{refused:?}");
    let check = ClusterCheck::run(&login("open"), &processes.addrs()).await;
    assert_eq!(check.answered().count(), 1);
    assert!(check.problems()[0].contains("16384 slots have no responsive owner"), "{:?}", check.problems());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_cluster_is_healthy() {
    let _alone = run_alone().await;
    let shape = ClusterShape { shards: 1, replicas: 0 };
    let mut processes = formed_cluster(shape).await;
    let expected = Expected { shards: Some(1), replicas: Some(0), node_timeout_ms: Some(2000) };
    let access = access_with_long_timeout();
    let check = ClusterCheck::run(&access, &processes.addrs()).await;
    assert_eq!(check.problems_against(&expected), Vec::<String>::new());
    processes.restart_empty(0);
    let check = ClusterCheck::run(&access, &processes.addrs()).await;
    assert_eq!(check.covered_slots(), 0);
}

#[test]
fn shape_assigns_node_numbers_and_slots() {
    let shape = ClusterShape { shards: 3, replicas: 2 };
    assert_eq!(shape.nodes(), 9);
    assert_eq!(shape.replica(1, 1), 6);
    assert_eq!(
        (0..3).map(|n| shape.slots(n)).collect::<Vec<_>>(),
        [(0, 5460), (5461, 10921), (10922, 16383)]
    );
    assert_eq!(ClusterShape { shards: 1, replicas: 0 }.slots(0), (0, 16_383));
}
