//! The operator's metrics registry. Values are kept in memory, except that `process_*` is read from `/proc`.
//!
//! Names follow the Prometheus conventions (<https://prometheus.io/docs/practices/naming/>): base
//! units, and `_total` on counters. Per-cluster series are labelled with the `ValkeyCluster`'s
//! namespace and name, and are removed when it is deleted.

use std::time::{Duration, Instant};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry, TextEncoder,
};

use super::cluster_gauges::{ClusterGauges, GaugeFamilies};
use super::deletions::DeletionMarkers;
use super::naming::{cluster_label_names, cluster_labels, metric_opts, seconds_histogram};
use super::process::ProcessCollector;
use super::slot_migrations::MigrationMetrics;
use super::slot_traffic::MigrationActivity;

// These help texts also appear in docs/reference/metrics.md. Shorter texts are inline in
// `Metrics::new`.
const RECONCILE_ERRORS_HELP: &str =
    "Failed reconciliations. The reason is the error type, such as `api_conflict` or `valkey`.";
const STEPS_HELP: &str =
    "Steps attempted, by outcome: `done`, `failed` or `stale` (the step no longer applied).";

/// A separately timed phase of a reconcile pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PassPhase {
    /// Reads the Kubernetes caches and queries every Valkey node.
    Observe,
    /// Decides which steps to take, without I/O.
    Plan,
    /// Rechecks each step's preconditions and executes it.
    Execute,
}

/// Times the consecutive phases of a pass.
#[derive(Debug)]
pub struct PhaseTimer<'a> {
    seconds: &'a HistogramVec,
    began: Instant,
}

impl PhaseTimer<'_> {
    /// Records the time since the previous phase ended as this phase's duration.
    pub fn finish(&mut self, phase: PassPhase) {
        let began = std::mem::replace(&mut self.began, Instant::now());
        self.seconds.with_label_values(&[phase.label()]).observe((self.began - began).as_secs_f64());
    }
}

impl PassPhase {
    fn label(self) -> &'static str {
        match self {
            Self::Observe => "observe",
            Self::Plan => "plan",
            Self::Execute => "execute",
        }
    }
}

/// All metrics of the process. Cheap to clone; clones share their values.
#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    reconciles: IntCounter,
    reconcile_errors: IntCounterVec,
    reconcile_seconds: Histogram,
    phase_seconds: HistogramVec,
    steps: IntCounterVec,
    link_losses: IntCounter,
    unreadable: IntCounterVec,
    forced_failovers: IntCounterVec,
    shards_lost: IntCounterVec,
    purges: IntCounterVec,
    migrations: MigrationMetrics,
    leader: IntGauge,
    gauges: GaugeFamilies,
    deletions: DeletionMarkers,
}

impl Metrics {
    /// Registers all metrics and the process collector (`process_*`, without the operator's prefix,
    /// as scrapers expect).
    ///
    /// # Errors
    /// Fails if a metric name is invalid or duplicated, which is a bug.
    pub fn new() -> prometheus::Result<Self> {
        // Do not set a registry-wide prefix, because it would also apply to `process_*`.
        let registry = Registry::new();
        let counter = |name: &str, help: &str| IntCounter::with_opts(metric_opts(name, help));
        let labelled_counter =
            |name: &str, help: &str, labels: &[&str]| IntCounterVec::new(metric_opts(name, help), labels);
        let per_cluster =
            |name: &str, help: &str| IntCounterVec::new(metric_opts(name, help), &cluster_label_names(&[]));
        let metrics = Self {
            reconciles: counter("reconciles_total", "Completed reconciliations, including failed ones.")?,
            reconcile_errors: labelled_counter("reconcile_errors_total", RECONCILE_ERRORS_HELP, &["reason"])?,
            reconcile_seconds: Histogram::with_opts(seconds_histogram(
                "reconcile_duration_seconds",
                "Reconciliation duration.",
            ))?,
            phase_seconds: HistogramVec::new(
                seconds_histogram(
                    "reconcile_part_duration_seconds",
                    "Duration of each reconciliation phase: `observe`, `plan` or `execute`.",
                ),
                &["part"],
            )?,
            steps: labelled_counter("steps_total", STEPS_HELP, &["step", "why", "outcome"])?,
            link_losses: counter("link_losses_total", "Lost connections to Valkey nodes.")?,
            unreadable: labelled_counter(
                "unreadable_objects_total",
                "Kubernetes objects that could not be read. Each one is logged.",
                &["kind"],
            )?,
            forced_failovers: per_cluster(
                "forced_failovers_total",
                "Failovers forced by this operator Pod, whether leader or standby.",
            )?,
            shards_lost: per_cluster(
                "shards_lost_total",
                "Number of times a shard lost its keys or latest writes. Alert on any increase.",
            )?,
            purges: per_cluster(
                "purges_total",
                "Number of times `spec.purgeKeysOnRebalance` deleted all keys.",
            )?,
            migrations: MigrationMetrics::new()?,
            leader: IntGauge::with_opts(metric_opts(
                "leader",
                "1 while this process holds the Lease and may modify clusters, otherwise 0.",
            ))?,
            gauges: GaugeFamilies::new()?,
            deletions: DeletionMarkers::new()?,
            registry,
        };
        for collector in metrics.collectors()? {
            metrics.registry.register(collector)?;
        }
        Ok(metrics)
    }

    /// Returns all collectors, including those without any series yet.
    ///
    /// # Errors
    /// Fails if a metric name is invalid, which is a bug.
    pub fn collectors(&self) -> prometheus::Result<Vec<Box<dyn Collector>>> {
        let version = IntGaugeVec::new(
            metric_opts("build_info", "Always 1. The label gives the operator version."),
            &["version"],
        )?;
        version.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
        let all: [Box<dyn Collector>; 14] = [
            Box::new(self.reconciles.clone()),
            Box::new(self.reconcile_errors.clone()),
            Box::new(self.reconcile_seconds.clone()),
            Box::new(self.phase_seconds.clone()),
            Box::new(self.steps.clone()),
            Box::new(self.link_losses.clone()),
            Box::new(self.unreadable.clone()),
            Box::new(self.forced_failovers.clone()),
            Box::new(self.shards_lost.clone()),
            Box::new(self.purges.clone()),
            Box::new(self.leader.clone()),
            self.deletions.collector(),
            Box::new(version),
            Box::new(ProcessCollector::new()),
        ];
        Ok(all.into_iter().chain(self.migrations.collectors()).chain(self.gauges.collectors()).collect())
    }

    /// Records a completed pass. `reason` labels its error, if any (see `Error::reason`).
    pub fn record_pass(&self, elapsed: Duration, reason: Option<&'static str>) {
        self.reconciles.inc();
        self.reconcile_seconds.observe(elapsed.as_secs_f64());
        if let Some(reason) = reason {
            self.count_error(reason);
        }
    }

    /// Counts an error from a pass, or from a background write that the pass queued.
    pub fn count_error(&self, reason: &'static str) {
        self.reconcile_errors.with_label_values(&[reason]).inc();
    }

    /// Starts timing the phases of a pass.
    pub fn phase_timer(&self) -> PhaseTimer<'_> {
        PhaseTimer { seconds: &self.phase_seconds, began: Instant::now() }
    }

    /// Counts a step by kind, reason and outcome.
    pub fn step(&self, step: &str, why: &str, outcome: &str) {
        self.steps.with_label_values(&[step, why, outcome]).inc();
    }

    /// Counts a lost connection to a Valkey node.
    pub fn count_lost_connection(&self) {
        self.link_losses.inc();
    }

    /// Counts a Kubernetes object of this kind that cannot be read.
    pub fn unreadable(&self, kind: &str) {
        self.unreadable.with_label_values(&[kind]).inc();
    }

    /// Counts a forced failover.
    pub fn failover_forced(&self, namespace: &str, cluster: &str) {
        self.forced_failovers.with_label_values(&cluster_labels(namespace, cluster, &[])).inc();
    }

    /// Counts a data loss, in which a shard lost its keys or its latest writes.
    pub fn shard_lost(&self, namespace: &str, cluster: &str) {
        self.shards_lost.with_label_values(&cluster_labels(namespace, cluster, &[])).inc();
    }

    /// Counts a requested purge of all keys in a cluster.
    pub fn keys_purged(&self, namespace: &str, cluster: &str) {
        self.purges.with_label_values(&cluster_labels(namespace, cluster, &[])).inc();
    }

    /// Records the slots migrated since the last observation.
    pub fn count_migrations(&self, namespace: &str, cluster: &str, activity: &MigrationActivity) {
        self.migrations.count(namespace, cluster, activity);
    }

    /// Sets whether this process is the leader.
    pub fn set_leader(&self, is_leader: bool) {
        self.leader.set(i64::from(is_leader));
    }

    /// Initializes a cluster's counters to 0. Prometheus needs two samples to detect an increase, so
    /// alerts would otherwise miss the first event.
    pub fn init_cluster(&self, namespace: &str, cluster: &str) {
        self.deletions.unmark(namespace, cluster);
        for counter in self.cluster_counters() {
            drop(counter.with_label_values(&cluster_labels(namespace, cluster, &[])));
        }
    }

    fn cluster_counters(&self) -> impl Iterator<Item = &IntCounterVec> {
        let own_counters = [&self.forced_failovers, &self.shards_lost, &self.purges];
        own_counters.into_iter().chain(self.migrations.per_cluster_counters())
    }

    /// Publishes the latest pass's gauges and removes stale series.
    pub fn set_cluster_gauges(&self, namespace: &str, cluster: &str, gauges: &ClusterGauges) {
        self.gauges.export(namespace, cluster, gauges);
    }

    /// Publishes the latest status conditions. A cluster with an invalid spec has conditions but no
    /// other gauges.
    pub fn set_conditions(&self, namespace: &str, cluster: &str, conditions: &[Condition]) {
        self.gauges.set_conditions(namespace, cluster, conditions);
    }

    /// Publishes the number of a cluster's tripped fences; `None` removes it.
    pub fn set_tripped_fences(&self, namespace: &str, cluster: &str, tripped: Option<i64>) {
        self.gauges.set_tripped_fences(namespace, cluster, tripped);
    }

    /// Removes all series of a deleted cluster, and exports a temporary `cluster_deleted` series in their place.
    pub fn forget_cluster(&self, namespace: &str, cluster: &str) {
        // An error means that the series does not exist.
        for counter in self.cluster_counters() {
            let _ = counter.remove_label_values(&cluster_labels(namespace, cluster, &[]));
        }
        self.gauges.forget(namespace, cluster);
        self.deletions.mark(namespace, cluster);
    }

    /// Encodes all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// Fails if a collector returns a metric that cannot be encoded.
    pub fn encode(&self) -> prometheus::Result<String> {
        self.deletions.remove_expired();
        TextEncoder::new().encode_to_string(&self.registry.gather())
    }
}

#[cfg(test)]
mod tests;
