//! Enables and then disables TLS on a running cluster, while a client keeps writing and follows the switch. To
//! enable TLS, the operator first replaces every Pod with one that has certificates, and then switches all nodes
//! at once.
//!
//! No acknowledged write is lost, and shards stay fully replicated except while replicas reconnect.
//! Nodes that have switched and nodes that have not never block each other.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::select_ok;
use ledger::AddressMap;
use ledger::cluster_check::{Sampler, SamplerHandle};
use ledger::resp::{Access, Connection, Reply, SlotMap, key_slot, plain_or_tls_connector};
use serde_json::json;
use tokio::sync::watch;
use valkey_cluster_operator::resources::pod::CERTIFICATES;

use super::encryption::ensure_no_plaintext;
use crate::harness::certificates::Pki;
use crate::harness::context::TestContext;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::eventually;
use crate::scenarios::operator::secrets;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "turning TLS on and off under write load loses no writes and pauses clients only briefly",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(5);
/// The maximum write gap at the switch, for a client that immediately tries the other transport (TLS or
/// plain text). Nodes learn each other's new ports within about 1.5 s.
const MAX_SWITCH_GAP: Duration = Duration::from_secs(3);
/// The maximum time that a replica may be out of sync while it reconnects at the switch. It keeps its
/// data and needs only a partial sync.
const MAX_RECONNECT_TIME: Duration = Duration::from_millis(1500);
const SHARDS: u16 = 3;
/// The number of counter keys, which are spread over the slots.
const COUNTER_COUNT: u16 = 60;
/// Timeout for the handshake and for each reply.
const TIMEOUT: Duration = Duration::from_secs(1);

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("connects to nodes over TLS from outside Kubernetes")?;
    let namespace = context.namespace().await?;
    let plain = Cluster::existing(context.kubernetes(), &context.client, &namespace, "demo");
    let pki = Arc::new(Pki::new(&namespace, "demo")?);
    let mut secured = plain.clone();
    secured.pki = Some(Arc::clone(&pki));
    let spec = || json!({ "shards": SHARDS, "replicas": 1 });
    plain.change(spec()).await?;
    plain.ready(Instant::now(), LIMIT).await?;
    plain.wait_healthy(usize::from(SHARDS), 1, LIMIT).await?;
    let seeds: Vec<IpAddr> = plain.addresses().await?.into_values().map(|address| address.ip()).collect();
    let sampler = sampler(&plain, &secured).await?;
    let (stop, stopped) = watch::channel(seeds);
    let writer = Writer::new([plain.client_access(), secured.client_access()], stopped);
    let last_transport = writer.last_transport.subscribe();
    let client = tokio::spawn(writer.run());

    secured.change(spec()).await?;
    check_missing_certificate(&plain).await?;
    ensure!(pods_with_certificates(&plain).await? == 0, "Pods were replaced without a certificate");
    for (what, cluster, tls) in [("on", &secured, true), ("off", &plain, false)] {
        let began = Instant::now();
        if tls {
            pki.issue(&context.client, pki.first()).await?;
        } else {
            plain.change(spec()).await?;
        }
        wait_for_transport(context, (&stop, &sampler), cluster, tls).await?;
        context.say(format_args!("TLS {what}: {:.1} s", began.elapsed().as_secs_f64()));
        // Wait for the client to follow the switch. Otherwise TLS could be disabled again while it is
        // still waiting on a handshake.
        eventually("the client to write over the new transport", LIMIT, async || {
            ensure!(*last_transport.borrow() == usize::from(tls), "the last write used the old transport");
            Ok(())
        })
        .await?;
        if tls {
            ensure_no_plaintext(context, cluster).await?;
        }
    }
    drop(stop);
    let (stats, history) = (client.await??, sampler.stop().await?);
    context.say(format_args!(
        "{} writes acknowledged, {} lost; at the two switches the client waited {:?}, otherwise {:?} at most",
        stats.acked, stats.lost, stats.switch_gaps, stats.longest
    ));
    ensure!(stats.lost == 0, "{} acknowledged writes are lost", stats.lost);
    ensure!(
        stats.switch_gaps.len() == 2,
        "the client should switch transport twice, but did so {} times",
        stats.switch_gaps.len()
    );
    let longest = stats.switch_gaps.iter().max().copied().unwrap_or_default();
    ensure!(longest < context.bound(MAX_SWITCH_GAP), "a client had to wait for {longest:?}");
    let degraded = history.longest_below_copies(2).into_values().max().unwrap_or_default();
    context
        .say(format_args!("a shard had fewer than 2 copies in sync for {} ms at most", degraded.as_millis()));
    ensure!(
        degraded < context.bound(MAX_RECONNECT_TIME),
        "a shard had fewer than 2 copies in sync for {degraded:?}"
    );
    secrets::check_no_secret_leaks(context, &plain, &pki.keys()?).await
}

/// Starts a background task that keeps sampling how many copies each shard has. It connects over plain text or
/// TLS, whichever each node currently accepts.
async fn sampler(plain: &Cluster, secured: &Cluster) -> Result<SamplerHandle> {
    let access = plain.access().await?;
    let connector = plain_or_tls_connector(access.connector.clone(), secured.client_access().connector);
    let nodes = plain.addresses().await?.into_values().collect();
    let routes = plain.routes().await?;
    // Always use the client port. During the switch, a node briefly announces a port for the other transport.
    let address_map: AddressMap =
        Arc::new(move |endpoint| Some(SocketAddr::new(routes.pod_behind(&endpoint.host)?, CLIENT_PORT)));
    Ok(Sampler::start(Access { connector, ..access }, nodes, Some(address_map), Sampler::INTERVAL))
}

/// Checks that a missing certificate leaves the cluster as it is, and that the status asks for it.
async fn check_missing_certificate(cluster: &Cluster) -> Result<()> {
    let is_reported = |cr: &valkey_cluster_operator::api::ValkeyCluster| {
        let conditions = cr.status.iter().flat_map(|s| &s.conditions);
        conditions.into_iter().any(|c| {
            c.reason == "CertificateRefused" && c.message.contains("the cluster keeps running without TLS")
        })
    };
    cluster.wait_for_status("the status to ask for the certificate", LIMIT, is_reported).await.map(drop)
}

/// Returns the number of Pods with certificates.
async fn pods_with_certificates(cluster: &Cluster) -> Result<usize> {
    let pods = cluster.pods().await?;
    let has_certificates = |p: &&k8s_openapi::api::core::v1::Pod| {
        p.spec.iter().flat_map(|s| s.volumes.iter().flatten()).any(|v| v.name == CERTIFICATES)
    };
    Ok(pods.values().filter(has_certificates).count())
}

/// Waits until all Pods match the `expects_tls` setting, the cluster is fully replicated, and no operation is in
/// progress. While Pods are replaced, passes their addresses to the writer (through `seeds`) and to `sampler`.
async fn wait_for_transport(
    context: &TestContext,
    (seeds, sampler): (&watch::Sender<Vec<IpAddr>>, &SamplerHandle),
    cluster: &Cluster,
    expects_tls: bool,
) -> Result<()> {
    let expected_pods = usize::from(SHARDS) * 2;
    eventually("all Pods to match the TLS setting", LIMIT, async || {
        let nodes: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
        seeds.send_replace(nodes.iter().map(SocketAddr::ip).collect());
        sampler.set_nodes(nodes);
        let (with_certificates, pods) = (pods_with_certificates(cluster).await?, cluster.pods().await?.len());
        ensure!(
            pods == expected_pods && with_certificates == if expects_tls { expected_pods } else { 0 },
            "{with_certificates} of {pods} Pods have certificates"
        );
        Ok(())
    })
    .await?;
    cluster.wait_healthy(usize::from(SHARDS), 1, LIMIT).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    let is_idle = |cr: &valkey_cluster_operator::api::ValkeyCluster| {
        cr.status.as_ref().is_some_and(|s| s.operation.is_none())
    };
    cluster.wait_for_status("the operation to finish", LIMIT, is_idle).await?;
    context.say(format_args!(
        "{expected_pods} Pods, {} with certificates",
        pods_with_certificates(cluster).await?
    ));
    Ok(())
}

/// The writer's statistics.
struct WriteStats {
    acked: u64,
    lost: u64,
    /// The write gap at each transport switch.
    switch_gaps: Vec<Duration>,
    /// The longest write gap at any other time.
    longest: Duration,
}

/// A client that writes counters one after another, and tries the other transport when the current
/// one is refused.
struct Writer {
    /// The connection settings for plain text and for TLS, in that order.
    transports: [Access; 2],
    /// The index in `transports` to use for new connections.
    transport: usize,
    /// The index in `transports` that the last acknowledged write used.
    last_transport: watch::Sender<usize>,
    /// The current Pod IPs, to fetch the slot map from. Closing the channel stops the writer.
    seeds: watch::Receiver<Vec<IpAddr>>,
    map: Option<SlotMap>,
    /// The open connections, by node address.
    open: BTreeMap<SocketAddr, Connection>,
    /// The last acknowledged value of each counter, by key.
    acked: BTreeMap<String, u64>,
    stats: WriteStats,
}

impl Writer {
    fn new(transports: [Access; 2], seeds: watch::Receiver<Vec<IpAddr>>) -> Self {
        let stats = WriteStats { acked: 0, lost: 0, switch_gaps: Vec::new(), longest: Duration::ZERO };
        let keys = (0..COUNTER_COUNT).map(|i| (format!("counter:{i}"), 0)).collect();
        let last_transport = watch::Sender::new(0);
        Self {
            transports,
            transport: 0,
            last_transport,
            seeds,
            map: None,
            open: BTreeMap::new(),
            acked: keys,
            stats,
        }
    }

    /// Writes until the `seeds` channel closes, then reads everything back.
    async fn run(mut self) -> Result<WriteStats> {
        let keys: Vec<String> = self.acked.keys().cloned().collect();
        let mut last = Instant::now();
        for key in keys.iter().cycle() {
            if self.seeds.has_changed().is_err() {
                break;
            }
            let value = self.acked.get(key).copied().unwrap_or_default() + 1;
            while self
                .send_to_owner(&["SET", key, &value.to_string()])
                .await
                .is_none_or(|r| r.error().is_some())
            {
                self.refresh_slot_map().await;
                if self.seeds.has_changed().is_err() && last.elapsed() > LIMIT {
                    break;
                }
            }
            if self.last_transport.send_replace(self.transport) == self.transport {
                self.stats.longest = self.stats.longest.max(last.elapsed());
            } else {
                self.stats.switch_gaps.push(last.elapsed());
            }
            last = Instant::now();
            self.acked.insert(key.clone(), value);
            self.stats.acked += 1;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        for (key, value) in self.acked.clone() {
            let stored = self.send_to_owner(&["GET", &key]).await.and_then(|r| r.text()?.parse::<u64>().ok());
            self.stats.lost += value - stored.unwrap_or_default().min(value);
        }
        Ok(self.stats)
    }

    /// Sends a command to the owner of its key. Returns `None` without a usable reply.
    async fn send_to_owner(&mut self, command: &[&str]) -> Option<Reply> {
        let slot = key_slot(command.get(1)?);
        let owner = self.map.as_ref()?.of(slot)?.primary.clone();
        let address = SocketAddr::new(owner.host.parse().ok()?, owner.port);
        if !self.open.contains_key(&address) {
            let opened =
                Connection::open(self.transports.get(self.transport)?, address, TIMEOUT).await.ok()?;
            self.open.insert(address, opened);
        }
        self.open.get_mut(&address)?.call(command, TIMEOUT).await.ok()
    }

    /// Asks all nodes for the slot owners, over both transports, and takes the first reply.
    ///
    /// A plaintext server treats a TLS handshake as an incomplete command and waits for more, so the
    /// wrong transport only shows up as a timeout.
    async fn refresh_slot_map(&mut self) {
        self.open.clear();
        let seeds = self.seeds.borrow().clone();
        let transports = self.transports.iter().enumerate();
        let queries = transports.flat_map(|(transport, access)| {
            seeds.iter().map(move |ip| fetch_slot_map(transport, access, *ip).boxed())
        });
        match select_ok(queries).await {
            Ok(((map, transport), _)) => (self.map, self.transport) = (Some(map), transport),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Returns the slot owners that the node at `ip` reports. Passes the `transport` index through, so that the
/// caller knows which transport worked.
async fn fetch_slot_map(transport: usize, access: &Access, ip: IpAddr) -> Result<(SlotMap, usize)> {
    let mut node = Connection::open(access, SocketAddr::new(ip, CLIENT_PORT), TIMEOUT).await?;
    let reply = node.call(&["CLUSTER", "SLOTS"], TIMEOUT).await?;
    Ok((SlotMap::read(&reply, &ip.to_string()).map_err(anyhow::Error::msg)?, transport))
}
