//! The families of metrics: those of the operator from its collectors, and those of the nodes from
//! a scrape of recorded replies.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use valkey_cluster_core::protocol::node_metrics::{Detail, NodeMetrics, field_names};
use valkey_cluster_operator::telemetry::Metrics;

/// What Valkey has replied to `INFO everything`.
const PRIMARY: &str = include_str!("../../../core/src/protocol/testdata/9.1-everything-primary.txt");
const REPLICA: &str = include_str!("../../../core/src/protocol/testdata/9.1-everything-replica.txt");
/// Lines of a node with I/O threads and a zone, which the recorded nodes did not have.
const MORE_LINES: &str = "used_active_time_io_thread_1:0\navailability_zone:any\n";

/// The metrics of one name.
pub(super) struct Family {
    /// Its type in Prometheus, such as `counter`.
    pub(super) kind: String,
    pub(super) help: String,
    pub(super) labels: BTreeSet<String>,
}

impl Family {
    /// Returns the field of `INFO` or `CLUSTER INFO` that the help text refers to.
    pub(super) fn info_field(&self) -> Option<&'static str> {
        field_names().find(|field| self.help.split([' ', '.', '`']).any(|word| word == *field))
    }
}

/// Returns the families of `/metrics` by name.
pub(super) fn operator_families() -> Result<BTreeMap<String, Family>> {
    let mut families = BTreeMap::new();
    for collector in Metrics::new()?.collectors()? {
        // The families of one collector have the same labels.
        let labels: BTreeSet<String> =
            collector.desc().iter().flat_map(|description| description.variable_labels.clone()).collect();
        for family in collector.collect() {
            let kind = format!("{:?}", family.get_field_type()).to_lowercase();
            let described = Family { kind, help: family.help().to_owned(), labels: labels.clone() };
            families.insert(family.name().to_owned(), described);
        }
    }
    Ok(families)
}

/// Returns the families of a node by name, without the labels that identify the node.
pub(super) fn node_families(detail: Detail) -> BTreeMap<String, Family> {
    // No single node has all fields: some belong to modules, or to other versions.
    let all_fields: String = field_names().flat_map(|name| [name, ":0\n"]).collect();
    let mut metrics = NodeMetrics::new(detail);
    metrics.add_node(None, PRIMARY, MORE_LINES);
    metrics.add_node(None, REPLICA, &all_fields);
    parse_families(&metrics.text())
}

/// Returns the families that only the exporter in a Pod has.
pub(super) fn exporter_families() -> BTreeMap<String, Family> {
    let mut metrics = NodeMetrics::new(Detail::All);
    metrics.add_error(Some("any"));
    parse_families(&metrics.text())
}

/// Parses the text format of Prometheus, in which each family begins with its help and its type.
fn parse_families(scrape: &str) -> BTreeMap<String, Family> {
    let families = scrape.split("# HELP ").filter_map(|block| {
        let mut lines = block.lines();
        let (name, help) = lines.next()?.split_once(' ')?;
        let (_, kind) = lines.next()?.rsplit_once(' ')?;
        let labels = lines.flat_map(label_names).collect();
        Some((name.to_owned(), Family { kind: kind.to_owned(), help: help.to_owned(), labels }))
    });
    families.collect()
}

/// Returns `a` and `b` for `name{a="1",b="2"} 3`. The values here have no quotes in them.
fn label_names(sample: &str) -> impl Iterator<Item = String> {
    let labels = sample.split_once('{').map_or("", |(_, labels)| labels);
    let outside_quotes = labels.split('"').step_by(2);
    outside_quotes.filter_map(|text| Some(text.strip_suffix('=')?.trim_start_matches(',').to_owned()))
}
