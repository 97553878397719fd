//! Counts the failovers, new Pods and full syncs that one fault causes, and compares them with the fewest that reach
//! an even layout. An exhaustive search, which shares no code with the planner, finds that minimum.
//!
//! `CLUSTER='3x1 workers 4'` runs only that cluster, and `FAULT='drain w1'` also prints the log of that fault.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use simulation::sim::run::continue_with;
use simulation::sim::run::script::Script;
use simulation::sim::state::trace::Trace;
use simulation::sim::world::World;

const CLUSTERS: &[&str] = &[
    "1x1 workers 2",
    "1x1 workers 3",
    "3x1 workers 3",
    "3x1 workers 3 strict",
    "3x1 workers 3 zones 3",
    "3x1 workers 4",
    "3x1 workers 4 zones 2",
    "3x1 workers 6 zones 3",
    "6x1 workers 3",
    "2x2 workers 3",
    "3x2 workers 3 zones 3",
    "3x2 workers 4",
];

/// The repairs that are known to cost more than the minimum, by one relocation and this many failovers.
const KNOWN_DETOURS: &[(&str, &str, u64)] = &[
    // Replacements are placed shard by shard, and the first takes the worker that the second needs.
    ("3x1 workers 4", "drain w2", 0),
    // A lost member's replacement avoids its zone, which may have failed as a whole, and moves there later.
    ("3x1 workers 4 zones 2", "power-off w1", 0),
    ("3x1 workers 4 zones 2", "power-off w2", 0),
    ("3x1 workers 4 zones 2", "power-off w3", 0),
    ("3x1 workers 4 zones 2", "power-off w4", 0),
    ("3x1 workers 6 zones 3", "power-off w1", 1),
    ("3x1 workers 6 zones 3", "power-off w2", 3),
    ("3x1 workers 6 zones 3", "power-off w3", 1),
    ("3x1 workers 6 zones 3", "power-off w4", 0),
    ("3x1 workers 6 zones 3", "power-off w5", 0),
    ("3x1 workers 6 zones 3", "power-off w6", 0),
];

/// With a load, the simulation tells partial from full syncs as Valkey does.
const LOAD: &str = "load limit 256 filled 10 values 1000";

/// How long the operator may leave a layout uneven without acting, in ticks. It relocates one member per minute, and
/// avoids a worker that was lost for two.
const MAX_IDLE_TICKS: i64 = 1500;

/// Fields are compared in order: a full sync costs more than a failover.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Cost {
    pods: u64,
    full_syncs: u64,
    failovers: u64,
}

impl Cost {
    fn so_far(world: &World) -> Self {
        Self {
            pods: world.kube.pods_created(),
            full_syncs: world.valkey.full_sync_count,
            failovers: world.valkey.failover_count,
        }
    }

    fn exceeds(self, limit: Self) -> bool {
        self.pods > limit.pods || self.full_syncs > limit.full_syncs || self.failovers > limit.failovers
    }

    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            pods: operation(self.pods, other.pods),
            full_syncs: operation(self.full_syncs, other.full_syncs),
            failovers: operation(self.failovers, other.failovers),
        }
    }
}

/// A worker's index: 0 is `w1`.
type Worker = usize;

/// The workers of a shard's members, the primary first.
type Copies = Vec<Worker>;

fn layout_of(world: &World) -> Vec<Copies> {
    let mut layout = vec![Copies::new(); world.resource.desired.shards.into()];
    for (name, object) in &world.kube.pods {
        let (Some(node), Some(worker)) = (world.process(name), &object.pod.worker) else { continue };
        let copies = &mut layout[usize::from(object.pod.shard.0)];
        let position = if node.owns_slots() { 0 } else { copies.len() };
        copies.insert(position, worker.as_str()[1..].parse::<usize>().unwrap() - 1);
    }
    layout
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillPrimary(usize),
    KillReplica(usize),
    DeletePrimary(usize),
    DeleteReplica(usize),
    Drain(Worker),
    Uncordon(Worker),
    PowerOff(Worker),
    Boot(Worker),
}

impl Fault {
    /// Returns the script's words for the kind of fault, and for its target.
    fn words(self) -> (&'static str, String) {
        let name = |worker: Worker| format!("w{}", worker + 1);
        match self {
            Self::KillPrimary(shard) => ("kill primary", shard.to_string()),
            Self::KillReplica(shard) => ("kill replica", shard.to_string()),
            Self::DeletePrimary(shard) => ("delete primary", shard.to_string()),
            Self::DeleteReplica(shard) => ("delete replica", shard.to_string()),
            Self::Drain(worker) => ("drain", name(worker)),
            Self::Uncordon(worker) => ("uncordon", name(worker)),
            Self::PowerOff(worker) => ("power-off", name(worker)),
            Self::Boot(worker) => ("boot", name(worker)),
        }
    }

    fn unavailable_worker(self) -> Option<Worker> {
        if let Self::Drain(worker) | Self::PowerOff(worker) = self { Some(worker) } else { None }
    }

    /// Whether the fault removes the shard's member at this position.
    fn removes(self, shard: usize, position: usize, worker: Worker) -> bool {
        match self {
            Self::KillPrimary(target) | Self::DeletePrimary(target) => target == shard && position == 0,
            Self::KillReplica(target) | Self::DeleteReplica(target) => target == shard && position == 1,
            _ => self.unavailable_worker() == Some(worker),
        }
    }

    /// Returns the least that it costs to get a shard from `before` to `after`.
    fn cost(self, shard: usize, before: &Copies, after: &Copies) -> Cost {
        let survives = |position: &usize| !self.removes(shard, *position, before[*position]);
        let survivors: Copies = (0..before.len()).filter(survives).map(|position| before[position]).collect();
        let mut added = after.clone();
        for survivor in &survivors {
            if let Some(position) = added.iter().position(|worker| worker == survivor) {
                added.remove(position);
            }
        }
        let failovers = match self {
            _ if survives(&0) => u64::from(after[0] != before[0]),
            Self::DeletePrimary(_) => 1,
            // A dead primary cannot wait for a new Pod, and one on a draining worker must not.
            _ => 1 + u64::from(!survivors.contains(&after[0])),
        };
        Cost { pods: added.len() as u64, full_syncs: added.len() as u64, failovers }
    }
}

/// The number of members and of primaries on each worker.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Counts {
    members: Vec<usize>,
    primaries: Vec<usize>,
}

impl Counts {
    fn with(mut self, copies: &Copies) -> Self {
        self.primaries[copies[0]] += 1;
        for worker in copies {
            self.members[*worker] += 1;
        }
        self
    }
}

/// How uneven some counts are across workers, and across zones. Each is a sum of squares.
type Skew = (usize, usize);

struct Workers {
    count: usize,
    zones: usize,
}

impl Workers {
    fn empty(&self) -> Counts {
        Counts { members: vec![0; self.count], primaries: vec![0; self.count] }
    }

    fn skew(&self, counts: &[usize]) -> Skew {
        let in_zone = |zone| counts.iter().skip(zone).step_by(self.zones).sum::<usize>();
        (counts.iter().map(|n| n * n).sum(), (0..self.zones).map(|zone| in_zone(zone).pow(2)).sum())
    }

    fn shard_skew(&self, copies: &Copies) -> Skew {
        self.skew(&self.empty().with(copies).members)
    }

    fn cluster_skew(&self, counts: &Counts) -> [Skew; 2] {
        [self.skew(&counts.members), self.skew(&counts.primaries)]
    }

    /// Returns every way to place a shard that keeps its copies as far apart as possible.
    fn shard_layouts(&self, copies: usize, unavailable: Option<Worker>) -> Vec<Copies> {
        let available = || (0..self.count).filter(|worker| Some(*worker) != unavailable);
        let mut layouts = vec![Copies::new()];
        for _ in 0..copies {
            let extend = |layout: Copies| available().map(move |worker| [&layout[..], &[worker]].concat());
            layouts = layouts.into_iter().flat_map(extend).collect();
        }
        let least = layouts.iter().map(|layout| self.shard_skew(layout)).min();
        layouts.retain(|layout| Some(self.shard_skew(layout)) == least && layout[1..].is_sorted());
        layouts
    }

    /// Returns the skew of the most even layout after this fault, and the lowest cost of reaching such a layout.
    fn optimum(&self, before: &[Copies], fault: Fault) -> (Skew, [Skew; 2], Cost) {
        let options = self.shard_layouts(before[0].len(), fault.unavailable_worker());
        let mut cheapest = BTreeMap::from([(self.empty(), Cost::default())]);
        for (shard, copies) in before.iter().enumerate() {
            for (counts, so_far) in std::mem::take(&mut cheapest) {
                for option in &options {
                    let cost = so_far.combine(fault.cost(shard, copies, option), u64::strict_add);
                    let known = cheapest.entry(counts.clone().with(option)).or_insert(cost);
                    *known = cost.min(*known);
                }
            }
        }
        let (skew, cost) =
            cheapest.iter().map(|(counts, cost)| (self.cluster_skew(counts), *cost)).min().unwrap();
        (self.shard_skew(&options[0]), skew, cost)
    }

    fn layout_skew(&self, layout: &[Copies]) -> (Skew, [Skew; 2]) {
        let worst_shard = layout.iter().map(|copies| self.shard_skew(copies)).max().unwrap();
        (worst_shard, self.cluster_skew(&layout.iter().fold(self.empty(), Counts::with)))
    }
}

/// Runs the events, and continues until the operator is idle and either the layout is even or it has given up.
fn settle(world: World, cluster: &str, events: &str, is_even: impl Fn(&World) -> bool) -> World {
    let script = format!("cluster {cluster}\n{LOAD}\n{events}");
    let result = continue_with(world, &script.parse().unwrap());
    assert_eq!(result.failure, None, "{script}");
    let mut world = result.world;
    let mut deadline = world.now + MAX_IDLE_TICKS;
    while world.now < deadline && !is_even(&world) {
        if world.step() {
            world.run_until_settled().unwrap_or_else(|why| panic!("{why}\n{script}"));
            deadline = world.now + MAX_IDLE_TICKS;
        }
    }
    world
}

/// Returns the sequences of faults to try. Each starts from the newly formed cluster.
fn fault_sequences(shards: usize, workers: usize) -> Vec<Vec<Fault>> {
    let of_members = [Fault::KillPrimary, Fault::KillReplica, Fault::DeletePrimary, Fault::DeleteReplica];
    let mut sequences: Vec<Vec<Fault>> = of_members.map(|fault| (0..shards).map(fault).collect()).into();
    for worker in 0..workers {
        sequences.push(vec![Fault::Drain(worker), Fault::Uncordon(worker)]);
        sequences.push(vec![Fault::PowerOff(worker), Fault::Boot(worker)]);
    }
    sequences
}

/// Tries all faults in one cluster, prints the totals for each kind, and describes the repairs that fall short.
fn wasteful_repairs(cluster: &str) -> String {
    let start = format!("cluster {cluster}\n{LOAD}").parse::<Script>().unwrap().start;
    let workers = Workers { count: start.workers, zones: start.zones };
    let formed = settle(World::new(&start, Trace::default()), cluster, "", |_| true);
    let mut totals: BTreeMap<&str, (Cost, Cost)> = BTreeMap::new();
    let mut findings = String::new();
    for sequence in fault_sequences(start.shards.into(), start.workers) {
        let mut world = formed.clone();
        for fault in sequence {
            let (kind, target) = fault.words();
            let event = format!("{kind} {target}");
            if std::env::var("FAULT").is_ok_and(|chosen| chosen == event) {
                world.trace = Trace::on();
            }
            let (before, spent_before) = (layout_of(&world), Cost::so_far(&world));
            let (shard_skew, cluster_skew, minimum) = workers.optimum(&before, fault);
            let is_even =
                |world: &World| workers.layout_skew(&layout_of(world)) == (shard_skew, cluster_skew);
            world = settle(world, cluster, &format!("at 0 {event}"), is_even);
            print!("{}", std::mem::take(&mut world.trace).text);
            let (after, spent) =
                (layout_of(&world), Cost::so_far(&world).combine(spent_before, u64::strict_sub));
            let known = KNOWN_DETOURS.iter().find(|known| (known.0, known.1) == (cluster, &event));
            let detour = known.map_or_default(|known| Cost { pods: 1, full_syncs: 1, failovers: known.2 });
            if !is_even(&world) || spent.exceeds(minimum.combine(detour, u64::strict_add)) {
                let flaw = if is_even(&world) { "wasteful" } else { "uneven" };
                let _ = writeln!(findings, "{cluster}, {event}: {flaw}, {before:?} to {after:?}");
                let _ = writeln!(findings, "    {spent:?}, minimum {minimum:?}");
            }
            let total = totals.entry(kind).or_default();
            *total = (total.0.combine(spent, u64::strict_add), total.1.combine(minimum, u64::strict_add));
        }
    }
    for (kind, (spent, minimum)) in totals {
        println!("{cluster}, {kind}: {spent:?}, minimum {minimum:?}");
    }
    findings
}

#[test]
fn repairs_cost_the_minimum() {
    let chosen = std::env::var("CLUSTER").ok();
    let clusters = chosen.as_deref().map_or_else(|| CLUSTERS.to_vec(), |cluster| vec![cluster]);
    let findings: String = clusters.into_iter().map(wasteful_repairs).collect();
    assert!(findings.is_empty(), "layouts list each shard's workers from 0, the primary first:\n{findings}");
}
