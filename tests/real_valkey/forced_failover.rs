//! Tests forced failovers, from SIGKILL of a primary until its replica has taken over.
//!
//! The simulated kubelets are paused during the failover, so the operator can only detect the crash
//! through its monitor connections, not from the Pod status.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use kube::ResourceExt;
use simulation::sim::run::script::{Action, TargetPod};
use testkit::valkey::binaries_by_version;
use valkey_cluster_operator::model::{NodeId, Version};
use valkey_cluster_operator::valkey::{ConnectOptions, Connector, FredConnector, Reply};

use crate::world::World;

/// The `step` metric label for a forced failover.
const FORCE_FAILOVER: &str = "Promote";
/// Keys in slot 3300, which belongs to shard 0.
const KEYS: [&str; 10] = ["{b}0", "{b}1", "{b}2", "{b}3", "{b}4", "{b}5", "{b}6", "{b}7", "{b}8", "{b}9"];
/// Index of the `ping-sent` column in `CLUSTER NODES`, which is nonzero while a ping is outstanding.
const PING_SENT_COLUMN: usize = 4;
/// Index of the `config-epoch` column in `CLUSTER NODES`.
const EPOCH_COLUMN: usize = 6;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn promotes_replica_immediately_after_crash() {
    let _serial = crate::SERIAL.lock().await;
    for version in binaries_by_version().into_keys() {
        let mut world = World::three_shards(version);
        let [first, second, third] = shards_with_keys(&mut world).await;
        assert!(forced_failover_steps(&world).is_empty(), "unexpected failover:\n{}", world.plan_log());

        let killed_at = Instant::now();
        kill(&mut world, &[&first.primary]);
        wait_until_primary(&world, &first.replica, Duration::from_secs(5)).await;
        let took = killed_at.elapsed();
        println!("Valkey {version}: promoted after {took:?}");
        assert!(
            took < Duration::from_secs(2),
            "took {took:?}, over ten times the usual time on a busy machine"
        );
        world.settle(killed_at).await;
        assert_eq!(world.steps_done(FORCE_FAILOVER), 1, "the operator should force one failover");
        assert!(has_all_keys(&first.replica).await, "the promoted replica should keep its keys");

        // With two of three primaries dead there is no quorum, so the operator needs proof that they
        // are dead.
        let killed_at = Instant::now();
        kill(&mut world, &[&second.primary, &third.primary]);
        wait_until_primary(&world, &second.replica, Duration::from_secs(5)).await;
        wait_until_primary(&world, &third.replica, Duration::from_secs(5)).await;
        println!("Valkey {version}: two of three primaries replaced after {:?}", killed_at.elapsed());
    }
}

/// Primaries do not vote for a replica that missed its dead primary's last config epoch. On Valkey 8.0.1 it
/// never learns that epoch, so the operator must promote it without votes. Since 8.1, a new epoch is
/// broadcast immediately, so the suspended replica receives it when it resumes.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn promotes_replica_without_votes() {
    let _serial = crate::SERIAL.lock().await;
    for version in binaries_by_version().into_keys() {
        let mut world = World::three_shards(version);
        // Raise the timeout so that the replica is not marked as failing while it is suspended.
        world
            .user
            .apply_spec_change(&Action::Config("cluster-node-timeout".into(), Some("10000".into())))
            .await;
        let [Shard { primary, replica }, voters @ ..] = shards_with_keys(&mut world).await;
        world.machines.signal_server(&replica.uid, "STOP");
        // Wait for an unanswered ping. The primary then sends the replica no further pings, which would
        // carry the new epoch.
        wait_until("the replica is pinged", async || {
            primary.column_of(&replica, PING_SENT_COLUMN).await != "0"
        })
        .await;
        primary.call(&["CLUSTER", "BUMPEPOCH"]).await;
        let epoch = primary.column_of(&primary, EPOCH_COLUMN).await;
        for voter in voters.map(|shard| shard.primary) {
            // `MEET` delivers the epoch immediately. Gossip can take half the node timeout, by which
            // time the replica would be pinged again and learn the epoch too.
            let (ip, port) = (voter.addr.ip().to_string(), voter.addr.port().to_string());
            primary.call(&["CLUSTER", "MEET", &ip, &port]).await;
            wait_until("the voters know the epoch", async || {
                voter.column_of(&primary, EPOCH_COLUMN).await == epoch
            })
            .await;
        }
        let killed_at = Instant::now();
        kill(&mut world, &[&primary]);
        world.machines.signal_server(&replica.uid, "CONT");

        wait_until_primary(&world, &replica, Duration::from_secs(30)).await;
        println!("Valkey {version}: promoted after {:?}", killed_at.elapsed());
        world.settle(killed_at).await;
        assert_eq!(world.steps_done(FORCE_FAILOVER), 1, "{}", world.plan_log());
        let without_votes = forced_failover_steps(&world).pop().unwrap().contains("WithoutVotes(Refused)");
        assert_eq!(without_votes, version < "8.1.0".parse::<Version>().unwrap(), "{}", world.plan_log());
    }
}

/// A shard, with the roles before any failover.
struct Shard {
    primary: Node,
    replica: Node,
}

/// The node in a Pod.
struct Node {
    uid: String,
    id: NodeId,
    addr: SocketAddr,
}

impl Node {
    async fn find(world: &mut World, target_pod: TargetPod) -> Self {
        let uid = world.find(&target_pod).await.unwrap().uid().unwrap();
        let (_, addr) = world.machines.running().into_iter().find(|(running, _)| *running == uid).unwrap();
        Self { id: world.nodes().await[&uid].id.clone(), uid, addr }
    }

    async fn call(&self, argv: &[&str]) -> Reply {
        let connection = FredConnector.connect(self.addr, &ConnectOptions::default()).await.unwrap();
        connection.call(argv).await.unwrap()
    }

    /// Returns a column from `other`'s line in this node's `CLUSTER NODES` output.
    async fn column_of(&self, other: &Self, column: usize) -> String {
        let list = self.call(&["CLUSTER", "NODES"]).await;
        let line = list.text().unwrap().lines().find(|line| line.starts_with(other.id.as_str()));
        line.unwrap().split(' ').nth(column).unwrap().to_owned()
    }
}

/// Waits until the cluster is formed, and writes [`KEYS`] to both members of the first shard.
async fn shards_with_keys(world: &mut World) -> [Shard; 3] {
    world.settle(Instant::now()).await;
    let shards = [find_shard(world, 0).await, find_shard(world, 1).await, find_shard(world, 2).await];
    let Shard { primary, replica } = &shards[0];
    for key in KEYS {
        primary.call(&["SET", key, "x"]).await;
    }
    wait_until("the replica has the keys", async || has_all_keys(replica).await).await;
    shards
}

async fn find_shard(world: &mut World, shard: u16) -> Shard {
    Shard {
        primary: Node::find(world, TargetPod::Primary(shard)).await,
        replica: Node::find(world, TargetPod::Replica(shard)).await,
    }
}

async fn has_all_keys(node: &Node) -> bool {
    let count = node.call(&["CLUSTER", "COUNTKEYSINSLOT", "3300"]).await.int().unwrap();
    usize::try_from(count) == Ok(KEYS.len())
}

fn kill(world: &mut World, nodes: &[&Node]) {
    world.machines.kill(&nodes.iter().map(|node| node.uid.clone()).collect::<BTreeSet<_>>());
}

/// Returns the forced failover steps from all plans so far.
fn forced_failover_steps(world: &World) -> Vec<String> {
    let plans = world.plans().join("\n");
    plans.lines().filter(|line| line.starts_with("promote ")).map(str::to_owned).collect()
}

async fn wait_until_primary(world: &World, node: &Node, limit: Duration) {
    let began = Instant::now();
    // Column 2 holds the flags.
    while !node.column_of(node, 2).await.contains("master") {
        assert!(
            began.elapsed() < limit,
            "the replica was not promoted within {limit:?}:\n{}",
            world.plan_log()
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(!world.nodes().await[&node.uid].slots().is_empty(), "the new primary owns no slot");
}

async fn wait_until(what: &str, condition: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < Duration::from_secs(20), "timed out after 20 s waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
