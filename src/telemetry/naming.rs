//! The prefix, the labels and the buckets that the operator's metrics share.

use prometheus::{HistogramOpts, Opts};

/// Returns metric options, adding the operator's prefix to the name.
pub(super) fn metric_opts(name: &str, help: &str) -> Opts {
    Opts::new(format!("valkey_operator_{name}"), help)
}

/// Returns the options for a duration histogram in seconds.
pub(super) fn seconds_histogram(name: &str, help: &str) -> HistogramOpts {
    HistogramOpts::from(metric_opts(name, help)).buckets(DURATION_BUCKETS.to_vec())
}

/// Buckets from 1 ms (one round trip to a node) up to the longest timeout in a pass.
const DURATION_BUCKETS: [f64; 13] =
    [0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0];

/// Returns the label names for a per-cluster metric, followed by `extra`.
///
/// The namespace and name are each exported twice. Third-party dashboards expect `namespace` and
/// `cluster`, but Thanos and `OpenShift` overwrite those labels. This project's alerts and dashboards
/// therefore use the `valkey_` variants.
pub(super) fn cluster_label_names<'a>(extra: &[&'a str]) -> Vec<&'a str> {
    [&["namespace", "cluster", "valkey_namespace", "valkey_cluster"], extra].concat()
}

/// Returns the values for [`cluster_label_names`].
pub(super) fn cluster_labels<'a>(namespace: &'a str, cluster: &'a str, extra: &[&'a str]) -> Vec<&'a str> {
    [&[namespace, cluster, namespace, cluster], extra].concat()
}
