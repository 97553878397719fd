//! Scrapes nodes concurrently, with a deadline.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, timeout};

use crate::util::mutex::lock;
use crate::util::parallel;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::node_metrics::{Detail, NodeLabels, NodeMetrics};
use crate::valkey::protocol::reply::Reply;
use crate::valkey::{CommandTimeouts, ConnectOptions, ConnectionPool, Connector};

/// Timeout for the whole scrape.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);
/// Per-node timeout, including connection setup.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of nodes queried concurrently.
const CONCURRENCY: usize = 64;

/// A node to scrape.
#[derive(Clone, Debug)]
pub struct Node {
    /// The labels that identify this member on each of its metrics.
    pub member: NodeLabels,
    /// The node's client address, or `None` if its Pod is not running.
    pub address: Option<SocketAddr>,
    /// Whether the operator has an open connection to the node.
    pub connected: bool,
    /// The slowest recent reply on that connection.
    pub slowest_reply: Option<Duration>,
}

/// A cluster's nodes and connection settings.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// All nodes.
    pub nodes: Vec<Node>,
    /// Credentials and encryption.
    pub access: ConnectOptions,
    /// The connection pool shared with this cluster's reconciliation.
    pub pool: ConnectionPool,
}

enum ScrapeResult {
    /// The replies to `INFO` and `CLUSTER INFO`, in that order.
    Replies(String, String),
    Unresponsive,
    /// The overall deadline cut the query short, so the node may be up or down.
    Unknown,
}

/// Returns all nodes' metrics in Prometheus text format. Unresponsive nodes are reported as down.
///
/// Connected nodes are queried first, so that unreachable nodes cannot use up the time. Connected nodes
/// that miss the overall deadline are omitted rather than reported as down.
pub async fn scrape_nodes(clusters: &[Cluster], connector: &dyn Connector, detail: Detail) -> String {
    let (page, deadline) = (Mutex::new(NodeMetrics::new(detail)), Instant::now() + SCRAPE_TIMEOUT);
    let mut nodes: Vec<(&Cluster, &Node)> =
        clusters.iter().flat_map(|cluster| cluster.nodes.iter().map(move |node| (cluster, node))).collect();
    nodes.sort_by_key(|(_, node)| !node.connected);
    let mut queries: Vec<BoxFuture<'_, bool>> = Vec::with_capacity(nodes.len());
    for (cluster, node) in nodes {
        let page = &page;
        let scrape_node = async move {
            let result = cluster.query(node, connector, detail, deadline).await;
            // Render each reply as it arrives, to avoid buffering them all.
            match &result {
                ScrapeResult::Replies(info, cluster_info) => {
                    lock(page).add_node(Some(&node.member), info, cluster_info, node.slowest_reply);
                }
                ScrapeResult::Unresponsive => lock(page).add_unresponsive(Some(&node.member)),
                ScrapeResult::Unknown => {}
            }
            matches!(result, ScrapeResult::Unknown)
        };
        queries.push(scrape_node.boxed());
    }
    let left_out = parallel::join_limited(queries, CONCURRENCY)
        .await
        .into_iter()
        .filter(|is_omitted| *is_omitted)
        .count();
    if left_out > 0 {
        tracing::warn!(left_out, "scrape timed out and skipped nodes; use one target per cluster");
    }
    page.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner).text()
}

impl Cluster {
    async fn query(
        &self,
        node: &Node,
        connector: &dyn Connector,
        detail: Detail,
        deadline: Instant,
    ) -> ScrapeResult {
        let Some(address) = node.address else { return ScrapeResult::Unresponsive };
        let time_left = deadline.saturating_duration_since(Instant::now()).min(NODE_TIMEOUT);
        let timeout_result = if node.connected && time_left < NODE_TIMEOUT {
            ScrapeResult::Unknown
        } else {
            ScrapeResult::Unresponsive
        };
        if time_left.is_zero() {
            return timeout_result;
        }
        let replies = async {
            match self.fetch_info(address, connector, detail).await {
                // The pooled connection's server has exited. Reconnect in case another process is
                // listening at this address.
                Err(ValkeyError::Reset) => self.fetch_info(address, connector, detail).await,
                replies => replies,
            }
        };
        match timeout(time_left, replies).await {
            Ok(Ok((info, cluster_info))) => ScrapeResult::Replies(info, cluster_info),
            Ok(Err(why)) => {
                tracing::debug!(%address, %why, "failed to scrape a node");
                ScrapeResult::Unresponsive
            }
            Err(_) => timeout_result,
        }
    }

    async fn fetch_info(
        &self,
        address: SocketAddr,
        connector: &dyn Connector,
        detail: Detail,
    ) -> Result<(String, String), ValkeyError> {
        // Use the same timeouts as reconciliation does when it queries nodes, because a pooled connection is
        // only reused if its timeouts match.
        let access = ConnectOptions { limits: CommandTimeouts::brief(), ..self.access.clone() };
        let node = self.pool.connector(connector).connect(address, &access).await?;
        let pipeline = [[&["INFO"], detail.sections()].concat(), vec!["CLUSTER", "INFO"]];
        let mut results = node.call_many(&pipeline).await.into_iter();
        let mut next_reply = || results.next().unwrap_or(Err(ValkeyError::Reset));
        let text = |reply: &Reply| reply.lossy_text().map(std::borrow::Cow::into_owned);
        Ok((text(&next_reply()?)?, text(&next_reply()?)?))
    }
}

#[cfg(test)]
pub(crate) mod tests;
