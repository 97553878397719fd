//! Summary of a node's own state in a few hundred bytes, and how the rest of its report is
//! inferred.
//!
//! In a large cluster, fetching every node's peer list in every reconciliation is too expensive, so only a sample
//! of nodes is asked for it. Nodes with the same cluster counters have the same list, apart from brief transitions.
//! A node's list is therefore inferred from the entries common to all sampled nodes with its counters.
//!
//! An inferred list never contains failure flags, even if the samples do, because only a node's own
//! list counts as evidence that a peer is dead. State that only commands can change (users, open slots,
//! slot migrations) is carried over from the last full report.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crate::model::acl::Digest as PasswordDigest;
use crate::model::ids::NodeId;
use crate::model::node::{ClusterCounters, NodeReport, ProbeFailure, ReplicationLink, Role};
use crate::model::peers::{Peer, Peers};
use crate::model::slot_migration::{Memory, SlotMigration};
use crate::model::slots::Slots;

/// The entries in a node list, including the node's own entry.
pub type PeerEntries = Arc<BTreeMap<NodeId, Peer>>;

/// State that a node reports about itself in a short reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeSummary {
    /// Node id.
    pub id: NodeId,
    /// The node's cluster-wide counters.
    pub counters: ClusterCounters,
    /// Whether `cluster_state` is ok.
    pub state_ok: bool,
    /// The config epoch. A replica reports its primary's epoch.
    pub epoch: u64,
    /// The primary's address and the replication link state; `None` on a primary.
    pub primary_link: Option<(IpAddr, ReplicationLink)>,
    /// The slots that the node claims to own.
    pub slots: Slots,
    /// Addresses of the replicas with `state=online`.
    pub online_replicas: BTreeSet<IpAddr>,
    /// Whether a replica or client is waiting for a full sync from the node.
    pub has_sync_waiters: bool,
    /// Number of keys.
    pub keys: u64,
    /// Memory usage, if the node owns slots.
    pub memory: Option<Memory>,
    /// Hash of the password that the node sends to its primary.
    pub primary_password: Option<PasswordDigest>,
    /// The settings that the operator queried, as `CONFIG GET` shows them.
    pub config: BTreeMap<String, String>,
}

/// The result of querying a node for a full report or a summary.
#[derive(Clone, PartialEq, Debug)]
pub enum ProbeResult {
    /// Full report, including the list of other nodes.
    Full(Box<NodeReport>, ClusterCounters),
    /// Summary of the node's own state.
    Summary(Box<NodeSummary>),
    /// No reply.
    Silent(ProbeFailure),
}

impl NodeSummary {
    /// Infers a full report, using `entries` as the node list. Returns `None` if the summary contradicts the list,
    /// or if the node is changing and so needs a full report (see `is_summary_sufficient`).
    ///
    /// `last` is the node's last full report, taken `elapsed_ms` milliseconds ago.
    pub fn infer_report(
        &self,
        last: &NodeReport,
        elapsed_ms: i64,
        entries: &PeerEntries,
    ) -> Option<NodeReport> {
        if last.id != self.id || self.has_sync_waiters {
            return None;
        }
        let listed = entries.get(&self.id).filter(|l| !l.handshake && l.epoch == self.epoch)?;
        let role = self.role(listed, entries)?;
        // A role change needs a full report, because only that shows the offset at which a new primary's
        // replication stream diverged from its predecessor's.
        if std::mem::discriminant(&role) != std::mem::discriminant(&last.role) {
            return None;
        }
        let with_current_age = |job: &SlotMigration| SlotMigration {
            age_ms: job.age_ms.saturating_add(elapsed_ms),
            ..job.clone()
        };
        let report = NodeReport {
            role,
            uptime_ms: last.uptime_ms.saturating_add(elapsed_ms),
            slot_migrations: last.slot_migrations.iter().map(with_current_age).collect(),
            memory: self.memory.or(last.memory),
            state_ok: self.state_ok,
            epoch: self.epoch,
            peers: Peers::inferred(Arc::clone(entries), self.id.clone()),
            online_replicas: self.online_replicas.clone(),
            keys: self.keys,
            primary_password: self.primary_password.clone(),
            config: self.config.clone(),
            ..last.clone()
        };
        is_summary_sufficient(&report).then_some(report)
    }

    /// Returns the node's role, or `None` if the summary disagrees with `listed`, the node's own entry in
    /// `entries`.
    fn role(&self, listed: &Peer, entries: &PeerEntries) -> Option<Role> {
        match (&self.primary_link, &listed.replica_of) {
            (None, None) => (self.slots == listed.slots).then(|| Role::Primary { slots: self.slots.clone() }),
            (Some((primary_address, link)), Some(primary_id)) => {
                (entries.get(primary_id)?.ip == Some(*primary_address) && listed.slots.is_empty())
                    .then(|| Role::Replica { of: primary_id.clone(), link: *link })
            }
            (None, Some(_)) | (Some(_), None) => None,
        }
    }
}

/// Whether a summary of this node is enough: it owns slots or is a replica in sync, and nothing
/// about it is changing.
pub fn is_summary_sufficient(node: &NodeReport) -> bool {
    let is_in_service = match &node.role {
        Role::Primary { slots } => !slots.is_empty(),
        Role::Replica { link, .. } => link.in_sync(),
    };
    is_in_service
        && node.state_ok
        && node.replication_enabled
        && node.users.is_some()
        && !node.loading
        && !node.is_moving_slots()
        && !node.is_retiring()
        && (node.slots().is_empty() || node.write_refusal().is_none())
        && !node.syncs.is_forked
        && node.syncs.receivers.is_empty()
}

/// Returns the intersection of two node lists. Nodes that appear in only one list are dropped, and conflicting
/// primaries, slots and endpoints are treated as unknown.
pub fn common_entries(a: &PeerEntries, b: &PeerEntries) -> PeerEntries {
    if a == b {
        return Arc::clone(a);
    }
    let both = a.iter().filter_map(|(id, peer)| Some((id.clone(), common_peer(peer, b.get(id)?))));
    Arc::new(both.collect())
}

fn common_peer(a: &Peer, b: &Peer) -> Peer {
    Peer {
        ip: a.ip.or(b.ip),
        announced: a.announced.or(b.announced),
        replica_of: a.replica_of.clone().filter(|of| b.replica_of.as_ref() == Some(of)),
        slots: a.slots.and(&b.slots),
        epoch: a.epoch.min(b.epoch),
        handshake: a.handshake || b.handshake,
        endpoint: a.endpoint.clone().filter(|_| a.endpoint == b.endpoint),
        ..a.clone()
    }
}

/// Returns the entries with their failure flags cleared.
pub fn without_failure_flags(entries: &PeerEntries) -> PeerEntries {
    if entries.values().all(Peer::is_reached) {
        return Arc::clone(entries);
    }
    let entries = entries.iter().map(|(id, peer)| {
        let clear = Peer { connected: true, answers: true, suspected: false, failed: false, ..peer.clone() };
        (id.clone(), clear)
    });
    Arc::new(entries.collect())
}

#[cfg(test)]
mod tests;
