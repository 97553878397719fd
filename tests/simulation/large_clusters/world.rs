//! Simulates a large cluster: every step of a plan is executed by a faultless Kubernetes and a
//! faultless cluster bus, in time that grows with the number of nodes.
//!
//! The small simulated world (`tools/simulation/src/sim`) models gossip, elections and races
//! exactly. Here they always succeed; the subject is the course of long operations over hundreds of
//! shards.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use testkit::{defaults, large_cluster};
use valkey_cluster_operator::model::history::UNREACHABLE_MS;
use valkey_cluster_operator::model::node::{self, ClusterCounters, NODENAME, RELEASED};
use valkey_cluster_operator::model::node_summary::ProbeResult;
use valkey_cluster_operator::model::step::DeletionPrecondition;
use valkey_cluster_operator::model::{
    ApiStep, FailureBackoff, Moment, NodeId, NodeReport, NodeStep, Observed, Peer, Peers, Phase, Plan, Pod,
    PodName, PodPlacement, PodUid, ProbeFailure, ReplicationLink, Role, Shard, Slots, Snapshot, Step, Target,
    Zone,
};
use valkey_cluster_operator::plan::plan;
use valkey_cluster_operator::state::sampling::{ReportSampler, Sampling, ShardMembership};
use valkey_cluster_operator::view::history::record_snapshot;

/// Milliseconds between two passes.
const PASS_MS: i64 = 200;
/// Passes from the creation of a Pod to the first reply of its server (`STARTS`), from REPLICATE to
/// in sync (`SYNCS`), and from the release of a Pod to its end (`ENDS`).
const STARTS: u32 = 3;
const SYNCS: u32 = 3;
const ENDS: u32 = 2;
/// Passes after which Valkey itself has elected a replica of a dead primary.
const ELECTS: u32 = 15;

/// The state of the cluster, which is also the snapshot for the planner, and the scheduled events.
pub(crate) struct Large {
    pub s: Snapshot,
    pub passes: u32,
    attempts: FailureBackoff,
    known: BTreeMap<NodeId, Peer>,
    due: BTreeMap<u32, Vec<Due>>,
    next: u32,
    looks: ReportSampler,
    /// Reports with an inferred peer list, and all reports.
    pub inferred: (usize, usize),
    /// The maximum number of shards that had an additional member at the same time.
    pub most_disrupted: usize,
}

enum Due {
    Starts(PodName),
    Synced(PodUid),
    Gone(PodName),
    Elected(NodeId),
}

impl Large {
    pub(crate) fn new(s: Snapshot) -> Self {
        let known = large_cluster::whole_list(&s);
        let (attempts, due) = (FailureBackoff::default(), BTreeMap::new());
        let (looks, inferred) = (ReportSampler::default(), (0, 0));
        Self { s, passes: 0, attempts, known, due, next: 0x0B00_0000, looks, inferred, most_disrupted: 0 }
    }

    /// Runs passes until the plan has been quiet for two seconds.
    pub(crate) fn until_quiet(&mut self, most: u32) {
        let (began, mut calm) = (self.passes, 0);
        while calm < 10 {
            let found = self.pass();
            calm = if found.quiet() { calm + 1 } else { 0 };
            assert!(self.passes - began < most, "not quiet after {most} passes:\n{}", shortened(&found));
        }
        self.is_as_desired();
    }

    fn pass(&mut self) -> Plan {
        self.passes += 1;
        self.s.now = Moment(self.s.now.0 + PASS_MS);
        for due in self.due.remove(&self.passes).unwrap_or_default() {
            self.apply_due(due);
        }
        self.update_peer_lists();
        let mut snapshot = self.s.clone();
        snapshot.valkey.nodes = self.sampled_nodes();
        record_snapshot(&mut self.s.history, &snapshot);
        snapshot.history = self.s.history.clone();
        let found = plan(&snapshot, &self.attempts);
        let shards = ShardMembership::new(snapshot.kubernetes.pods.values(), snapshot.desired.copies());
        self.looks.request_full_reports(found.steps.iter().map(|p| &p.step), &found.waiting, &shards);
        for p in &found.steps {
            self.execute(&p.step);
            self.attempts.record_success(&p.step);
            self.s.history.record_success(&p.step, self.s.now);
        }
        self.check_invariants();
        found
    }

    fn later(&mut self, passes: u32, due: Due) {
        self.due.entry(self.passes + passes).or_default().push(due);
    }

    /// Updates the peer lists: every node that has joined lists all others with their current
    /// state.
    fn update_peer_lists(&mut self) {
        let copies = |s: &Snapshot| {
            let mut online: BTreeMap<NodeId, BTreeSet<IpAddr>> = BTreeMap::new();
            for pod in s.kubernetes.pods.values() {
                if let (Some(ip), Some(Observed::Reported(n))) = (pod.ip, s.valkey.nodes.get(&pod.uid))
                    && let Role::Replica { of, link } = &n.role
                    && link.up
                {
                    online.entry(of.clone()).or_default().insert(ip);
                }
            }
            online
        };
        let mut online = copies(&self.s);
        for node in self.s.valkey.nodes.values_mut() {
            let Observed::Reported(node) = node else { continue };
            node.online_replicas = online.remove(&node.id).unwrap_or_default();
            if let Some(line) = self.known.get_mut(&node.id) {
                line.slots = node.slots().clone();
                line.epoch = node.epoch;
                line.replica_of = match &node.role {
                    Role::Replica { of, .. } => Some(of.clone()),
                    Role::Primary { .. } => None,
                };
            }
        }
        let list = Arc::new(self.known.clone());
        for node in self.s.valkey.nodes.values_mut() {
            let Observed::Reported(node) = node else { continue };
            node.peers = if self.known.contains_key(&node.id) {
                Peers::shared(Arc::clone(&list), node.id.clone())
            } else {
                Peers::default()
            };
            node.state_ok = self.known.contains_key(&node.id);
        }
        self.s.recorded.shards_with_slots =
            (0..self.s.desired.shards.max(self.shards())).map(Shard).filter(|s| self.leads(*s)).collect();
    }

    /// Returns the nodes as a sampled observation shows them: some with a full report, the others
    /// with a short one.
    fn sampled_nodes(&mut self) -> BTreeMap<PodUid, Observed<NodeReport>> {
        let asked = self.s.valkey.nodes.iter().filter(|(_, seen)| **seen != Observed::NotProbed);
        let asked: BTreeSet<PodUid> = asked.map(|(uid, _)| uid.clone()).collect();
        let Some(first) = self.looks.first_round(&asked, Sampling::default(), self.s.now) else {
            return self.s.valkey.nodes.clone();
        };
        let all = self.numbers();
        let answer =
            |uid: &PodUid, whole: bool| (uid.clone(), self.answer(&self.s.valkey.nodes[uid], all, whole));
        let answers = asked.iter().map(|uid| answer(uid, first.whole.contains(uid))).collect();
        let shards = ShardMembership::new(self.s.kubernetes.pods.values(), self.s.desired.copies());
        let past = &self.s.history;
        let long = |uid: &PodUid| past.silent_for_ms(uid, self.s.now) >= UNREACHABLE_MS;
        let second = self.looks.second_round(&first, &answers, &shards, long);
        let more =
            second.whole.iter().map(|uid| (uid.clone(), self.answer(&self.s.valkey.nodes[uid], all, true)));
        let more = more.collect();
        let mut seen = self.looks.finish(second, answers, more);
        let never = self.s.valkey.nodes.iter().filter(|(_, seen)| **seen == Observed::NotProbed);
        seen.extend(never.map(|(uid, seen)| (uid.clone(), seen.clone())));
        node::share_equal_peer_lists(seen.values_mut());
        let inferred = seen.values().filter_map(Observed::reported).filter(|n| n.peers.is_inferred()).count();
        self.inferred = (self.inferred.0 + inferred, self.inferred.1 + seen.len());
        seen
    }

    /// Returns the cluster counters that every node reports that has joined.
    fn numbers(&self) -> ClusterCounters {
        let owners = self.known.values().filter(|p| !p.slots.is_empty());
        let slots = Slots::from_ranges(owners.clone().flat_map(|p| p.slots.ranges().iter().copied()));
        ClusterCounters {
            known_nodes: u32::try_from(self.known.len()).unwrap(),
            size: u32::try_from(owners.count()).unwrap(),
            current_epoch: self.known.values().map(|p| p.epoch).max().unwrap_or(0),
            slots_assigned: slots.len(),
        }
    }

    fn answer(&self, seen: &Observed<NodeReport>, all: ClusterCounters, whole: bool) -> ProbeResult {
        let report = match seen {
            Observed::Reported(report) => report.clone(),
            Observed::Unreachable(why) => return ProbeResult::Silent(*why),
            Observed::NotProbed => panic!("it has no address to be asked at"),
        };
        let alone = ClusterCounters { known_nodes: 1, size: 0, current_epoch: 0, slots_assigned: 0 };
        let numbers = if report.peers.is_empty() { alone } else { all };
        if whole {
            return ProbeResult::Full(Box::new(report), numbers);
        }
        defaults::brief(report, numbers, |of| self.known.get(of).and_then(|p| p.ip))
    }

    fn shards(&self) -> u16 {
        self.s.kubernetes.pods.values().map(|p| p.shard.0 + 1).max().unwrap_or(0)
    }

    fn leads(&self, shard: Shard) -> bool {
        let mine = self.s.kubernetes.pods.values().filter(|p| p.shard == shard);
        mine.filter_map(|p| self.s.valkey.nodes.get(&p.uid)?.reported()).any(|n| !n.slots().is_empty())
    }

    fn node(&mut self, at: &Target) -> &mut NodeReport {
        match self.s.valkey.nodes.get_mut(&at.uid) {
            Some(Observed::Reported(node)) => node,
            _ => panic!("{} does not answer", at.pod),
        }
    }

    fn apply_due(&mut self, due: Due) {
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

    fn execute(&mut self, step: &Step) {
        match step {
            Step::Api(ApiStep::CreatePod { name, shard, index, worker, failures, constraints }) => {
                assert!(!self.s.kubernetes.pods.contains_key(name), "{name} exists already");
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

    /// Checks that every slot has one owner, and records how many shards are disrupted.
    fn check_invariants(&mut self) {
        let mut all: Vec<_> = self
            .s
            .valkey
            .nodes
            .values()
            .filter_map(Observed::reported)
            .flat_map(|n| n.slots().ranges())
            .collect();
        all.sort_unstable();
        assert!(all.windows(2).all(|w| w[0].last < w[1].first), "a slot has two owners");
        let mut staying: BTreeMap<Shard, usize> = BTreeMap::new();
        let node = |pod: &Pod| self.s.valkey.nodes.get(&pod.uid).and_then(Observed::reported);
        let waits = |pod: &Pod| pod.placement.prestarted && node(pod).is_none_or(|n| !n.replication_enabled);
        for pod in self.s.kubernetes.pods.values().filter(|p| !p.terminating && !waits(p)) {
            *staying.entry(pod.shard).or_default() += 1;
        }
        let more = staying.values().filter(|n| **n > self.s.desired.copies()).count();
        self.most_disrupted = self.most_disrupted.max(more);
    }

    fn is_as_desired(&self) {
        let d = &self.s.desired;
        assert_eq!(self.s.kubernetes.pods.len(), d.members());
        assert!(
            self.s.kubernetes.pods.values().all(|p| p.revision == self.s.revision && p.gate == Some(true))
        );
        assert_eq!(
            self.s.kubernetes.pods.values().filter(|p| p.is_labelled_primary()).count(),
            usize::from(d.shards)
        );
        let owners: Vec<u16> = self
            .s
            .valkey
            .nodes
            .values()
            .filter_map(Observed::reported)
            .map(|n| n.slots().len())
            .filter(|n| *n > 0)
            .collect();
        assert_eq!(owners.iter().sum::<u16>(), 16384);
        assert!(
            owners.len() == usize::from(d.shards)
                && owners.iter().max().unwrap() - owners.iter().min().unwrap() <= 1
        );
        assert_eq!(self.known.len(), d.members());
    }

    /// Cuts the power of a zone: its nodes do not reply, and all others have marked them as failed.
    pub(crate) fn loses(&mut self, zone: &str) {
        let zone = Zone::new(zone);
        let now = self.s.now;
        for worker in self.s.kubernetes.workers.values_mut().filter(|w| w.zone.as_ref() == Some(&zone)) {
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

fn shortened(plan: &Plan) -> String {
    plan.to_string().lines().take(30).collect::<Vec<_>>().join("\n")
}
