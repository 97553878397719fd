//! Simulates a standalone (non-cluster) client whose kube-proxy may lag, and the probes with which the
//! operator tests Service addresses and DNS names.

use std::time::Duration;

use rand::RngExt as _;
use valkey_cluster_operator::model::addresses::activity::ClientSample;
use valkey_cluster_operator::model::addresses::external::ServiceTarget;
use valkey_cluster_operator::model::addresses::probes::Probe;
use valkey_cluster_operator::model::addresses::refusal::marker_name;
use valkey_cluster_operator::model::{NodeId, Snapshot};
use valkey_cluster_operator::plan::analysis::addresses::probes::select_probes;
use valkey_cluster_operator::view::ClusterView;

use crate::sim::TICK_MS;
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl World {
    /// Sends one client command, reconnecting first if necessary.
    pub(crate) fn run_standalone_client(&mut self) {
        let Some(service) = self.services.all.get(&ServiceTarget::Primary) else {
            (self.services.client.node, self.services.client.route) = (None, None);
            return;
        };
        let route = self.node_behind(service.ip).map(|node| node.id.clone());
        let client = &mut self.services.client;
        // The client's kube-proxy learns of a changed route only after `lag` ticks.
        if client.route == route || self.now > client.synced_at + client.lag {
            (client.route, client.synced_at) = (route, self.now);
        }
        let id = client.node.take().or_else(|| client.route.clone());
        let Some(node) = id.and_then(|id| self.valkey.nodes.get(&id)) else { return };
        client.node = Some(node.id.clone());
        if !node.owns_slots() {
            *client.rejections.entry(node.id.clone()).or_default() += 1;
        }
    }

    /// Whether the client is still connected to a replica although the Service routes to a primary. A
    /// run cannot finish in this state.
    pub(crate) fn has_stuck_client(&self) -> bool {
        let owns_slots = |id: &Option<NodeId>| self.valkey.nodes.get(id.as_ref()?).map(Node::owns_slots);
        owns_slots(&self.services.client.node) == Some(false)
            && owns_slots(&self.services.client.route) == Some(true)
    }

    /// Disconnects the client if it is connected to this node.
    pub(crate) fn close_clients(&mut self, on: &NodeId) {
        self.services.client.node.take_if(|node| node == on);
    }

    /// Prepares a planned failover: closes the primary Service, waits for the client's kube-proxy unless it is
    /// late, and locks clients out of the old primary. Randomly fails afterwards, to simulate an interruption.
    pub(crate) fn lock_out_clients(&mut self, from: &NodeId, snapshot: &Snapshot) -> Result<(), String> {
        let is_closed = self.outage_caches().is_none()
            && self.route_service(ServiceTarget::Primary, None, snapshot).is_ok();
        let client = &mut self.services.client;
        let lag = Duration::from_millis((client.lag * TICK_MS).unsigned_abs());
        if is_closed && lag <= snapshot.desired.access.closing_time() {
            (client.route, client.synced_at) = (None, self.now);
        }
        // This marker ACL user records that logins as the default user are refused.
        self.valkey.get_mut(from).users.insert(marker_name("default"), "off".to_owned());
        self.close_clients(from);
        if self.rng.random_bool(0.2) { Err("interrupted".to_owned()) } else { Ok(()) }
    }

    /// Lets clients log in to the node again. It is a violation to do so on a replica while the client's
    /// lagging kube-proxy still routes to it, because the client would be redirected.
    pub(crate) fn admit_clients(&mut self, on: &NodeId, snapshot: &Snapshot) {
        // Only a replica has a replication link.
        let is_replica = ClusterView::new(snapshot).by_id(on).is_some_and(|member| member.link().is_some());
        let client = &self.services.client;
        let has_late_route = client.route.as_ref() == Some(on) && client.synced_at < self.now;
        if is_replica && has_late_route && !self.valkey.nodes[on].owns_slots() {
            self.checks.record_violation(
                self.now,
                format!("{on} redirects a standalone client whose route is late"),
            );
        }
        self.valkey.get_mut(on).users.remove(&marker_name("default"));
        self.close_clients(on);
    }

    /// Returns how many of the client's commands this node rejected because it owned no slots.
    pub(crate) fn rejections_by(&self, node: &NodeId) -> u64 {
        self.services.client.rejections.get(node).copied().unwrap_or(0)
    }

    /// Adds the results of the operator's probes to the snapshot, and how many client commands each monitored
    /// node has rejected. DNS always works here.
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
                    has_client_list: true,
                    ..ClientSample::default()
                },
                s.now,
            );
        }
    }
}
