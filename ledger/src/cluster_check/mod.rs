//! Cluster check: queries every node directly and reports whether the cluster is healthy, and which
//! node has which role.
//!
//! Uses the replies of the nodes only: neither Kubernetes nor any code of the operator, not even
//! its parsers. Tests can therefore compare the operator's view with an independent one. The check
//! only reads.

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
pub use crate::cluster_check::info::{Listed, Replication};
pub use crate::cluster_check::probe::{Answer, NodeFacts, Prober};
pub use crate::cluster_check::redundancy_sampler::{History, Sample, Sampler, SamplerHandle, Second};
pub use crate::cluster_check::verdict::{ClusterCheck, Expected, Replica, Shard};

/// The time-out for one node in a single check.
const ANSWER: Duration = Duration::from_millis(500);
/// The pause between two checks while waiting.
const PAUSE: Duration = Duration::from_millis(20);
/// How many problems an error message lists.
const NAMED: usize = 12;

impl ClusterCheck {
    /// Queries all nodes once. The time-out for each is 500 ms plus the slack of the connection.
    pub async fn run(access: &Access, nodes: &[SocketAddr]) -> Self {
        Self { seen: Prober::patient(access.clone()).ask(nodes).await }
    }

    /// Repeats the check until there are no problems and everything is as expected. Also returns
    /// how long that took.
    ///
    /// # Errors
    /// After `limit`: the problems of the last check.
    pub async fn wait(
        access: &Access,
        nodes: &[SocketAddr],
        expected: &Expected,
        limit: Duration,
    ) -> Result<(Self, Duration)> {
        let begun = Instant::now();
        let mut prober = Prober::patient(access.clone());
        loop {
            let check = Self { seen: prober.ask(nodes).await };
            let problems = check.problems_against(expected);
            if problems.is_empty() {
                return Ok((check, begun.elapsed()));
            }
            if begun.elapsed() >= limit {
                let more = problems.len().saturating_sub(NAMED);
                let named = problems.into_iter().take(NAMED).collect::<Vec<_>>().join("\n  ");
                bail!("after {limit:?} the cluster is still not healthy:\n  {named}\n  and {more} more");
            }
            sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests;
