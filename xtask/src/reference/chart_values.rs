//! Generates the chart values page from the comments in each Helm chart's `values.yaml`.

use anyhow::Result;

use super::page::{Page, backticked};
use crate::chart::values_file::{ChartValue, documented_values};

/// The charts: heading, introduction and values.
const CHARTS: [(&str, &str, &str); 2] = [
    (
        "Operator chart",
        "The chart in `manifests/charts/valkey-cluster-operator` installs the operator.",
        include_str!("../../../manifests/charts/valkey-cluster-operator/values.yaml"),
    ),
    (
        "Cluster chart",
        "The chart in `manifests/charts/valkey-cluster` creates one ValkeyCluster.",
        include_str!("../../../manifests/charts/valkey-cluster/values.yaml"),
    ),
];

const INTRODUCTION: &str = "\
Set these values with `--set NAME=VALUE`, or in a file passed to Helm with `--values`. `helm show values CHART`
prints the same descriptions.";

pub(super) fn chart_values_page() -> Result<Page> {
    let mut page = Page::new("chart-values.md", "Chart values", "the values.yaml of each chart");
    page.text(INTRODUCTION);
    for (heading, introduction, values) in CHARTS {
        page.heading(2, heading);
        page.text(introduction);
        page.table(
            ["Value", "Default", "Description"],
            documented_values(values)?.into_iter().map(value_row),
        );
    }
    Ok(page)
}

fn value_row(value: ChartValue) -> [String; 3] {
    // Pretty-print the JSON, so that long defaults have spaces to wrap at.
    [backticked(value.name), backticked(format!("{:#}", value.default)), value.description]
}
