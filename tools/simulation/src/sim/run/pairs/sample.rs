//! Chooses the pairs to run. There are millions, so they are drawn at random.

use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::runner::{GAP_AFTER_FIRST_PASS, LONGEST_GAP};
use super::{CHANGES, Change, Cluster, FAULTS, Hit, NO_FAULT, Pair, Victim, Workers};

/// The gaps between the two faults, in ticks. In order, the second fault starts before anything reacts to the first,
/// right after the operator's first pass, during the operator's reaction, or after `repl-timeout`.
const GAP_TICKS: [i64; 4] = [1, GAP_AFTER_FIRST_PASS, 15, LONGEST_GAP];

/// Each size, as shards and replicas per shard, with its workers.
const SHAPES: [((u16, u16), Workers); 9] = [
    ((1, 0), Workers::Spare),
    ((1, 1), Workers::Spare),
    ((1, 1), Workers::Full),
    ((1, 1), Workers::Zones),
    ((1, 2), Workers::Spare),
    ((2, 1), Workers::Spare),
    ((3, 1), Workers::Spare),
    ((3, 1), Workers::Full),
    ((3, 1), Workers::Zones),
];

/// The modes, repeated according to their weights.
const WEIGHTED_MODES: [&str; 9] =
    ["safe", "safe", "safe", "safe", "rare-pings", "fast", "fast", "cache", "unfenced"];

/// At least as many stages as any change has.
const MAX_STAGES: usize = 60;

/// Pairs that are in every sample. Each passes only because of one specific rule in the operator, so a random sample
/// would rarely catch a regression in that rule.
const ALWAYS_SAMPLED: [&str; 55] = [
    "3x1/rare-pings/scale-out@45/cut-primary!/0.2/kill-journal",
    "1x0/safe/scale-out@13/kill-last/0.1/no-api",
    "1x0/safe/restart-primary/25.0/no-storage",
    "3x1-zones/safe/update@10/power-primary!/25.0/none",
    "1x1-zones/safe/update@37/cut-primary!/1.5/none",
    "3x1-zones/fast/drain@38/reject-primary!/0.2/none",
    "3x1-zones/safe/drain@40/reject-replica/1.5/cut-primary!",
    "3x1-zones/safe/drain@17/reject-primary/25.0/leader-exit",
    "1x2/fast/update@53/cut-primary/0.1/reject-replica",
    "2x1/fast/drain@45/cut-primary/0.2/key",
    "1x0/safe/maxclients/1.5/key",
    "1x1/fast/cut-primary/1.5/reject-replica",
    "1x1/fast/reject-primary/25.0/reject-replica",
    "1x1-full/safe/cut-replica/25.0/kill-primary",
    "3x1/safe/cut-primary/25.0/reject-leader",
    "3x1/safe/reject-leader/25.0/kill-other",
    "3x1/safe/reject-leader/25.0/kill-primary",
    "3x1/safe/reject-replica/1.5/kill-primary",
    "3x1-full/fast/cut-replica/25.0/reject-primary",
    "3x1/fast/scale-out@14/slow-primary/25.0/kill-primary",
    "2x1/safe/apart-leader!/0.1/flap-primary",
    "1x1/fast/apart-leader/0.1/flap-primary",
    "1x1-full/safe/apart-replica!/25.0/flap-replica!",
    "3x1-zones/fast/drain@21/no-storage/0.1/flap-replica!",
    "1x1-zones/unfenced/scale-out@34/apart-leader!/0.1/restart-primary",
    "1x2/safe/rewind@50/apart-replica!/25.0/key",
    "3x1-full/cache/reject-leader/1.5/cut-primary",
    "1x2/fast/flap-primary!/1.5/flap-replica!",
    "3x1/fast/update@48/slow-replica!/25.0/no-storage!",
    "3x1-zones/safe/scale-out@15/slow-replica!/0.2/reject-leader",
    "3x1/safe/drain@33/reject-leader/1.5/none",
    "1x1/safe/rewind@35/apart-replica!/1.5/stall-replica",
    "2x1/fast/rewind@6/slow-replica!/0.2/flap-primary",
    "3x1-zones/cache/drain@45/cut-primary!/1.5/none",
    "3x1/fast/scale-out@2/apart-replica/25.0/none",
    "3x1/fast/drain@14/reject-replica/25.0/power-primary",
    "3x1-zones/safe/apart-replica!/1.5/storage",
    "3x1/safe/cut-primary/25.0/apart-leader",
    "2x1/fast/rewind@31/no-storage!/25.0/flap-primary!",
    "2x1/unfenced/apart-leader!/0.2/kill-other",
    "3x1/safe/scale-out@15/storage/0.1/apart-replica",
    "3x1-zones/cache/scale-out@41/apart-leader!/1.5/slow-replica!",
    "1x1-zones/safe/update@13/apart-leader!/1.5/no-operator",
    "3x1/fast/update@58/reject-primary!/0.2/cut-primary",
    "3x1-zones/fast/drain@46/restart-primary/1.5/cut-replica!",
    "1x1/safe/update@14/reject-replica/25.0/kill-primary",
    "1x0/fast/drain@38/apart-leader/1.5/power-primary!",
    "1x1/fast/scale-out@52/flap-replica/0.2/reject-primary",
    "1x1/safe/reject-primary/25.0/vanish-replica",
    "1x1/safe/vanish-primary/0.1/vanish-replica",
    "3x1-zones/cache/scale-out@48/cut-primary/25.0/apart-replica",
    "3x1/unfenced/update@8/slow-replica/1.5/apart-replica!",
    "3x1-zones/safe/update@44/power-primary/0.2/reject-leader",
    "3x1-zones/unfenced/drain@43/apart-leader/1.5/flap-replica",
    "1x1-zones/cache/scale-out@12/apart-leader!/0.1/kill-replica",
];

/// Returns an endless sample of pairs, starting with those that are in every sample.
pub fn sampled_pairs(seed: u64) -> impl Iterator<Item = Pair> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed);
    let random = std::iter::repeat_with(move || random_pair(&mut rng)).filter(is_possible);
    ALWAYS_SAMPLED.into_iter().map(|name| name.parse().expect("the name should parse")).chain(random)
}

fn pick<T: Copy>(choices: &[T], rng: &mut ChaCha12Rng) -> T {
    *choices.choose(rng).expect("there should be a choice")
}

fn random_pair(rng: &mut ChaCha12Rng) -> Pair {
    let (size, workers) = pick(&SHAPES, rng);
    let cluster = Cluster { size, workers, mode: pick(&WEIGHTED_MODES, rng) };
    let change = rng.random_bool(0.7).then(|| (pick(&CHANGES, rng).1, rng.random_range(0..MAX_STAGES)));
    let mut hits = [random_hit(rng), random_hit(rng)];
    // A single fault during a change has the fewest excuses for an outage.
    if change.is_some() && rng.random_bool(0.2) {
        hits[1] = Hit { fault: &NO_FAULT, never_heals: false };
    }
    Pair { cluster, change, hits, gap: pick(&GAP_TICKS, rng) }
}

fn random_hit(rng: &mut ChaCha12Rng) -> Hit {
    let fault = FAULTS.choose(rng).expect("there should be a fault");
    Hit { fault, never_heals: fault.1.can_last() && rng.random_bool(0.5) }
}

fn is_possible(pair: &Pair) -> bool {
    let (cluster, change) = (pair.cluster, pair.change.map(|(change, _)| change));
    let (shards, replicas) = cluster.size;
    let allows_change = match change {
        Some(_) if cluster.workers == Workers::Full => false,
        Some(Change::ScaleIn) => shards > 1,
        Some(Change::Rewind) => cluster.has_journal(),
        Some(Change::Update | Change::Drain | Change::ScaleOut) | None => true,
    };
    let allows_hit = |hit: &Hit| {
        let (_, fault, victim) = hit.fault;
        let has_victim = match victim {
            Victim::Primary(shard) => *shard < shards,
            Victim::Replica => replicas > 0,
            Victim::Leader => true,
            Victim::LastPrimary => matches!(change, Some(Change::ScaleOut | Change::ScaleIn)),
        };
        has_victim && (cluster.has_journal() || !fault.needs_backup())
    };
    let [first, second] = pair.hits;
    allows_change
        && pair.hits.iter().all(allows_hit)
        && (first.fault != second.fault || !first.fault.1.can_last())
}
