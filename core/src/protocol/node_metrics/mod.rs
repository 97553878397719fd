//! Metrics of Valkey nodes for Prometheus, from their replies to `INFO` and `CLUSTER INFO`.
//!
//! Names, types and labels are those of `redis_exporter`, so that published dashboards and alerts
//! work. A node decides about values only: families are fixed, a value that is no number is left
//! out, and label values are bounded in number and length.

mod detail;
mod exposition;
mod families;
mod labelled;

use super::info::Info;
pub use detail::Detail;
use exposition::{Exposition, Family, FamilyType, Help, with_labels};
use families::{Field, field_families};

/// Labels that identify a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeLabels {
    /// Namespace of its cluster.
    pub namespace: String,
    /// Name of its cluster.
    pub cluster: String,
    /// Index of its shard.
    pub shard: String,
    /// Name of its Pod.
    pub pod: String,
    /// Kubernetes node that runs it.
    pub worker: String,
}

const ERROR: Family = Family::new(
    "redis_exporter_last_scrape_error",
    FamilyType::Gauge,
    Help::Text("1 if the node could not be queried, otherwise 0. The label gives the reason."),
);
const UP: Family =
    Family::new("redis_up", FamilyType::Gauge, Help::Text("1 if the node replied in time, otherwise 0."));

/// Returns the fields of `INFO` and `CLUSTER INFO` that have a family of their own.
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
    /// Returns a page without nodes.
    pub fn new(detail: Detail) -> Self {
        Self { detail, fields: field_families(detail).collect(), page: Exposition::default() }
    }

    /// Adds a node by its replies to `INFO` and `CLUSTER INFO`. Without `member`, the samples have
    /// no labels that identify the node.
    pub fn add_node(&mut self, member: Option<&NodeLabels>, info: &str, cluster: &str) {
        // Valkey 9.1 repeats CLUSTER INFO in INFO.
        let Ok(info) = Info::parse(&[info, "\n", cluster].concat()) else {
            return self.add_silent(member);
        };
        let role = info.get("role").filter(|role| ["master", "slave"].contains(role)).unwrap_or_default();
        let own = member.map(|member| identity_labels(member, role)).unwrap_or_default();
        self.page.add(&UP, &own, 1.0);
        for field in &self.fields {
            if let Some(value) = info.get(field.name).and_then(parse_sample_value) {
                self.page.add(&field.family, &own, value);
            }
        }
        labelled::add_families(&mut self.page, &own, &info, self.detail);
    }

    /// Adds a node that does not reply. Its role is unknown.
    pub fn add_silent(&mut self, member: Option<&NodeLabels>) {
        self.page.add(&UP, &member.map(|member| identity_labels(member, "")).unwrap_or_default(), 0.0);
    }

    /// Adds why an exporter could not ask its node.
    pub fn add_error(&mut self, why: Option<&str>) {
        let value = if why.is_some() { 1.0 } else { 0.0 };
        self.page.add(&ERROR, &with_labels("", &[("err", why.unwrap_or_default())]), value);
    }

    /// Returns the text for a scrape.
    pub fn text(self) -> String {
        self.page.text()
    }
}

fn identity_labels(member: &NodeLabels, role: &str) -> String {
    let NodeLabels { namespace, cluster, shard, pod, worker } = member;
    let all = [
        ("namespace", namespace.as_str()),
        ("cluster", cluster),
        ("shard", shard),
        ("pod", pod),
        // Thanos overwrites `cluster`, and OpenShift `namespace` and `pod`. No target has these.
        ("valkey_namespace", namespace),
        ("valkey_cluster", cluster),
        ("valkey_pod", pod),
        ("role", role),
        ("worker", worker),
    ];
    with_labels("", &all)
}

/// Returns the value of a field. States are numbers, too.
fn parse_sample_value(text: &str) -> Option<f64> {
    match text {
        "ok" => Some(1.0),
        "err" | "fail" => Some(0.0),
        number => labelled::parse_finite(number),
    }
}

#[cfg(test)]
mod tests;
