//! Occupancy: the number of members per worker and per zone, including those that a pass adds.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};

use crate::model::{Desired, Phase, Shard, Worker, WorkerName, Zone};
use crate::plan::analysis::members;
use crate::plan::analysis::replacement_backoff::may_fare_better_elsewhere;
use crate::view::{ClusterView, Member};

/// With at most this many available workers, round-robin placement starts at the first worker for every
/// cluster. Most clusters use all of them anyway, and this keeps placement predictable.
const FEW_WORKERS: usize = 4;

/// Member counts per worker and zone. An unscheduled Pod counts towards its requested worker.
///
/// Workers and zones are identified by index, because every new Pod is compared with all of them and
/// comparing names is slow.
#[derive(Debug)]
pub(crate) struct Occupancy<'a> {
    /// The workers available for new members, sorted by name. A worker's position here is its index.
    pub available: Vec<&'a Worker>,
    workers: NameIndex<WorkerName>,
    zones: NameIndex<Zone>,
    /// The zone index of each worker that Kubernetes lists, by worker index.
    worker_zones: Vec<Option<usize>>,
    /// The zones that have an available worker.
    schedulable_zones: BTreeSet<usize>,
    on_worker: Counts,
    in_zone: Counts,
    /// Members that are about to be replaced. They only break ties between workers.
    leaving: Counts,
    /// The subset of `leaving` whose Pods were deleted from healthy workers. Their replacements may reuse those
    /// workers: avoiding them would unbalance the spread and force a relocation later.
    deleted_in_place: Counts,
    /// The number of members on each worker that were recently `OOMKilled` or evicted, or that keep crashing.
    kills_by_worker: Vec<usize>,
    /// The available worker that most recently received a member.
    last_chosen: Option<usize>,
    /// The available worker at which the round-robin starts.
    first_in_round_robin: usize,
}

/// Maps names to indexes, assigned in order of first use.
#[derive(Debug)]
struct NameIndex<T> {
    indexes: BTreeMap<T, usize>,
    names: Vec<T>,
}

impl<T: Ord + Clone> NameIndex<T> {
    /// Indexes the given names, which must be distinct.
    fn new(names: Vec<T>) -> Self {
        Self { indexes: names.iter().cloned().zip(0..).collect(), names }
    }

    /// Returns the name's index, assigning one if needed.
    fn index_or_insert(&mut self, name: &T) -> usize {
        if let Some(index) = self.indexes.get(name) {
            return *index;
        }
        self.indexes.insert(name.clone(), self.names.len());
        self.names.push(name.clone());
        self.names.len() - 1
    }

    /// Returns the name's index. An unknown name gets a sentinel for which all counts are 0.
    fn index_of(&self, name: &T) -> usize {
        self.indexes.get(name).copied().unwrap_or(usize::MAX)
    }
}

/// Member counts by worker or zone index, per shard and in total.
#[derive(Debug, Default)]
struct Counts {
    /// Sparse (index, count) pairs for each shard.
    by_shard: BTreeMap<Shard, Vec<(usize, usize)>>,
    totals: Vec<usize>,
}

impl Counts {
    fn add(&mut self, shard: Shard, index: usize) {
        let entries = self.by_shard.entry(shard).or_default();
        match entries.iter_mut().find(|(entry_index, _)| *entry_index == index) {
            Some((_, n)) => *n += 1,
            None => entries.push((index, 1)),
        }
        increment_at(&mut self.totals, index);
    }

    fn remove(&mut self, shard: Shard, index: usize) {
        let entries = self
            .by_shard
            .get_mut(&shard)
            .and_then(|entries| entries.iter_mut().find(|(entry_index, _)| *entry_index == index));
        for n in entries.map(|(_, n)| n).into_iter().chain(self.totals.get_mut(index)) {
            *n = n.saturating_sub(1);
        }
    }

    fn of_shard(&self, shard: Shard, index: usize) -> usize {
        let entries = self
            .by_shard
            .get(&shard)
            .and_then(|entries| entries.iter().find(|(entry_index, _)| *entry_index == index));
        entries.map_or(0, |(_, n)| *n)
    }

    fn total(&self, index: usize) -> usize {
        self.totals.get(index).copied().unwrap_or(0)
    }
}

fn increment_at(counts: &mut Vec<usize>, index: usize) {
    if counts.len() <= index {
        counts.resize(index + 1, 0);
    }
    if let Some(n) = counts.get_mut(index) {
        *n += 1;
    }
}

impl<'a> Occupancy<'a> {
    /// Counts the members that will remain and, separately, those that are stopping or need replacing.
    pub(crate) fn new(v: &ClusterView<'a>) -> Self {
        let suspect_workers: Vec<&WorkerName> = members::workers_with_missing_members(v).collect();
        let listed = v.snapshot.kubernetes.workers.values();
        let (available, unavailable): (Vec<_>, Vec<_>) =
            listed.partition(|w| w.schedulable && !suspect_workers.contains(&&w.name));
        let all = || available.iter().chain(&unavailable);
        let workers = NameIndex::new(all().map(|worker| worker.name.clone()).collect());
        let mut zones = NameIndex::new(Vec::new());
        let worker_zones: Vec<_> =
            all().map(|worker| Some(zones.index_or_insert(worker.zone.as_ref()?))).collect();
        let mut occupancy = Self {
            schedulable_zones: worker_zones.iter().take(available.len()).flatten().copied().collect(),
            first_in_round_robin: round_robin_start(&v.snapshot.desired, available.len()),
            available,
            workers,
            zones,
            worker_zones,
            on_worker: Counts::default(),
            in_zone: Counts::default(),
            leaving: Counts::default(),
            deleted_in_place: Counts::default(),
            kills_by_worker: Vec::new(),
            last_chosen: None,
        };
        for worker in
            v.all_members().filter(|m| may_fare_better_elsewhere(v, m)).filter_map(|m| m.pod.worker.as_ref())
        {
            increment_at(&mut occupancy.kills_by_worker, occupancy.workers.index_or_insert(worker));
        }
        for m in v.all_members().filter(|m| !matches!(m.pod.phase, Phase::Finished { .. })) {
            if m.is_staying() && v.replacement_reason(m).is_none() {
                occupancy.add(m.pod.shard, actual_or_requested_worker(m), m.pod.placement.pinned.as_ref());
            } else if let Some(worker) = actual_or_requested_worker(m) {
                let worker = occupancy.workers.index_or_insert(worker);
                occupancy.leaving.add(m.pod.shard, worker);
                if m.is_deleted_in_place(v.snapshot) {
                    occupancy.deleted_in_place.add(m.pod.shard, worker);
                }
            }
        }
        occupancy
    }

    /// Adds a member. `zone` is used only if the member has no worker, or its worker has no known zone.
    pub(crate) fn add(&mut self, shard: Shard, worker: Option<&WorkerName>, zone: Option<&Zone>) {
        let worker = worker.map(|w| self.workers.index_or_insert(w));
        let worker_zone = worker.and_then(|w| self.zone_of(w));
        if let Some(worker) = worker {
            self.on_worker.add(shard, worker);
            self.last_chosen = Some(worker).filter(|index| *index < self.available.len());
        }
        if let Some(zone) = worker_zone.or_else(|| zone.map(|z| self.zones.index_or_insert(z))) {
            self.in_zone.add(shard, zone);
        }
    }

    /// Removes a member, as if it did not exist.
    pub(crate) fn remove(&mut self, shard: Shard, worker: &WorkerName) {
        let worker = self.worker_index_of(worker);
        self.on_worker.remove(shard, worker);
        if let Some(zone) = self.zone_of(worker) {
            self.in_zone.remove(shard, zone);
        }
    }

    /// Returns a worker's index.
    pub(crate) fn worker_index_of(&self, worker: &WorkerName) -> usize {
        self.workers.index_of(worker)
    }

    /// Returns a zone's index.
    pub(crate) fn zone_index_of(&self, zone: &Zone) -> usize {
        self.zones.index_of(zone)
    }

    /// Returns the zone of this worker.
    pub(crate) fn zone_of(&self, worker: usize) -> Option<usize> {
        self.worker_zones.get(worker).copied().flatten()
    }

    /// Returns the zones that have an available worker.
    pub(crate) fn schedulable_zones(&self) -> impl Iterator<Item = usize> {
        self.schedulable_zones.iter().copied()
    }

    /// Returns the names of these zones.
    pub(crate) fn names_of(&self, zones: impl Iterator<Item = usize>) -> impl Iterator<Item = &Zone> {
        zones.filter_map(|zone| self.zones.names.get(zone))
    }

    /// Counts the copies of the shard on the worker.
    pub(crate) fn copies_on_worker(&self, shard: Shard, worker: usize) -> usize {
        self.on_worker.of_shard(shard, worker)
    }

    /// Counts the copies of the shard in the zone.
    pub(crate) fn copies_in_zone(&self, shard: Shard, zone: usize) -> usize {
        self.in_zone.of_shard(shard, zone)
    }

    /// Counts the members on the worker.
    pub(crate) fn members_on(&self, worker: usize) -> usize {
        self.on_worker.total(worker)
    }

    /// Counts the members in the zone.
    pub(crate) fn members_in(&self, zone: usize) -> usize {
        self.in_zone.total(zone)
    }

    /// Counts the members on the worker that are about to leave.
    pub(crate) fn leaving_on(&self, worker: usize) -> usize {
        self.leaving.total(worker)
    }

    /// Counts the shard's departing members on the worker that a replacement should avoid.
    pub(crate) fn leaving_copies_on(&self, shard: Shard, worker: usize) -> usize {
        self.leaving.of_shard(shard, worker) - self.deleted_in_place.of_shard(shard, worker)
    }

    /// Counts the members on the worker that were recently `OOMKilled` or evicted, or that keep crashing.
    pub(crate) fn killed_on(&self, worker: usize) -> usize {
        self.kills_by_worker.get(worker).copied().unwrap_or(0)
    }

    /// Returns this worker's round-robin distance from the worker that most recently received a member.
    pub(crate) fn round_robin_distance(&self, worker: usize) -> usize {
        let worker_count = self.available.len().max(1);
        let next = self.last_chosen.map_or(self.first_in_round_robin, |last_chosen| last_chosen + 1);
        (worker + worker_count - next) % worker_count
    }
}

/// Returns the index of the worker at which a cluster's round-robin starts. It is derived from the UID,
/// so that small clusters do not all prefer the same workers.
fn round_robin_start(desired: &Desired, worker_count: usize) -> usize {
    if worker_count <= desired.members().max(FEW_WORKERS) {
        return 0;
    }
    Sha256::digest(&desired.key.uid)
        .iter()
        .fold(0, |rest, byte| (rest * 256 + usize::from(*byte)) % worker_count)
}

/// Returns the member's worker, or its requested worker if it is not scheduled yet.
pub(crate) fn actual_or_requested_worker<'m>(m: &Member<'m>) -> Option<&'m WorkerName> {
    m.pod.worker.as_ref().or(m.pod.placement.requested_worker.as_ref())
}
