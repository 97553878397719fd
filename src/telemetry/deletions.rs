//! Exports a temporary marker series for each deleted cluster. Without it, Prometheus could not tell a
//! deleted cluster from an unmanaged one, because the other series disappear in both cases.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus::IntGaugeVec;
use prometheus::core::Collector;
use tokio::time::Instant;

use super::naming::{cluster_label_names, cluster_labels, metric_opts};
use crate::util::mutex::lock;

/// How long a marker is exported. Long enough to be scraped even if Prometheus restarts.
const MARKER_TTL: Duration = Duration::from_mins(15);

const HELP: &str = "1 for 15 minutes after a cluster is deleted; its other series disappear immediately. \
    Standbys also report it.";

/// The deletion markers. Clones share them.
#[derive(Clone)]
pub(super) struct DeletionMarkers {
    gauge: IntGaugeVec,
    /// When each cluster was deleted, by namespace and name.
    deleted_at: Arc<Mutex<BTreeMap<(String, String), Instant>>>,
}

impl DeletionMarkers {
    pub(super) fn new() -> prometheus::Result<Self> {
        let gauge = IntGaugeVec::new(metric_opts("cluster_deleted", HELP), &cluster_label_names(&[]))?;
        Ok(Self { gauge, deleted_at: Arc::default() })
    }

    pub(super) fn collector(&self) -> Box<dyn Collector> {
        Box::new(self.gauge.clone())
    }

    /// Marks a cluster as deleted.
    pub(super) fn mark(&self, namespace: &str, cluster: &str) {
        // Prune here too, or expired markers would accumulate when nothing scrapes the metrics.
        self.remove_expired();
        let mut deleted_at = lock(&self.deleted_at);
        deleted_at.insert((namespace.to_owned(), cluster.to_owned()), Instant::now());
        self.gauge.with_label_values(&cluster_labels(namespace, cluster, &[])).set(1);
    }

    /// Removes the marker for a recreated cluster.
    pub(super) fn unmark(&self, namespace: &str, cluster: &str) {
        self.remove_where(|name, _| name == (namespace, cluster));
    }

    /// Removes expired markers.
    pub(super) fn remove_expired(&self) {
        self.remove_where(|_, deleted_at| deleted_at.elapsed() >= MARKER_TTL);
    }

    fn remove_where(&self, should_remove: impl Fn((&str, &str), Instant) -> bool) {
        lock(&self.deleted_at).retain(|(namespace, cluster), deleted_at| {
            let should_remove = should_remove((namespace, cluster), *deleted_at);
            if should_remove {
                let _ = self.gauge.remove_label_values(&cluster_labels(namespace, cluster, &[]));
            }
            !should_remove
        });
    }
}
