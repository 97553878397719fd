//! Tests the steps with real servers, from empty processes to a cluster that has lost a node.
//!
//! Ignored by default. To run them:
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --lib -- --ignored on_real_servers`.

mod brief;
mod detach;

use std::time::{Duration, Instant};

use futures::future::join_all;
use testkit::valkey::{PORT, Server, Subnet, server_binaries};

use super::*;
use crate::model::step::{DeletionPrecondition, FailoverBasis};
use crate::model::{NodeReport, Observed, PodName, PodUid, Role, Shard, Version};
use crate::observe::valkey::{Probe, ProbeLimits, observe_nodes};
use crate::resources::Credentials;
use crate::resources::system_users::OPERATOR_USER;
use crate::valkey::commands::Failover;
use crate::valkey::testing::{REAL_PORTS, start_server};
use crate::valkey::{Change, FredConnector, HealthMonitors, MonitorSettings};

/// Real Valkey servers, and an executor that runs steps on them.
pub(in crate::execute) struct TestCluster {
    pub(in crate::execute) servers: Vec<Server>,
    program: String,
    subnet: Subnet,
    credentials: Credentials,
    pub(in crate::execute) executor: ValkeyExecutor,
    /// The node ID of each server, in the same order.
    pub(in crate::execute) ids: Vec<NodeId>,
}

impl TestCluster {
    pub(in crate::execute) fn new(program: &str) -> Self {
        let credentials =
            Credentials::new("operator0123456789", "replication0123456789", "exporter0123456789");
        let access = ConnectOptions {
            username: Some(OPERATOR_USER.to_owned()),
            password: Some(credentials.operator.clone()),
            ..ConnectOptions::default()
        };
        let executor = ValkeyExecutor::new(ExecutorOptions {
            connector: Arc::new(FredConnector),
            access,
            ports: REAL_PORTS,
            applied: Arc::default(),
            replication_password: None,
            migration_pool: ConnectionPool::default(),
            interrupt: Arc::new(|| false),
            large_key_limit: Duration::MAX,
        });
        Self {
            servers: Vec::new(),
            program: program.to_owned(),
            subnet: Subnet::claim(PORT),
            credentials,
            executor,
            ids: Vec::new(),
        }
    }

    /// Starts a cluster of two primaries (servers 0 and 1) with one replica each (2 and 3), and returns it with
    /// its Valkey version. `settings` are extra `--name value` arguments.
    pub(in crate::execute) async fn formed(program: &str, settings: &[&str]) -> (Self, Version) {
        let mut env = Self::new(program);
        env.add_with(4, settings);
        let nodes = env.wait_until("four nodes respond", |n| n.len() == 4).await;
        env.ids = nodes.iter().map(|n| n.id.clone()).collect();
        env.wait_until("all nodes are 3 s old", |n| n.iter().all(|n| n.uptime_ms >= 3000)).await;
        form(&env, 2).await;
        (env, nodes[0].version)
    }

    pub(in crate::execute) fn add(&mut self, nodes: u8) {
        self.add_with(nodes, &[]);
    }

    /// Adds nodes with extra `--name value` arguments.
    pub(in crate::execute) fn add_with(&mut self, nodes: u8, settings: &[&str]) {
        for _ in 0..nodes {
            self.servers.push(start_server(&self.program, &mut self.subnet, &self.credentials, settings));
        }
    }

    async fn observe(&self) -> Vec<Observed<NodeReport>> {
        let uid = |i: usize| PodUid::new(i.to_string());
        let probes: Vec<Probe> = self
            .servers
            .iter()
            .enumerate()
            .map(|(i, s)| Probe { uid: uid(i), addr: s.addr(), silent: false })
            .collect();
        let setting_names = ["cluster-node-timeout".to_owned(), NO_FAILOVER_SETTING.to_owned()];
        let executor = &self.executor;
        let observations = observe_nodes(
            &probes,
            &setting_names,
            &executor.access,
            executor.connector.as_ref(),
            &ProbeLimits::default(),
        )
        .await;
        (0..probes.len()).map(|i| observations[&uid(i)].clone()).collect()
    }

    /// Polls until every running server replies and the condition holds, then returns the reports. All
    /// replies are required because callers index the reports by position.
    pub(in crate::execute) async fn wait_until(
        &self,
        what: &str,
        condition: impl Fn(&[NodeReport]) -> bool,
    ) -> Vec<NodeReport> {
        let start_time = Instant::now();
        loop {
            let observations = self.observe().await;
            let reports: Vec<NodeReport> =
                observations.iter().filter_map(Observed::reported).cloned().collect();
            if reports.len() == self.servers.iter().filter(|s| !s.has_ended()).count() && condition(&reports)
            {
                return reports;
            }
            assert!(
                start_time.elapsed() < Duration::from_secs(20),
                "timed out waiting until {what}: {observations:#?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub(in crate::execute) fn target(&self, i: usize) -> Target {
        Target {
            pod: PodName::new(format!("pod-{i}")),
            uid: PodUid::new(i.to_string()),
            shard: Shard(0),
            node: self.ids[i].clone(),
            ip: self.servers[i].ip,
        }
    }

    pub(in crate::execute) async fn run_ok(&self, step: NodeStep) {
        let outcome = self.executor.run(&step).await;
        assert_eq!(outcome, Outcome::Done, "{step}");
    }

    async fn assert_stale(&self, step: NodeStep, expected_message: &str) {
        match self.executor.run(&step).await {
            Outcome::Stale(why) if why.contains(expected_message) => {}
            other => panic!("{step}: expected Stale with {expected_message:?}, got {other:?}"),
        }
    }

    /// Returns a step that sets `cluster-node-timeout` on server `i`, provided that it holds no keys.
    fn timeout(&self, i: usize, ms: &str) -> NodeStep {
        let settings = BTreeMap::from([("cluster-node-timeout".to_owned(), ms.to_owned())]);
        NodeStep::Configure { on: self.target(i), settings, only_empty: true }
    }

    /// Writes this many keys to server `i`.
    async fn write(&self, i: usize, keys: usize) {
        let access = ConnectOptions { username: None, password: None, ..self.executor.access.clone() };
        let node = FredConnector.connect(self.servers[i].addr(), &access).await.unwrap();
        for n in 0..keys {
            // Keys with the hash tag `{b}` are in slot 3300.
            node.call(&["SET", &format!("{{b}}{n}"), "x"]).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn cluster_lifecycle_on_real_servers() {
    for program in server_binaries() {
        let mut env = TestCluster::new(&program);
        env.add(4);
        let nodes = env.wait_until("four nodes respond", |n| n.len() == 4).await;
        env.ids = nodes.iter().map(|n| n.id.clone()).collect();
        assert!(nodes.iter().all(|n| !n.replication_enabled && n.is_isolated() && n.keys == 0));
        // A primary never reports the cluster as ok during its first 2 s (hard-coded in Valkey).
        env.wait_until("all nodes are 3 s old", |n| n.iter().all(|n| n.uptime_ms >= 3000)).await;
        form(&env, 2).await;
        brief::assert_sampled_matches_full(&env).await;
        check_rejects_unsafe_steps(&mut env).await;
        check_replica_loss(&mut env).await;
    }
}

/// Forms a cluster with one replica per primary, using the steps that the planner would propose. Runs
/// every step twice to test idempotence.
pub(in crate::execute) async fn form(env: &TestCluster, primaries: usize) {
    let (all, shard_count) = (2 * primaries, u16::try_from(primaries).unwrap());
    let shares: Vec<Slots> = (0..shard_count).map(|i| Slots::share(i, shard_count)).collect();
    for _ in 0..2 {
        join_all((0..all).map(|i| env.run_ok(env.timeout(i, "500")))).await;
        join_all((0..all).map(|i| env.run_ok(NodeStep::EnableReplication { on: env.target(i) }))).await;
        join_all(
            (0..primaries)
                .map(|i| env.run_ok(NodeStep::AssignSlots { on: env.target(i), slots: shares[i].clone() })),
        )
        .await;
        join_all((0..all).map(|i| env.run_ok(NodeStep::SetEpoch { on: env.target(i), epoch: i as u64 + 1 })))
            .await;
    }
    for _ in 0..2 {
        let meet = |i: usize| NodeStep::Meet {
            on: env.target(i),
            with: (i + 1..all).map(|j| env.target(j)).collect(),
        };
        join_all((0..all - 1).map(|i| env.run_ok(meet(i)))).await;
    }
    env.wait_until("all nodes know each other", |n| {
        n.iter().all(|n| n.peers.len() == all - 1 && n.peers.values().all(|p| !p.handshake))
    })
    .await;
    for _ in 0..2 {
        join_all((primaries..all).map(|i| {
            env.run_ok(NodeStep::Replicate { on: env.target(i), primary: env.ids[i - primaries].clone() })
        }))
        .await;
    }
    let in_sync = |n: &NodeReport| matches!(n.role, Role::Replica { link, .. } if link.in_sync());
    let known_slots =
        |n: &NodeReport| n.peers.values().fold(n.slots().clone(), |all, peer| all.or(&peer.slots));
    // A primary only replicates `CLUSTER SETSLOT` after it has learned of its replica over the cluster
    // bus.
    let knows_roles = |n: &NodeReport| {
        let is_replica =
            |id: &NodeId| n.id == *id || n.peers.get(id).is_some_and(|peer| peer.replica_of.is_some());
        env.ids[primaries..all].iter().all(is_replica)
    };
    let nodes = env
        .wait_until("the cluster has formed", |n| {
            n.iter().all(|n| n.state_ok && known_slots(n) == Slots::all() && knows_roles(n))
                && n.iter().filter(|n| in_sync(n)).count() == primaries
                && n.iter().filter(|n| n.online_replicas.len() == 1).count() == primaries
        })
        .await;
    assert_eq!(nodes.iter().fold(Slots::none(), |all, n| all.or(n.slots())), Slots::all());
    join_all((0..all).map(|i| env.run_ok(env.timeout(i, "2000")))).await;
    let nodes = env
        .wait_until("the node timeout is restored", |n| {
            n.iter().all(|n| n.config["cluster-node-timeout"] == "2000")
        })
        .await;
    assert!(nodes.iter().all(|n| n.replication_enabled));
    // The executor records both the value that it set and the value that the node reported back.
    let recorded_value = env.executor.applied.lock().unwrap()
        [&(env.ids[0].clone(), "cluster-node-timeout".to_owned())]
        .clone();
    assert_eq!(recorded_value, ("2000".to_owned(), Ok("2000".to_owned())));
}

async fn check_rejects_unsafe_steps(env: &mut TestCluster) {
    env.write(0, 10).await;
    env.wait_until("the replica has the keys", |n| n[2].keys == 10).await;
    let mut wrong_id = env.target(0);
    wrong_id.node = env.ids[1].clone();
    env.assert_stale(NodeStep::EnableReplication { on: wrong_id.clone() }, "a different node responds").await;
    env.assert_stale(
        NodeStep::Replicate { on: wrong_id, primary: env.ids[1].clone() },
        "a different node responds",
    )
    .await;
    env.assert_stale(NodeStep::Replicate { on: env.target(0), primary: env.ids[1].clone() }, "owns slots")
        .await;
    env.assert_stale(
        NodeStep::Replicate { on: env.target(2), primary: env.ids[1].clone() },
        "still owns slots",
    )
    .await;
    env.assert_stale(NodeStep::AssignSlots { on: env.target(0), slots: Slots::all() }, "holds 10 keys").await;
    env.assert_stale(NodeStep::AssignSlots { on: env.target(1), slots: Slots::all() }, "lists slots").await;
    env.assert_stale(NodeStep::Retire { on: env.target(0) }, "has become a primary").await;
    env.assert_stale(
        NodeStep::Forget { id: env.ids[2].clone(), on: [env.target(0), env.target(1), env.target(3)].into() },
        "it is alive",
    )
    .await;
    let failover_from_live_primary = NodeStep::ForceFailover {
        on: env.target(2),
        dead: env.ids[0].clone(),
        at: Some(env.servers[0].ip),
        by: FailoverBasis::ConnectionRefused,
        offset: 0,
        witnesses: vec![env.target(1)],
    };
    env.assert_stale(failover_from_live_primary, "it is alive").await;
    let invalid_settings = BTreeMap::from([("maxmemory".to_owned(), "plenty".to_owned())]);
    let outcome = env
        .executor
        .run(&NodeStep::Configure { on: env.target(0), settings: invalid_settings, only_empty: false })
        .await;
    assert!(
        matches!(&outcome, Outcome::Failed(why) if why.message.contains("must be a memory value")),
        "{outcome:?}"
    );
    assert!(env.executor.check_removable(env.servers[0].ip, DeletionPrecondition::Unused).await.is_err());
    assert!(
        env.executor
            .check_removable(env.servers[0].ip, DeletionPrecondition::Retired { others: 0 })
            .await
            .is_err()
    );
    assert!(env.executor.check_removable(env.servers[0].ip, DeletionPrecondition::NotRunning).await.is_err());

    // Simulate a node from another cluster, which owns slots and holds a key.
    env.add(1);
    let nodes = env.wait_until("five nodes respond", |n| n.len() == 5).await;
    env.ids.push(nodes[4].id.clone());
    assert_eq!(env.executor.check_removable(env.servers[4].ip, DeletionPrecondition::Unused).await, Ok(()));
    env.run_ok(NodeStep::AssignSlots { on: env.target(4), slots: Slots::all() }).await;
    env.assert_stale(
        NodeStep::Meet { on: env.target(4), with: vec![env.target(0)] },
        "would have two owners",
    )
    .await;
    env.assert_stale(
        NodeStep::Meet { on: env.target(0), with: vec![env.target(4)] },
        "would have two owners",
    )
    .await;
    env.wait_until("the isolated node's cluster state is ok", |n| n[4].state_ok).await;
    env.write(4, 1).await;
    env.assert_stale(
        NodeStep::Meet { on: env.target(4), with: vec![env.target(0)] },
        "could merge two clusters",
    )
    .await;
    let nodes = env.wait_until("five nodes respond", |n| n.len() == 5).await;
    assert!(nodes[4].is_isolated() && nodes.iter().take(4).all(|n| n.peers.len() == 3));
    assert!(env.executor.check_removable(env.servers[4].ip, DeletionPrecondition::Unused).await.is_err());
    env.servers.pop();
    env.ids.pop();
}

/// Retires a replica and cancels that. Then promotes it, kills its old primary (now a replica), and checks that
/// the loss is detected and that the dead node can be forgotten.
async fn check_replica_loss(env: &mut TestCluster) {
    let check_retired = async |env: &TestCluster| {
        env.executor.check_removable(env.servers[2].ip, DeletionPrecondition::Retired { others: 0 }).await
    };
    assert!(check_retired(env).await.unwrap_err().contains("is not retired"));
    env.run_ok(NodeStep::Retire { on: env.target(2) }).await;
    env.wait_until("the node is retired", |n| n[2].is_retiring()).await;
    assert_eq!(check_retired(env).await, Ok(()));
    let others =
        env.executor.check_removable(env.servers[2].ip, DeletionPrecondition::Retired { others: 1 }).await;
    assert!(others.unwrap_err().contains("1 must remain"));
    env.run_ok(NodeStep::CancelRetirement { on: env.target(2) }).await;
    env.wait_until("the retirement is cancelled", |n| !n[2].is_retiring()).await;

    // Run a planned failover, and then kill the old primary.
    let node = env.executor.node(env.servers[2].ip).await.unwrap();
    commands::cluster_failover(node.as_ref(), Failover::Planned).await.unwrap();
    env.wait_until("the roles have swapped", |n| {
        !n[2].slots().is_empty() && matches!(n[0].role, Role::Replica { .. })
    })
    .await;
    env.wait_until("the old primary counts the failover", |n| n[0].hand_overs == 1 && n[2].hand_overs == 0)
        .await;
    let (events, mut changes) = tokio::sync::mpsc::unbounded_channel();
    let never = Duration::from_hours(1);
    let without_pings = MonitorSettings { interval: never, heartbeat: never, ..MonitorSettings::default() };
    let monitors = HealthMonitors::new(without_pings, events);
    monitors.set_members(&(), &[(0, env.servers[0].addr())], &env.executor.access);
    assert_eq!(changes.recv().await.unwrap().change, Change::Up);
    env.servers[0].kill();
    let loss_event = tokio::time::timeout(Duration::from_secs(20), changes.recv()).await.unwrap().unwrap();
    assert_eq!(loss_event.change, Change::Lost(ValkeyError::Reset));
    assert_eq!(
        env.executor.check_removable(env.servers[0].ip, DeletionPrecondition::NotRunning).await,
        Ok(())
    );
    let dead_id = env.ids[0].clone();
    let others = || [env.target(1), env.target(2), env.target(3)].into();
    env.run_ok(NodeStep::Forget { id: dead_id.clone(), on: others() }).await;
    env.wait_until("the dead node is forgotten", |n| n.iter().all(|n| !n.peers.contains_key(&dead_id))).await;
    env.run_ok(NodeStep::Forget { id: dead_id.clone(), on: others() }).await;
    env.assert_stale(NodeStep::EnableReplication { on: env.target(0) }, "could not be queried").await;
    let outcome =
        env.executor.run(&NodeStep::Forget { id: dead_id, on: [env.target(0), env.target(1)].into() }).await;
    assert!(matches!(&outcome, Outcome::Failed(why) if why.message.contains("pod-0")), "{outcome:?}");
    let nodes = env.wait_until("three nodes respond", |n| n.len() == 3).await;
    assert_eq!(nodes.iter().map(|n| n.keys).max(), Some(10));
}
