//! Prometheus metrics for Valkey nodes, built from `INFO` and `CLUSTER INFO`.
//!
//! Names, types and labels match `redis_exporter`, so published dashboards and alerts work. A node's
//! reply only controls the values: the set of families is fixed, non-numeric values are dropped, and
//! label values are bounded in number and length.

mod detail;
mod exposition;
mod families;
mod labelled;

use std::time::Duration;

use super::info::Info;
pub use detail::Detail;
use exposition::{Exposition, Family, FamilyType, Help, with_labels};
use families::{Field, field_families};

/// Labels that identify a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeLabels {
    /// The cluster's namespace.
    pub namespace: String,
    /// The cluster name.
    pub cluster: String,
    /// The shard index.
    pub shard: String,
    /// The Pod name.
    pub pod: String,
    /// The Pod's worker node.
    pub worker: String,
}

const ERROR: Family = Family::new(
    "redis_exporter_last_scrape_error",
    FamilyType::Gauge,
    Help::Text("1 if the node could not be queried, otherwise 0. The label gives the reason."),
);
const UP: Family =
    Family::new("redis_up", FamilyType::Gauge, Help::Text("1 if the node replied in time, otherwise 0."));
const SLOWEST_REPLY: Family = Family::new(
    "valkey_slowest_reply_seconds",
    FamilyType::Gauge,
    Help::Text(
        "Latency: the longest wait for a reply to the operator's health checks in the last 30 to 60 s.",
    ),
);

/// Returns the `INFO` and `CLUSTER INFO` fields that map directly to a metric family.
pub fn field_names() -> impl Iterator<Item = &'static str> {
    field_families(Detail::All).map(|field| field.name)
}

/// The metrics of several nodes.
pub struct NodeMetrics {
    detail: Detail,
    fields: Vec<Field>,
    page: Exposition,
}

impl NodeMetrics {
    /// Creates an empty metrics page.
    pub fn new(detail: Detail) -> Self {
        Self { detail, fields: field_families(detail).collect(), page: Exposition::default() }
    }

    /// Adds a node's metrics from its `INFO` and `CLUSTER INFO` replies. If `member` is `None`, the
    /// samples have no identifying labels. `slowest_reply` is the latency that the operator has measured.
    pub fn add_node(
        &mut self,
        member: Option<&NodeLabels>,
        info: &str,
        cluster: &str,
        slowest_reply: Option<Duration>,
    ) {
        // Parse both replies as one, so that the `CLUSTER INFO` fields that Valkey 9.1 repeats in `INFO` are
        // exported only once.
        let Ok(info) = Info::parse(&[info, "\n", cluster].concat()) else {
            return self.add_unresponsive(member);
        };
        let role = info.get("role").filter(|role| ["master", "slave"].contains(role)).unwrap_or_default();
        let node_labels = member.map_or_default(|member| identity_labels(member, role));
        self.page.add(&UP, &node_labels, 1.0);
        self.page.add(&SLOWEST_REPLY, &node_labels, slowest_reply.map(|time| time.as_secs_f64()));
        for field in &self.fields {
            if let Some(value) = info.get(field.name).and_then(parse_sample_value) {
                self.page.add(&field.family, &node_labels, value);
            }
        }
        labelled::add_families(&mut self.page, &node_labels, &info, self.detail);
    }

    /// Adds an unresponsive node, whose role is unknown.
    pub fn add_unresponsive(&mut self, member: Option<&NodeLabels>) {
        self.page.add(&UP, &member.map_or_default(|member| identity_labels(member, "")), 0.0);
    }

    /// Adds the exporter's scrape error metric. `error` is the error, if the node could not be queried.
    pub fn add_error(&mut self, error: Option<&str>) {
        let value = if error.is_some() { 1.0 } else { 0.0 };
        self.page.add(&ERROR, &with_labels("", &[("err", error.unwrap_or_default())]), value);
    }

    /// Returns the text for a scrape.
    pub fn text(self) -> String {
        self.page.text()
    }
}

fn identity_labels(member: &NodeLabels, role: &str) -> String {
    let NodeLabels { namespace, cluster, shard, pod, worker } = member;
    let labels = [
        ("namespace", namespace.as_str()),
        ("cluster", cluster),
        ("shard", shard),
        ("pod", pod),
        // Thanos overwrites `cluster`, and OpenShift overwrites `namespace` and `pod`. These copies
        // never collide with target labels.
        ("valkey_namespace", namespace),
        ("valkey_cluster", cluster),
        ("valkey_pod", pod),
        ("role", role),
        ("worker", worker),
    ];
    with_labels("", &labels)
}

/// Parses a field as a sample value, mapping status words to 1 or 0.
fn parse_sample_value(text: &str) -> Option<f64> {
    match text {
        "ok" => Some(1.0),
        "err" | "fail" => Some(0.0),
        number => labelled::parse_finite(number),
    }
}

#[cfg(test)]
mod tests;
