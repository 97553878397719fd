//! Tests observing real nodes that are busy or use IPv6.
//!
//! Ignored by default. Run them with:
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --lib -- --ignored on_real_servers`.

use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::process::Command;
use std::time::{Duration, Instant};

use testkit::valkey::{Config, PORT, Server, Subnet, server_binaries};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;

use super::*;
use crate::resources::Credentials;
use crate::resources::system_users::OPERATOR_USER;
use crate::valkey::testing::{REAL_PORTS, start_server};
use crate::valkey::{FredConnector, commands};

/// Enough keys that a replica takes a few seconds to load them.
const KEY_COUNT: usize = 20_000;
/// Arguments that make a node load slowly while staying responsive.
const SLOW_LOADING_ARGS: [&str; 4] =
    ["--key-load-delay", "100", "--loading-process-events-interval-bytes", "1024"];

fn credentials() -> Credentials {
    Credentials::new("operator00000000", "replication00000", "exporter00000000")
}

async fn observe_server(server: &Server) -> Observed<NodeReport> {
    let (username, password) = (Some(OPERATOR_USER.to_owned()), Some(credentials().operator));
    let access = ConnectOptions { username, password, ..ConnectOptions::default() };
    let probe = Probe { uid: PodUid::new("u"), addr: server.addr(), silent: false };
    let mut reports = observe_nodes(&[probe], &[], &access, &FredConnector, &ProbeLimits::default()).await;
    reports.remove(&PodUid::new("u")).unwrap()
}

/// Polls the node until its report satisfies `condition`. Panics on any failure other than a timeout or a
/// refused connection.
async fn wait_until(server: &Server, what: &str, condition: impl Fn(&NodeReport) -> bool) -> NodeReport {
    let start_time = Instant::now();
    loop {
        match observe_server(server).await {
            Observed::Reported(report) if condition(&report) => return report,
            Observed::Reported(_) | Observed::Unreachable(ProbeFailure::Timeout | ProbeFailure::Refused) => {}
            other => panic!("{what}: {other:?}"),
        }
        assert!(start_time.elapsed() < Duration::from_secs(20), "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn client(server: &Server) -> Box<dyn Connection> {
    FredConnector.connect(server.addr(), &ConnectOptions::default()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn observes_dumping_and_loading_nodes_on_real_servers() {
    for program in server_binaries() {
        let mut subnet = Subnet::claim(PORT);
        let socket_args = ["--unixsocket", "socket", "--repl-diskless-sync-delay", "60"];
        let dumping_server = start_server(&program, &mut subnet, &credentials(), &socket_args);
        wait_until(&dumping_server, "the server starts", |_| true).await;
        // Request a dump over the Unix socket, as `valkey-cli -s SOCKET --rdb FILE` does. The server lists this
        // client as a replica, but the report must not count it as an online one.
        let mut dump_client = UnixStream::connect(dumping_server.dir().join("socket")).await.unwrap();
        dump_client.write_all(b"SYNC\r\n").await.unwrap();
        let admin = client(&dumping_server).await;
        let start_time = Instant::now();
        while !admin.call(&["INFO", "replication"]).await.unwrap().text().unwrap().contains("slave0:") {
            assert!(start_time.elapsed() < Duration::from_secs(5), "the client is not listed");
        }
        assert!(
            wait_until(&dumping_server, "the server responds", |_| true).await.online_replicas.is_empty()
        );

        let primary = start_server(&program, &mut subnet, &credentials(), &[]);
        let replica = start_server(&program, &mut subnet, &credentials(), &SLOW_LOADING_ARGS);
        let id = wait_until(&primary, "the primary starts", |_| true).await.id;
        wait_until(&replica, "the replica starts", |_| true).await;
        let (primary_client, replica_client) = (client(&primary).await, client(&replica).await);
        primary_client.call(&["ACL", "SETUSER", REPLICATION_USER, "on"]).await.unwrap();
        primary_client.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).await.unwrap().ok().unwrap();
        wait_until(&primary, "the cluster state is ok", |n| n.state_ok).await;
        let names: Vec<String> = (0..KEY_COUNT).map(|n| format!("k{n}")).collect();
        let pipeline: Vec<Vec<&str>> =
            names.iter().map(|n| vec!["SET", n, "a value of some length"]).collect();
        // Send the keys in batches, because the reply timeout applies to a whole pipeline.
        for batch in pipeline.chunks(500) {
            assert!(primary_client.call_many(batch).await.iter().all(Result::is_ok));
        }
        let (ip, bus) = (primary.ip.to_string(), REAL_PORTS.bus.to_string());
        let port = REAL_PORTS.client.to_string();
        replica_client.call(&["CLUSTER", "MEET", &ip, &port, &bus]).await.unwrap().ok().unwrap();
        wait_until(&replica, "the replica knows the primary", |n| n.peers.contains_key(&id)).await;
        replica_client.call(&["CLUSTER", "REPLICATE", id.as_str()]).await.unwrap().ok().unwrap();
        wait_until(&replica, "the replica reports loading", |n| n.loading).await;
    }
}

/// Starts a server on the IPv6 loopback address. Returns the server and its cluster bus port.
fn start_on_ipv6(program: &str) -> (Server, u16) {
    let sockets = [(); 2].map(|()| TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).unwrap());
    let [client, bus] = sockets.map(|socket| socket.local_addr().unwrap().port());
    let settings = ["--cluster-port", &bus.to_string()];
    let addr = SocketAddr::from((Ipv6Addr::LOCALHOST, client));
    let config = Config::system_users(&credentials()).with_arguments(&settings);
    (Server::start(Command::new(program), addr, &config), bus)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn replicates_over_ipv6_on_real_servers() {
    for program in server_binaries() {
        let ((primary, bus), (replica, _)) = (start_on_ipv6(&program), start_on_ipv6(&program));
        let id = wait_until(&primary, "the primary starts", |_| true).await.id;
        let replica_id = wait_until(&replica, "the replica starts", |_| true).await.id;
        let (primary_client, replica_client) = (client(&primary).await, client(&replica).await);
        primary_client.call(&["ACL", "SETUSER", REPLICATION_USER, "on"]).await.unwrap();
        primary_client.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).await.unwrap().ok().unwrap();
        let (ip, port, bus) = (primary.ip.to_string(), primary.addr().port().to_string(), bus.to_string());
        replica_client.call(&["CLUSTER", "MEET", &ip, &port, &bus]).await.unwrap().ok().unwrap();
        let replica_report =
            wait_until(&replica, "the replica knows the primary", |n| n.peers.contains_key(&id)).await;
        assert_eq!(replica_report.peers.get(&id).unwrap().ip, Some(primary.ip));
        commands::cluster_replicate(replica_client.as_ref(), &id).await.unwrap();
        let in_sync = |n: &NodeReport| matches!(n.role, Role::Replica { link, .. } if link.in_sync());
        wait_until(&replica, "the replica is in sync", in_sync).await;
        let lists_replica =
            |n: &NodeReport| n.peers.get(&replica_id).is_some_and(|p| p.replica_of.as_ref() == Some(&id));
        let synced = wait_until(&primary, "the primary lists the replica", |n| {
            lists_replica(n) && !n.online_replicas.is_empty()
        });
        assert_eq!(synced.await.online_replicas, [replica.ip].into());
        let info = replica_client.call(&["INFO", "replication"]).await.unwrap();
        let replication = Info::parse(info.text().unwrap()).unwrap().replication().unwrap();
        assert!(
            matches!(&replication, Replication::Replica { host, .. } if host.parse() == Ok(primary.ip)),
            "{replication:?}"
        );
    }
}
