//! Measures slot load and slot sizes, using the operator's real `LoadWindow` and `SizeSurvey`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use valkey_cluster_operator::model::balance::{
    LoadObservation, LoadSample, LoadWindow, PerSlot, Reading, SizeObservation, SizeSurvey,
};
use valkey_cluster_operator::model::{Observed, Pod, Snapshot};

use crate::sim::run::tally;
use crate::sim::state::operator::{LoadSampler, Operator};
use crate::sim::ticks;
use crate::sim::valkey::memory::KEY_BYTES;
use crate::sim::world::World;

impl World {
    /// Updates which primaries an operator samples for load, and returns the measurements so far. Sampling
    /// starts over if the spec changes the measure or the window.
    pub(super) fn update_load_sampler(&self, s: &Snapshot, operator: &mut Operator) -> LoadObservation {
        let Some(settings) = s.desired.balance.filter(|_| s.recorded.formation_complete) else {
            operator.load = None;
            return LoadObservation::default();
        };
        operator.load.take_if(|w| (w.settings.by, w.settings.window_ms) != (settings.by, settings.window_ms));
        let sampler = operator.load.get_or_insert_with(|| LoadSampler {
            since: s.now,
            settings,
            primaries: BTreeMap::new(),
            window: LoadWindow::new(settings.by),
            next_sample_at: self.now,
        });
        let owns_slots = |pod: &&Pod| {
            s.valkey.nodes.get(&pod.uid).and_then(Observed::reported).is_some_and(|n| !n.slots().is_empty())
        };
        let primaries = s.kubernetes.pods.values().filter(owns_slots);
        sampler.primaries = primaries.filter_map(|pod| Some((pod.shard, pod.ip?))).collect();
        sampler.settings = settings;
        LoadObservation { since: sampler.since, latest: sampler.window.load() }
    }

    /// Takes the slot size measurements that are due, and returns the sizes known to this pass. In runs
    /// with a simulated client load, new measurements only become visible in the next pass.
    pub(super) fn measure_sizes(&self, s: &Snapshot, operator: &mut Operator) -> Option<SizeObservation> {
        if !SizeSurvey::is_needed(s) {
            operator.sizes = None;
            return None;
        }
        let survey = operator.sizes.get_or_insert_default();
        // This is `Some` only in runs with a client load.
        let previous_sizes = self.valkey.load.map(|_| survey.observe(s));
        for reading in survey.take_due(s).into_iter().filter_map(|ip| self.read_primary(ip)) {
            // All values have the same size, so key counts are enough.
            survey.record(&reading, &PerSlot::default());
        }
        previous_sizes.or_else(|| Some(survey.observe(s)))
    }

    /// Takes the load samples that are due.
    pub(crate) fn sample_load(&mut self) {
        for index in 0..self.operators.len() {
            let due = self.operators[index].load.take_if(|sampler| sampler.next_sample_at <= self.now);
            let Some(mut sampler) = due else { continue };
            let sample = self.read_primaries(&sampler);
            if let Some(sample) = &sample
                && sampler.window.needs_key_sizes(&sampler.settings, self.moment())
            {
                let size = self.valkey.load.map_or(KEY_BYTES, |load| load.value_bytes);
                let non_empty = sample.values().flat_map(|reading| &reading.slots).filter(|s| s.keys > 0);
                sampler.window.record_key_sizes(non_empty.map(|s| (s.slot, size)).collect(), self.moment());
            }
            sampler.window.record(sample);
            sampler.next_sample_at = self.now + ticks(sampler.window.interval_ms(&sampler.settings));
            self.operators[index].load = Some(sampler);
            self.tally.increment(tally::LOAD_SAMPLES);
        }
    }

    /// Reads the counters of the primaries found by the last pass. Returns `None` unless all of them
    /// respond.
    fn read_primaries(&self, sampler: &LoadSampler) -> Option<LoadSample> {
        sampler.primaries.iter().map(|(shard, ip)| Some((*shard, self.read_primary(*ip)?))).collect()
    }

    fn read_primary(&self, ip: IpAddr) -> Option<Reading> {
        let node =
            self.reachable_node(ip).filter(|n| n.cluster == 0 && self.system_secret.can_log_in(&n.users))?;
        Some(self.valkey.reading(node, self.now))
    }
}
