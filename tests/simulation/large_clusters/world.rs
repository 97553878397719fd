//! Simulates a large cluster: every step of a plan is executed by a faultless Kubernetes and a
//! faultless cluster bus, in time that grows with the number of nodes.
//!
//! The small simulated world (`tools/simulation/src/sim`) models gossip, elections and races
//! exactly. Here they always succeed; the subject is the course of long operations over hundreds of
//! shards.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use testkit::{defaults, large_cluster};
use valkey_cluster_operator::model::history::UNREACHABLE_MS;
use valkey_cluster_operator::model::node::{self, ClusterCounters};
use valkey_cluster_operator::model::node_summary::ProbeResult;
use valkey_cluster_operator::model::{
    FailureBackoff, Moment, NodeId, NodeReport, Observed, Peer, Peers, Plan, Pod, PodName, PodUid, Role,
    Shard, Slots, Snapshot,
};
use valkey_cluster_operator::plan::plan;
use valkey_cluster_operator::state::sampling::{ReportSampler, Sampling, ShardMembership};
use valkey_cluster_operator::view::history::record_snapshot;

/// Milliseconds between two passes.
const PASS_MS: i64 = 200;

/// The state of the cluster, which is also the snapshot for the planner, and the scheduled events.
pub(crate) struct Large {
    pub s: Snapshot,
    pub passes: u32,
    attempts: FailureBackoff,
    pub known: BTreeMap<NodeId, Peer>,
    pub due: BTreeMap<u32, Vec<Due>>,
    pub next: u32,
    looks: ReportSampler,
    /// Reports with an inferred peer list, and all reports.
    pub inferred: (usize, usize),
    /// The maximum number of shards that had an additional member at the same time.
    pub most_disrupted: usize,
}

pub(super) enum Due {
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
}

fn shortened(plan: &Plan) -> String {
    plan.to_string().lines().take(30).collect::<Vec<_>>().join("\n")
}
