//! Simulates the Services behind the stable addresses, and checks the addresses that clients are given. The
//! operator routes each Service by choosing the Pod that it selects.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use valkey_cluster_operator::model::addresses::announcement::announced_address_in;
use valkey_cluster_operator::model::addresses::external::{
    ExistingService, KnownAddress, ServiceKind, ServiceState, ServiceTarget,
};
use valkey_cluster_operator::model::addresses::{Addresses, Route};
use valkey_cluster_operator::model::{Shard, Snapshot};
use valkey_cluster_operator::plan::analysis::addresses::services::desired_targets;
use valkey_cluster_operator::resources::addresses::services::publishes_unready;
use valkey_cluster_operator::view::ClusterView;

use crate::sim::TICK_MS;
use crate::sim::state::services::Service;
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl World {
    /// Adds the Services to the snapshot.
    pub(crate) fn observe_services(&self, s: &mut Snapshot) {
        let observed = |target, service: &Service| ExistingService {
            kind: ServiceKind::ClusterIp,
            port: Some(6379),
            is_current: true,
            follows_readiness: service.publishes_unready
                == must_publish_unready(s, target, service.route.as_ref()),
            terminating: false,
            ip: Some(service.ip),
            route: service.route.clone(),
            version: Some(service.version.to_string()),
            uid: None,
        };
        let all = self.services.all.iter();
        s.kubernetes.services =
            all.map(|(target, own)| (*target, ServiceState::Present(observed(*target, own)))).collect();
        for target in desired_targets(&ClusterView::new(s)) {
            s.kubernetes.services.entry(target).or_insert(ServiceState::Absent);
        }
    }

    /// Deletes all Services. Their cluster IPs remain allocated for `release_ms`.
    pub(crate) fn delete_services(&mut self, release_ms: i64) {
        for service in std::mem::take(&mut self.services.all).into_values() {
            self.services.released_at.insert(service.ip, self.now + release_ms / TICK_MS);
        }
    }

    /// Creates a Service, with its previous cluster IP (`known`) if it had one. Fails if that IP is still
    /// allocated to the deleted Service. An existing Service is left unchanged.
    pub(crate) fn apply_service(
        &mut self,
        target: ServiceTarget,
        known: KnownAddress,
        route: Option<Route>,
    ) -> Result<(), String> {
        let is_taken = |ip: &IpAddr| self.services.released_at.get(ip).is_some_and(|at| self.now < *at);
        if let Some(ip) = known.ip.filter(is_taken) {
            // The IP is about to be released, so the operator must wait for it rather than give it up.
            if !known.waits_for_release {
                self.checks
                    .record_violation(self.now, format!("{ip} is given up just before it is released"));
            }
            return Err("its previous address is not available".to_owned());
        }
        self.services.writes += 1;
        let version = self.services.writes;
        let ip = known.ip.unwrap_or_else(|| Ipv4Addr::from(0x0A60_0000 + version).into());
        let new =
            Service { ip, route, publishes_unready: true, version, previous_pod: None, changed_at: self.now };
        self.services.all.entry(target).or_insert(new);
        self.wake();
        Ok(())
    }

    /// Changes a Service's route (the Pod that it selects). Fails if the Service has changed since the
    /// operator took `snapshot`. Records a violation if the Service is routed away from a responsive primary
    /// that announces the Service's IP, unless the snapshot lacks that node or shows it as a replica.
    pub(crate) fn route_service(
        &mut self,
        target: ServiceTarget,
        route: Option<Route>,
        snapshot: &Snapshot,
    ) -> Result<(), String> {
        let observed_version =
            snapshot.kubernetes.services.get(&target).and_then(|state| state.present()?.version.clone());
        let live =
            self.services.all.get(&target).filter(|live| Some(live.version.to_string()) == observed_version);
        let live = live.ok_or("the Service has just changed")?;
        let (previous_pod, ip) = (live.selected(self.now), live.ip);
        let previous_node =
            self.node_behind(ip).filter(|_| route.as_ref().map(|route| route.to) != previous_pod);
        let is_announcing_primary = |node: &&Node| {
            node.owns_slots()
                && announced_address_in(&node.config) == Some(ip)
                && self.valkey.responds_to(node, None)
        };
        // `link()` is `None` unless the node responded as a replica.
        let is_observed_as_primary =
            |node: &&Node| ClusterView::new(snapshot).by_id(&node.id).is_some_and(|m| m.link().is_none());
        if let Some(primary) = previous_node.filter(is_announcing_primary).filter(is_observed_as_primary) {
            let why = format!("{ip} is led away from {}, which is a primary and announces it", primary.id);
            self.checks.record_violation(self.now, why);
        }
        self.services.writes += 1;
        let version = self.services.writes;
        let publishes_unready = must_publish_unready(snapshot, target, route.as_ref());
        self.services.all.insert(
            target,
            Service { ip, route, publishes_unready, version, previous_pod, changed_at: self.now },
        );
        self.wake();
        Ok(())
    }

    /// Returns the node that a new connection to this Service IP would reach. The selected Pod's readiness
    /// gate must be true, unless the Service sets `publishNotReadyAddresses`.
    pub(crate) fn node_behind(&self, ip: IpAddr) -> Option<&Node> {
        let service = self.services.all.values().find(|service| service.ip == ip)?;
        let place = service.selected(self.now)?;
        let pod = self.kube.pods.values().find(|object| object.pod.place() == place)?;
        self.process(&pod.pod.name).filter(|_| service.publishes_unready || pod.pod.gate == Some(true))
    }

    /// Returns an error if a settled cluster's announced addresses or Service routes are wrong.
    /// `members` are the cluster's nodes.
    pub(crate) fn wrong_address(&self, members: &[&Node]) -> Option<String> {
        let desired = &self.resource.desired;
        let announced: BTreeSet<IpAddr> =
            members.iter().filter_map(|node| announced_address_in(&node.config)).collect();
        if desired.access.addresses == Some(Addresses::Pod) {
            return announced.first().map(|ip| format!("a node still announces {ip}"));
        }
        let expected = desired.shards().flat_map(|shard| (0..=desired.replicas).map(move |i| (shard, i)));
        let expected =
            expected.filter_map(|(shard, i)| self.services.all.get(&ServiceTarget::Member(shard, i)));
        let expected: BTreeSet<IpAddr> = expected.map(|service| service.ip).collect();
        if announced != expected || announced.len() != members.len() {
            return Some(format!("{} nodes announce {announced:?} instead of {expected:?}", members.len()));
        }
        for (target, service) in &self.services.all {
            let Some(node) = self.node_behind(service.ip) else {
                return Some(format!("{target:?} leads to no node"));
            };
            let is_correct = match target {
                _ if announced.contains(&service.ip) => {
                    announced_address_in(&node.config) == Some(service.ip)
                }
                ServiceTarget::Member(shard, _) if !desired.wants(*shard) => true,
                ServiceTarget::Member(shard, _) => node.owns_slots() && self.shard_of(node) == Some(*shard),
                ServiceTarget::Primary | ServiceTarget::AnyMember => node.owns_slots(),
            };
            if !is_correct {
                return Some(format!("{target:?} leads to {}", node.id));
            }
        }
        let has_primary_service = self.services.all.contains_key(&ServiceTarget::Primary);
        (has_primary_service != (desired.shards == 1))
            .then(|| "the Service of the primary is wrong".to_owned())
    }

    fn shard_of(&self, node: &Node) -> Option<Shard> {
        self.kube.by_uid(&node.uid).map(|object| object.pod.shard)
    }
}

/// Whether the Service must set `publishNotReadyAddresses`.
fn must_publish_unready(s: &Snapshot, target: ServiceTarget, route: Option<&Route>) -> bool {
    publishes_unready(&s.desired.key.name, &s.kubernetes, target, route)
}
