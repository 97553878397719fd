//! Compares the spread of primaries over workers and zones with an exhaustive search.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use valkey_cluster_core::model::Shard;
use valkey_cluster_core::plan::algorithms::even_spread::spread_evenly;
use valkey_cluster_core::plan::algorithms::even_spread::{BalanceScope, Location, even_out};

type Choices = BTreeMap<Shard, Vec<Location<'static>>>;
type Chosen = BTreeMap<Shard, usize>;

const BOTH: BalanceScope = BalanceScope { workers: true, zones: true };

/// Returns every possible choice of primaries.
fn all_assignments(choices: &Choices) -> impl Iterator<Item = Chosen> + '_ {
    let total: usize = choices.values().map(Vec::len).product();
    (0..total).map(|mut code| {
        choices
            .iter()
            .map(|(shard, locations)| {
                let i = code % locations.len();
                code /= locations.len();
                (*shard, i)
            })
            .collect()
    })
}

/// Counts the primaries on each worker or in each zone that could host one.
fn loads(
    choices: &Choices,
    chosen: &Chosen,
    place: fn(&Location<'static>) -> Option<&'static str>,
) -> Vec<usize> {
    let mut loads: BTreeMap<&str, usize> =
        choices.values().flatten().filter_map(place).map(|p| (p, 0)).collect();
    chosen
        .iter()
        .filter_map(|(shard, i)| place(&choices[shard][*i]))
        .for_each(|p| *loads.get_mut(p).unwrap() += 1);
    loads.into_values().collect()
}

#[allow(clippy::unnecessary_wraps, reason = "must have the same signature as `zone`")]
fn worker(location: &Location<'static>) -> Option<&'static str> {
    Some(location.worker)
}

fn zone(location: &Location<'static>) -> Option<&'static str> {
    location.zone
}

fn imbalance(loads: &[usize]) -> usize {
    loads.iter().max().unwrap_or(&0) - loads.iter().min().unwrap_or(&0)
}

fn sum_of_squares(loads: &[usize]) -> usize {
    loads.iter().map(|n| n * n).sum()
}

/// Returns a choice's worker imbalance, its zone imbalance and the number of primaries that it moves.
fn cost(choices: &Choices, chosen: &Chosen, from: &Chosen) -> (usize, usize, usize) {
    let moved = chosen.iter().filter(|(shard, i)| from[shard] != **i).count();
    (sum_of_squares(&loads(choices, chosen, worker)), sum_of_squares(&loads(choices, chosen, zone)), moved)
}

fn random_choices(rng: &mut StdRng) -> Choices {
    let workers = ["w1", "w2", "w3", "w4", "w5"];
    let zoned = rng.random_bool(0.8);
    let zones: Vec<&'static str> = workers.iter().map(|_| ["a", "b", "c"][rng.random_range(0..3)]).collect();
    let location = |w: usize| Location { worker: workers[w], zone: zoned.then_some(zones[w]) };
    (0..rng.random_range(1..=6))
        .map(|s| (Shard(s), (0..rng.random_range(1..=3)).map(|_| location(rng.random_range(0..5))).collect()))
        .collect()
}

#[test]
fn spread_matches_exhaustive_search() {
    for seed in 0..3000 {
        let choices = random_choices(&mut StdRng::seed_from_u64(seed));
        let chosen = spread_evenly(&choices, BOTH);
        let actual =
            (imbalance(&loads(&choices, &chosen, worker)), imbalance(&loads(&choices, &chosen, zone)));
        let even = |c: &Chosen| {
            imbalance(&loads(&choices, c, worker)) <= 1 && imbalance(&loads(&choices, c, zone)) <= 1
        };
        if all_assignments(&choices).any(|c| even(&c)) {
            assert!(actual.0 <= 1 && actual.1 <= 1, "seed {seed}: {actual:?} for {choices:?}");
        }
        let optimum =
            all_assignments(&choices).map(|c| imbalance(&loads(&choices, &c, worker))).min().unwrap();
        assert!(actual.0 <= optimum.max(1), "seed {seed}: {actual:?} instead of {optimum} for {choices:?}");
    }
}

#[test]
fn converges_with_fewest_failovers() {
    for seed in 0..2000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let choices = random_choices(&mut rng);
        let mut current: Chosen = choices.iter().map(|(s, o)| (*s, rng.random_range(0..o.len()))).collect();
        let best = all_assignments(&choices).map(|c| cost(&choices, &c, &current)).min().unwrap();
        let desired = even_out(&choices, &current, BOTH);
        assert_eq!(cost(&choices, &desired, &current), best, "seed {seed}: {choices:?} from {current:?}");
        // Replanning after each failover must not change the total number of failovers.
        for left in (0..best.2).rev() {
            let (shard, to) = even_out(&choices, &current, BOTH)
                .into_iter()
                .find(|(s, i)| current[s] != *i)
                .expect("a failover should remain");
            current.insert(shard, to);
            assert_eq!(cost(&choices, &even_out(&choices, &current, BOTH), &current).2, left, "seed {seed}");
        }
        assert_eq!(even_out(&choices, &current, BOTH), current, "seed {seed}: no failover should remain");
    }
}

#[test]
fn empty_scope_moves_no_primaries() {
    for seed in 0..200 {
        let mut rng = StdRng::seed_from_u64(seed);
        let choices = random_choices(&mut rng);
        let current: Chosen = choices.iter().map(|(s, o)| (*s, rng.random_range(0..o.len()))).collect();
        assert_eq!(
            even_out(&choices, &current, BalanceScope { workers: false, zones: false }),
            current,
            "seed {seed}"
        );
    }
}
