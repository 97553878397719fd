//! The cluster from the gateway sample manifest, with TLS and a password, and its client outside Kubernetes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::api::core::v1::Service;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use ledger::resp::{Credentials, Endpoint, SlotMap};
use sandbox::{IpFamily, Outside};
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyClusterStatus;
use valkey_cluster_operator::resources::labels;

use super::sample::{DOMAIN, NAME, sample_spec};
use crate::harness::backup_storage::write_secret;
use crate::harness::certificates::Pki;
use crate::harness::context::TestContext;
use crate::harness::external::client::{ATTEMPT_TIMEOUT, ExternalClient};
use crate::harness::external::zone::Zone;
use crate::harness::results::Skipped;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// Timeout for each change.
pub(super) const LIMIT: Duration = Duration::from_mins(4);
/// Timeout for a reply, and for kube-proxy to pick up a Service.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

/// A cluster that is, or will be, exposed to external clients.
pub(super) struct ExposedCluster<'a> {
    pub(super) context: &'a TestContext,
    pub(super) cluster: Cluster,
    pub(super) pki: Arc<Pki>,
    /// The network outside Kubernetes in which the client runs.
    pub(super) network: Outside,
    /// The DNS zone that the client resolves external hostnames in.
    pub(super) zone: Zone,
    pub(super) client: ExternalClient,
    spec: Value,
}

impl<'a> ExposedCluster<'a> {
    /// Creates a namespace and the `app` user's password Secret. The cluster itself is created by the
    /// first call to `apply` or `change`. The caller must issue its certificate.
    pub(super) async fn prepare(context: &'a TestContext) -> Result<Self> {
        let sandbox = context.require_sandbox("runs a client in a network without a route to Pods")?;
        if sandbox.configuration().ip_family == IpFamily::Ipv6 {
            bail!(Skipped("needs IPv4, because the external network has no IPv6".to_owned()));
        }
        let (network, zone) = (sandbox.outside()?, Zone::default());
        let namespace = context.namespace().await?;
        let password = format!("{:032x}", rand::random::<u128>());
        write_secret(context, &namespace, "edge-users", json!({ "app": password })).await?;
        let pki = Arc::new(Pki::new(&namespace, NAME)?);
        let mut cluster = Cluster::existing(context.kubernetes(), &context.client, &namespace, NAME);
        cluster.pki = Some(Arc::clone(&pki));
        cluster.login = Credentials { user: Some("app".to_owned()), password: Some(password) };
        context.register_cluster(&cluster);
        let client =
            ExternalClient::new(network.clone(), zone.clone(), cluster.pki.clone(), cluster.login.clone());
        Ok(Self { context, cluster, pki, network, zone, client, spec: sample_spec()? })
    }

    /// Disables TLS for the cluster and its client. Must be called before the cluster is created.
    pub(super) fn without_tls(mut self) -> Self {
        self.cluster.pki = None;
        self.context.register_cluster(&self.cluster);
        merge(&mut self.spec, json!({ "networking": { "tls": null } }));
        let (network, zone) = (self.network.clone(), self.zone.clone());
        Self { client: ExternalClient::new(network, zone, None, self.cluster.login.clone()), ..self }
    }

    /// Issues a certificate that also covers the external hostnames.
    pub(super) async fn issue_external_certificate(&self) -> Result<()> {
        self.pki.issue_with_extra_name(&self.context.client, &format!("*.{DOMAIN}")).await
    }

    /// Merges `patch` into the spec and applies it, without waiting for the change to complete.
    pub(super) async fn apply(&mut self, patch: Value) -> Result<()> {
        merge(&mut self.spec, patch);
        self.cluster.change(self.spec.clone()).await
    }

    /// Merges `patch` into the spec, applies it, and waits for the change to complete.
    pub(super) async fn change(&mut self, patch: Value) -> Result<()> {
        self.apply(patch).await?;
        self.wait_until_settled().await
    }

    /// Waits until the status and the nodes match the spec.
    pub(super) async fn wait_until_settled(&self) -> Result<()> {
        self.cluster.ready(Instant::now(), LIMIT).await?;
        let shards = self.spec.get("shards").and_then(Value::as_u64).context("the spec has no shards")?;
        self.cluster.wait_healthy(shards.try_into()?, 1, LIMIT).await.map(drop)
    }

    pub(super) async fn status(&self) -> Result<ValkeyClusterStatus> {
        Ok(self.cluster.get().await?.status.unwrap_or_default())
    }

    /// Returns the seed endpoint from `status.endpoints`, which clients connect to first.
    pub(super) async fn seed_endpoint(&self) -> Result<Endpoint> {
        let endpoints = self.status().await?.endpoints;
        let [endpoint] = endpoints.as_slice() else { bail!("status.endpoints is {endpoints:?}") };
        let endpoint = Endpoint::read(endpoint, "").with_context(|| format!("{endpoint} has no port"))?;
        ensure!(endpoint.host == format!("valkey-{NAME}.{DOMAIN}"), "status.endpoints has {endpoint}");
        Ok(endpoint)
    }

    /// Returns the per-node Services and the seed Service (the one behind the seed endpoint), keyed by name.
    pub(super) async fn services(&self) -> Result<BTreeMap<String, Service>> {
        let api: Api<Service> = Api::namespaced(self.context.client.clone(), &self.cluster.namespace);
        let selector =
            format!("{}={NAME},app.kubernetes.io/component in (node-service,external)", labels::CLUSTER);
        let list = api.list(&ListParams::default().labels(&selector)).await?;
        Ok(list.items.into_iter().map(|service| (service.name_any(), service)).collect())
    }

    /// Checks that no Service can be reached from outside Kubernetes.
    pub(super) async fn ensure_no_service_is_exposed(&self) -> Result<()> {
        for (name, service) in self.services().await? {
            let kind = service.spec.and_then(|spec| spec.type_);
            ensure!(kind.as_deref() == Some("ClusterIP"), "Service {name} has the type {kind:?}");
        }
        Ok(())
    }

    /// Checks that the external client has no route to any Pod, discovers every member from the seed
    /// endpoint, reaches the right node under each hostname, and must authenticate there.
    pub(super) async fn ensure_reachable(&self) -> Result<()> {
        let (pods, seed) = (self.cluster.addresses().await?, self.seed_endpoint().await?);
        // `CLUSTER SLOTS` omits a replica until gossip reports a nonzero replication offset for it.
        let listed = eventually("the seed endpoint to list every member", REPLY_TIMEOUT, async || {
            let mut node = self.client.open(&seed, self.cluster.login.clone(), ATTEMPT_TIMEOUT).await?;
            let slots = node.call(&["CLUSTER", "SLOTS"], REPLY_TIMEOUT).await?;
            let listed = endpoints_in(&SlotMap::read(&slots, "").map_err(anyhow::Error::msg)?);
            ensure!(
                listed.len() == pods.len(),
                "{seed} lists {listed:?}, but the Pods are {:?}",
                pods.keys()
            );
            Ok(listed)
        })
        .await?;
        let routes = self.cluster.routes().await?;
        for (pod, address) in pods {
            self.client.ensure_no_route(address).await?;
            let endpoint = listed.iter().find(|endpoint| {
                endpoint.host.ends_with(DOMAIN) && routes.pod_behind(&endpoint.host) == Some(address.ip())
            });
            let endpoint = endpoint.with_context(|| format!("{seed} lists {listed:?}, without {pod}"))?;
            self.ensure_routes_to(endpoint, address).await?;
        }
        self.client.ensure_all_verified()
    }

    async fn ensure_routes_to(&self, endpoint: &Endpoint, pod: SocketAddr) -> Result<()> {
        let expected = Server::at(&self.cluster, pod).await?.call(&["CLUSTER", "MYID"]).await?;
        let mut node = self.client.open(endpoint, self.cluster.login.clone(), REPLY_TIMEOUT).await?;
        let actual = node.call(&["CLUSTER", "MYID"], REPLY_TIMEOUT).await?;
        ensure!(actual == expected, "{endpoint} routes to node {actual:?} instead of {expected:?}");
        let mut anonymous = self.client.open(endpoint, Credentials::default(), REPLY_TIMEOUT).await?;
        let reply = anonymous.call(&["PING"], REPLY_TIMEOUT).await?;
        ensure!(
            reply.error().is_some_and(|e| e.starts_with("NOAUTH")),
            "{endpoint} should require a login: {reply:?}"
        );
        Ok(())
    }
}

/// Checks that neither the status nor any node announces an external endpoint.
pub(super) async fn ensure_internal_only(cluster: &Cluster) -> Result<()> {
    let endpoints = cluster.get().await?.status.unwrap_or_default().endpoints;
    ensure!(endpoints.is_empty(), "status.endpoints is {endpoints:?}");
    for (pod, address) in cluster.addresses().await? {
        let slots = Server::at(cluster, address).await?.call(&["CLUSTER", "SLOTS"]).await?;
        let listed = endpoints_in(&SlotMap::read(&slots, "").map_err(anyhow::Error::msg)?);
        let is_internal =
            |endpoint: &Endpoint| !endpoint.host.ends_with(DOMAIN) && endpoint.port == address.port();
        ensure!(
            !listed.is_empty() && listed.iter().all(is_internal),
            "{pod} redirects clients to {listed:?}"
        );
    }
    Ok(())
}

fn endpoints_in(map: &SlotMap) -> BTreeSet<Endpoint> {
    map.ranges().flat_map(|range| range.replicas.iter().chain([&range.primary])).cloned().collect()
}

/// Applies a JSON merge patch (RFC 7386).
fn merge(target: &mut Value, patch: Value) {
    match (target, patch) {
        (Value::Object(fields), Value::Object(changes)) => {
            for (name, change) in changes {
                if change.is_null() {
                    fields.remove(&name);
                } else {
                    merge(fields.entry(name).or_insert(Value::Null), change);
                }
            }
        }
        (target, patch) => *target = patch,
    }
}
