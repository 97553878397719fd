//! Probes addresses and hostnames as a client would, and samples client activity on nodes that a
//! Service no longer routes to.
//!
//! A failed connection to a Service only counts if the node still answers at its Pod IP. A failed lookup only
//! counts if DNS still resolves a well-known name. That way a busy node or a DNS outage is not mistaken for a
//! wrong address.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::OnceCell;

use crate::model::addresses::activity::ClientSample;
use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::probes::Probe;
use crate::model::{NodeId, Object, Shard, Snapshot};
use crate::plan::analysis::addresses::connections::is_departing;
use crate::plan::analysis::addresses::probes::{probe_domain, select_probes};
use crate::resources::addresses::services::service_name;
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::valkey::commands;
use crate::valkey::connection::{CommandTimeouts, ConnectOptions};
use crate::view::ClusterView;

/// Timeout for a connection or DNS lookup. Connecting to a Service that kube-proxy has not programmed
/// yet takes the full timeout.
const TIMEOUT: Duration = Duration::from_millis(200);

/// Number of consecutive connections that must reach the right node before a Service that has failed a probe is
/// trusted again, since it may have several endpoints.
const CONNECTIONS_AFTER_FAULT: usize = 8;

/// A name that resolves in every Kubernetes cluster.
const API_SERVICE: &str = "kubernetes.default.svc";

/// Runs the due probes, samples client activity, and records the results in the snapshot's history. Does
/// nothing if `is_urgent`, which means that a failover may be needed.
pub(crate) async fn add_probes(ctx: &Ctx, snapshot: &mut Snapshot, memory: &ClusterMemory, is_urgent: bool) {
    let due = select_probes(snapshot);
    let has_work = !due.is_empty() || !snapshot.history.clients.activity.is_empty();
    let Some(access) = memory.access().filter(|_| has_work && !is_urgent) else { return };
    let limits = CommandTimeouts { connect: TIMEOUT, reply: TIMEOUT, ..access.limits };
    let (results, samples) = {
        let access = ConnectOptions { limits, ..access };
        let prober = Prober { ctx, view: ClusterView::new(snapshot), access, has_dns: OnceCell::new() };
        tokio::join!(
            join_all(due.iter().map(|probe| prober.run(probe))),
            join_all(snapshot.history.clients.activity.keys().map(|node| prober.sample_clients(node))),
        )
    };
    for (probe, result) in due.into_iter().zip(results) {
        snapshot.history.clients.probes.record(probe, result, snapshot.now);
    }
    for (activity, sample) in snapshot.history.clients.activity.values_mut().zip(samples) {
        if let Some(sample) = sample {
            activity.record(sample, snapshot.now);
        }
    }
}

struct Prober<'a> {
    ctx: &'a Ctx,
    view: ClusterView<'a>,
    access: ConnectOptions,
    /// Whether cluster DNS has answered in this pass.
    has_dns: OnceCell<bool>,
}

impl Prober<'_> {
    /// Returns whether the probe succeeded, or `None` if it was inconclusive.
    async fn run(&self, probe: &Probe) -> Option<bool> {
        let snapshot = self.view.snapshot;
        match probe {
            Probe::Route(service, node) => {
                let count = if snapshot.history.clients.probes.has_regressed(probe) {
                    CONNECTIONS_AFTER_FAULT
                } else {
                    1
                };
                self.probe_route(*service, node, count).await
            }
            // Cluster DNS is not available outside a Pod, so assume that a hostname resolves once the
            // `EndpointSlices` are up to date.
            Probe::Name(..) if !self.ctx.is_in_pod => {
                Some(!snapshot.kubernetes.outdated_objects.contains(&Object::Endpoints))
            }
            // Likewise, assume that the domain is correct.
            Probe::Domain(_) if !self.ctx.is_in_pod => Some(true),
            Probe::Name(shard, index) => self.probe_hostname(*shard, *index).await,
            Probe::Domain(domain) => {
                Some(!self.resolve(&format!("{API_SERVICE}.{domain}.")).await?.is_empty())
            }
        }
    }

    /// Whether `count` consecutive connections to the Service IP reach `node`. Returns `None` if the node does
    /// not answer at its Pod IP either.
    async fn probe_route(&self, service: IpAddr, node: &NodeId, count: usize) -> Option<bool> {
        let pod = self.pod_address(node)?;
        for _ in 0..count {
            match self.node_at(service, pod).await {
                Some(id) if id == *node => {}
                Some(_) => return Some(false),
                None => return self.node_at(pod.ip(), pod).await.map(|_| false),
            }
        }
        Some(true)
    }

    /// Returns the ID of the node that answers at `ip`, using the ports and TLS settings that apply to the Pod
    /// at the address `pod`.
    async fn node_at(&self, ip: IpAddr, pod: SocketAddr) -> Option<NodeId> {
        let (access, ports) = self.access.for_address(pod);
        for port in ports.iter().map(SocketAddr::port) {
            let addr = SocketAddr::new(ip, port);
            if let Ok(id) = commands::my_id_at(self.ctx.connector.as_ref(), addr, &access).await {
                return Some(id);
            }
        }
        None
    }

    async fn probe_hostname(&self, shard: Shard, index: u16) -> Option<bool> {
        let (snapshot, target) = (self.view.snapshot, ServiceTarget::Member(shard, index));
        let host =
            format!("{}.{}.", service_name(&snapshot.desired.key.name, target), probe_domain(&self.view)?);
        let addresses = self.resolve(&host).await?;
        if snapshot.desired.access.has_stable_addresses() {
            return Some(addresses.contains(&snapshot.kubernetes.service(target)?.ip?));
        }
        Some(!addresses.is_empty())
    }

    /// Returns the addresses of a host, or `None` if DNS does not answer.
    async fn resolve(&self, host: &str) -> Option<Vec<IpAddr>> {
        let dns_works =
            || async { look_up(API_SERVICE).await.is_some_and(|addresses| !addresses.is_empty()) };
        if *self.has_dns.get_or_init(dns_works).await { look_up(host).await } else { None }
    }

    /// Reads the counters that show whether applications still use this node. Connections are only listed if
    /// the node is about to leave the cluster.
    async fn sample_clients(&self, id: &NodeId) -> Option<ClientSample> {
        let node = self.ctx.connector.connect(self.pod_address(id)?, &self.access).await.ok()?;
        let info = commands::info(node.as_ref(), &["errorstats", "commandstats"]).await.ok()?;
        let errors: u64 = ["MOVED", "NOAUTH", "WRONGPASS"].into_iter().map(|code| info.errors(code)).sum();
        let mut newest_client = None;
        // Whether this sample includes the node's list of connections.
        let has_client_list = is_departing(self.view.by_id(id)?);
        if has_client_list {
            let clients = commands::applications(node.as_ref()).await.ok()?;
            newest_client = clients.iter().map(|client| (client.id, client.source)).max();
        }
        Some(ClientSample {
            // Exclude rejected pings. They come from the Pod's `preStop` hook, which does not log in.
            rejections: errors.saturating_sub(info.command_count("ping", "rejected_calls")),
            readers: info.command_count("readonly", "calls"),
            kills: info.command_count("client|kill", "calls"),
            newest_connection: newest_client,
            has_client_list,
        })
    }

    fn pod_address(&self, node: &NodeId) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.view.by_id(node)?.pod.ip?, self.ctx.ports.client))
    }
}

async fn look_up(host: &str) -> Option<Vec<IpAddr>> {
    let addresses = tokio::time::timeout(TIMEOUT, tokio::net::lookup_host((host, 0))).await.ok()?;
    Some(addresses.into_iter().flatten().map(|address| address.ip()).collect())
}
