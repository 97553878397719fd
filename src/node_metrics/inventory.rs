//! Lists the clusters and nodes to scrape.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;

use super::scrape::{Cluster, Node};
use crate::kubernetes::watch::triggers::key_of;
use crate::model::balance::LoadFacts;
use crate::model::{ClusterKey, LeadershipState, PodUid};
use crate::resources::labels::SHARD_INDEX;
use crate::state::context::Ctx;
use crate::telemetry::Readiness;
use crate::valkey::Connector;
use crate::valkey::protocol::node_metrics::NodeLabels;

/// Namespace and name of a cluster.
pub type NamespacedName = (String, String);

/// The source of cluster data for the metrics endpoints.
pub trait Inventory: Send + Sync {
    /// Whether the caches have synced.
    fn is_ready(&self) -> bool;
    /// Whether this process is the leader, even if its Lease has expired without a takeover.
    fn is_leader(&self) -> bool;
    /// Returns the names of all clusters, sorted.
    fn names(&self) -> Vec<NamespacedName>;
    /// Returns a cluster's nodes, or `None` until its credentials are known.
    fn cluster(&self, name: &NamespacedName) -> Option<Cluster>;
    /// Returns the load measured for a cluster's `spec.balance`, or `None` if this process has not measured it.
    fn load(&self, name: &NamespacedName) -> Option<Arc<LoadFacts>>;
    /// Returns the connector for node connections.
    fn connector(&self) -> &dyn Connector;
}

/// An inventory backed by the operator's caches.
pub struct OperatorInventory {
    /// The controller context.
    pub ctx: Arc<Ctx>,
    /// Whether the caches have synced.
    pub ready: Readiness,
}

impl Inventory for OperatorInventory {
    fn is_ready(&self) -> bool {
        self.ready.is_ready()
    }

    fn is_leader(&self) -> bool {
        self.ctx.leadership.state() != LeadershipState::Standby
    }

    fn names(&self) -> Vec<NamespacedName> {
        let all = self.ctx.stores.clusters.state();
        let mut names: Vec<NamespacedName> =
            all.iter().map(|c| (c.namespace().unwrap_or_default(), c.name_any())).collect();
        names.sort();
        names
    }

    fn cluster(&self, (namespace, name): &NamespacedName) -> Option<Cluster> {
        let cluster = self.ctx.stores.clusters.get(&ObjectRef::new(name).within(namespace))?;
        let key = key_of(&cluster)?;
        let shared = self.ctx.memory.shared_access(&key.uid)?;
        let slowest_replies = self.ctx.monitors.slowest_replies(&key);
        let nodes =
            self.ctx.pods_of(&key.uid).iter().map(|pod| self.node(&key, pod, &slowest_replies)).collect();
        Some(Cluster { nodes, access: shared.options, pool: shared.connections })
    }

    fn load(&self, (namespace, name): &NamespacedName) -> Option<Arc<LoadFacts>> {
        let cluster = self.ctx.stores.clusters.get(&ObjectRef::new(name).within(namespace))?;
        self.ctx.memory.shared_load(&cluster.uid()?)
    }

    fn connector(&self) -> &dyn Connector {
        self.ctx.connector.as_ref()
    }
}

impl OperatorInventory {
    fn node(&self, key: &ClusterKey, pod: &Pod, slowest_replies: &BTreeMap<PodUid, Duration>) -> Node {
        let status = pod.status.as_ref().filter(|status| status.phase.as_deref() == Some("Running"));
        let ip = status.and_then(|status| status.pod_ip.as_ref()?.parse::<IpAddr>().ok());
        let member = NodeLabels {
            namespace: key.namespace.clone(),
            cluster: key.name.clone(),
            shard: pod.labels().get(SHARD_INDEX).cloned().unwrap_or_default(),
            pod: pod.name_any(),
            worker: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default(),
        };
        let uid = PodUid::new(pod.uid().unwrap_or_default());
        Node {
            member,
            address: ip.map(|ip| SocketAddr::new(ip, self.ctx.ports.client)),
            connected: self.ctx.monitors.is_up(key, &uid),
            slowest_reply: slowest_replies.get(&uid).copied(),
        }
    }
}
