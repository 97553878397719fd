//! Starts and ends the faults of links, and runs the dropouts of flapping workers.

use valkey_cluster_operator::model::WorkerName;

use crate::sim::faults::worker;
use crate::sim::run::script::LinkAction;
use crate::sim::state::links::Flap;
use crate::sim::ticks;
use crate::sim::world::World;

/// Milliseconds for which a flapping worker drops all packets each time.
const DROPOUT_MS: i64 = 2_000;

impl World {
    pub(crate) fn apply_link_action(&mut self, action: LinkAction) {
        let links = &mut self.valkey.bad_links;
        let both_ways = |a, b| [(worker(a), worker(b)), (worker(b), worker(a))];
        match action {
            LinkAction::Slow(w) => drop(links.slow.insert(worker(w))),
            LinkAction::Fast(w) => {
                if links.slow.remove(&worker(w)) {
                    self.valkey.healed_at = self.now;
                }
            }
            LinkAction::Flap(w, seconds) => {
                let flap =
                    Flap { since: self.now + 1, period: ticks(i64::from(seconds) * 1000), is_down: false };
                links.flapping.entry(worker(w)).or_insert(flap);
            }
            LinkAction::Steady(w) => self.stop_flapping(&worker(w)),
            LinkAction::Separate(first, second) => links.separated.extend(both_ways(first, second)),
            LinkAction::Rejoin(first, second) => {
                for path in both_ways(first, second) {
                    if links.separated.remove(&path) {
                        self.valkey.healed_at = self.now;
                    }
                }
            }
        }
    }

    pub(crate) fn stop_flapping(&mut self, worker: &WorkerName) {
        if self.valkey.bad_links.flapping.remove(worker).is_some_and(|flap| flap.is_down) {
            self.heal(worker);
        }
    }

    /// Partitions a worker until it is healed. The end of a dropout does not heal it.
    pub(crate) fn partition(&mut self, worker: WorkerName) {
        if let Some(flap) = self.valkey.bad_links.flapping.get_mut(&worker) {
            flap.is_down = false;
        }
        self.valkey.partitioned.insert(worker);
    }

    /// Begins and ends the dropouts that are due in this tick.
    pub(crate) fn run_flaps(&mut self) {
        let mut returned = Vec::new();
        for (worker, flap) in &mut self.valkey.bad_links.flapping {
            let phase = (self.now - flap.since) % flap.period;
            if phase == 0 {
                flap.is_down |= self.valkey.partitioned.insert(worker.clone());
            } else if phase == ticks(DROPOUT_MS) && std::mem::take(&mut flap.is_down) {
                returned.push(worker.clone());
            }
        }
        for worker in returned {
            self.heal(&worker);
        }
    }

    /// Whether any replica has writes on their way over a slow link.
    pub(crate) fn has_lagging_replica(&self) -> bool {
        self.valkey.nodes.values().any(|node| node.repl.up && !node.in_flight.batches.is_empty())
    }
}
