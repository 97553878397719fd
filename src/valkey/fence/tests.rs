//! Tests fences against real servers of each version. The operator only renews a fence while its permit (a callback)
//! returns `true`.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::join_all;
use testkit::valkey::{Config, PORT, Server, Subnet, server_binaries};
use tokio::time::sleep;
use valkey_cluster_core::protocol::resp::{Value, encode};
use valkey_cluster_socket::Socket;

use super::*;
use crate::model::fence::{Fence, TRIPS_AFTER_MS, WriteCondition};
use crate::resources::system_users::{OPERATOR_USER, user_permissions};
use crate::valkey::connection::ConnectOptions;
use crate::valkey::protocol::Info;
use crate::valkey::{Connection, Connector, FredConnector, commands};

/// `min-replicas-to-write` and `min-replicas-max-lag` while the fence has not tripped: writes need no replica.
const UNFENCED: WriteCondition = WriteCondition { replicas: 0, lag_s: 10 };

/// Long enough for an unrenewed fence to trip.
const PAST_TRIP_TIME: Duration = Duration::from_millis(TRIPS_AFTER_MS + 1000);

/// A real server, with a client for test commands and a connection for reading its state.
struct Node {
    server: Server,
    client: Socket,
    admin: Box<dyn Connection>,
}

impl Node {
    async fn start(program: &str, subnet: &mut Subnet) -> Self {
        let permissions = user_permissions(OPERATOR_USER).collect::<Vec<_>>().join(" ");
        let lines = format!("user {OPERATOR_USER} on >password {permissions}\ncluster-node-timeout 60000");
        let addr = SocketAddr::new(subnet.next_ip(), PORT);
        let server = Server::start(Command::new(program), addr, &Config::default().with_lines(&lines));
        let client = Socket::connect(addr, None, None, usize::MAX).await.unwrap();
        let admin = FredConnector.connect(addr, &ConnectOptions::default()).await.unwrap();
        Self { server, client, admin }
    }

    async fn info(&self) -> Info {
        commands::info(self.admin.as_ref(), &["replication", "commandstats"]).await.unwrap()
    }

    async fn has_tripped(&self) -> bool {
        let settings = commands::config_get(self.admin.as_ref(), &["min-replicas-*"]).await.unwrap();
        WriteCondition::in_settings(&settings) != Some(UNFENCED)
    }

    /// Runs a command as an application would. The error is the server's error reply.
    async fn call(&mut self, command: &[&str]) -> Result<(), String> {
        self.client.send(&encode([command])).await.unwrap();
        match self.client.next_value().await.unwrap().unwrap() {
            Value::Error(message) => Err(message),
            _ => Ok(()),
        }
    }

    async fn write(&mut self) -> Result<(), String> {
        self.call(&["SET", "key", "value"]).await
    }

    /// Arms a fence and waits until the node has received it.
    async fn arm(&self, fence: Fence, permit: RenewalPermit) -> Fences {
        // Simulate a rotation in which the node only accepts the previous password.
        let access = ConnectOptions {
            username: Some(OPERATOR_USER.to_owned()),
            password: Some("next".to_owned()),
            former: Some("password".to_owned()),
            ..ConnectOptions::default()
        };
        let mut fences = Fences::default();
        fences.update([(pod(), Some(Renewal { addr: self.server.addr(), access, fence, permit }))].into());
        // Every renewal includes a `CLIENT KILL`, which shows up in the command statistics.
        wait_until("the fence is armed", async || self.info().await.get("cmdstat_client|kill").is_some())
            .await;
        fences
    }
}

fn pod() -> PodUid {
    PodUid::new("pod")
}

/// Returns a fence that requires one replica once it has tripped, and does not reset by itself.
fn fence() -> Fence {
    Fence { untripped: UNFENCED, tripped: UNFENCED.tripped(1), expires_after_ms: None, replicated_slot: None }
}

fn always_permitted() -> RenewalPermit {
    Arc::new(|| true)
}

async fn wait_until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < Duration::from_mins(1), "timed out waiting until {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Runs a test against a primary and its replica, on all versions concurrently.
async fn on_each_version(test: impl AsyncFn(Node, Node)) {
    let run = async |program: String| {
        let subnet = &mut Subnet::claim(PORT);
        let (mut primary, mut replica) =
            (Node::start(&program, subnet).await, Node::start(&program, subnet).await);
        primary.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).await.unwrap();
        let (ip, id) = (primary.server.addr().ip(), commands::my_id(primary.admin.as_ref()).await.unwrap());
        replica.call(&["CLUSTER", "MEET", &ip.to_string(), &PORT.to_string()]).await.unwrap();
        wait_until("the replica knows the primary", async || {
            replica.call(&["CLUSTER", "REPLICATE", id.as_str()]).await.is_ok()
        })
        .await;
        let is_online =
            async || primary.info().await.get("slave0").is_some_and(|line| line.contains("online"));
        wait_until("the replica is online", is_online).await;
        wait_until("the primary accepts writes", async || primary.write().await.is_ok()).await;
        test(primary, replica).await;
    };
    join_all(server_binaries().into_iter().map(run)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn stall_and_operator_exit_never_trip_fence() {
    on_each_version(async |mut primary, mut replica| {
        let fences = primary.arm(fence(), always_permitted()).await;
        replica.server.kill();
        primary.server.signal("STOP");
        sleep(PAST_TRIP_TIME).await;
        primary.server.signal("CONT");
        sleep(PAST_TRIP_TIME).await;
        drop(fences);
        sleep(PAST_TRIP_TIME).await;
        assert!(!primary.has_tripped().await);
        assert_eq!(primary.write().await, Ok(()));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn tripped_fence_requires_responsive_replica() {
    on_each_version(async |mut primary, replica| {
        let holds_lease = Arc::new(AtomicBool::new(true));
        let permit = Arc::clone(&holds_lease);
        let _fences = primary.arm(fence(), Arc::new(move || permit.load(Ordering::Relaxed))).await;
        holds_lease.store(false, Ordering::Relaxed);
        wait_until("the fence has tripped", async || primary.has_tripped().await).await;
        assert_eq!(primary.write().await, Ok(()));

        replica.server.signal("STOP");
        wait_until("writes fail", async || {
            primary.write().await.is_err_and(|why| why.contains("NOREPLICAS"))
        })
        .await;
        primary.call(&["GET", "key"]).await.unwrap();
        replica.server.signal("CONT");
        wait_until("writes resume", async || primary.write().await.is_ok()).await;

        holds_lease.store(true, Ordering::Relaxed);
        wait_until("a late renewal resets the fence", async || !primary.has_tripped().await).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn expiring_fence_resets_itself() {
    on_each_version(async |primary, _replica| {
        let mut fences =
            primary.arm(Fence { expires_after_ms: Some(2000), ..fence() }, always_permitted()).await;
        fences.update([(pod(), None)].into());
        // Tripping and resetting each run one `CONFIG SET`.
        let has_tripped_and_reset = async || {
            primary.info().await.get("cmdstat_config|set").is_some_and(|s| s.starts_with("calls=2,"))
        };
        wait_until("the fence has tripped and reset", has_tripped_and_reset).await;
        assert!(!primary.has_tripped().await);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn fenced_replica_rejects_writes_after_promotion() {
    on_each_version(async |primary, mut replica| {
        let serves_reads =
            async || replica.call(&["READONLY"]).await.and(replica.call(&["GET", "key"]).await).is_ok();
        wait_until("the replica serves reads", serves_reads).await;
        let mut fences = replica.arm(Fence { replicated_slot: Some(7), ..fence() }, always_permitted()).await;
        sleep(PAST_TRIP_TIME).await;
        assert!(!replica.has_tripped().await);

        fences.update([(pod(), None)].into());
        wait_until("the fence has tripped", async || replica.has_tripped().await).await;
        primary.server.signal("STOP");
        replica.call(&["CLUSTER", "FAILOVER", "TAKEOVER"]).await.unwrap();
        wait_until("writes fail", async || {
            replica.write().await.is_err_and(|why| why.contains("NOREPLICAS"))
        })
        .await;
    })
    .await;
}
