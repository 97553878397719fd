//! Simulates hours of load-based rebalancing (`spec.balance`). Load counters feed the sampling window, the planner
//! and the status, and slots move as planned. A *round* is one rebalancing run, which moves slots to a new layout.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use testkit::plan_world::{change_world, parse_world};
use testkit::report::report;
use valkey_cluster_core::api::{State, ValkeyClusterStatus};
use valkey_cluster_core::model::balance::{CommandTime, Layout, LoadWindow, Measure, Reading, SlotStats};
use valkey_cluster_core::model::{
    FailureBackoff, Moment, NodeId, NodeStep, SLOTS, Shard, Slots, Snapshot, Step,
};
use valkey_cluster_core::plan::algorithms::slot_moves::{SlotMove, layout_after};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::plan::record::recorded_state;

const MINUTE_MS: i64 = 60_000;
/// The minimum time between rounds with the default window.
const COOLDOWN_MS: i64 = 60 * MINUTE_MS;
/// The background traffic of every slot, in bytes per second.
const BASELINE_TRAFFIC: u64 = 2000;

/// An application that makes one slot hot: the slot, and its traffic on top of the baseline, in bytes per second.
type Tenant = (u16, u64);

struct Cluster {
    snapshot: Snapshot,
    status: ValkeyClusterStatus,
    window: LoadWindow,
    owners: Layout,
    /// Each slot's traffic in bytes since it moved to its current owner.
    counters: Vec<u64>,
    /// When each slot last moved.
    moved_at: Vec<Option<Moment>>,
    rounds: usize,
    status_writes: usize,
}

impl Cluster {
    fn new(shards: u16) -> Self {
        let cluster = format!("cluster {shards}x0 healthy");
        let mut this = Self {
            snapshot: parse_world(&[&cluster, "balance by=Traffic", "all nodes data=1000000"]).unwrap(),
            status: ValkeyClusterStatus::default(),
            window: LoadWindow::new(Measure::Traffic),
            owners: (0..shards).map(|i| (Shard(i), Slots::share(i, shards))).collect(),
            counters: vec![0; SLOTS.into()],
            moved_at: vec![None; SLOTS.into()],
            rounds: 0,
            status_writes: 0,
        };
        assert!(this.reconcile());
        this.status_writes = 0;
        this
    }

    /// Simulates a minute of this load, samples it, and reconciles until no work is left.
    fn simulate_minute(&mut self, tenants: &[Tenant]) {
        self.snapshot.now = self.snapshot.now.plus_ms(MINUTE_MS);
        for (slot, rate) in (0..SLOTS).map(|slot| (slot, BASELINE_TRAFFIC)).chain(tenants.iter().copied()) {
            self.counters[usize::from(slot)] += rate * 60;
        }
        self.window
            .record(Some(self.owners.iter().map(|(s, slots)| (*s, self.reading(*s, slots))).collect()));
        self.snapshot.valkey.load.latest = self.window.load();
        assert!((0..50).any(|_| self.reconcile()), "the round should finish within 50 passes");
    }

    /// Returns the load counters that a shard's primary would report.
    fn reading(&self, shard: Shard, slots: &Slots) -> Reading {
        let bytes = |slot: u16| Some(self.counters[usize::from(slot)]);
        let stats = |slot| SlotStats { slot, keys: 1, cpu_us: None, network_bytes: bytes(slot) };
        Reading {
            node: NodeId::new(format!("n{shard}-0")),
            at_us: self.snapshot.now.0.unsigned_abs() * 1000,
            busy_us: None,
            commands: CommandTime::default(),
            data: 1_000_000,
            slots: slots.iter().map(stats).collect(),
        }
    }

    /// Runs one reconciliation and returns whether it had nothing to do.
    fn reconcile(&mut self) -> bool {
        let plan = plan(&self.snapshot, &FailureBackoff::default());
        let report = report(&self.snapshot, &plan, &[], Some(&self.status));
        assert_eq!(report.status.state, Some(State::Ready), "{plan}");
        self.rounds += report.events.iter().filter(|event| event.reason == "BalancingStarted").count();
        self.status_writes += usize::from(report.status != self.status);
        self.status = report.status;
        self.snapshot.recorded = recorded_state(&self.status);
        for proposal in &plan.steps {
            let Step::Node(NodeStep::MigrateSlots { on, to, slots }) = &proposal.step else {
                panic!("{plan}")
            };
            self.migrate(SlotMove { from: on.shard, to: to.shard, slots: slots.clone() });
        }
        plan.quiet()
    }

    fn migrate(&mut self, m: SlotMove) {
        let now = self.snapshot.now;
        for slot in m.slots.iter().map(usize::from) {
            let before = self.moved_at[slot].replace(now);
            assert!(
                before.is_none_or(|at| now.since(at) >= COOLDOWN_MS),
                "slot {slot} moved again during the cooldown"
            );
            self.counters[slot] = 0;
        }
        self.owners = layout_after(&self.owners, &[m]);
        for (shard, slots) in &self.owners {
            let line = format!("node {shard}-0 primary={} known", slots.to_string().replace(' ', ","));
            change_world(&mut self.snapshot, &[&line]).unwrap();
        }
    }

    /// Returns the busiest shard's load as a percentage of the mean.
    fn busiest_percent(&self) -> u64 {
        let load = self.window.load().unwrap();
        load.busiest(&self.owners).unwrap().1 * 100 / load.mean(self.owners.len())
    }

    /// Returns six tenants in one shard that together generate half of the total load.
    fn tenants_in(&self, shard: u16, rng: &mut StdRng) -> Vec<Tenant> {
        let slots: Vec<u16> = self.owners[&Shard(shard)].iter().collect();
        (0..6)
            .map(|_| (slots[rng.random_range(0..slots.len())], BASELINE_TRAFFIC * u64::from(SLOTS) / 6))
            .collect()
    }
}

/// Returns the tenants with up to ±10% noise added to their load.
fn with_noise(tenants: &[Tenant], rng: &mut StdRng) -> Vec<Tenant> {
    tenants.iter().map(|(slot, rate)| (*slot, rate * rng.random_range(90..=110) / 100)).collect()
}

#[test]
fn sustained_load_triggers_one_round() {
    let (mut cluster, mut rng) = (Cluster::new(3), StdRng::seed_from_u64(1));
    let tenants = cluster.tenants_in(1, &mut rng);
    for minute in 1..=6 {
        cluster.simulate_minute(&with_noise(&tenants, &mut rng));
        assert_eq!(
            cluster.rounds,
            usize::from(minute == 6),
            "a round should start after six readings (five samples)"
        );
    }
    cluster.status_writes = 0;
    for _ in 0..90 {
        cluster.simulate_minute(&with_noise(&tenants, &mut rng));
    }
    assert_eq!((cluster.rounds, cluster.status_writes), (1, 0));
    assert!(cluster.busiest_percent() < 115, "{} %", cluster.busiest_percent());
}

#[test]
fn short_bursts_are_ignored() {
    let (mut cluster, mut rng) = (Cluster::new(3), StdRng::seed_from_u64(2));
    for _ in 0..40 {
        let tenants = cluster.tenants_in(rng.random_range(0..3), &mut rng);
        for _ in 0..rng.random_range(1..=4) {
            cluster.simulate_minute(&tenants);
        }
        cluster.simulate_minute(&[]);
    }
    assert_eq!((cluster.rounds, cluster.status_writes), (0, 0));
}

/// Each load lasts just long enough to trigger a round, and targets the shard that last received slots.
#[test]
fn shifting_load_respects_cooldown() {
    let (mut cluster, mut rng) = (Cluster::new(2), StdRng::seed_from_u64(3));
    for _ in 0..27 {
        let largest = *cluster.owners.iter().max_by_key(|(_, slots)| slots.len()).unwrap().0;
        let mut tenants = cluster.tenants_in(largest.0, &mut rng);
        let arrived =
            cluster.owners[&largest].iter().filter(|slot| cluster.moved_at[usize::from(*slot)].is_some());
        tenants.extend(arrived.take(3).map(|slot| (slot, BASELINE_TRAFFIC * 4000)));
        for _ in 0..7 {
            cluster.simulate_minute(&tenants);
        }
    }
    assert!((3..=4).contains(&cluster.rounds), "{} rounds", cluster.rounds);
}

#[test]
fn tenant_churn_keeps_rounds_and_ranges_bounded() {
    const HOURS: usize = 6;
    let (mut cluster, mut rng) = (Cluster::new(6), StdRng::seed_from_u64(4));
    let mut tenants: Vec<Tenant> =
        (1..=30).map(|rank| (rng.random_range(0..SLOTS), 15_000_000 / rank)).collect();
    for _ in 0..HOURS * 60 {
        tenants[rng.random_range(0..30)].0 = rng.random_range(0..SLOTS);
        cluster.simulate_minute(&with_noise(&tenants, &mut rng));
    }
    assert!((3..=HOURS).contains(&cluster.rounds), "{} rounds", cluster.rounds);
    let ranges: usize = cluster.owners.values().map(|slots| slots.ranges().len()).sum();
    assert!(ranges < 100, "{ranges} ranges");
}
