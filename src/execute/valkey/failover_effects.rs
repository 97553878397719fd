//! The node commands and waits that failovers consist of.
//!
//! `failover` and `hand_over` decide on their order, and the simulation runs that code with its own effects.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::ValkeyExecutor;
use super::failover_guard::{FailoverFacts, FailoverRequest};
use super::guard::NodeFacts;
use super::outcome::StepError;
use crate::model::{PodUid, Target};
use crate::valkey::commands::{self, Failover};
use crate::valkey::connection::Connection;
use crate::valkey::pause;
use crate::valkey::protocol::Replication;
use crate::valkey::protocol::error::ValkeyError;

/// A forced failover, and the nodes to query before it starts.
#[derive(Clone, Copy, Debug)]
pub struct ForcedFailover<'a> {
    /// The replica to promote.
    pub candidate: &'a Target,
    /// The other nodes whose view of the primary counts.
    pub witnesses: &'a [Target],
    /// The primary's address, if it is known.
    pub primary_ip: Option<IpAddr>,
    /// What the evidence must confirm.
    pub request: FailoverRequest<'a>,
}

/// The parts of `INFO replication` that a failover depends on.
#[derive(Clone, Debug)]
pub struct ReplicationInfo {
    /// The node's role, offset and links.
    pub state: Replication,
    /// The size of the replication backlog, or 0 if the node does not report one.
    pub backlog_bytes: u64,
}

/// The effects of a failover on the nodes, and its clock.
#[expect(async_fn_in_trait, reason = "callers know the implementation, and so whether its futures are Send")]
pub trait FailoverEffects {
    /// A connection to one process. It never reaches another process that takes over the address.
    type Node;

    /// Keeps a fork guard from lifting a write pause until it is dropped.
    type Suspension;

    /// Connects to the process at an address.
    async fn connect(&mut self, ip: IpAddr) -> Result<Self::Node, ValkeyError>;

    /// Connects to the target node, reads its state and verifies its identity.
    async fn query(&mut self, target: &Target) -> Result<(Self::Node, NodeFacts), StepError>;

    /// Reads all the state that a forced failover depends on. Leaves out witnesses that take longer than
    /// `reply_timeout`.
    async fn evidence(
        &mut self,
        failover: ForcedFailover<'_>,
        reply_timeout: Duration,
    ) -> Result<FailoverFacts, StepError>;

    /// `INFO replication`.
    async fn replication(&mut self, node: &Self::Node) -> Result<ReplicationInfo, ValkeyError>;

    /// `CONFIG GET` for one setting.
    async fn setting(&mut self, node: &Self::Node, name: &str) -> Result<Option<String>, ValkeyError>;

    /// `CLIENT PAUSE WRITE` for `ms` milliseconds.
    async fn pause_writes(&mut self, node: &Self::Node, ms: u64) -> Result<(), ValkeyError>;

    /// `CLIENT UNPAUSE`.
    async fn lift_pause(&mut self, node: &Self::Node) -> Result<(), ValkeyError>;

    /// `CLUSTER FAILOVER`. Success means that the failover has started.
    async fn cluster_failover(&mut self, node: &Self::Node, kind: Failover) -> Result<(), ValkeyError>;

    /// Copies the function libraries to a new primary from the slot owners in its `facts`, on a best-effort basis.
    async fn load_functions(&mut self, target: &Target, node: &Self::Node, facts: &NodeFacts);

    /// Stops these members from replicating from `primary`, on a best-effort basis.
    async fn detach(&mut self, replicas: &[Target], primary: &Target);

    /// Suspends a Pod's fork guard. Returns `None` if none is running.
    async fn suspend_fork_guard(&mut self, pod: &PodUid) -> Option<Self::Suspension>;

    /// Returns the current time. Only differences between two readings are meaningful.
    fn now(&self) -> Instant;

    /// Lets time pass.
    async fn sleep(&mut self, duration: Duration);
}

impl FailoverEffects for &ValkeyExecutor {
    type Node = Arc<dyn Connection>;
    type Suspension = OwnedMutexGuard<()>;

    async fn connect(&mut self, ip: IpAddr) -> Result<Self::Node, ValkeyError> {
        self.node(ip).await
    }

    async fn query(&mut self, target: &Target) -> Result<(Self::Node, NodeFacts), StepError> {
        self.facts(target).await
    }

    async fn evidence(
        &mut self,
        failover: ForcedFailover<'_>,
        reply_timeout: Duration,
    ) -> Result<FailoverFacts, StepError> {
        self.read_evidence(failover, reply_timeout).await
    }

    async fn replication(&mut self, node: &Self::Node) -> Result<ReplicationInfo, ValkeyError> {
        let info = commands::info(node.as_ref(), &["replication"]).await?;
        Ok(ReplicationInfo { state: info.replication()?, backlog_bytes: info.count("repl_backlog_size") })
    }

    async fn setting(&mut self, node: &Self::Node, name: &str) -> Result<Option<String>, ValkeyError> {
        Ok(commands::config_get(node.as_ref(), &[name]).await?.remove(name))
    }

    async fn pause_writes(&mut self, node: &Self::Node, ms: u64) -> Result<(), ValkeyError> {
        pause::pause_writes(node.as_ref(), ms).await
    }

    async fn lift_pause(&mut self, node: &Self::Node) -> Result<(), ValkeyError> {
        pause::lift_pause(node.as_ref()).await
    }

    async fn cluster_failover(&mut self, node: &Self::Node, kind: Failover) -> Result<(), ValkeyError> {
        commands::cluster_failover(node.as_ref(), kind).await
    }

    async fn load_functions(&mut self, target: &Target, node: &Self::Node, facts: &NodeFacts) {
        self.load_all_functions(target, node.as_ref(), facts).await;
    }

    async fn detach(&mut self, replicas: &[Target], primary: &Target) {
        self.detach_replicas(replicas, primary).await;
    }

    async fn suspend_fork_guard(&mut self, pod: &PodUid) -> Option<Self::Suspension> {
        self.guards.suspend(pod).await
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    async fn sleep(&mut self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}
