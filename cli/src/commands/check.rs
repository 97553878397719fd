//! `check`: checks the installation and each cluster in one or all namespaces.

use std::collections::BTreeSet;

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::status::print_document;
use crate::args::Output;
use crate::checks::{Finding, Level, cluster, facts, installation};
use crate::connection::Connection;
use crate::namespace_cache::NamespaceCache;
use crate::render::checks::render_findings;
use crate::terminal::{Screen, print_line};

/// Runs the command. Returns `false` if there is a failure.
///
/// # Errors
/// See [`check_namespace`].
pub async fn run(
    connection: &Connection,
    name: Option<&str>,
    all_namespaces: bool,
    output: Output,
    is_verbose: bool,
) -> Result<bool> {
    let findings = if all_namespaces {
        check_all_namespaces(connection).await?
    } else {
        check_namespace(connection, name).await?
    };
    if output == Output::Text {
        print_line(&render_findings(&findings, is_verbose, &Screen::default().style()).join("\n"));
    } else {
        print_document(&serde_json::to_value(&findings)?, output)?;
    }
    Ok(findings.iter().all(|finding| finding.level != Level::Failure))
}

/// Checks every namespace that has clusters, deduplicating the operator findings.
async fn check_all_namespaces(connection: &Connection) -> Result<Vec<Finding>> {
    let mut namespaces: BTreeSet<String> =
        connection.clusters(true).await?.iter().filter_map(ResourceExt::namespace).collect();
    if namespaces.is_empty() {
        namespaces.insert(connection.namespace.clone());
    }
    let mut findings = Vec::new();
    for namespace in namespaces {
        let namespace_findings =
            check_namespace(&Connection { namespace: namespace.clone(), ..connection.clone() }, None).await?;
        for finding in namespace_findings {
            if finding.about != installation::OPERATOR {
                findings.push(Finding { about: format!("{namespace}/{}", finding.about), ..finding });
            } else if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
    }
    Ok(findings)
}

/// Checks the installation and either the named cluster or all clusters in the namespace.
///
/// # Errors
/// If the clusters cannot be read, unless a failed installation check may explain why.
pub async fn check_namespace(connection: &Connection, name: Option<&str>) -> Result<Vec<Finding>> {
    let now = Timestamp::now();
    let installed = Box::pin(facts::read_installation(connection)).await;
    let mut findings = installation::check_installation(&installed, now);
    let clusters = match name {
        Some(name) => vec![connection.cluster(name).await?],
        None => match connection.clusters(false).await {
            Err(error) if findings.iter().any(|finding| finding.level == Level::Failure) => {
                findings.push(Finding::new("clusters", Level::Unchecked, format!("{error:#}")));
                Vec::new()
            }
            clusters => clusters?,
        },
    };
    let cache = NamespaceCache::new(connection);
    for object in clusters {
        let inactive = installed.operator.inactivity_reason(now);
        let cluster_facts =
            Box::pin(facts::read_cluster_facts(&cache, &installed.operator, object, inactive)).await;
        findings.extend(cluster::check_cluster(&cluster_facts, &installed.workers, now));
    }
    Ok(findings)
}
