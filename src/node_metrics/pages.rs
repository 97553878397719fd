//! HTTP endpoints for node metrics, slot load and Prometheus service discovery.
//!
//! Every operator Pod serves the per-cluster endpoints, so scrapes through the Service keep working during a
//! leader change. Prometheus scrapes the all-clusters endpoint on each operator Pod, so only the leader
//! reports nodes there; otherwise Prometheus would get every series twice.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hyper::StatusCode;
use hyper::body::Bytes;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::inventory::{Inventory, NamespacedName};
use super::scrape::{Cluster, scrape_nodes};
use crate::telemetry::http::{Page, Pages};
use crate::valkey::protocol::node_metrics::Detail;

/// The maximum number of nodes across all in-flight responses with `Detail::Basic`, including responses that
/// clients have yet to read. This limits memory use, because each node's metrics take 9 KB.
const MAX_NODES: u32 = 2000;
/// The node limit with [`Detail::All`]. A node with statistics for 40 commands takes 150 KB, so responses can
/// take up to 200 MB of the operator's 512 MiB memory limit.
const MAX_DETAILED_NODES: u32 = 1333;
/// How long a scrape waits for capacity when the node limit is reached.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of similar names suggested for an unknown cluster.
const MAX_SUGGESTIONS: usize = 3;
/// Maximum path length in bytes, excluding `/metrics/`. A namespace has at most 63 characters, and a
/// cluster name 40.
const MAX_PATH_BYTES: usize = 200;

/// The endpoints under `/metrics/`.
pub struct NodePages<I> {
    inventory: I,
    detail: Option<Detail>,
    /// One permit for each node in an in-flight response.
    permits: Arc<Semaphore>,
}

impl<I: Inventory> NodePages<I> {
    /// Creates the endpoints. A `detail` of `None` disables node metrics.
    pub fn new(inventory: I, detail: Option<Detail>) -> Self {
        let permits = Arc::new(Semaphore::new(detail.map_or(0, max_nodes) as usize));
        Self { inventory, detail, permits }
    }

    async fn route(&self, path: &str, host: &str) -> Option<Page> {
        let path = path.strip_prefix("/metrics/").filter(|rest| rest.len() <= MAX_PATH_BYTES)?;
        let path: Vec<&str> = path.split('/').collect();
        if let ["load", namespace, name] = path.as_slice() {
            return Some(self.load_page(&((*namespace).to_owned(), (*name).to_owned())));
        }
        let is_known = matches!(path.as_slice(), ["nodes" | "targets"] | ["nodes", _, _]);
        let detail = match self.detail {
            _ if !is_known => return None,
            None => return Some(error_page(StatusCode::NOT_FOUND, DISABLED_MESSAGE)),
            Some(_) if !self.inventory.is_ready() => {
                return Some(error_page(StatusCode::SERVICE_UNAVAILABLE, "the caches are not synced yet"));
            }
            Some(detail) => detail,
        };
        Some(match path.as_slice() {
            ["targets"] => discovery_targets(&self.inventory.names(), host),
            ["nodes", namespace, name] => {
                self.cluster_page(((*namespace).to_owned(), (*name).to_owned()), detail).await
            }
            _ if !self.inventory.is_leader() => Page::metrics(STANDBY_BODY),
            _ => {
                let names = self.inventory.names();
                let clusters = names.iter().filter_map(|name| self.inventory.cluster(name)).collect();
                self.metrics(clusters, detail).await
            }
        })
    }

    /// Returns the load of a cluster as JSON, for `kubectl valkey`.
    fn load_page(&self, name: &NamespacedName) -> Page {
        match self.inventory.load(name).and_then(|facts| serde_json::to_vec(&*facts).ok()) {
            Some(body) => Page { status: StatusCode::OK, media_type: "application/json", body: body.into() },
            None => error_page(StatusCode::NOT_FOUND, NO_LOAD_MESSAGE),
        }
    }

    async fn cluster_page(&self, requested: NamespacedName, detail: Detail) -> Page {
        let names = self.inventory.names();
        let qualified_name = format!("{}/{}", requested.0, requested.1);
        if !names.contains(&requested) {
            return error_page(StatusCode::NOT_FOUND, &unknown_cluster_message(&qualified_name, &names));
        }
        match self.inventory.cluster(&requested) {
            Some(cluster) => self.metrics(vec![cluster], detail).await,
            None => error_page(
                StatusCode::SERVICE_UNAVAILABLE,
                &format!("the nodes of {qualified_name} are not accessible yet; try again in a few seconds"),
            ),
        }
    }

    async fn metrics(&self, clusters: Vec<Cluster>, detail: Detail) -> Page {
        let node_count: usize = clusters.iter().map(|cluster| cluster.nodes.len()).sum();
        // A response with more nodes than the limit takes all the permits, so that it can still be served.
        let node_count = u32::try_from(node_count).unwrap_or(u32::MAX).min(max_nodes(detail));
        let Ok(Ok(permit)) =
            timeout(PERMIT_TIMEOUT, Arc::clone(&self.permits).acquire_many_owned(node_count)).await
        else {
            return error_page(StatusCode::SERVICE_UNAVAILABLE, "too many concurrent scrapes");
        };
        let text = scrape_nodes(&clusters, self.inventory.connector(), detail).await;
        Page::metrics(Bytes::from_owner(BodyWithPermit { text, _permit: permit }))
    }
}

impl<I: Inventory> Pages for NodePages<I> {
    fn page<'a>(&'a self, path: &'a str, host: &'a str) -> BoxFuture<'a, Option<Page>> {
        Box::pin(self.route(path, host))
    }
}

const DISABLED_MESSAGE: &str = "node metrics are disabled; start the operator with --node-metrics=basic";
const NO_LOAD_MESSAGE: &str =
    "no load data for this cluster; only the leader measures load, if spec.balance is set";
/// The standby's response, which has no series but still counts as a successful scrape.
const STANDBY_BODY: &str = "# This operator replica is on standby. The leader serves the node metrics.\n";

/// Returns the maximum number of nodes across all in-flight responses.
fn max_nodes(detail: Detail) -> u32 {
    match detail {
        Detail::Basic => MAX_NODES,
        Detail::All => MAX_DETAILED_NODES,
    }
}

/// A response body that counts towards the limit on nodes in in-flight responses until its last byte is
/// sent.
struct BodyWithPermit {
    text: String,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for BodyWithPermit {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

fn error_page(status: StatusCode, message: &str) -> Page {
    Page::plain_text(status, format!("{message}\n"))
}

/// Returns the error message for an unknown cluster, suggesting similar names.
fn unknown_cluster_message(requested: &str, names: &[NamespacedName]) -> String {
    let mut similar: Vec<(usize, String)> = names
        .iter()
        .map(|(namespace, name)| format!("{namespace}/{name}"))
        .map(|name| (strsim::levenshtein(requested, &name), name))
        .collect();
    similar.sort();
    let similar: Vec<String> = similar.into_iter().take(MAX_SUGGESTIONS).map(|(_, name)| name).collect();
    match similar.as_slice() {
        [] => format!("there is no ValkeyCluster {requested:?}, and no others exist"),
        _ => format!("there is no ValkeyCluster {requested:?}; similar names: {}", similar.join(", ")),
    }
}

/// Returns one target per cluster (<https://prometheus.io/docs/prometheus/latest/http_sd/>). Targets
/// use the request's `Host` header, an address that Prometheus can reach and that survives leader
/// changes.
fn discovery_targets(names: &[NamespacedName], host: &str) -> Page {
    if host.is_empty() {
        return error_page(
            StatusCode::BAD_REQUEST,
            "the Host header is missing; it is used as the target address",
        );
    }
    let target = |(namespace, cluster): &NamespacedName| {
        let path = format!("/metrics/nodes/{namespace}/{cluster}");
        json!({
            "targets": [host],
            "labels": { "__metrics_path__": path, "namespace": namespace, "cluster": cluster },
        })
    };
    let targets: Vec<_> = names.iter().map(target).collect();
    Page { status: StatusCode::OK, media_type: "application/json", body: json!(targets).to_string().into() }
}

#[cfg(test)]
mod tests;
