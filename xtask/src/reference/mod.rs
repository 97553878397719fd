//! The generated pages in `docs/reference/`.
//!
//! Each description comes from the place that defines the name: the CRD schema, a help text or a
//! comment in `values.yaml`. Only the introductions are written here.

mod chart_values;
mod command_line;
mod families;
mod field_tables;
mod metrics;
mod page;
mod reasons;
mod resource;
mod schema;

use std::collections::BTreeSet;

use anyhow::Result;
use valkey_cluster_core::protocol::node_metrics::Detail;

use page::Links;

/// Returns each page's path, relative to the repository root, and its contents.
pub fn pages() -> Result<Vec<(String, String)>> {
    let schema = schema::root_field()?;
    let pages = [
        resource::spec_page(&schema)?,
        resource::status_page(&schema)?,
        reasons::reasons_page(),
        metrics::metrics_page()?,
        command_line::flags_page(),
        command_line::plugin_page()?,
        chart_values::chart_values_page()?,
    ];
    let links = Links::for_pages(&pages);
    Ok(pages.iter().map(|page| (format!("docs/reference/{}", page.file), page.render(&links))).collect())
}

/// Returns the path of every field in the CRD schema, such as `spec.users[].name`.
pub(crate) fn field_paths() -> Result<BTreeSet<String>> {
    Ok(schema::root_field()?.descendants().into_iter().map(|field| field.path.clone()).collect())
}

/// Returns the name of every metric of the operator, the nodes and the exporter.
pub(crate) fn metric_names() -> Result<BTreeSet<String>> {
    let mut metrics = families::operator_families()?;
    metrics.extend(families::node_families(Detail::All));
    metrics.extend(families::exporter_families());
    Ok(metrics.into_keys().collect())
}
