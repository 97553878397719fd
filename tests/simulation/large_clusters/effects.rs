//! Applies steps, scheduled events and faults to the large cluster.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use testkit::large_cluster;
use valkey_cluster_operator::model::node::{NODENAME, RELEASED};
use valkey_cluster_operator::model::step::DeletionPrecondition;
use valkey_cluster_operator::model::{
    ApiStep, NodeId, NodeReport, NodeStep, Observed, Peer, Phase, Pod, PodName, PodPlacement, PodUid,
    ProbeFailure, ReplicationLink, Role, Shard, Slots, Step, Target, Zone,
};

use super::world::{Due, Large};

/// Passes from the creation of a Pod to the first reply of its server (`STARTS`), from REPLICATE to
/// in sync (`SYNCS`), and from the release of a Pod to its end (`ENDS`).
const STARTS: u32 = 3;
const SYNCS: u32 = 3;
const ENDS: u32 = 2;
/// Passes after which Valkey itself has elected a replica of a dead primary.
const ELECTS: u32 = 15;

impl Large {
    fn later(&mut self, passes: u32, due: Due) {
        self.due.entry(self.passes + passes).or_default().push(due);
    }

    fn node(&mut self, at: &Target) -> &mut NodeReport {
        match self.s.valkey.nodes.get_mut(&at.uid) {
            Some(Observed::Reported(node)) => node,
            _ => panic!("{} does not answer", at.pod),
        }
    }

    pub(super) fn apply_due(&mut self, due: Due) {
        match due {
            Due::Starts(name) => {
                self.next += 1;
                let ip = IpAddr::V4(Ipv4Addr::from(self.next));
                let Some(pod) = self.s.kubernetes.pods.get_mut(&name) else { return };
                (pod.phase, pod.ip) = (Phase::Running, Some(ip));
                let (uid, n) = (pod.uid.clone(), self.next);
                let mut node = large_cluster::report(&self.s, Shard(0), 1);
                node.id = NodeId::new(format!("{:08x}{n:032x}", n.wrapping_mul(2_654_435_761)));
                node.role = Role::Primary { slots: Slots::none() };
                (node.keys, node.epoch, node.replication_enabled, node.uptime_ms) = (0, 0, false, 100);
                self.s.valkey.nodes.insert(uid, Observed::Reported(node));
            }
            Due::Synced(uid) => {
                if let Some(Observed::Reported(node)) = self.s.valkey.nodes.get_mut(&uid)
                    && let Role::Replica { link, .. } = &mut node.role
                {
                    *link = ReplicationLink { up: true, syncing: false, offset: 100, idle_seconds: 0 };
                    node.keys = 10;
                }
            }
            Due::Gone(name) => {
                if let Some(pod) = self.s.kubernetes.pods.remove(&name)
                    && let Some(Observed::Reported(node)) = self.s.valkey.nodes.remove(&pod.uid)
                {
                    assert!(node.slots().is_empty(), "{name} goes with slots {}", node.slots());
                    self.s.valkey.podless_nodes.insert(node.id, Observed::Unreachable(ProbeFailure::Refused));
                }
            }
            Due::Elected(dead) => self.elect(&dead),
        }
    }

    /// Promotes the first replica of a dead primary.
    fn elect(&mut self, dead: &NodeId) {
        let follows = |n: &NodeReport| matches!(&n.role, Role::Replica { of, .. } if of == dead);
        let next = self
            .s
            .valkey
            .nodes
            .values()
            .filter_map(Observed::reported)
            .find(|n| follows(n))
            .map(|n| n.id.clone());
        if let Some(next) = next {
            let slots = self.known.get(dead).map(|p| p.slots.clone()).unwrap_or_default();
            self.promote(&next, dead, &slots);
        }
    }

    /// Moves the slots to the new primary; the other replicas follow it.
    fn promote(&mut self, next: &NodeId, old: &NodeId, slots: &Slots) {
        let epoch = 1 + self.known.values().map(|p| p.epoch).max().unwrap_or(0);
        if let Some(line) = self.known.get_mut(old) {
            line.slots = Slots::none();
        }
        for seen in self.s.valkey.nodes.values_mut() {
            let Observed::Reported(node) = seen else { continue };
            let up = ReplicationLink { up: true, syncing: false, offset: 100, idle_seconds: 0 };
            let follows = matches!(&node.role, Role::Replica { of, .. } if of == old);
            if node.id == *next {
                (node.role, node.epoch) = (Role::Primary { slots: slots.clone() }, epoch);
            } else if node.id == *old || follows {
                node.role = Role::Replica { of: next.clone(), link: up };
            }
        }
    }

    pub(super) fn execute(&mut self, step: &Step) {
        match step {
            Step::Api(ApiStep::CreatePod { name, shard, index, worker, failures, constraints }) => {
                assert!(!self.s.kubernetes.pods.contains_key(name), "{name} already exists");
                self.next += 1;
                let pod = Pod {
                    name: name.clone(),
                    uid: PodUid::new(format!("new-{}", self.next)),
                    shard: *shard,
                    index: *index,
                    revision: self.s.revision.clone(),
                    failures: *failures,
                    worker: worker.clone(),
                    ip: None,
                    phase: Phase::Pending,
                    gate: None,
                    role_label: None,
                    created: self.s.now,
                    placement: PodPlacement { prestarted: constraints.prestarted, ..PodPlacement::default() },
                    ..large_cluster::pod(*shard, *index, "")
                };
                self.s.kubernetes.pods.insert(name.clone(), pod);
                self.later(STARTS, Due::Starts(name.clone()));
            }
            Step::Api(ApiStep::DeletePod { pod, only_if }) => self.delete_pod(&pod.name, &pod.uid, *only_if),
            Step::Node(NodeStep::AllowTermination { on, .. }) => {
                self.node(on).config.insert(NODENAME.to_owned(), format!("{RELEASED}{}", on.uid));
                self.assert_removable(&on.uid, &on.pod);
                self.later(ENDS, Due::Gone(on.pod.clone()));
            }
            Step::Api(ApiStep::SetGate { pod, ready }) => {
                self.s.kubernetes.pods.get_mut(&pod.name).unwrap().gate = Some(*ready);
            }
            Step::Api(ApiStep::SetRole { pod, role }) => {
                self.s.kubernetes.pods.get_mut(&pod.name).unwrap().role_label = *role;
            }
            Step::Node(NodeStep::Configure { on, settings, .. }) => {
                self.node(on).config.extend(settings.clone());
            }
            Step::Node(NodeStep::EnableReplication { on }) => self.node(on).replication_enabled = true,
            Step::Node(NodeStep::Meet { on, with }) => {
                for target in with.iter().chain([on]) {
                    let line =
                        Peer { ip: Some(target.ip), ..large_cluster::line(&large_cluster::id(Shard(0), 0)) };
                    self.known.entry(target.node.clone()).or_insert(line);
                }
            }
            Step::Node(NodeStep::Replicate { on, primary }) => {
                let link = ReplicationLink { up: false, syncing: true, offset: 0, idle_seconds: 0 };
                self.node(on).role = Role::Replica { of: primary.clone(), link };
                self.later(SYNCS, Due::Synced(on.uid.clone()));
            }
            Step::Node(NodeStep::Retire { on } | NodeStep::CancelRetirement { on }) => {
                let value = if matches!(step, Step::Node(NodeStep::Retire { .. })) { "yes" } else { "no" };
                self.node(on).config.insert("cluster-replica-no-failover".to_owned(), value.to_owned());
            }
            Step::Node(NodeStep::HandOver { on, from }) => {
                let slots = self.node(from).slots().clone();
                self.promote(&on.node, &from.node, &slots);
            }
            Step::Node(NodeStep::ForceFailover { on, dead, .. }) => {
                let slots = self.known.get(dead).map(|p| p.slots.clone()).unwrap_or_default();
                self.promote(&on.node, dead, &slots);
            }
            Step::Node(NodeStep::MigrateSlots { on, to, slots }) => self.migrate_slots(on, to, slots),
            Step::Node(NodeStep::Forget { id, .. }) => {
                self.known.remove(id);
                self.s.valkey.podless_nodes.remove(id);
            }
            Step::Node(NodeStep::CloseClients { on, .. }) => {
                self.s.history.clients.closed_at.insert(on.node.clone(), self.s.now);
            }
            Step::Api(ApiStep::Apply(object)) => drop(self.s.kubernetes.outdated_objects.remove(object)),
            _ => panic!("a step that no large run needs: {step}"),
        }
    }

    fn migrate_slots(&mut self, on: &Target, to: &Target, slots: &Slots) {
        let epoch = 1 + self.known.values().map(|p| p.epoch).max().unwrap_or(0);
        for (at, gives) in [(on, true), (to, false)] {
            let node = self.node(at);
            let Role::Primary { slots: own } = &mut node.role else { panic!("{} is no primary", at.pod) };
            *own = if gives { own.minus(slots) } else { own.or(slots) };
            if gives {
                node.keys = if node.slots().is_empty() { 0 } else { 10 };
            } else {
                (node.epoch, node.keys) = (epoch, 10);
            }
        }
        // The replicas of a primary that gave away all slots are empty, too.
        if self.node(on).slots().is_empty() {
            let source = on.node.clone();
            for node in self.s.valkey.nodes.values_mut() {
                if let Observed::Reported(node) = node
                    && matches!(&node.role, Role::Replica { of, .. } if *of == source)
                {
                    node.keys = 0;
                }
            }
        }
    }

    fn delete_pod(&mut self, name: &PodName, uid: &PodUid, only_if: DeletionPrecondition) {
        let silent = !matches!(self.s.valkey.nodes.get(uid), Some(Observed::Reported(_)));
        if silent || only_if == DeletionPrecondition::NotRunning {
            self.s.kubernetes.pods.remove(name);
            self.s.valkey.nodes.remove(uid);
            return;
        }
        self.assert_removable(uid, name);
        self.s.kubernetes.pods.get_mut(name).unwrap().terminating = true;
    }

    /// Checks that the member owns no slots and that its shard keeps enough replicas without it.
    fn assert_removable(&self, uid: &PodUid, name: &PodName) {
        let Some(Observed::Reported(node)) = self.s.valkey.nodes.get(uid) else { return };
        assert!(node.slots().is_empty(), "{name} owns {} and is to go", node.slots());
        let Role::Replica { of, .. } = &node.role else { return };
        let owner = self.s.valkey.nodes.values().filter_map(Observed::reported).find(|n| n.id == *of);
        if owner.is_some_and(|n| !n.slots().is_empty()) {
            let stays = |(other, n): &(&PodUid, &NodeReport)| {
                n.id != node.id
                    && !n.is_released(other)
                    && matches!(&n.role, Role::Replica { of: o, link } if o == of && link.up)
            };
            let seen = self.s.valkey.nodes.iter().filter_map(|(uid, n)| Some((uid, n.reported()?)));
            let left = seen.filter(stays).count();
            let wanted = usize::from(self.s.desired.replicas);
            assert!(left >= wanted, "{name} goes and leaves {left} of {wanted} replicas in sync");
        }
    }

    /// Cuts the power of a zone: its nodes do not reply, and all others have marked them as failed.
    pub(crate) fn loses(&mut self, zone: &str) {
        let zone = Zone::new(zone);
        let now = self.s.now;
        for worker in Arc::make_mut(&mut self.s.kubernetes.workers)
            .values_mut()
            .filter(|w| w.zone.as_ref() == Some(&zone))
        {
            (worker.unreachable_since, worker.schedulable) = (Some(now), false);
        }
        let workers = &self.s.kubernetes.workers;
        let there = |p: &&Pod| {
            p.worker.as_ref().and_then(|w| workers.get(w)).is_some_and(|w| w.unreachable_since.is_some())
        };
        let uids: Vec<PodUid> =
            self.s.kubernetes.pods.values().filter(there).map(|p| p.uid.clone()).collect();
        let mut dead = BTreeSet::new();
        for uid in uids {
            if let Some(Observed::Reported(node)) =
                self.s.valkey.nodes.insert(uid, Observed::Unreachable(ProbeFailure::Timeout))
            {
                dead.insert(node.id);
            }
        }
        for (id, line) in self.known.iter_mut().filter(|(id, _)| dead.contains(*id)) {
            (line.failed, line.connected) = (true, false);
            self.s.valkey.podless_nodes.insert(id.clone(), Observed::Unreachable(ProbeFailure::Timeout));
        }
        for seen in self.s.valkey.nodes.values_mut() {
            if let Observed::Reported(node) = seen
                && let Role::Replica { of, link } = &mut node.role
                && dead.contains(of)
            {
                link.up = false;
            }
        }
        for id in dead {
            self.later(ELECTS, Due::Elected(id));
        }
    }
}
