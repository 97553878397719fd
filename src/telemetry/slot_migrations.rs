//! Slot migration metrics.

use prometheus::core::Collector;
use prometheus::{Histogram, IntCounterVec};

use super::naming::{cluster_label_names, cluster_labels, metric_opts, seconds_histogram};
use super::slot_traffic::MigrationActivity;

/// Metrics for migrated slots and bytes, and for atomic migration jobs (Valkey 9.0 and later).
#[derive(Clone)]
pub(super) struct MigrationMetrics {
    slots: IntCounterVec,
    bytes: IntCounterVec,
    seconds: Histogram,
    failures: IntCounterVec,
}

impl MigrationMetrics {
    /// Creates the metrics.
    ///
    /// # Errors
    /// Fails if a metric name is invalid or duplicated, which is a bug.
    pub(super) fn new() -> prometheus::Result<Self> {
        let per_cluster_counter =
            |name: &str, help: &str| IntCounterVec::new(metric_opts(name, help), &cluster_label_names(&[]));
        Ok(Self {
            slots: per_cluster_counter("migrated_slots_total", "Slots migrated to another shard.")?,
            bytes: per_cluster_counter(
                "migrated_bytes_total",
                "Bytes migrated, estimated from the average slot size.",
            )?,
            seconds: Histogram::with_opts(seconds_histogram(
                "migration_job_duration_seconds",
                "Duration of Valkey's native slot migrations, as observed by the operator.",
            ))?,
            failures: per_cluster_counter(
                "migration_job_failures_total",
                "Native slot migrations that failed, leaving their slots in place.",
            )?,
        })
    }

    /// Returns the collectors to register.
    pub(super) fn collectors(&self) -> [Box<dyn Collector>; 4] {
        [
            Box::new(self.slots.clone()),
            Box::new(self.bytes.clone()),
            Box::new(self.seconds.clone()),
            Box::new(self.failures.clone()),
        ]
    }

    /// Returns the per-cluster counters.
    pub(super) fn per_cluster_counters(&self) -> [&IntCounterVec; 3] {
        [&self.slots, &self.bytes, &self.failures]
    }

    /// Records migrated slots and finished jobs.
    pub(super) fn count(&self, namespace: &str, cluster: &str, activity: &MigrationActivity) {
        let labels = cluster_labels(namespace, cluster, &[]);
        if activity.slots > 0 {
            self.slots.with_label_values(&labels).inc_by(activity.slots);
            self.bytes.with_label_values(&labels).inc_by(activity.bytes);
        }
        if activity.failed > 0 {
            self.failures.with_label_values(&labels).inc_by(activity.failed);
        }
        for ms in &activity.jobs_ms {
            let clamped_ms = u32::try_from((*ms).max(0)).unwrap_or(u32::MAX);
            self.seconds.observe(f64::from(clamped_ms) / 1000.0);
        }
    }
}
