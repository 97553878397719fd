//! Chooses one location per shard to spread the shards as evenly as possible across workers and zones.
//!
//! This is a minimum-cost flow problem: the n-th shard on a worker costs 2n − 1, so the total is the
//! sum of the squared loads. Zones are counted the same way. Starting from the current assignment,
//! negative-cost cycles are cancelled until none remain.
//!
//! The result is optimal: max − min ≤ 1 across workers and across zones whenever any assignment
//! achieves both, and as few shards as possible move. `core/tests/planner/initial_primaries.rs`
//! compares it with an exhaustive search.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::Shard;

/// A possible location for a shard's primary: a worker and its zone, if any.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Location<'a> {
    /// The name of the worker.
    pub worker: &'a str,
    /// The zone of the worker.
    pub zone: Option<&'a str>,
}

/// Which shard counts to balance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BalanceScope {
    /// Whether to balance across workers.
    pub workers: bool,
    /// Whether to balance across zones.
    pub zones: bool,
}

/// Cost weights: worker balance outranks zone balance, which outranks the number of moves. Loads are at
/// most 1000, so a lower-priority cost never outweighs a higher-priority one.
const WORKER_WEIGHT: i64 = 1 << 40;
const ZONE_WEIGHT: i64 = 1 << 20;

/// Improves the `current` assignment with as few moves as possible. Both it and the result give each shard's index
/// into `choices`.
pub fn even_out(
    choices: &BTreeMap<Shard, Vec<Location<'_>>>,
    current: &BTreeMap<Shard, usize>,
    scope: BalanceScope,
) -> BTreeMap<Shard, usize> {
    let mut flow = Flow::new(choices, current, scope);
    while let Some(cycle) = flow.negative_cycle() {
        for shard_move in cycle {
            flow.chosen.insert(shard_move.0, shard_move.1);
        }
    }
    flow.chosen
}

/// A shard, and the index of its new location.
type Move = (Shard, usize);

/// An edge of the residual graph. Its vertices are the workers, the zones and one common sink.
struct Edge {
    from: usize,
    to: usize,
    cost: i64,
    /// The move that this edge stands for; `None` if it only adjusts a worker's or zone's shard count.
    shard_move: Option<Move>,
}

/// The flow network. `initial` and `chosen` give each shard's index into `choices`, at the start and now.
struct Flow<'c, 'a> {
    choices: &'c BTreeMap<Shard, Vec<Location<'a>>>,
    initial: &'c BTreeMap<Shard, usize>,
    chosen: BTreeMap<Shard, usize>,
    scope: BalanceScope,
    /// The vertex number of each worker.
    workers: BTreeMap<&'a str, usize>,
    /// The vertex number of each zone.
    zones: BTreeMap<&'a str, usize>,
    /// The zone of each worker.
    zone_of: BTreeMap<&'a str, Option<&'a str>>,
}

impl<'c, 'a> Flow<'c, 'a> {
    fn new(
        choices: &'c BTreeMap<Shard, Vec<Location<'a>>>,
        initial: &'c BTreeMap<Shard, usize>,
        scope: BalanceScope,
    ) -> Self {
        let locations: BTreeSet<Location<'a>> = choices.values().flatten().copied().collect();
        let zone_of: BTreeMap<&str, Option<&str>> = locations.iter().map(|s| (s.worker, s.zone)).collect();
        let workers: BTreeMap<&str, usize> = zone_of.keys().enumerate().map(|(i, w)| (*w, i)).collect();
        let names: BTreeSet<&str> = locations.iter().filter_map(|s| s.zone).collect();
        let zones = names.into_iter().enumerate().map(|(i, z)| (z, workers.len() + i)).collect();
        Self { choices, initial, chosen: initial.clone(), scope, workers, zones, zone_of }
    }

    fn location(&self, shard: Shard, index: usize) -> Option<Location<'a>> {
        self.choices.get(&shard)?.get(index).copied()
    }

    fn vertex_count(&self) -> usize {
        self.workers.len() + self.zones.len() + 1
    }

    /// Adds the edges that increment and decrement the shard count of each worker and zone.
    fn add_load_edges(&self, edges: &mut Vec<Edge>) {
        let (mut worker_loads, mut zone_loads) = (BTreeMap::<&str, i64>::new(), BTreeMap::<&str, i64>::new());
        for location in self.chosen.iter().filter_map(|(s, i)| self.location(*s, *i)) {
            *worker_loads.entry(location.worker).or_default() += 1;
            if let Some(zone) = location.zone {
                *zone_loads.entry(zone).or_default() += 1;
            }
        }
        let mut add_edge_pair = |from: usize, to: usize, load: i64, weight: i64| {
            edges.push(Edge { from, to, cost: weight * (2 * load + 1), shard_move: None });
            if load > 0 {
                edges.push(Edge { from: to, to: from, cost: -weight * (2 * load - 1), shard_move: None });
            }
        };
        let sink = self.vertex_count() - 1;
        let (worker, zone) =
            (i64::from(self.scope.workers) * WORKER_WEIGHT, i64::from(self.scope.zones) * ZONE_WEIGHT);
        for (name, vertex) in &self.workers {
            let zone_vertex = self.zone_of.get(name).copied().flatten().and_then(|z| self.zones.get(z));
            add_edge_pair(
                *vertex,
                zone_vertex.copied().unwrap_or(sink),
                worker_loads.get(name).copied().unwrap_or(0),
                worker,
            );
        }
        for (name, vertex) in &self.zones {
            add_edge_pair(*vertex, sink, zone_loads.get(name).copied().unwrap_or(0), zone);
        }
    }

    /// Returns the residual graph: an edge for each possible move of a shard, plus the load edges.
    fn edges(&self) -> Vec<Edge> {
        let mut edges = Vec::new();
        for (shard, locations) in self.choices {
            let Some(current_location) = self.chosen.get(shard).and_then(|i| self.location(*shard, *i))
            else {
                continue;
            };
            let initial = self.initial.get(shard);
            // A shard costs 1 if it is not at its initial location, which minimizes the number of moves.
            let cost = |i: usize| i64::from(initial != Some(&i));
            let current_index = self.chosen.get(shard).copied().unwrap_or(0);
            for (i, candidate) in locations.iter().enumerate().filter(|(i, s)| {
                *i != current_index && (s.worker != current_location.worker || cost(*i) == 0)
            }) {
                let (Some(from), Some(to)) =
                    (self.workers.get(current_location.worker), self.workers.get(candidate.worker))
                else {
                    continue;
                };
                edges.push(Edge {
                    from: *from,
                    to: *to,
                    cost: cost(i) - cost(current_index),
                    shard_move: Some((*shard, i)),
                });
            }
        }
        self.add_load_edges(&mut edges);
        edges
    }

    /// Finds a negative-cost cycle with the Bellman–Ford algorithm. Any cycle in the predecessor graph
    /// has negative cost, so that graph is checked after each round.
    fn negative_cycle(&self) -> Option<Vec<Move>> {
        let edges = self.edges();
        let mut cost = vec![0_i64; self.vertex_count()];
        let mut predecessors: Vec<Option<usize>> = vec![None; self.vertex_count()];
        for _ in 0..=self.vertex_count() {
            let mut changed = false;
            for (edge_index, edge) in edges.iter().enumerate() {
                let path_cost = cost.get(edge.from)?.saturating_add(edge.cost);
                if path_cost < *cost.get(edge.to)? {
                    *cost.get_mut(edge.to)? = path_cost;
                    *predecessors.get_mut(edge.to)? = Some(edge_index);
                    changed = true;
                }
            }
            if !changed {
                return None;
            }
            if let Some(cycle) = predecessor_cycle(&predecessors, &edges) {
                return Some(cycle);
            }
        }
        None
    }
}

/// Returns the moves along a cycle in the predecessor graph, if there is one.
fn predecessor_cycle(predecessors: &[Option<usize>], edges: &[Edge]) -> Option<Vec<Move>> {
    let incoming_edge =
        |vertex: usize| predecessors.get(vertex).copied().flatten().and_then(|e| edges.get(e));
    let mut visited_from: Vec<Option<usize>> = vec![None; predecessors.len()];
    for start in 0..predecessors.len() {
        let mut vertex = start;
        while visited_from.get(vertex).copied().flatten().is_none() {
            *visited_from.get_mut(vertex)? = Some(start);
            let Some(edge) = incoming_edge(vertex) else { break };
            vertex = edge.from;
        }
        if visited_from.get(vertex).copied().flatten() == Some(start) && incoming_edge(vertex).is_some() {
            let (mut moves, end) = (Vec::new(), vertex);
            while let Some(edge) = incoming_edge(vertex) {
                moves.extend(edge.shard_move);
                vertex = edge.from;
                if vertex == end {
                    return Some(moves);
                }
            }
        }
    }
    None
}

/// Returns the index of the chosen location of each shard, such that the loads are as even as
/// possible.
pub fn spread_evenly(
    choices: &BTreeMap<Shard, Vec<Location<'_>>>,
    scope: BalanceScope,
) -> BTreeMap<Shard, usize> {
    // Start from a greedy assignment, which leaves little to improve.
    let mut loads: BTreeMap<&str, usize> = BTreeMap::new();
    let mut chosen: BTreeMap<Shard, usize> = BTreeMap::new();
    for (shard, options) in choices {
        let load = |s: &Location<'_>| loads.get(s.worker).copied().unwrap_or(0);
        if let Some((i, s)) = options.iter().enumerate().min_by_key(|(i, s)| (load(s), *i)) {
            *loads.entry(s.worker).or_default() += 1;
            chosen.insert(*shard, i);
        }
    }
    even_out(choices, &chosen, scope)
}
