//! Executes steps on Valkey nodes. Each step verifies the node's identity, rechecks its preconditions, and
//! then applies one change, without waiting for the cluster to converge.
//!
//! All steps in a pass share one connection per node. A connection is tied to one process, so a command
//! never reaches a different node that has taken over the address.

mod addresses;
mod busy_primary;
mod copy_comparison;
mod epochs;
pub mod failover;
pub mod failover_effects;
pub mod failover_guard;
mod functions;
pub mod guard;
pub mod hand_over;
mod in_sync;
mod membership;
mod memory_pressure;
mod migrate_keys;
mod migrate_slots;
pub mod outcome;
mod removal;
mod replication;
mod settings;
mod tls_mode;
mod users;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::execute::valkey::outcome::{NodeResult, StepError, refusal_error, stale_error, unreachable_error};
use crate::model::addresses::PodAddresses;
use crate::model::{NodeId, NodeStep, Outcome, Slots, Target};
use crate::util::mutex::lock;
use crate::util::parallel;
use crate::valkey::connection::{CommandTimeouts, ConnectOptions, Connection, Connector};
use crate::valkey::fork_guard::GuardRequest;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{ConnectionPool, ForkGuards, Interrupt, Ports, commands};
use failover_guard::FailoverRequest;
use guard::{Checked, NodeFacts};

pub use crate::model::acl::AppliedValues;
/// Maximum number of nodes that a step reads or changes concurrently.
pub(super) const PARALLEL: usize = 16;

/// The setting that excludes a replica from elections.
const NO_FAILOVER_SETTING: &str = "cluster-replica-no-failover";

/// The configuration of a [`ValkeyExecutor`] for one pass.
pub struct ExecutorOptions {
    /// Opens connections to the nodes.
    pub connector: Arc<dyn Connector>,
    /// Credentials, TLS settings and timeouts for node connections.
    pub access: ConnectOptions,
    /// The ports on which the nodes listen.
    pub ports: Ports,
    /// Previously applied settings and users, with the values that the nodes reported back. The
    /// executor adds this pass's changes.
    pub applied: Arc<Mutex<AppliedValues>>,
    /// The password that replicas use to authenticate with their primaries.
    pub replication_password: Option<String>,
    /// Connections for key-by-key migrations, reused across passes.
    pub migration_pool: ConnectionPool,
    /// Reports whether the operator has lost its connection to a member during this pass. If so, non-urgent
    /// work is deferred to the next pass.
    pub interrupt: Interrupt,
    /// How long migrating a large key may block the source and target. The node timeout limits this
    /// further.
    pub large_key_limit: Duration,
}

/// Executes the Valkey steps of one pass over one cluster.
pub struct ValkeyExecutor {
    pub(super) connector: Arc<dyn Connector>,
    /// Opens the per-node connections that the steps of a pass share. `connector` opens dedicated ones.
    shared_connector: Arc<dyn Connector>,
    pub(super) access: ConnectOptions,
    pub(super) ports: Ports,
    applied: Arc<Mutex<AppliedValues>>,
    replication_password: Option<String>,
    migration_pool: ConnectionPool,
    interrupt: Interrupt,
    large_key_limit: Duration,
    /// The running fork guards.
    guards: ForkGuards,
    pod_addresses: PodAddresses,
    lanes: Mutex<BTreeMap<NodeId, Arc<Lanes>>>,
    connections: Mutex<BTreeMap<IpAddr, Arc<SharedConnection>>>,
}

/// The connection to one address. The lock makes concurrent steps share one attempt to connect.
type SharedConnection = tokio::sync::Mutex<Option<Arc<dyn Connection>>>;

/// Extra connections to one node, over which key-by-key migrations run `CLUSTER SETSLOT` concurrently.
type Lanes = tokio::sync::Mutex<Vec<Box<dyn Connection>>>;

/// A connection to a node with a verified identity, and the node's current state.
pub(super) type QueriedNode = Result<(Arc<dyn Connection>, NodeFacts), StepError>;

impl ValkeyExecutor {
    /// Creates an executor for one pass.
    pub fn new(options: ExecutorOptions) -> Self {
        // Use a short connect timeout. The nodes have just replied to this pass's observation, so each one
        // either accepts a connection immediately or has gone down.
        let limits = CommandTimeouts { connect: CommandTimeouts::brief().connect, ..options.access.limits };
        Self {
            shared_connector: Arc::clone(&options.connector),
            connector: options.connector,
            access: ConnectOptions { limits, ..options.access },
            ports: options.ports,
            applied: options.applied,
            replication_password: options.replication_password,
            migration_pool: options.migration_pool,
            interrupt: options.interrupt,
            large_key_limit: options.large_key_limit,
            guards: ForkGuards::default(),
            pod_addresses: PodAddresses::default(),
            lanes: Mutex::default(),
            connections: Mutex::default(),
        }
    }

    /// Sets the fork guards that earlier passes started.
    #[must_use]
    pub fn with_fork_guards(self, guards: ForkGuards) -> Self {
        Self { guards, ..self }
    }

    /// Sets the connector for the connections that steps share.
    #[must_use]
    pub fn with_shared_connector(self, shared_connector: Arc<dyn Connector>) -> Self {
        Self { shared_connector, ..self }
    }

    /// Sets the mapping from the stable addresses that nodes announce to their Pod IPs.
    #[must_use]
    pub fn with_pod_addresses(self, pod_addresses: PodAddresses) -> Self {
        Self { pod_addresses, ..self }
    }

    /// Executes one step.
    pub async fn run(&self, step: &NodeStep) -> Outcome {
        let result = match step {
            NodeStep::Configure { on, settings, only_empty } => {
                self.configure(on, settings, *only_empty).await
            }
            NodeStep::SwitchTlsMode { on, to } => self.switch_tls_mode(on, *to).await,
            NodeStep::SetUser { on, user, rules } => self.set_user(on, user, rules).await,
            NodeStep::RemoveUser { on, user } => self.remove_user(on, user).await,
            NodeStep::UpdateReplicationPassword { on } => self.update_replication_password(on).await,
            NodeStep::Library { on, name, was: old_digest, from } => {
                self.change_library(on, name, old_digest.as_ref(), from.as_ref()).await
            }
            NodeStep::EnableReplication { on } => self.enable_replication(on).await,
            NodeStep::AssignSlots { on, slots } => self.assign_slots(on, slots).await,
            NodeStep::SetEpoch { on, epoch } => self.set_epoch(on, *epoch).await,
            NodeStep::KeepServing { on, settings } => self.configure(on, settings, false).await,
            NodeStep::SetPingInterval { on, ms } => self.set_ping_interval(on, *ms).await,
            NodeStep::HoldWrites { on, ms } => self.hold_writes(on, *ms).await,
            NodeStep::EnableDefrag { on } => self.enable_defrag(on).await,
            NodeStep::PurgeMemory { on } => self.purge_memory(on).await,
            NodeStep::AdjustMaxmemory { on, to, min_resident } => {
                self.adjust_maxmemory(on, *to, *min_resident).await
            }
            NodeStep::StopBusyPrimary { on, replica, offset } => {
                self.stop_busy_primary(on, replica, *offset).await
            }
            NodeStep::BumpEpoch { on } => self.bump_epoch(on).await,
            NodeStep::RaiseEpochs { on, above } => self.raise_epochs(on, *above).await,
            NodeStep::Meet { on, with } => self.meet(on, with).await,
            NodeStep::Replicate { on, primary } => self.replicate(on, primary).await,
            NodeStep::GuardFork { on, limits, sync } => {
                self.guard_fork(on, GuardRequest { limits: *limits, sync: sync.clone() }).await
            }
            NodeStep::MarkStale { on, primary, has_diverged } => {
                self.mark_stale(on, primary, *has_diverged).await
            }
            NodeStep::AcceptStale { on } => self.accept_stale(on).await,
            NodeStep::CompareCopies { on, replicas, required } => {
                return Box::pin(self.compare_copies(on, replicas, required)).await;
            }
            NodeStep::Shutdown { id, at } => self.shut_down(id, *at).await,
            NodeStep::Retire { on } => self.retire(on).await,
            NodeStep::CancelRetirement { on } => self.cancel_retirement(on).await,
            NodeStep::MigrateSlots { on, to, slots } => self.migrate_slots(on, to, slots).await,
            NodeStep::MigrateSlotsByKey { on, to, slots } => self.migrate_by_key(on, to, slots).await,
            NodeStep::RollBackSlots { on, to, slots, max_bytes } => {
                Box::pin(self.roll_back_slots(on, to, slots, *max_bytes)).await
            }
            NodeStep::ClearMigrationState { on, slots } => self.clear_migration_state(on, slots).await,
            NodeStep::ClaimImportedSlots { on, from, at, slots } => {
                self.claim_imported_slots(on, from, *at, slots).await
            }
            NodeStep::HandOver { on, from, detach } => self.hand_over(on, from, detach).await,
            NodeStep::AdmitClients { on } => self.admit_clients(on).await,
            NodeStep::CloseClients { on, which: selection } => self.close_clients(on, *selection).await,
            NodeStep::AllowTermination { on, only_if } => self.allow_termination(on, *only_if).await,
            NodeStep::Forget { id, on } => self.forget(id, on).await,
            NodeStep::ForceFailover { on, dead, at, by, offset, witnesses } => {
                let request = FailoverRequest { dead, by: *by, offset: *offset };
                self.force_failover(on, witnesses, *at, request).await
            }
            NodeStep::ForgetLostPrimary { id, at, on } => self.forget_lost_primary(id, *at, on).await,
            NodeStep::ReassignLostSlots { on, slots } | NodeStep::RestoreSlots { on, slots } => {
                self.reassign_lost_slots(on, slots).await
            }
        };
        result.map_or_else(Outcome::from, |()| Outcome::Done)
    }

    /// Deletes all keys on these primaries. Verifies every node's identity before changing any of them.
    pub async fn drop_keys(&self, on: &[Target]) -> Outcome {
        let queried =
            parallel::join_limited(on.iter().map(|t| self.facts(t).boxed()).collect(), PARALLEL).await;
        let mut nodes = Vec::with_capacity(on.len());
        for (target, queried) in on.iter().zip(queried) {
            let (node, facts) = match queried {
                Ok(reply) => reply,
                Err(error) => return error.into(),
            };
            if let Err(why) = guard::check_purge_keys(&facts) {
                return stale_error(target, &why).into();
            }
            nodes.push((target, node));
        }
        let user = self.access.user();
        let mut flushes = Vec::with_capacity(nodes.len());
        for (target, node) in nodes {
            let flush = async move {
                commands::flush_all(node.as_ref(), user).await.map_err(|e| refusal_error(target, &e))
            };
            flushes.push(flush.boxed());
        }
        let results = parallel::join_limited(flushes, PARALLEL).await;
        results.into_iter().find_map(Result::err).map_or(Outcome::Done, Outcome::from)
    }

    async fn assign_slots(&self, on: &Target, slots: &Slots) -> NodeResult {
        let (node, facts) = self.facts(on).await?;
        match guard::check_assign_slots(&facts, slots).map_err(|why| stale_error(on, &why))? {
            Checked::AlreadyDone => Ok(()),
            Checked::Proceed(missing) => match commands::add_slots(node.as_ref(), &missing).await {
                Err(ValkeyError::Server(text)) if text.contains("already busy") => {
                    Err(stale_error(on, &text))
                }
                other => other.map_err(|e| refusal_error(on, &e)),
            },
        }
    }

    async fn set_epoch(&self, on: &Target, epoch: u64) -> NodeResult {
        let (node, facts) = self.facts(on).await?;
        match guard::check_set_epoch(&facts, epoch).map_err(|why| stale_error(on, &why))? {
            Checked::AlreadyDone => Ok(()),
            Checked::Proceed(epoch) => {
                commands::set_config_epoch(node.as_ref(), epoch).await.map_err(|e| refusal_error(on, &e))
            }
        }
    }

    /// Queries several nodes concurrently.
    pub(super) async fn query_nodes<'t>(&self, targets: &'t [Target]) -> Vec<(&'t Target, QueriedNode)> {
        let mut reads: Vec<BoxFuture<'_, QueriedNode>> = Vec::with_capacity(targets.len());
        for target in targets {
            reads.push(self.facts(target).boxed());
        }
        targets.iter().zip(parallel::join_limited(reads, PARALLEL).await).collect()
    }

    /// Checks that the node is no longer running at this address. A running node must never be
    /// forgotten, because Valkey 8.1 and later reintroduce it every few seconds.
    pub(super) async fn ensure_node_gone(&self, id: &NodeId, ip: IpAddr) -> NodeResult {
        let id_reply = match self.node(ip).await {
            Ok(node) => commands::my_id(node.as_ref()).await,
            Err(e) => Err(e),
        };
        match id_reply {
            Ok(other) if other != *id => Ok(()),
            Ok(_) => Err(StepError::Stale(format!("node {id} is responding at {ip}, so it is alive"))),
            Err(ValkeyError::Loading | ValkeyError::Busy) => {
                Err(StepError::Stale(format!("a server at {ip} is loading or busy and may be node {id}")))
            }
            // Any other error counts as gone. Typically nothing is listening, or the process has different
            // passwords and so is not part of this cluster.
            Err(_) => Ok(()),
        }
    }

    /// Connects to the target node, reads its state and verifies its identity.
    pub(super) async fn facts(&self, on: &Target) -> QueriedNode {
        let node = self.node(on.ip).await.map_err(|e| unreachable_error(on, &e))?;
        let facts = self.read_facts(node.as_ref()).await.map_err(|e| unreachable_error(on, &e))?;
        guard::check_identity(&facts, on).map_err(StepError::Stale)?;
        Ok((node, facts))
    }

    /// Reads a node's state, translating announced addresses to Pod IPs.
    async fn read_facts(&self, node: &dyn Connection) -> Result<NodeFacts, ValkeyError> {
        let mut facts = NodeFacts::read(node).await?;
        for line in facts.others.iter_mut().chain([&mut facts.own]) {
            line.ip = line.ip.map(|listed| self.pod_addresses.pod_ip_or(&line.id, listed));
        }
        Ok(facts)
    }

    /// Connects to the target node and verifies its identity, without reading its state.
    async fn connect_verified(&self, on: &Target) -> Result<Arc<dyn Connection>, StepError> {
        let node = self.node(on.ip).await.map_err(|e| unreachable_error(on, &e))?;
        let id = commands::my_id(node.as_ref()).await.map_err(|e| unreachable_error(on, &e))?;
        check_node_id(on, &id).map(|()| node)
    }

    /// Returns this pass's connection to an address. Connects lazily, and reconnects after a failure.
    pub(super) async fn node(&self, ip: IpAddr) -> Result<Arc<dyn Connection>, ValkeyError> {
        let shared = {
            let mut connections = lock(&self.connections);
            Arc::clone(connections.entry(ip).or_default())
        };
        let mut cached = shared.lock().await;
        if let Some(node) = cached.as_ref().filter(|n| n.closed().now_or_never().is_none()) {
            return Ok(Arc::clone(node));
        }
        let addr = SocketAddr::new(ip, self.ports.client);
        let node: Arc<dyn Connection> = Arc::from(self.shared_connector.connect(addr, &self.access).await?);
        *cached = Some(Arc::clone(&node));
        Ok(node)
    }
}

/// Checks that `id` is the node that the step targets.
fn check_node_id(on: &Target, id: &NodeId) -> NodeResult {
    if *id == on.node {
        return Ok(());
    }
    Err(StepError::Stale(format!(
        "a different node responds at the address of {}: {id}, not {}",
        on.pod, on.node
    )))
}

/// Applies settings to a node atomically, and fails the step if the node rejects them.
async fn set_config(
    target: &Target,
    node: &dyn Connection,
    settings: &BTreeMap<String, String>,
) -> NodeResult {
    commands::config_set(node, settings).await.map_err(|e| refusal_error(target, &e))
}

#[cfg(test)]
pub(in crate::execute) mod tests;
