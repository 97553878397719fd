//! Rolls back a partly migrated slot on real servers, while clients use its keys. Servers 0 and 1 start as the source
//! and target primaries, and 2 and 3 as their replicas.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures::future::join_all;
use testkit::valkey::server_binaries;

use crate::execute::valkey::tests::TestCluster;
use crate::model::{NodeReport, NodeStep, Outcome};
use crate::valkey::commands::{self, SlotState};
use crate::valkey::{ConnectOptions, Connection, Connector, FredConnector, Reply, ValkeyError};

/// The slot of the hash tag `{b}`.
const SLOT: u16 = 3300;
/// The number of keys that are on the target: enough for the rollback to read them over several connections,
/// and more than 1 MiB.
const MOVED_KEYS: u64 = 8000;

/// Client connections to the source and target primaries.
struct Client([Box<dyn Connection>; 2]);

impl Client {
    async fn connect(env: &TestCluster) -> Self {
        let access = ConnectOptions::default();
        let connect = async |i: usize| FredConnector.connect(env.servers[i].addr(), &access).await.unwrap();
        Self([connect(0).await, connect(1).await])
    }

    /// Sends a command to the source, and follows an `ASK` redirect to the target.
    async fn try_call(&self, command: &[&str]) -> Result<Reply, ValkeyError> {
        match self.0[0].call(command).await {
            Err(ValkeyError::Server(text)) if text.starts_with("ASK ") => {
                self.0[1].call_many(&[vec!["ASKING"], command.to_vec()]).await.pop().unwrap()
            }
            reply => reply,
        }
    }

    async fn call(&self, command: &[&str]) -> Reply {
        self.try_call(command).await.unwrap()
    }

    /// Retries a rejected command. Reconnects after `CLUSTERDOWN`, because the client library closes
    /// the connection.
    async fn call_with_retry(&mut self, env: &TestCluster, command: &[&str]) -> Reply {
        loop {
            match self.try_call(command).await {
                Err(ValkeyError::Server(text)) if text.starts_with("MOVED") => {}
                Err(error) if error.is_connection_error() || error.to_string().contains("CLUSTERDOWN") => {
                    *self = Self::connect(env).await;
                }
                reply => return reply.unwrap(),
            }
        }
    }
}

/// Opens the slot with one key on the source and many 201-byte keys on the target.
async fn start_half_migrated_cluster(program: &str) -> (TestCluster, Client) {
    let (env, _) = TestCluster::formed(program, &[]).await;
    let client = Client::connect(&env).await;
    client.call(&["SET", "{b}stays", "x"]).await;
    commands::set_slots(client.0[1].as_ref(), &[SLOT], SlotState::Importing(&env.ids[0])).await.unwrap();
    commands::set_slots(client.0[0].as_ref(), &[SLOT], SlotState::Migrating(&env.ids[1])).await.unwrap();
    let keys: Vec<String> = (0..MOVED_KEYS).map(|key| format!("{{b}}{key}")).collect();
    for chunk in keys.chunks(1000) {
        let writes = chunk.iter().flat_map(|key| [vec!["ASKING"], vec!["SETRANGE", key, "200", "x"]]);
        client.0[1].call_many(&writes.collect::<Vec<_>>()).await.pop().unwrap().unwrap();
    }
    (env, client)
}

/// Builds the step that moves the slot's keys from server 1 back to server 0.
fn roll_back(env: &TestCluster, max_bytes: u64) -> NodeStep {
    NodeStep::RollBackSlots {
        on: env.target(0),
        to: env.target(1),
        slots: [SLOT].into_iter().collect(),
        max_bytes,
    }
}

/// Increments a counter, creates keys and reads keys until `stop` is set. Returns the number of
/// rounds.
async fn run_workload(env: &TestCluster, client_id: usize, stop: &AtomicBool) -> u64 {
    let (mut client, mut rounds) = (Client::connect(env).await, 0);
    while !stop.load(Relaxed) {
        rounds += 1;
        assert_eq!(
            client.call_with_retry(env, &["INCR", &format!("{{b}}count{client_id}")]).await.int().unwrap(),
            rounds
        );
        client.call_with_retry(env, &["SET", &format!("{{b}}new{client_id}-{rounds}"), "x"]).await;
        assert_eq!(
            client.call_with_retry(env, &["STRLEN", &format!("{{b}}{}", rounds % 3000)]).await.int().unwrap(),
            201
        );
    }
    rounds.unsigned_abs()
}

/// Rolls the slot back. The rollback aborts if a key changes while it is being read, which can happen on a busy
/// machine. The test then repeats the step, as the planner would, and the second attempt must succeed.
async fn roll_back_under_load(env: &TestCluster) {
    let step = roll_back(env, 64 << 20);
    match env.executor.run(&step).await {
        Outcome::Failed(why) if why.message.contains("changed while being read") => env.run_ok(step).await,
        outcome => assert_eq!(outcome, Outcome::Done),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn rolls_back_busy_slot_on_real_servers() {
    for program in server_binaries() {
        let (env, client) = start_half_migrated_cluster(&program).await;
        client.call(&["SET", "{b}expires", "x", "PXAT", "99999999999999"]).await;
        // An interrupted `MIGRATE` leaves a key on both nodes.
        client.0[1].call_many(&[vec!["ASKING"], vec!["SET", "{b}stays", "outdated"]]).await;
        let stop = AtomicBool::new(false);
        let operator = async {
            env.wait_until("clients write", |n| n[1].keys > MOVED_KEYS + 100).await;
            roll_back_under_load(&env).await;
            let keys_after_rollback =
                env.wait_until("the slot is closed", |n| n[0].open_slots.is_empty()).await[0].keys;
            env.wait_until("clients keep writing", |n| n[0].keys > keys_after_rollback + 100).await;
            stop.store(true, Relaxed);
        };
        let (rounds, ()) =
            tokio::join!(join_all((0..4).map(|client_id| run_workload(&env, client_id, &stop))), operator);
        // Add `{b}stays` and `{b}expires`, one counter per client, and one new key per round.
        let total_keys = MOVED_KEYS + 2 + 4 + rounds.iter().sum::<u64>();
        let nodes = env
            .wait_until("the replicas catch up", |n| {
                n.iter().map(|n| n.keys).eq([total_keys, 0, total_keys, 0])
            })
            .await;
        assert!(
            nodes[0].slots().contains(SLOT) && nodes.iter().all(|n| n.open_slots.is_empty() && n.state_ok)
        );
        assert_eq!(client.call(&["GET", "{b}stays"]).await.text().unwrap(), "x");
        assert_eq!(client.call(&["PEXPIRETIME", "{b}expires"]).await.int().unwrap(), 99_999_999_999_999);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn failed_rollback_keeps_keys_readable_on_real_servers() {
    for program in server_binaries() {
        let (env, client) = start_half_migrated_cluster(&program).await;
        let assert_fails = async |max_bytes, expected_message: &str| {
            let outcome = env.executor.run(&roll_back(&env, max_bytes)).await;
            assert!(
                matches!(&outcome, Outcome::Failed(why) if why.message.contains(expected_message)),
                "{outcome:?}"
            );
            env.wait_until("the slot is open", |n| n.iter().all(|n| !n.open_slots.is_empty())).await;
            assert_eq!(client.call(&["STRLEN", "{b}7"]).await.int().unwrap(), 201);
        };
        assert_fails(1 << 20, "stays open").await;
        client.0[0].call(&["CONFIG", "SET", "min-replicas-to-write", "2"]).await.unwrap();
        assert_fails(64 << 20, "NOREPLICAS").await;

        // Simulate an operator crash after the slot was closed on the target, with the source now out
        // of memory.
        commands::set_slots(client.0[1].as_ref(), &[SLOT], SlotState::Stable).await.unwrap();
        client.0[0].call(&["CONFIG", "SET", "min-replicas-to-write", "0", "maxmemory", "1mb"]).await.unwrap();
        env.run_ok(roll_back(&env, 64 << 20)).await;
        let nodes = env
            .wait_until("all keys are back", |n| {
                n.iter().map(|n| n.keys).eq([MOVED_KEYS + 1, 0, MOVED_KEYS + 1, 0])
            })
            .await;
        assert_eq!(nodes[0].memory.unwrap().limit, 1 << 20);
    }
}

/// Swaps the roles in a shard, and checks that the new primary has the slot open.
async fn hand_over(env: &TestCluster, primary: usize, replica: usize) {
    env.wait_until("the replicas catch up", |n| n[2].keys + n[3].keys == MOVED_KEYS + 1).await;
    env.run_ok(NodeStep::HandOver { on: env.target(replica), from: env.target(primary), detach: Vec::new() })
        .await;
    let lists_with_role = |n: &NodeReport, i: usize, as_replica: bool| {
        n.id == env.ids[i] || n.peers.get(&env.ids[i]).is_some_and(|p| p.replica_of.is_some() == as_replica)
    };
    let knows_roles =
        |n: &NodeReport| lists_with_role(n, primary, true) && lists_with_role(n, replica, false);
    env.wait_until("all nodes know the new roles", |n| n.iter().all(knows_roles)).await;
    let nodes =
        env.wait_until("the old primary is a replica", |n| n[replica].online_replicas.len() == 1).await;
    assert!(nodes[replica].open_slots.all().contains(SLOT));
}

/// Closes the slot on the target's replica but not on the target, as a source failover occasionally does.
/// `CLUSTER SETSLOT` runs on the replica first, and the primary discards it if the replica's acknowledgement
/// times out.
async fn close_slot_on_target_replica(env: &TestCluster, target: &dyn Connection) {
    let replica = FredConnector.connect(env.servers[3].addr(), &ConnectOptions::default()).await.unwrap();
    replica.call(&["CLIENT", "PAUSE", "60000", "WRITE"]).await.unwrap();
    target.call(&["CLUSTER", "SETSLOT", &SLOT.to_string(), "STABLE", "TIMEOUT", "1"]).await.unwrap_err();
    replica.call(&["CLIENT", "UNPAUSE"]).await.unwrap();
    env.wait_until("the replica has closed the slot", |n| n[3].open_slots.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn fails_over_with_open_slot_on_real_servers() {
    for program in server_binaries() {
        let (env, client) = start_half_migrated_cluster(&program).await;
        hand_over(&env, 0, 2).await;
        close_slot_on_target_replica(&env, client.0[1].as_ref()).await;

        // The operator keeps resuming the migration. That repairs the replica even if no key can move.
        client.0[1].call(&["CONFIG", "SET", "min-replicas-to-write", "2"]).await.unwrap();
        let resume = NodeStep::MigrateSlotsByKey {
            on: env.target(2),
            to: env.target(1),
            slots: [SLOT].into_iter().collect(),
        };
        let outcome = env.executor.run(&resume).await;
        assert!(
            matches!(&outcome, Outcome::Failed(why) if why.message.contains("NOREPLICAS")),
            "{outcome:?}"
        );
        hand_over(&env, 1, 3).await;

        let slots = [SLOT].into_iter().collect();
        env.run_ok(NodeStep::RollBackSlots {
            on: env.target(2),
            to: env.target(3),
            slots,
            max_bytes: 64 << 20,
        })
        .await;
        env.wait_until("all keys are back", |n| {
            n.iter().map(|n| n.keys).eq([MOVED_KEYS + 1, 0, MOVED_KEYS + 1, 0])
        })
        .await;
    }
}
