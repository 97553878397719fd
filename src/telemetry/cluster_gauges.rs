//! Per-cluster gauges, which every reconcile pass replaces.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use prometheus::IntGaugeVec;
use prometheus::core::Collector;

use super::load::{LoadMetrics, LoadRatios};
use super::naming::{cluster_label_names, cluster_labels, metric_opts};
use crate::model::Shard;
use crate::model::offset_log::Lag;
use crate::util::mutex::lock;

// These help texts also appear in docs/reference/metrics.md.
const CONDITION_HELP: &str = "1 if the condition in `status.conditions` is true, otherwise 0. Every \
    managed cluster has `Ready`. Some others, such as `Paused`, exist only while true.";
const SPREAD_HELP: &str = "Difference between the highest and lowest number of primaries per worker node.";
const BLOCKED_HELP: &str = "Currently blocked steps, as listed in `status.refused`, by reason code.";
const SHARDS_HELP: &str = "Shards by state: `ready` (a primary with all replicas in sync), `short` (fewer \
    replicas in sync) or `lost` (no primary responds). An unresponsive primary counts as lost after 5 s, \
    or sooner if other nodes suspect it, unless the cluster still reaches it. `short` and `lost` are 0 during cluster deletion.";
const MEMBERS_HELP: &str = "Members by state: `pending` (Pod not running yet), `joining` (not ready yet), \
    `ready`, `silent` (node unresponsive), `leaving` (Pod terminating) or `ended` (Pod finished).";
const FENCES_HELP: &str = "Primaries whose fence has tripped and cannot be reset. The standby also publishes \
    this while it is not 0, because there may be no leader, so aggregate it with `max`.";
const EXPIRES_HELP: &str = "Expiry time of the node certificate or its CA, whichever is earlier.";
const LAST_BACKUP_HELP: &str =
    "Completion time of the latest successful backup. Subtract it from `time()` to get its age.";
const BACKUP_DUE_HELP: &str =
    "1 from when a backup is scheduled or requested until one succeeds, otherwise 0.";
const LAST_VERIFICATION_HELP: &str = "When the newest backup of the time last passed its verification.";
const BACKUP_DAMAGED_HELP: &str = "1 from a failed verification of the newest backup until one passes, and for an \
    hour after any backup was found damaged, otherwise 0.";
const WRITES_FAILING_HELP: &str =
    "1 while a shard rejects or stalls writes, with the status reason. Other shards have no series.";
const RECENT_FAILURES_HELP: &str = "Unexpected exits and unplanned failovers in the last hour, from `status.history`. \
    Those within 5 s count as one.";
const JOURNAL_LAG_HELP: &str = "Age of the oldest write that continuous backup cannot restore yet. While a \
    shard is not being recorded, or after a gap until the next backup, this is the time since the last \
    recovery point.";
const UNCONFIRMED_HELP: &str = "Age of the oldest write that `WAITAOF` does not confirm yet, because the storage or \
    a member of `status.inSync` lacks it.";
const LAG_SECONDS_HELP: &str = "Age of the oldest write that a replica lacks. A replica has no series while it \
    syncs or catches up after a sync, unless it is stuck.";
const LAG_BYTES_HELP: &str = "Bytes of the replication stream that a replica lacks.";

/// The labels that identify a replica.
const REPLICA_LABELS: [&str; 3] = ["shard", "valkey_pod", "worker"];

/// A cluster's gauge values after a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterGauges {
    /// Number of blocked steps by reason code. Series for absent codes are removed.
    pub blocked: BTreeMap<String, i64>,
    /// Shards by state.
    pub shards: BTreeMap<String, i64>,
    /// Members by state.
    pub members: BTreeMap<String, i64>,
    /// Difference between the highest and lowest number of primaries per worker.
    pub worker_spread: i64,
    /// Certificate expiry in Unix seconds, or `None` without TLS.
    pub certificate_expires: Option<i64>,
    /// Completion time of the latest backup in Unix seconds, or `None` if there is no backup.
    pub last_backup: Option<i64>,
    /// Whether a scheduled or requested backup is outstanding, or `None` without `spec.backup`.
    pub is_backup_due: Option<bool>,
    /// When a backup last passed its verification in Unix seconds, or `None` if none has.
    pub last_verification: Option<i64>,
    /// Whether a backup has failed its verification, or `None` without `spec.backup`.
    pub is_backup_damaged: Option<bool>,
    /// The shard and reason wherever writes fail.
    pub failing_writes: BTreeSet<[String; 2]>,
    /// Unexpected exits and unplanned failovers in the last hour.
    pub recent_failures: i64,
    /// Age in seconds of the oldest write that continuous backup has not stored yet, or `None` without
    /// continuous backup.
    pub journal_lag: Option<i64>,
    /// Age in seconds of the oldest unconfirmed write, or `None` without continuous backup.
    pub unconfirmed_write_age: Option<i64>,
    /// Each replica's lag, by its shard, Pod and worker.
    pub replica_lags: BTreeMap<[String; 3], Lag>,
    /// The load ratios, or `None` if they are unknown or `spec.balance` is unset.
    pub load: Option<LoadRatios>,
}

/// The metric families for these gauges. Clones share their values.
#[derive(Clone)]
pub(super) struct GaugeFamilies {
    conditions: IntGaugeVec,
    blocked: IntGaugeVec,
    shards: IntGaugeVec,
    members: IntGaugeVec,
    spread: IntGaugeVec,
    fences: IntGaugeVec,
    expires: IntGaugeVec,
    last_backup: IntGaugeVec,
    backup_due: IntGaugeVec,
    last_verification: IntGaugeVec,
    backup_damaged: IntGaugeVec,
    writes_failing: IntGaugeVec,
    recent_failures: IntGaugeVec,
    journal_lag: IntGaugeVec,
    unconfirmed: IntGaugeVec,
    lag_seconds: IntGaugeVec,
    lag_bytes: IntGaugeVec,
    load: LoadMetrics,
    /// The exported series, keyed by namespace and cluster name. If an update panics, the next pass
    /// repairs the gauges.
    exported: Arc<Mutex<BTreeMap<(String, String), ExportedLabels>>>,
}

/// The label values (condition, code, state or shard) that each gauge currently exports for a cluster,
/// tracked so that stale series can be removed.
#[derive(Default)]
struct ExportedLabels {
    conditions: BTreeSet<String>,
    blocked: BTreeSet<String>,
    shards: BTreeSet<String>,
    members: BTreeSet<String>,
    loads: BTreeSet<Shard>,
    replicas: BTreeSet<[String; 3]>,
    failing_writes: BTreeSet<[String; 2]>,
}

impl GaugeFamilies {
    pub(super) fn new() -> prometheus::Result<Self> {
        let gauge = |name: &str, help: &str, extra: &[&str]| {
            IntGaugeVec::new(metric_opts(name, help), &cluster_label_names(extra))
        };
        Ok(Self {
            conditions: gauge("condition", CONDITION_HELP, &["condition"])?,
            blocked: gauge("blocked", BLOCKED_HELP, &["code"])?,
            shards: gauge("shards", SHARDS_HELP, &["state"])?,
            members: gauge("members", MEMBERS_HELP, &["state"])?,
            spread: gauge("worker_primaries_spread", SPREAD_HELP, &[])?,
            fences: gauge("fences_tripped", FENCES_HELP, &[])?,
            expires: gauge("certificate_expires_timestamp_seconds", EXPIRES_HELP, &[])?,
            last_backup: gauge("last_backup_timestamp_seconds", LAST_BACKUP_HELP, &[])?,
            backup_due: gauge("backup_due", BACKUP_DUE_HELP, &[])?,
            last_verification: gauge("last_verification_timestamp_seconds", LAST_VERIFICATION_HELP, &[])?,
            backup_damaged: gauge("backup_damaged", BACKUP_DAMAGED_HELP, &[])?,
            writes_failing: gauge("writes_failing", WRITES_FAILING_HELP, &["shard", "reason"])?,
            recent_failures: gauge("recent_failures", RECENT_FAILURES_HELP, &[])?,
            journal_lag: gauge("journal_lag_seconds", JOURNAL_LAG_HELP, &[])?,
            unconfirmed: gauge("unconfirmed_write_age_seconds", UNCONFIRMED_HELP, &[])?,
            lag_seconds: gauge("replication_lag_seconds", LAG_SECONDS_HELP, &REPLICA_LABELS)?,
            lag_bytes: gauge("replication_lag_bytes", LAG_BYTES_HELP, &REPLICA_LABELS)?,
            load: LoadMetrics::new()?,
            exported: Arc::default(),
        })
    }

    pub(super) fn collectors(&self) -> impl Iterator<Item = Box<dyn Collector>> {
        let labelled = [
            &self.conditions,
            &self.blocked,
            &self.shards,
            &self.members,
            &self.writes_failing,
            &self.lag_seconds,
            &self.lag_bytes,
        ];
        let all = labelled.into_iter().chain(self.single_gauges()).chain([&self.fences]);
        all.map(|gauge| Box::new(gauge.clone()) as Box<dyn Collector>).chain(self.load.collectors())
    }

    /// Returns the gauges that have no extra label and that `export` sets, in the same order as its `values`
    /// array.
    fn single_gauges(&self) -> [&IntGaugeVec; 9] {
        [
            &self.spread,
            &self.expires,
            &self.last_backup,
            &self.backup_due,
            &self.last_verification,
            &self.backup_damaged,
            &self.recent_failures,
            &self.journal_lag,
            &self.unconfirmed,
        ]
    }

    /// Replaces a cluster's series, except for its conditions.
    pub(super) fn export(&self, namespace: &str, cluster: &str, gauges: &ClusterGauges) {
        let mut exported = lock(&self.exported);
        let old = exported.entry((namespace.to_owned(), cluster.to_owned())).or_default();
        replace_series(&self.blocked, namespace, cluster, &mut old.blocked, &gauges.blocked);
        replace_series(&self.shards, namespace, cluster, &mut old.shards, &gauges.shards);
        replace_series(&self.members, namespace, cluster, &mut old.members, &gauges.members);
        self.load.export(namespace, cluster, &mut old.loads, gauges.load.as_ref());
        self.export_lags(namespace, cluster, &mut old.replicas, &gauges.replica_lags);
        self.export_failing_writes(namespace, cluster, &mut old.failing_writes, &gauges.failing_writes);
        let values = [
            Some(gauges.worker_spread),
            gauges.certificate_expires,
            gauges.last_backup,
            gauges.is_backup_due.map(i64::from),
            gauges.last_verification,
            gauges.is_backup_damaged.map(i64::from),
            Some(gauges.recent_failures),
            gauges.journal_lag,
            gauges.unconfirmed_write_age,
        ];
        let labels = cluster_labels(namespace, cluster, &[]);
        for (gauge, value) in self.single_gauges().into_iter().zip(values) {
            set_or_remove(gauge, &labels, value);
        }
    }

    /// Replaces the series of a cluster's replicas. `exported` tracks their label values.
    fn export_lags(
        &self,
        namespace: &str,
        cluster: &str,
        exported: &mut BTreeSet<[String; 3]>,
        lags: &BTreeMap<[String; 3], Lag>,
    ) {
        exported.extend(lags.keys().cloned());
        exported.retain(|replica| {
            let labels = cluster_labels(namespace, cluster, &replica.each_ref().map(String::as_str));
            let lag = lags.get(replica);
            set_or_remove(&self.lag_seconds, &labels, lag.map(|lag| lag.ms / 1000));
            set_or_remove(&self.lag_bytes, &labels, lag.and_then(|lag| lag.bytes.try_into().ok()));
            lag.is_some()
        });
    }

    /// Replaces the series of a cluster's shards in which writes fail. `exported` tracks their label values.
    fn export_failing_writes(
        &self,
        namespace: &str,
        cluster: &str,
        exported: &mut BTreeSet<[String; 2]>,
        failing: &BTreeSet<[String; 2]>,
    ) {
        for series in exported.union(failing) {
            let labels = cluster_labels(namespace, cluster, &series.each_ref().map(String::as_str));
            set_or_remove(&self.writes_failing, &labels, failing.contains(series).then_some(1));
        }
        exported.clone_from(failing);
    }

    /// Replaces a cluster's condition series.
    pub(super) fn set_conditions(&self, namespace: &str, cluster: &str, conditions: &[Condition]) {
        let current = conditions.iter().map(|c| (c.type_.clone(), i64::from(c.status == "True"))).collect();
        let mut exported = lock(&self.exported);
        let old = exported.entry((namespace.to_owned(), cluster.to_owned())).or_default();
        replace_series(&self.conditions, namespace, cluster, &mut old.conditions, &current);
    }

    /// Sets the number of a cluster's tripped fences, or removes its series.
    pub(super) fn set_tripped_fences(&self, namespace: &str, cluster: &str, tripped: Option<i64>) {
        set_or_remove(&self.fences, &cluster_labels(namespace, cluster, &[]), tripped);
    }

    /// Removes all series of a cluster.
    pub(super) fn forget(&self, namespace: &str, cluster: &str) {
        self.set_tripped_fences(namespace, cluster, None);
        let mut exported = lock(&self.exported);
        let Some(mut old) = exported.remove(&(namespace.to_owned(), cluster.to_owned())) else { return };
        let empty = BTreeMap::new();
        replace_series(&self.conditions, namespace, cluster, &mut old.conditions, &empty);
        replace_series(&self.blocked, namespace, cluster, &mut old.blocked, &empty);
        replace_series(&self.shards, namespace, cluster, &mut old.shards, &empty);
        replace_series(&self.members, namespace, cluster, &mut old.members, &empty);
        self.load.export(namespace, cluster, &mut old.loads, None);
        self.export_lags(namespace, cluster, &mut old.replicas, &BTreeMap::new());
        self.export_failing_writes(namespace, cluster, &mut old.failing_writes, &BTreeSet::new());
        for gauge in self.single_gauges() {
            let _ = gauge.remove_label_values(&cluster_labels(namespace, cluster, &[]));
        }
    }
}

fn set_or_remove(gauge: &IntGaugeVec, labels: &[&str], value: Option<i64>) {
    match value {
        Some(value) => gauge.with_label_values(labels).set(value),
        None => drop(gauge.remove_label_values(labels)),
    }
}

/// Replaces a cluster's series in a family that has one extra label. `exported` tracks that label's
/// exported values.
fn replace_series(
    family: &IntGaugeVec,
    namespace: &str,
    cluster: &str,
    exported: &mut BTreeSet<String>,
    current: &BTreeMap<String, i64>,
) {
    // An error means that the series does not exist.
    for label in exported.iter().filter(|label| !current.contains_key(*label)) {
        let _ = family.remove_label_values(&cluster_labels(namespace, cluster, &[label]));
    }
    for (label, value) in current {
        family.with_label_values(&cluster_labels(namespace, cluster, &[label])).set(*value);
    }
    *exported = current.keys().cloned().collect();
}
