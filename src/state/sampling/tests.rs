//! Tests which nodes of a large cluster are asked for a full report (including `CLUSTER NODES`), and which only
//! for a summary of their own state.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use super::*;
use crate::model::Peer;
use crate::model::node_summary::NodeSummary;
use crate::model::step::Target;
use crate::model::{PodName, ReplicationLink, Role, Slots, Stage, Version};

const SHARDS: u16 = 30;
const COPIES: u16 = 2;
const SAMPLING: Sampling = Sampling { node_threshold: 50, owners: 3, others: 1 };

fn uid(n: u16) -> PodUid {
    PodUid::new(format!("u{n:03}"))
}

fn id(n: u16) -> NodeId {
    NodeId::new(format!("n{n:03}"))
}

fn ip(n: u16) -> IpAddr {
    IpAddr::V4(Ipv4Addr::from(0x0A00_0000 + u32::from(n)))
}

fn all() -> BTreeSet<PodUid> {
    (0..SHARDS * COPIES).map(uid).collect()
}

fn own_slots(n: u16) -> Slots {
    if n.is_multiple_of(COPIES) { Slots::share(n / COPIES, SHARDS) } else { Slots::none() }
}

/// Returns the number of node `n`'s primary, or `None` if it is a primary itself.
fn primary(n: u16) -> Option<u16> {
    (!n.is_multiple_of(COPIES)).then(|| n - n % COPIES)
}

const UP: ReplicationLink = ReplicationLink { up: true, syncing: false, offset: 9, idle_seconds: 0 };

/// A mock cluster of 60 nodes, two per shard. Each shard's first node is its primary. Tests edit the
/// fields to change the reports.
struct Cluster {
    sampler: ReportSampler,
    /// The peer list (`CLUSTER NODES`) that every node reports.
    lines: BTreeMap<NodeId, Peer>,
    shared_counters: ClusterCounters,
    /// Nodes whose probes time out.
    silent: BTreeSet<u16>,
    /// Nodes whose `CLUSTER INFO` counters differ from `shared_counters`.
    lagging: BTreeMap<u16, ClusterCounters>,
}

impl Cluster {
    fn new() -> Self {
        let line = |n| Peer {
            announced: None,
            ip: Some(ip(n)),
            replica_of: primary(n).map(id),
            slots: own_slots(n),
            epoch: 1,
            handshake: false,
            failed: false,
            suspected: false,
            connected: true,
            answers: true,
            endpoint: None,
        };
        Self {
            sampler: ReportSampler::default(),
            lines: (0..SHARDS * COPIES).map(|n| (id(n), line(n))).collect(),
            shared_counters: ClusterCounters {
                known_nodes: 60,
                size: 30,
                current_epoch: 1,
                slots_assigned: 16384,
            },
            silent: BTreeSet::new(),
            lagging: BTreeMap::new(),
        }
    }

    fn report(&self, n: u16) -> NodeReport {
        let role = match primary(n) {
            None => Role::Primary { slots: own_slots(n) },
            Some(of) => Role::Replica { of: id(of), link: UP },
        };
        NodeReport {
            role,
            peers: Peers::shared(Arc::new(self.lines.clone()), id(n)),
            users: Some(BTreeMap::new()),
            ..NodeReport::empty(id(n), Version::new(9, 1, 2))
        }
    }

    fn probe_result(&self, n: u16, needs_full_report: bool) -> ProbeResult {
        let shared_counters = self.lagging.get(&n).copied().unwrap_or(self.shared_counters);
        if self.silent.contains(&n) {
            ProbeResult::Silent(ProbeFailure::Timeout)
        } else if needs_full_report {
            ProbeResult::Full(Box::new(self.report(n)), shared_counters)
        } else {
            ProbeResult::Summary(Box::new(NodeSummary {
                id: id(n),
                counters: shared_counters,
                state_ok: true,
                epoch: 1,
                primary_link: primary(n).map(|of| (ip(of), UP)),
                slots: own_slots(n),
                online_replicas: BTreeSet::new(),
                has_sync_waiters: false,
                keys: 0,
                memory: None,
                primary_password: None,
                config: BTreeMap::new(),
            }))
        }
    }

    fn shards() -> ShardMembership {
        let of = (0..SHARDS * COPIES).map(|n| (uid(n), Shard(n / COPIES))).collect();
        let addresses = (0..SHARDS * COPIES).map(|n| (uid(n), ip(n))).collect();
        ShardMembership { of, addresses, unsettled_shards: BTreeSet::new() }
    }

    /// Runs one observation. Returns the nodes that gave full reports in each of the two rounds, and
    /// all reports.
    fn observe(
        &mut self,
        is_long_unreachable: bool,
    ) -> (BTreeSet<PodUid>, BTreeSet<PodUid>, Vec<NodeReport>) {
        let first = self.sampler.first_round(&all(), SAMPLING, Moment(0)).unwrap();
        let probe_node = |n: u16| (uid(n), self.probe_result(n, first.needs_full_report.contains(&uid(n))));
        let replies = (0..SHARDS * COPIES).map(probe_node).collect();
        let shards = Self::shards();
        let second = self.sampler.second_round(&first, &replies, &shards, |_| is_long_unreachable);
        let queried = (0..SHARDS * COPIES).filter(|n| second.needs_full_report.contains(&uid(*n)));
        let follow_up = queried.map(|n| (uid(n), self.probe_result(n, true))).collect();
        let second_round_nodes = second.needs_full_report.clone();
        let reports = self.sampler.finish(second, replies, follow_up);
        assert_eq!(reports.len(), usize::from(SHARDS * COPIES));
        (
            first.needs_full_report,
            second_round_nodes,
            reports.into_values().filter_map(|s| s.reported().cloned()).collect(),
        )
    }
}

#[test]
fn small_cluster_is_not_sampled() {
    let few = (0..50).map(uid).collect();
    assert_eq!(ReportSampler::default().first_round(&few, SAMPLING, Moment(0)), None);
}

#[test]
fn queries_all_nodes_then_rotates() {
    let mut cluster = Cluster::new();
    let (first, follow_up, _) = cluster.observe(false);
    assert_eq!((first, follow_up.len()), (all(), 0));
    let mut needs_full_report = BTreeSet::new();
    for _ in 0..60 {
        let (first, follow_up, reports) = cluster.observe(false);
        assert!(first.len() <= 4 && follow_up.is_empty(), "{first:?} {follow_up:?}");
        assert!(reports.iter().all(|n| n.peers.len() == 59), "every peer list should be complete");
        assert_eq!(reports.iter().filter(|n| n.peers.is_inferred()).count(), 60 - first.len());
        needs_full_report.extend(first);
    }
    assert_eq!(needs_full_report, all(), "the rotation should cover every node");
}

#[test]
fn unreachable_member_triggers_full_shard_reports() {
    let mut cluster = Cluster::new();
    cluster.observe(false);
    cluster.silent.insert(21);
    let (_, follow_up, reports) = cluster.observe(false);
    assert_eq!(follow_up, BTreeSet::from([uid(20)]));
    assert!(reports.iter().any(|n| n.id == id(20) && !n.peers.is_inferred()));
}

#[test]
fn only_unknown_counters_need_full_report() {
    let mut cluster = Cluster::new();
    cluster.observe(false);
    let before = cluster.shared_counters;
    cluster.observe(false);
    // All nodes except three have forgotten node 59. One of the three has counters that were never
    // seen before.
    cluster.lines.remove(&id(59));
    cluster.shared_counters.known_nodes = 59;
    cluster.lagging =
        BTreeMap::from([(30, before), (34, before), (38, ClusterCounters { size: 3, ..before })]);
    cluster.silent.insert(59);
    let (first, follow_up, reports) = cluster.observe(false);
    assert!(!first.contains(&uid(30)) && !first.contains(&uid(38)), "{first:?}");
    assert_eq!(follow_up, BTreeSet::from([uid(38), uid(39), uid(58)]));
    let lagging = reports.iter().find(|n| n.id == id(30)).unwrap();
    assert!(
        lagging.peers.is_inferred() && !lagging.peers.contains_key(&id(59)),
        "an inferred list should omit the forgotten node"
    );
}

#[test]
fn suspected_death_queries_majority() {
    let mut cluster = Cluster::new();
    cluster.observe(false);
    cluster.silent.insert(40);
    cluster.lines.get_mut(&id(40)).unwrap().suspected = true;
    let (_, _, reports) = cluster.observe(false);
    let first_hand = reports.iter().filter(|n| !n.slots().is_empty() && !n.peers.is_inferred());
    assert!(first_hand.count() > 15, "a majority of the 30 slot owners should give full reports");
    let inferred = reports.iter().filter(|n| n.peers.is_inferred());
    assert!(inferred.into_iter().all(|n| n.peers.get(&id(40)).is_some_and(|p| !p.suspected)));
    // A failed replica only needs to be proven dead once it has been unreachable for a long time.
    let mut cluster = Cluster::new();
    cluster.observe(false);
    cluster.silent.insert(41);
    cluster.lines.get_mut(&id(41)).unwrap().failed = true;
    assert_eq!(cluster.observe(false).1.len(), 1);
    assert!(cluster.observe(true).1.len() > 13);
}

#[test]
fn changed_and_awaited_shards_give_full_reports() {
    let mut cluster = Cluster::new();
    cluster.observe(false);
    let on = |n: u16| Target {
        pod: PodName::new("p"),
        uid: uid(n),
        shard: Shard(n / COPIES),
        node: id(n),
        ip: ip(n),
    };
    let steps = [
        Step::Node(NodeStep::Retire { on: on(11) }),
        Step::Node(NodeStep::MigrateSlots { on: on(20), to: on(30), slots: Slots::all() }),
        Step::Node(NodeStep::Configure { on: on(50), settings: BTreeMap::new(), only_empty: false }),
    ];
    let waiting = [Waiting { shard: Some(Shard(0)), stage: Stage::Syncing, message: String::new() }];
    cluster.sampler.request_full_reports(steps.iter(), &waiting, &Cluster::shards());
    let (first, ..) = cluster.observe(false);
    let expected: BTreeSet<PodUid> = [0, 1, 10, 11, 20, 21, 30, 31].into_iter().map(uid).collect();
    assert!(first.is_superset(&expected) && first.len() <= expected.len() + 4, "{first:?}");
    assert!(cluster.observe(false).0.len() <= 4, "the request should apply to one observation only");
}

#[test]
fn unsettled_shards_give_full_reports() {
    let mut shards = Cluster::shards();
    shards.unsettled_shards.insert(Shard(5));
    let mut cluster = Cluster::new();
    cluster.observe(false);
    let first = cluster.sampler.first_round(&all(), SAMPLING, Moment(0)).unwrap();
    let answers: BTreeMap<PodUid, ProbeResult> = (0..SHARDS * COPIES)
        .map(|n| (uid(n), cluster.probe_result(n, first.needs_full_report.contains(&uid(n)))))
        .collect();
    let second = cluster.sampler.second_round(&first, &answers, &shards, |_| false);
    assert_eq!(second.needs_full_report, BTreeSet::from([uid(10), uid(11)]));
}
