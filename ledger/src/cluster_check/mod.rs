//! Cluster check: queries every node directly and reports whether the cluster is healthy, and which
//! node has which role.
//!
//! The check is read-only and relies solely on the nodes' replies. It uses neither Kubernetes nor any
//! operator code, not even the parsers, so tests can verify the operator's view independently.

mod cluster_nodes;
mod info;
mod probe;
mod redundancy_sampler;
mod verdict;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep};

use crate::resp::Access;

pub use crate::cluster_check::cluster_nodes::{View, ViewLine};
pub use crate::cluster_check::info::info_fields;
pub use crate::cluster_check::info::{ListedReplica, Replication};
pub use crate::cluster_check::probe::{Answer, NodeFacts, Prober};
pub use crate::cluster_check::redundancy_sampler::{History, Sample, Sampler, SamplerHandle, SecondSummary};
pub use crate::cluster_check::verdict::{ClusterCheck, Expected, Replica, Shard};

/// Per-node timeout in a single check.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// Delay between checks while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How many problems an error message lists.
const MAX_LISTED_PROBLEMS: usize = 12;

impl ClusterCheck {
    /// Queries all nodes once, with a timeout of 500 ms plus [`Access::extra_latency`].
    pub async fn run(access: &Access, nodes: &[SocketAddr]) -> Self {
        Self { answer_by_node: Prober::with_default_timeout(access.clone()).query_all(nodes).await }
    }

    /// Repeats the check until the cluster is healthy and matches `expected`. Also returns how long
    /// that took.
    ///
    /// # Errors
    /// On timeout. The error lists the problems found by the last check.
    pub async fn wait(
        access: &Access,
        nodes: &[SocketAddr],
        expected: &Expected,
        limit: Duration,
    ) -> Result<(Self, Duration)> {
        let started_at = Instant::now();
        let mut prober = Prober::with_default_timeout(access.clone());
        loop {
            let check = Self { answer_by_node: prober.query_all(nodes).await };
            let problems = check.problems_against(expected);
            if problems.is_empty() {
                return Ok((check, started_at.elapsed()));
            }
            if started_at.elapsed() >= limit {
                let more = problems.len().saturating_sub(MAX_LISTED_PROBLEMS);
                let listed = problems.into_iter().take(MAX_LISTED_PROBLEMS).collect::<Vec<_>>().join("\n  ");
                bail!("after {limit:?} the cluster is still not healthy:\n  {listed}\n  and {more} more");
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests;
