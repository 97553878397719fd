//! Simulates a client without cluster mode, whose kube-proxy may be late, and the operator's probes.

use valkey_cluster_operator::model::addresses::activity::ClientSample;
use valkey_cluster_operator::model::addresses::external::ServiceTarget;
use valkey_cluster_operator::model::addresses::probes::Probe;
use valkey_cluster_operator::model::{NodeId, Snapshot};
use valkey_cluster_operator::plan::analysis::addresses::probes::select_probes;

use crate::sim::valkey::Node;
use crate::sim::world::World;

impl World {
    /// Lets the client connect if it has to, and send one command.
    pub(crate) fn run_plain_client(&mut self) {
        let Some(service) = self.services.all.get(&ServiceTarget::Primary) else {
            (self.services.client.node, self.services.client.route) = (None, None);
            return;
        };
        let route = self.node_behind(service.ip).map(|node| node.id.clone());
        let client = &mut self.services.client;
        if client.route == route || self.now > client.synced_at + client.lag {
            (client.route, client.synced_at) = (route, self.now);
        }
        let id = client.node.take().or_else(|| client.route.clone());
        let Some(node) = id.and_then(|id| self.valkey.nodes.get(&id)) else { return };
        client.node = Some(node.id.clone());
        if !node.leads() {
            *client.rejections.entry(node.id.clone()).or_default() += 1;
        }
    }

    /// Whether the client is connected to a replica although the Service leads to a primary. A run cannot end then.
    pub(crate) fn has_stuck_client(&self) -> bool {
        let leads = |id: &Option<NodeId>| self.valkey.nodes.get(id.as_ref()?).map(Node::leads);
        leads(&self.services.client.node) == Some(false) && leads(&self.services.client.route) == Some(true)
    }

    pub(crate) fn close_clients(&mut self, on: &NodeId) {
        self.services.client.node.take_if(|node| node == on);
    }

    pub(crate) fn rejections_by(&self, node: &NodeId) -> u64 {
        self.services.client.rejections.get(node).copied().unwrap_or(0)
    }

    /// Adds the results of the operator's probes to the snapshot. DNS always works here.
    pub(crate) fn probe_addresses(&self, s: &mut Snapshot) {
        for probe in select_probes(s) {
            let works = match &probe {
                Probe::Route(ip, id) => self.node_behind(*ip).is_some_and(|node| node.id == *id),
                Probe::Name(..) | Probe::Domain(_) => true,
            };
            s.history.clients.probes.record(probe, Some(works), s.now);
        }
        for (node, activity) in &mut s.history.clients.activity {
            activity.record(
                ClientSample {
                    rejections: self.rejections_by(node),
                    is_listed: true,
                    ..ClientSample::default()
                },
                s.now,
            );
        }
    }
}
