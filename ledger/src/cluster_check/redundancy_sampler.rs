//! Records each shard's redundancy over time by running the read-only cluster check periodically in the
//! background. Checks may overlap, so an unreachable node does not delay the next sample.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use tabled::builder::Builder;
use tabled::settings::Style;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::probe::Prober;
use super::verdict::{ClusterCheck, short_id};
use crate::AddressMap;
use crate::resp::{Access, SLOTS};

/// Per-node timeout.
const REPLY_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum number of concurrent checks. They overlap while waiting for an unreachable node.
const MAX_PARALLEL: usize = 4;

/// The summary of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Start time of the check, relative to the sampler's start.
    pub at: Duration,
    /// Whether all nodes responded, saw each other as healthy, and agreed on roles and slots.
    pub formed: bool,
    /// The number of slots with exactly one responsive owner.
    pub covered_slots: usize,
    /// The number of in-sync copies, including the primary, keyed by shard ID. Shards without slots are
    /// omitted.
    pub copies: BTreeMap<String, usize>,
    /// The number of problems, and the first problem's description.
    pub problems: (usize, Option<String>),
}

/// The samples collected during a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The samples, ordered by time.
    pub samples: Vec<Sample>,
    /// When the sampler was stopped, relative to its start.
    pub end: Duration,
}

/// The worst values sampled during one second.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecondSummary {
    /// Whole seconds since the start.
    pub second: u64,
    /// The lowest number of in-sync nodes in each shard in this second, including the primary.
    pub copies: BTreeMap<String, usize>,
    /// The lowest number of slots with exactly one responsive owner in this second.
    pub covered_slots: usize,
    /// Whether all nodes responded, saw each other as healthy, and agreed on roles and slots in every sample.
    pub formed: bool,
}

/// Starts a background task that checks the cluster periodically. See [`Sampler::start`].
#[derive(Debug)]
pub struct Sampler;

/// A running sampler. It stops when it is dropped.
pub struct SamplerHandle {
    nodes: watch::Sender<Vec<SocketAddr>>,
    latest: watch::Receiver<ClusterCheck>,
    samples: Arc<Mutex<Vec<Sample>>>,
    start_time: Instant,
    task: JoinHandle<()>,
    stop: CancellationToken,
}

impl Sampler {
    /// The default sampling interval.
    pub const INTERVAL: Duration = Duration::from_millis(100);

    /// Starts sampling `nodes`. If `peer_address_map` is set, peers discovered through `CLUSTER NODES` are
    /// sampled too, since Pods come and go during a scenario. `peer_address_map` maps their announced
    /// endpoints to addresses, and unmapped endpoints are ignored.
    pub fn start(
        access: Access,
        nodes: Vec<SocketAddr>,
        peer_address_map: Option<AddressMap>,
        period: Duration,
    ) -> SamplerHandle {
        let limit = REPLY_TIMEOUT + access.extra_latency;
        let (nodes, seeds) = watch::channel(nodes);
        let (latest_check, latest) = watch::channel(ClusterCheck::default());
        let (samples, stop, start_time) = (Arc::default(), CancellationToken::new(), Instant::now());
        let sampler_task = Arc::new(SamplerTask {
            access,
            limit,
            idle_probers: Mutex::default(),
            seeds,
            peer_address_map,
            latest_check,
            samples: Arc::clone(&samples),
            start_time,
        });
        let task = tokio::spawn(sampler_task.run(period, stop.clone()));
        SamplerHandle { nodes, latest, samples, start_time, task, stop }
    }

    /// Returns a map for `peer_address_map` that uses the announced addresses unchanged.
    pub fn as_announced() -> AddressMap {
        Arc::new(|endpoint| Some(SocketAddr::new(endpoint.host.parse().ok()?, endpoint.port)))
    }
}

struct SamplerTask {
    access: Access,
    limit: Duration,
    /// A pool of idle probers with their open connections.
    idle_probers: Mutex<Vec<Prober>>,
    seeds: watch::Receiver<Vec<SocketAddr>>,
    peer_address_map: Option<AddressMap>,
    latest_check: watch::Sender<ClusterCheck>,
    samples: Arc<Mutex<Vec<Sample>>>,
    start_time: Instant,
}

impl SamplerTask {
    async fn run(self: Arc<Self>, period: Duration, stop: CancellationToken) {
        let mut ticker = interval(period);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut checks = JoinSet::new();
        loop {
            tokio::select! {
                _ = ticker.tick() => {}
                () = stop.cancelled() => break,
            }
            while checks.try_join_next().is_some() {}
            if checks.len() < MAX_PARALLEL {
                checks.spawn(Arc::clone(&self).sample());
            }
        }
        checks.join_all().await;
    }

    async fn sample(self: Arc<Self>) {
        let at = self.start_time.elapsed();
        let nodes: Vec<_> = self.nodes().into_iter().collect();
        let pooled = self.idle_probers.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let mut prober = pooled.unwrap_or_else(|| Prober::new(self.access.clone(), self.limit));
        let check = ClusterCheck { answer_by_node: prober.query_all(&nodes).await };
        self.idle_probers.lock().unwrap_or_else(PoisonError::into_inner).push(prober);
        if self.insert_sample(Sample::of(&check, at)) {
            self.latest_check.send_replace(check);
        }
    }

    /// Inserts a sample in chronological order and returns whether it is the newest. Checks finish out
    /// of order when they wait for an unreachable node.
    fn insert_sample(&self, sample: Sample) -> bool {
        let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        let index = samples.partition_point(|other| other.at <= sample.at);
        samples.insert(index, sample);
        index + 1 == samples.len()
    }

    /// Returns the nodes to query: the seeds and, if `peer_address_map` is set, the nodes that the
    /// latest check found.
    fn nodes(&self) -> BTreeSet<SocketAddr> {
        let mut nodes: BTreeSet<_> = self.seeds.borrow().iter().copied().collect();
        if let Some(map) = &self.peer_address_map {
            nodes.extend(found_nodes(&self.latest_check.borrow(), map));
        }
        nodes
    }
}

/// Returns the nodes that answered a check, and the peers that they list. The lists alone would miss a node that is
/// moving to another stable address, because for a moment its announced address no longer maps to it.
pub(super) fn found_nodes(check: &ClusterCheck, map: &AddressMap) -> BTreeSet<SocketAddr> {
    let lines = check.answered().flat_map(|(_, facts, _)| &facts.view.lines);
    let listed = lines.filter_map(|line| map(line.endpoint.as_ref()?));
    check.answered().map(|(address, _, _)| address).chain(listed).collect()
}

impl SamplerHandle {
    /// Replaces the nodes to sample. With `peer_address_map`, their peers are sampled too.
    pub fn set_nodes(&self, nodes: Vec<SocketAddr>) {
        self.nodes.send_replace(nodes);
    }

    /// Returns the result of the newest check.
    pub fn latest(&self) -> ClusterCheck {
        self.latest.borrow().clone()
    }

    /// Returns the time since the start, on the same clock as the samples.
    pub fn elapsed(&self) -> Duration {
        self.start_time.elapsed()
    }

    /// Stops the sampler and returns its history.
    ///
    /// # Errors
    /// If the sampler task panicked.
    pub async fn stop(mut self) -> Result<History> {
        self.stop.cancel();
        (&mut self.task).await.context("the sampler died")?;
        let samples = std::mem::take(&mut *self.samples.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(History { samples, end: self.start_time.elapsed() })
    }
}

impl Drop for SamplerHandle {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl Sample {
    fn of(check: &ClusterCheck, at: Duration) -> Self {
        let mut problems = check.problems().into_iter();
        let first = problems.next();
        Self {
            at,
            formed: check.formed(),
            covered_slots: check.covered_slots(),
            copies: check.shards().iter().map(|shard| (shard.id.clone(), shard.copies())).collect(),
            problems: (usize::from(first.is_some()) + problems.count(), first),
        }
    }

    /// Returns whether the check found no problem at all.
    pub fn is_healthy(&self) -> bool {
        self.problems.0 == 0
    }
}

impl History {
    /// Returns when all nodes first agreed on roles and slots, with exactly one owner for every slot.
    pub fn first_formed(&self) -> Option<Duration> {
        self.samples
            .iter()
            .find(|sample| sample.formed && sample.covered_slots == usize::from(SLOTS))
            .map(|s| s.at)
    }

    /// Returns the total time that each shard had fewer than `desired` copies in sync, omitting shards
    /// that always had enough. Each sample is assumed to hold until the next.
    pub fn time_below_copies(&self, desired: usize) -> BTreeMap<String, Duration> {
        let mut time_below_copies = BTreeMap::new();
        for (sample, duration) in self.with_durations() {
            for (shard, _) in sample.copies.iter().filter(|(_, copies)| **copies < desired) {
                *time_below_copies.entry(shard.clone()).or_default() += duration;
            }
        }
        time_below_copies
    }

    /// Returns the longest uninterrupted time during which each shard had fewer than `desired`
    /// copies in sync. Shards that always had enough are left out.
    pub fn longest_below_copies(&self, desired: usize) -> BTreeMap<String, Duration> {
        let mut streaks: BTreeMap<&String, Duration> = BTreeMap::new();
        let mut longest: BTreeMap<String, Duration> = BTreeMap::new();
        for (sample, duration) in self.with_durations() {
            streaks.retain(|shard, _| sample.copies.get(*shard).is_some_and(|copies| *copies < desired));
            for (shard, _) in sample.copies.iter().filter(|(_, copies)| **copies < desired) {
                let streak = streaks.entry(shard).or_default();
                *streak += duration;
                let longest_streak = longest.entry(shard.clone()).or_default();
                *longest_streak = (*longest_streak).max(*streak);
            }
        }
        longest
    }

    /// Returns the total time after formation during which some slot did not have exactly one
    /// responsive owner.
    pub fn time_with_uncovered_slots(&self) -> Duration {
        let since = self.first_formed().unwrap_or(self.end);
        let uncovered_samples = self
            .with_durations()
            .filter(|(sample, _)| sample.at >= since && sample.covered_slots < usize::from(SLOTS));
        uncovered_samples.map(|(_, duration)| duration).sum()
    }

    /// Aggregates the history per second, omitting seconds without a sample.
    pub fn by_second(&self) -> Vec<SecondSummary> {
        let mut seconds: BTreeMap<u64, SecondSummary> = BTreeMap::new();
        for sample in &self.samples {
            let second = sample.at.as_secs();
            let empty = || SecondSummary {
                second,
                copies: BTreeMap::new(),
                covered_slots: usize::from(SLOTS),
                formed: true,
            };
            let entry = seconds.entry(second).or_insert_with(empty);
            for (shard, copies) in &sample.copies {
                let fewest = entry.copies.entry(shard.clone()).or_insert(*copies);
                *fewest = (*fewest).min(*copies);
            }
            entry.covered_slots = entry.covered_slots.min(sample.covered_slots);
            entry.formed &= sample.formed;
        }
        seconds.into_values().collect()
    }

    /// Formats the per-second history as a table, merging consecutive identical rows.
    pub fn summary(&self) -> String {
        let mut builder = Builder::default();
        builder.push_record(["SECONDS", "FORMED", "SLOTS", "COPIES IN SYNC (fewest)"]);
        let seconds = self.by_second();
        let same_values = |a: &SecondSummary, b: &SecondSummary| {
            (&a.copies, a.covered_slots, a.formed) == (&b.copies, b.covered_slots, b.formed)
        };
        for run in seconds.chunk_by(same_values) {
            if let (Some(first), Some(last)) = (run.first(), run.last()) {
                let copies: Vec<_> =
                    first.copies.iter().map(|(id, n)| format!("{}={n}", short_id(id))).collect();
                let formed = if first.formed { "yes" } else { "no" };
                let span = format!("{}-{}", first.second, last.second);
                builder.push_record([
                    span,
                    formed.to_owned(),
                    first.covered_slots.to_string(),
                    copies.join(" "),
                ]);
            }
        }
        builder.build().with(Style::blank()).to_string()
    }

    /// Pairs each sample with the time until the next sample, or until the end of the run.
    fn with_durations(&self) -> impl Iterator<Item = (&Sample, Duration)> {
        let ends = self.samples.iter().skip(1).map(|sample| sample.at).chain([self.end]);
        self.samples.iter().zip(ends).map(|(sample, end)| (sample, end.saturating_sub(sample.at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_ms: u64, copies: usize, covered_slots: usize) -> Sample {
        let copies = BTreeMap::from([("s1".to_owned(), copies), ("s2".to_owned(), 2)]);
        Sample {
            at: Duration::from_millis(at_ms),
            formed: covered_slots > 0,
            covered_slots,
            copies,
            problems: (0, None),
        }
    }

    #[test]
    fn sample_holds_until_next_sample() {
        let all = usize::from(SLOTS);
        let samples = vec![
            sample(0, 0, 0),
            sample(300, 2, all),
            sample(400, 1, all),
            sample(650, 0, 10),
            sample(1100, 2, all),
        ];
        let history = History { samples, end: Duration::from_millis(1200) };
        assert_eq!(history.first_formed(), Some(Duration::from_millis(300)));
        assert_eq!(history.time_below_copies(2), BTreeMap::from([("s1".to_owned(), Duration::from_secs(1))]));
        let streak = Duration::from_millis(700);
        assert_eq!(
            history.longest_below_copies(2),
            BTreeMap::from([("s1".to_owned(), streak)]),
            "separate periods should not be added up"
        );
        assert_eq!(history.time_with_uncovered_slots(), Duration::from_millis(450));
        let seconds = history.by_second();
        assert_eq!((seconds.len(), seconds[0].copies["s1"], seconds[1].copies["s1"]), (2, 0, 2));
        assert!(history.summary().contains("s1=0 s2=2"), "{}", history.summary());
    }
}
