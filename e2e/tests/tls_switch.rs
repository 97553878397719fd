//! Switches a live cluster from plaintext to TLS and back, on real servers of every version. Checks
//! that there is no failover or full sync, that an operator crash halfway through is harmless, and that
//! no plaintext connection survives.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

mod common;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use certificates::{Ca, request};
use ledger::resp::{Access as Client, Connection};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use valkey_cluster_operator::model::TlsMode;
use valkey_cluster_operator::model::tls_mode::CLIENT_PORT;
use valkey_cluster_operator::valkey::protocol::{NodeLine, parse_cluster_nodes};
use valkey_cluster_operator::valkey::{
    ConnectOptions, Connection as Node, Connector, FredConnector, Tls, TransportExceptions, commands,
};

use common::processes::Processes;
use common::{THREE_SHARDS, all_versions, run_alone, wait_until};

const PLAINTEXT_TIMEOUT: Duration = Duration::from_secs(2);
/// An upper bound on how long another operator takes to resume an interrupted switch.
const MAX_INTERRUPTION: Duration = Duration::from_secs(8);

async fn cluster_nodes(node: &dyn Node) -> Vec<NodeLine> {
    parse_cluster_nodes(node.call(&["CLUSTER", "NODES"]).await.unwrap().text().unwrap()).unwrap()
}

/// Writes a CA and a certificate to `dir`. Returns the matching server settings and operator TLS
/// configuration.
fn write_certificates(dir: &Path) -> (String, Tls) {
    let ca = Ca::new("ca").unwrap();
    let leaf = ca.issue(&request("valkey", &["valkey".to_owned()]).unwrap()).unwrap();
    let mut config_lines = "tls-auth-clients optional\ncluster-announce-bus-port 17000\n".to_owned();
    for (setting, file, text) in [
        ("tls-ca-cert-file", "ca.crt", &ca.pem),
        ("tls-cert-file", "tls.crt", &leaf.pem),
        ("tls-key-file", "tls.key", &leaf.key),
    ] {
        std::fs::write(dir.join(file), text).unwrap();
        let _ = writeln!(config_lines, "{setting} {}", dir.join(file).display());
    }
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let (authorities, leaves) = ([der(&ca.pem)], [der(&leaf.pem)]);
    let private_key = PrivateKeyDer::from_pem_slice(leaf.key.as_bytes()).unwrap();
    (config_lines, Tls::new(&authorities, &leaves, &["valkey".to_owned()], (&leaves, &private_key)).unwrap())
}

struct TestCluster {
    ips: Vec<IpAddr>,
    access: ConnectOptions,
}

impl TestCluster {
    fn address(&self, i: usize) -> SocketAddr {
        SocketAddr::new(self.ips[i], CLIENT_PORT)
    }

    /// Connects to a TLS-capable member the way the operator does, whichever transport it currently
    /// uses.
    async fn node(&self, i: usize) -> Box<dyn Node> {
        FredConnector.connect(self.address(i), &self.access).await.unwrap()
    }

    async fn switch(&self, indexes: &[usize], to: TlsMode) {
        let mut nodes = Vec::new();
        for i in indexes {
            nodes.push(self.node(*i).await);
        }
        for result in
            futures::future::join_all(nodes.iter().map(|node| commands::switch_tls_mode(node.as_ref(), to)))
                .await
        {
            result.unwrap();
        }
    }

    /// Returns each node's view of the slot owners and the total number of full syncs, for detecting
    /// failovers and full syncs.
    async fn owners_and_full_syncs(&self) -> (Vec<BTreeSet<String>>, usize) {
        let (mut owners, mut full_syncs) = (Vec::new(), 0);
        for i in 0..self.ips.len() {
            let node = self.node(i).await;
            let lines = cluster_nodes(node.as_ref()).await;
            let slot_owners = lines.iter().filter(|n| n.primary.is_none() && !n.slots.is_empty());
            owners.push(slot_owners.map(|n| n.id.to_string()).collect());
            let info = commands::info(node.as_ref(), &["stats"]).await.unwrap();
            full_syncs += info.number::<usize>("sync_full").unwrap();
        }
        (owners, full_syncs)
    }

    async fn state_is_ok(&self) -> bool {
        for i in 0..self.ips.len() {
            if !commands::cluster_info(self.node(i).await.as_ref()).await.unwrap().ok {
                return false;
            }
        }
        true
    }

    /// Whether all nodes are connected, all replication links are up, and every node reports
    /// `cluster_state:ok`.
    async fn is_healthy(&self) -> bool {
        for i in 0..self.ips.len() {
            let node = self.node(i).await;
            let lines = cluster_nodes(node.as_ref()).await;
            let info = node.call(&["INFO", "replication"]).await.unwrap();
            let is_link_up = !info.text().unwrap().contains("master_link_status:down");
            if !is_link_up || !lines.iter().all(|n| n.connected) {
                return false;
            }
        }
        self.state_is_ok().await
    }
}

async fn connect_plaintext(addr: SocketAddr) -> Option<Connection> {
    let mut connection = Connection::open(&Client::default(), addr, PLAINTEXT_TIMEOUT).await.ok()?;
    let reply = connection.call(&["PING"], PLAINTEXT_TIMEOUT).await.ok()?;
    reply.error().is_none().then_some(connection)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn switches_to_tls_and_back() {
    let _alone = run_alone().await;
    for root in all_versions() {
        let dir = std::env::temp_dir().join(format!("valkey-switch-{:016x}", rand::random::<u64>()));
        std::fs::create_dir(&dir).unwrap();
        let (lines, tls) = write_certificates(&dir);
        let servers = Processes::cluster(root, THREE_SHARDS, &lines).await;
        let ips: Vec<IpAddr> = servers.addrs().iter().map(SocketAddr::ip).collect();
        // The servers start on a test port. Switching to plaintext, which they already use, moves them to the
        // port used in Pods.
        for addr in servers.addrs() {
            let node = FredConnector.connect(addr, &ConnectOptions::default()).await.unwrap();
            commands::switch_tls_mode(node.as_ref(), TlsMode::Plain).await.unwrap();
        }
        let separate_port_first: BTreeMap<IpAddr, bool> = ips.iter().map(|ip| (*ip, true)).collect();
        let access = ConnectOptions {
            tls: Some(tls),
            exceptions: TransportExceptions { separate_port_first, ..TransportExceptions::default() },
            ..ConnectOptions::default()
        };
        let cluster = TestCluster { ips, access };
        let all_nodes: Vec<usize> = (0..cluster.ips.len()).collect();
        wait_until("the cluster to be healthy in plaintext", async || cluster.is_healthy().await).await;
        let before = cluster.owners_and_full_syncs().await;

        let mut client = connect_plaintext(cluster.address(0)).await.expect("plaintext should be accepted");
        // Switch only half of the nodes, as if the operator had crashed halfway through.
        cluster.switch(&all_nodes[..3], TlsMode::Tls).await;
        assert!(
            client.call(&["PING"], PLAINTEXT_TIMEOUT).await.is_err(),
            "{}: a plaintext client survived",
            root.version
        );
        let began = Instant::now();
        while began.elapsed() < MAX_INTERRUPTION {
            assert!(
                cluster.state_is_ok().await,
                "{}: a node reported the cluster down halfway through the switch",
                root.version
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        assert_eq!(
            cluster.owners_and_full_syncs().await.0,
            before.0,
            "{}: roles changed halfway through the switch",
            root.version
        );
        let began = Instant::now();
        cluster.switch(&all_nodes, TlsMode::Tls).await;
        wait_until("the cluster to be healthy with TLS", async || cluster.is_healthy().await).await;
        println!("Valkey {}: healthy with TLS after {:?}", root.version, began.elapsed());
        for i in &all_nodes {
            assert!(
                connect_plaintext(cluster.address(*i)).await.is_none(),
                "{}: plaintext is still accepted",
                root.version
            );
            let node = cluster.node(*i).await;
            wait_until("all nodes to announce the client port", async || {
                let lines = cluster_nodes(node.as_ref()).await;
                lines.iter().all(|line| line.port == CLIENT_PORT)
            })
            .await;
        }
        let after = cluster.owners_and_full_syncs().await;
        assert_eq!(after, before, "{}: unexpected failover or full sync", root.version);

        cluster.switch(&all_nodes, TlsMode::Plain).await;
        wait_until("the cluster to be healthy in plaintext again", async || cluster.is_healthy().await).await;
        assert!(
            connect_plaintext(cluster.address(0)).await.is_some(),
            "{}: plaintext should be accepted again",
            root.version
        );
        let after = cluster.owners_and_full_syncs().await;
        assert_eq!(after, before, "{}: unexpected failover or full sync", root.version);
        drop(servers);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
