//! Releases the writers of a real node while something else gets in the way.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use futures::future::BoxFuture;
use testkit::valkey::{Config, PORT, Server, Subnet, real_programs};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::*;
use crate::valkey::protocol::reply::Reply;
use crate::valkey::{CommandTimeouts, ConnectOptions, Connector, FredConnector, commands};

/// A pause that no test outlasts, in milliseconds.
const LONG_MS: u64 = 600_000;

/// A connection whose bursts reach the node late.
struct Late(Box<dyn Connection>);

impl Connection for Late {
    fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Result<Reply, ValkeyError>> {
        self.0.call(argv)
    }

    fn call_many_bytes<'a>(
        &'a self,
        commands: &'a [Vec<&'a [u8]>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>> {
        Box::pin(tokio::time::sleep(Duration::from_millis(100)).then(|()| self.0.call_many_bytes(commands)))
    }

    fn closed(&self) -> BoxFuture<'_, ValkeyError> {
        self.0.closed()
    }
}

/// Starts a standalone server, where `FAILOVER` pauses writes as a hand-over does in a cluster.
fn start(program: &str, subnet: &mut Subnet) -> Server {
    let config = Config::default().with_lines("cluster-enabled no");
    Server::start(Command::new(program), SocketAddr::new(subnet.next_ip(), PORT), &config)
}

async fn connect(server: &Server) -> Box<dyn Connection> {
    let long = Duration::from_secs(20);
    let limits = CommandTimeouts { connect: long, reply: long, long_reply: long };
    let access = ConnectOptions { limits, ..ConnectOptions::default() };
    FredConnector.connect(server.addr(), &access).await.unwrap()
}

async fn wait_for(node: &dyn Connection, field: &str, count: u64) {
    let seen = async {
        while commands::info(node, &["clients", "replication"]).await.unwrap().count(field) != count {}
    };
    tokio::time::timeout(Duration::from_secs(20), seen).await.expect(field);
}

/// Checks that a release executes the write that waits, and holds back the next one.
async fn assert_one_release(server: &Server, node: &dyn Connection, in_line: Box<dyn Connection>) {
    let in_line = InLine::new(in_line).await.unwrap();
    let mut writer = TcpStream::connect(server.addr()).await.unwrap();
    writer.write_all(b"INCR count\r\n").await.unwrap();
    wait_for(node, "blocked_clients", 1).await;
    in_line.release_writes(node, LONG_MS).await.unwrap();
    writer.write_all(b"INCR count\r\n").await.unwrap();
    wait_for(node, "blocked_clients", 1).await;
    assert_eq!(node.call(&["GET", "count"]).await.unwrap().text().unwrap(), "1");
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn a_release_waits_for_its_place_in_the_line_on_real_servers() {
    for program in real_programs() {
        let mut subnet = Subnet::claim(PORT);
        let server = start(&program, &mut subnet);
        let node = connect(&server).await;
        pause_writes(node.as_ref(), LONG_MS).await.unwrap();
        assert_one_release(&server, node.as_ref(), Box::new(Late(connect(&server).await))).await;
    }
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn a_release_ends_with_the_pause_of_a_hand_over_on_real_servers() {
    for program in real_programs() {
        let mut subnet = Subnet::claim(PORT);
        let server = start(&program, &mut subnet);
        let node = connect(&server).await;
        // This replica acknowledges nothing, so the failover times out.
        let mut replica = TcpStream::connect(server.addr()).await.unwrap();
        replica.write_all(b"PSYNC ? -1\r\n").await.unwrap();
        wait_for(node.as_ref(), "connected_slaves", 1).await;
        node.call(&["SET", "count", "0"]).await.unwrap().ok().unwrap();
        pause_writes(node.as_ref(), LONG_MS).await.unwrap();
        node.call(&["FAILOVER", "TIMEOUT", "1000"]).await.unwrap().ok().unwrap();
        assert_one_release(&server, node.as_ref(), connect(&server).await).await;
    }
}

#[tokio::test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn a_release_shortens_the_pause_of_a_node_that_refuses_writes_on_real_servers() {
    for program in real_programs() {
        let mut subnet = Subnet::claim(PORT);
        let server = start(&program, &mut subnet);
        let node = connect(&server).await;
        node.call(&["CONFIG", "SET", "min-replicas-to-write", "1"]).await.unwrap().ok().unwrap();
        pause_writes(node.as_ref(), LONG_MS).await.unwrap();
        let in_line = InLine::new(connect(&server).await).await.unwrap();
        in_line.release_writes(node.as_ref(), 100).await.unwrap();
        node.call(&["CONFIG", "SET", "min-replicas-to-write", "0"]).await.unwrap().ok().unwrap();
        node.call(&["SET", "count", "0"]).await.unwrap().ok().unwrap();
    }
}
