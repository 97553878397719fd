//! Runs Pods of the simulated API server as real servers on loopback addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use sandbox::valkey_releases::ValkeyRoot;
use serde_json::json;
use simulation::api_server::ApiServer;
use simulation::pod_server::{PodServer, status_patch, volume_files};
use testkit::valkey::Subnet;
use valkey_cluster_operator::model::tls_mode::CLIENT_PORT;
use valkey_cluster_operator::resources::labels;

use super::service_proxy::ServiceProxy;

/// Size of the cluster IP pool, which is ample for three shards with one replica each.
const SERVICE_IPS: usize = 16;

/// Simulates the scheduler, the kubelets and kube-proxy for one namespace.
pub(super) struct Kubelet {
    api: ApiServer,
    pods: Api<Pod>,
    services: Api<Service>,
    proxy: ServiceProxy,
    valkey: ValkeyRoot,
    /// Running servers, keyed by Pod name.
    servers: BTreeMap<String, PodServer>,
    subnet: Subnet,
}

impl Kubelet {
    pub(super) fn new(api: &ApiServer, namespace: &str, valkey: &ValkeyRoot) -> Self {
        let mut subnet = Subnet::claim(CLIENT_PORT);
        api.add_service_ips((0..SERVICE_IPS).map(|_| subnet.next_ip()));
        Self {
            api: api.clone(),
            pods: Api::default_namespaced(api.client(namespace)),
            services: Api::default_namespaced(api.client(namespace)),
            proxy: ServiceProxy::default(),
            valkey: valkey.clone(),
            servers: BTreeMap::new(),
            subnet,
        }
    }

    /// Starts new Pods, binding each to the worker that the operator chose. Also removes deleted Pods and updates
    /// Service routes.
    pub(super) async fn sync(&mut self) -> Result<()> {
        let pods = self.pods.list(&ListParams::default()).await?.items;
        self.proxy.sync(&self.services.list(&ListParams::default()).await?.items, &pods).await?;
        for pod in pods {
            let name = pod.name_any();
            if pod.metadata.deletion_timestamp.is_some() {
                self.servers.remove(&name);
                self.api.remove::<Pod>(&pod.namespace().unwrap_or_default(), &name);
            } else if pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none())
                && let Some(files) = volume_files(&self.api, &pod)
            {
                let ip = self.subnet.next_ip();
                let mut command = self.valkey.command("valkey-server")?;
                command.env("TZ", "UTC");
                let server = PodServer::start(command, &pod, &files, ip);
                self.servers.insert(name.clone(), server);
                let binding = json!({ "spec": { "nodeName": pod.annotations().get(labels::WORKER) } });
                self.pods.patch(&name, &PatchParams::default(), &Patch::Merge(binding)).await?;
                let address = json!({ "status": { "podIP": ip } });
                for status in [address, status_patch("Running", &json!({ "running": {} }))] {
                    self.pods.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the tail of a Pod's server log. Timestamps are in UTC.
    pub(super) fn log_tail(&self, pod: &str) -> Result<String> {
        Ok(self.servers.get(pod).with_context(|| format!("{pod} has no server"))?.process.log_tail())
    }

    /// Returns the addresses of all running servers.
    pub(super) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.servers.values().map(|server| server.process.addr())
    }

    /// Kills a Pod's server without updating the Pod status.
    pub(super) fn kill(&mut self, pod: &str) {
        self.servers.remove(pod);
    }

    /// Updates the Pod status to show that its server was killed.
    pub(super) async fn report_kill(&self, pod: &str) -> Result<()> {
        let status = status_patch("Failed", &json!({ "terminated": { "exitCode": 137, "reason": "Error" } }));
        self.pods.patch_status(pod, &PatchParams::default(), &Patch::Merge(status)).await?;
        Ok(())
    }
}
