//! `audit`: lists the versions, backups, unsafe defaults and crashes of all clusters.

use anyhow::Result;

use super::status::print_document;
use crate::args::{AuditArguments, Output};
use crate::audit::audit_cluster;
use crate::connection::Connection;
use crate::render::audit::render_audit;
use crate::terminal::{Screen, print_line};

/// Runs the command. Returns `false` if a finding is of a kind that `--fail-on` selects.
///
/// # Errors
/// If the clusters cannot be listed.
pub async fn run(connection: &Connection, all_namespaces: bool, arguments: &AuditArguments) -> Result<bool> {
    let clusters = connection.clusters(all_namespaces).await?;
    let style = Screen::default().style();
    let audits: Vec<_> = clusters.iter().map(|cluster| audit_cluster(cluster, style.now)).collect();
    if arguments.output == Output::Text {
        print_line(&render_audit(&audits, &style).join("\n"));
    } else {
        print_document(&serde_json::to_value(&audits)?, arguments.output)?;
    }
    let mut categories = audits.iter().flat_map(|audit| &audit.findings).map(|finding| finding.category);
    Ok(!categories.any(|category| arguments.fail_on.is_empty() || arguments.fail_on.contains(&category)))
}
