//! Tests releases (running a paused node's waiting writes and pausing it again) on a real node during
//! crashes, failovers and role changes.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use testkit::valkey::{Config, PORT, Server, Subnet, server_binaries};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;
use crate::resources::system_users::{OPERATOR_USER, user_permissions};
use crate::valkey::pause::pause_writes;
use crate::valkey::{CommandTimeouts, FredConnector};

/// A pause that no test outlasts, in milliseconds.
const LONG_PAUSE_MS: u64 = 600_000;

/// A standalone server, where `FAILOVER` pauses writes just as a planned failover does in a cluster.
struct Node {
    server: Server,
    admin: Box<dyn Connection>,
    _subnet: Subnet,
}

impl Node {
    async fn start(program: &str) -> Self {
        let permissions = user_permissions(OPERATOR_USER).collect::<Vec<_>>().join(" ");
        let lines = format!("cluster-enabled no\nuser {OPERATOR_USER} on >password {permissions}");
        let mut subnet = Subnet::claim(PORT);
        let addr = SocketAddr::new(subnet.next_ip(), PORT);
        let server = Server::start(Command::new(program), addr, &Config::default().with_lines(&lines));
        let access = ConnectOptions { username: None, password: None, ..operator_access() };
        Self { server, admin: FredConnector.connect(addr, &access).await.unwrap(), _subnet: subnet }
    }

    async fn call(&self, command: &[&str]) {
        self.admin.call(command).await.unwrap();
    }

    /// Waits until this `INFO` field equals `count`.
    async fn wait_for(&self, field: &str, count: u64) {
        let read = async || commands::info(self.admin.as_ref(), &["clients", "replication"]).await.unwrap();
        let poll_until_count = async { while read().await.count(field) != count {} };
        tokio::time::timeout(Duration::from_secs(20), poll_until_count).await.expect(field);
    }

    /// Resets the counter, pauses the node, and returns a client that is blocked on incrementing the
    /// counter.
    async fn paused_writer(&self) -> TcpStream {
        self.call(&["CLIENT", "UNPAUSE"]).await;
        self.call(&["SET", "count", "0"]).await;
        pause_writes(self.admin.as_ref(), LONG_PAUSE_MS).await.unwrap();
        let mut writer = TcpStream::connect(self.server.addr()).await.unwrap();
        self.increment(&mut writer).await;
        writer
    }

    /// Sends an increment, checks that the writer is paused, and returns the counter.
    async fn increment(&self, writer: &mut TcpStream) -> u64 {
        writer.write_all(b"INCR count\r\n").await.unwrap();
        self.wait_for("blocked_clients", 1).await;
        self.admin.call(&["GET", "count"]).await.unwrap().text().unwrap().parse().unwrap()
    }
}

fn operator_access() -> ConnectOptions {
    let timeout = Duration::from_secs(20);
    ConnectOptions {
        username: Some(OPERATOR_USER.to_owned()),
        password: Some("password".to_owned()),
        limits: CommandTimeouts { connect: timeout, reply: timeout, long_reply: timeout },
        ..ConnectOptions::default()
    }
}

/// The connections of a fork guard: one for control, and the two of its releaser.
struct Guard(Box<dyn Connection>, Releaser);

impl Guard {
    async fn connect(addr: SocketAddr) -> Self {
        let node = FredConnector.connect(addr, &operator_access()).await.unwrap();
        let releaser = Releaser::connect(node.as_ref(), &FredConnector, addr, &operator_access()).await;
        Self(node, releaser.unwrap())
    }

    async fn release(&mut self, pause_ms: u64) -> Result<(), ValkeyError> {
        self.1.release(self.0.as_ref(), pause_ms).await.map(drop)
    }
}

/// Proxies a guard's three connections until `segments_left` TCP segments have been sent to the server, then
/// closes them. The server is frozen for the last segment, so that it sees that segment and the three
/// closes at once.
async fn relay_until_killed(listener: TcpListener, server: &Server, segments_left: Arc<AtomicI64>) {
    let mut links = JoinSet::new();
    for _ in 0..3 {
        let (downstream, _) = listener.accept().await.unwrap();
        links.spawn(forward(
            downstream,
            TcpStream::connect(server.addr()).await.unwrap(),
            Arc::clone(&segments_left),
        ));
    }
    let (mut upstream, last_segment) = links.join_next().await.unwrap().unwrap();
    server.signal("STOP");
    upstream.write_all(&last_segment).await.unwrap();
    drop(upstream);
    links.shutdown().await;
    server.signal("CONT");
}

/// Proxies one connection until `segments_left` runs out. Returns the server-side socket and the final,
/// unsent segment.
async fn forward(
    mut downstream: TcpStream,
    mut upstream: TcpStream,
    segments_left: Arc<AtomicI64>,
) -> (TcpStream, Vec<u8>) {
    downstream.set_nodelay(true).and(upstream.set_nodelay(true)).unwrap();
    loop {
        let (mut request, mut reply) = (Vec::with_capacity(4096), Vec::with_capacity(4096));
        tokio::select! {
            _ = downstream.read_buf(&mut request) => {
                if segments_left.fetch_sub(1, Ordering::Relaxed) <= 1 {
                    return (upstream, request);
                }
                upstream.write_all(&request).await.unwrap();
            }
            _ = upstream.read_buf(&mut reply) => downstream.write_all(&reply).await.unwrap(),
        }
    }
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn interrupted_release_keeps_pause_on_real_servers() {
    for program in server_binaries() {
        let node = Node::start(&program).await;
        for last_segment in 1.. {
            let mut writer = node.paused_writer().await;
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let (addr, segments_left) = (listener.local_addr().unwrap(), Arc::new(AtomicI64::new(i64::MAX)));
            let release_until_killed = async {
                let mut guard = Guard::connect(addr).await;
                segments_left.store(last_segment, Ordering::Relaxed);
                let mut releases = 0;
                while guard.release(LONG_PAUSE_MS).await.is_ok() {
                    releases += 1;
                }
                releases
            };
            let relay = relay_until_killed(listener, &node.server, Arc::clone(&segments_left));
            let (releases, ()) = tokio::join!(release_until_killed, relay);
            node.wait_for("connected_clients", 2).await;
            assert!(node.increment(&mut writer).await <= 1, "{program}, segment {last_segment}");
            drop(writer);
            node.wait_for("connected_clients", 1).await;
            // The number of segments per release varies, so keep cutting the connections one segment later
            // until three releases complete.
            if releases >= 3 {
                break;
            }
        }
    }
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn releases_writes_with_old_acl_on_real_servers() {
    for program in server_binaries() {
        let node = Node::start(&program).await;
        node.call(&["ACL", "SETUSER", OPERATOR_USER, "-client|unblock"]).await;
        let mut writer = node.paused_writer().await;
        let mut guard = Guard::connect(node.server.addr()).await;
        for count in 1..=100 {
            guard.release(LONG_PAUSE_MS).await.unwrap();
            assert_eq!(node.increment(&mut writer).await, count, "{program}");
        }
    }
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn release_during_failover_keeps_pause_on_real_servers() {
    for program in server_binaries() {
        let node = Node::start(&program).await;
        // This replica acknowledges nothing, so the failover lasts until it is aborted.
        let mut replica = TcpStream::connect(node.server.addr()).await.unwrap();
        replica.write_all(b"PSYNC ? -1\r\n").await.unwrap();
        node.wait_for("connected_slaves", 1).await;
        let mut writer = node.paused_writer().await;
        let mut guard = Guard::connect(node.server.addr()).await;
        node.call(&["FAILOVER"]).await;
        guard.release(LONG_PAUSE_MS).await.unwrap();
        node.call(&["FAILOVER", "ABORT"]).await;
        assert_eq!(node.admin.call(&["GET", "count"]).await.unwrap().text(), Ok("0"), "{program}");
        guard.release(LONG_PAUSE_MS).await.unwrap();
        assert_eq!(node.increment(&mut writer).await, 1, "{program}");
    }
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn shortens_pause_despite_noreplicas_on_real_servers() {
    for program in server_binaries() {
        let node = Node::start(&program).await;
        node.call(&["CONFIG", "SET", "min-replicas-to-write", "1"]).await;
        pause_writes(node.admin.as_ref(), LONG_PAUSE_MS).await.unwrap();
        Guard::connect(node.server.addr()).await.release(100).await.unwrap();
        node.call(&["CONFIG", "SET", "min-replicas-to-write", "0"]).await;
        node.call(&["SET", "count", "0"]).await;
    }
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn release_succeeds_after_demotion_on_real_servers() {
    for program in server_binaries() {
        let (node, primary) = (Node::start(&program).await, Node::start(&program).await);
        let mut guard = Guard::connect(node.server.addr()).await;
        node.call(&["REPLICAOF", &primary.server.addr().ip().to_string(), &PORT.to_string()]).await;
        assert_eq!(guard.release(100).await, Ok(()), "{program}");
    }
}
