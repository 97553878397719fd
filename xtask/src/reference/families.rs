//! Discovers the metric families: operator metrics from the collectors, and node metrics by scraping
//! recorded replies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use valkey_cluster_core::protocol::node_metrics::{Detail, NodeMetrics, field_names};
use valkey_cluster_operator::telemetry::Metrics;

/// Recorded replies to `INFO everything`.
const PRIMARY_INFO: &str = include_str!("../../../core/src/protocol/testdata/9.1-everything-primary.txt");
const REPLICA_INFO: &str = include_str!("../../../core/src/protocol/testdata/9.1-everything-replica.txt");
/// Extra `INFO` lines for I/O threads and the availability zone, which the recordings lack.
const EXTRA_INFO_LINES: &str = "used_active_time_io_thread_1:0\navailability_zone:any\n";

/// A metric family: all series with the same name.
pub(super) struct Family {
    /// The Prometheus type, such as `counter`.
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

/// Returns the families served at `/metrics`, by name.
pub(super) fn operator_families() -> Result<BTreeMap<String, Family>> {
    let mut families = BTreeMap::new();
    for collector in Metrics::new()?.collectors()? {
        // All of a collector's families have the same labels.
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

/// Returns the node metric families by name, omitting the labels that identify the node.
pub(super) fn node_families(detail: Detail) -> BTreeMap<String, Family> {
    // Fake a reply that has every known field. No real node has them all, because some come from modules or from other
    // versions.
    let all_fields: String = field_names().flat_map(|name| [name, ":0\n"]).collect();
    let mut metrics = NodeMetrics::new(detail);
    metrics.add_node(None, PRIMARY_INFO, EXTRA_INFO_LINES, None);
    metrics.add_node(None, REPLICA_INFO, &all_fields, Some(Duration::ZERO));
    parse_families(&metrics.text())
}

/// Returns the families that only the exporter sidecar serves.
pub(super) fn exporter_families() -> BTreeMap<String, Family> {
    let mut metrics = NodeMetrics::new(Detail::All);
    metrics.add_error(Some("any"));
    parse_families(&metrics.text())
}

/// Parses the Prometheus text format, in which each family starts with its `HELP` and `TYPE` lines.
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
