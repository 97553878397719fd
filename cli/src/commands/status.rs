//! `status`: one cluster with its members, or a table of clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use valkey_cluster_core::api::ValkeyCluster;

use super::follow;
use crate::args::{Output, StatusArguments};
use crate::connection::Connection;
use crate::operator::OperatorState;
use crate::render::overview::render_overview;
use crate::render::status::render_status;
use crate::terminal::{Screen, print_line};

/// Refresh interval for the cluster table.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the command.
///
/// # Errors
/// If a cluster cannot be read.
pub async fn run(connection: &Connection, arguments: &StatusArguments) -> Result<bool> {
    let Some(name) = &arguments.name else { return show_all_clusters(connection, arguments).await };
    if let Some(condition) = &arguments.until {
        let check_done = |cluster: &ValkeyCluster| follow::has_condition(cluster, condition).then_some(true);
        return follow::follow_until(connection, name, condition, Some(arguments.timeout), check_done).await;
    }
    if arguments.watch {
        return follow::follow_until(connection, name, "", None, |_| None).await;
    }
    let cluster = connection.cluster(name).await?;
    let style = Screen::default().style();
    let inactive = OperatorState::read(connection).await.inactivity_reason(style.now);
    if arguments.output != Output::Text {
        return print_document(&status_document(&cluster, inactive.as_deref()), arguments.output);
    }
    print_line(&render_status(&cluster, inactive.as_deref(), &style).join("\n"));
    Ok(true)
}

/// Returns the clusters' namespaces that have no active operator, each with the reason.
async fn inactive_namespaces(
    connection: &Connection,
    clusters: &[ValkeyCluster],
) -> BTreeMap<String, String> {
    let namespaces: BTreeSet<String> = clusters.iter().filter_map(kube::ResourceExt::namespace).collect();
    let lookups = namespaces.into_iter().map(|namespace| async move {
        let operator_state =
            OperatorState::read(&Connection { namespace: namespace.clone(), ..connection.clone() }).await;
        Some((namespace, operator_state.inactivity_reason(Timestamp::now())?))
    });
    join_all(lookups).await.into_iter().flatten().collect()
}

/// Shows a table of all clusters, or the detailed status if there is only one.
async fn show_all_clusters(connection: &Connection, arguments: &StatusArguments) -> Result<bool> {
    let all_namespaces = arguments.all_namespaces;
    let mut screen = Screen::default();
    loop {
        let clusters = connection.clusters(all_namespaces).await?;
        let inactive = inactive_namespaces(connection, &clusters).await;
        let inactive_reason =
            |cluster: &ValkeyCluster| inactive.get(&cluster.namespace()?).map(String::as_str);
        if arguments.output != Output::Text {
            let documents: Vec<Value> =
                clusters.iter().map(|cluster| status_document(cluster, inactive_reason(cluster))).collect();
            return print_document(&Value::from(documents), arguments.output);
        }
        let style = screen.style();
        let lines = match clusters.as_slice() {
            [] if all_namespaces => vec!["no ValkeyCluster in any namespace".to_owned()],
            [] => vec![format!("no ValkeyCluster in namespace {} (-A shows all)", connection.namespace)],
            [only] => render_status(only, inactive_reason(only), &style),
            several => render_overview(several, all_namespaces, &inactive, &style),
        };
        if !arguments.watch {
            print_line(&lines.join("\n"));
            return Ok(true);
        }
        screen.draw(&lines);
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}

/// Returns the machine-readable output: name, namespace, generation, status and, if the status is
/// stale, the reason.
fn status_document(cluster: &ValkeyCluster, inactive: Option<&str>) -> Value {
    json!({
        "namespace": cluster.namespace(),
        "name": cluster.name_any(),
        "generation": cluster.metadata.generation,
        "status": cluster.status,
        "operatorInactive": inactive,
    })
}

/// Prints a value as JSON or YAML.
///
/// # Errors
/// If serialization fails, which does not happen for JSON values.
pub fn print_document(value: &Value, output: Output) -> Result<bool> {
    let text = match output {
        Output::Yaml => serde_saphyr::to_string(value)?,
        Output::Json | Output::Text => serde_json::to_string_pretty(value)?,
    };
    print_line(text.trim_end());
    Ok(true)
}
