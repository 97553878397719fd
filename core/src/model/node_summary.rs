//! Summary of a node's own state in a few hundred bytes, and how the rest of its report is
//! inferred.
//!
//! In a large cluster, a node does not send its list of all other nodes in every pass. Two nodes
//! with the same cluster counters have the same list, except for short moments. So the list of a
//! node is inferred from the entries that all sampled nodes with these counters have in common.
//!
//! An inferred list never contains a suspicion, even if the sample does: only the list of a node
//! itself is evidence that another node is dead. Facts that change only by a command (users, open
//! slots, slot migrations) are those of the last full report.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crate::model::acl::Digest as PasswordDigest;
use crate::model::ids::NodeId;
use crate::model::node::{ClusterCounters, NodeReport, ProbeFailure, ReplicationLink, Role};
use crate::model::peers::{Peer, Peers};
use crate::model::slot_migration::{Memory, SlotMigration};
use crate::model::slots::Slots;

/// Entries of a node list, including that of the node itself.
pub type PeerEntries = Arc<BTreeMap<NodeId, Peer>>;

/// State that a node reports about itself in a short reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeSummary {
    /// Node id.
    pub id: NodeId,
    /// Its counters of the whole cluster.
    pub counters: ClusterCounters,
    /// Whether `cluster_state` is ok.
    pub state_ok: bool,
    /// Its config epoch; for a replica that of its primary.
    pub epoch: u64,
    /// Address of its primary and the state of the replication; `None` for a primary.
    pub primary_link: Option<(IpAddr, ReplicationLink)>,
    /// Slots that it owns by its own report.
    pub slots: Slots,
    /// Addresses of replicas that it reports as `state=online`.
    pub online_replicas: BTreeSet<IpAddr>,
    /// Whether a replica or a client waits for a full sync from it.
    pub has_waiting: bool,
    /// Number of its keys.
    pub keys: u64,
    /// Its memory, if it owns slots.
    pub memory: Option<Memory>,
    /// Digest of the password that it uses for its primary.
    pub primary_password: Option<PasswordDigest>,
    /// Values of the requested settings.
    pub config: BTreeMap<String, String>,
}

/// Result of a request to a node.
#[derive(Clone, PartialEq, Debug)]
pub enum ProbeResult {
    /// Full report, including the list of other nodes.
    Full(Box<NodeReport>, ClusterCounters),
    /// Summary of its own state.
    Summary(Box<NodeSummary>),
    /// No reply.
    Silent(ProbeFailure),
}

impl NodeSummary {
    /// Returns the full report of this node, with `lines` as its list. Returns `None` if its own
    /// state contradicts the list, or if the node is not settled.
    ///
    /// `last` is its last full report, from `ago_ms` milliseconds ago.
    pub fn infer_report(&self, last: &NodeReport, ago_ms: i64, lines: &PeerEntries) -> Option<NodeReport> {
        if last.id != self.id || self.has_waiting {
            return None;
        }
        let listed = lines.get(&self.id).filter(|l| !l.handshake && l.epoch == self.epoch)?;
        let role = self.role(listed, lines)?;
        // Only a full report shows where the replication stream of a new primary has branched.
        if std::mem::discriminant(&role) != std::mem::discriminant(&last.role) {
            return None;
        }
        let older =
            |job: &SlotMigration| SlotMigration { age_ms: job.age_ms.saturating_add(ago_ms), ..job.clone() };
        let report = NodeReport {
            role,
            uptime_ms: last.uptime_ms.saturating_add(ago_ms),
            slot_migrations: last.slot_migrations.iter().map(older).collect(),
            memory: self.memory.or(last.memory),
            state_ok: self.state_ok,
            epoch: self.epoch,
            peers: Peers::inferred(Arc::clone(lines), self.id.clone()),
            online_replicas: self.online_replicas.clone(),
            keys: self.keys,
            primary_password: self.primary_password.clone(),
            config: self.config.clone(),
            ..last.clone()
        };
        is_settled(&report).then_some(report)
    }

    fn role(&self, listed: &Peer, lines: &PeerEntries) -> Option<Role> {
        match (&self.primary_link, &listed.replica_of) {
            (None, None) => (self.slots == listed.slots).then(|| Role::Primary { slots: self.slots.clone() }),
            (Some((at, link)), Some(of)) => (lines.get(of)?.ip == Some(*at) && listed.slots.is_empty())
                .then(|| Role::Replica { of: of.clone(), link: *link }),
            (None, Some(_)) | (Some(_), None) => None,
        }
    }
}

/// Whether a summary of this node is enough: it owns slots or is a replica in sync, and nothing
/// about it is changing.
pub fn is_settled(n: &NodeReport) -> bool {
    let is_in_service = match &n.role {
        Role::Primary { slots } => !slots.is_empty(),
        Role::Replica { link, .. } => link.in_sync(),
    };
    is_in_service
        && n.state_ok
        && n.replication_enabled
        && n.users.is_some()
        && !n.loading
        && !n.is_moving_slots()
        && !n.is_retiring()
        && (n.slots().is_empty() || n.write_refusal().is_none())
        && !n.syncs.is_forked
        && n.syncs.receivers.is_empty()
}

/// Returns what both lists have in common. A node on one list only is left out, and different
/// values about a node are left open.
pub fn common_entries(a: &PeerEntries, b: &PeerEntries) -> PeerEntries {
    if a == b {
        return Arc::clone(a);
    }
    let both = a.iter().filter_map(|(id, line)| Some((id.clone(), common_peer(line, b.get(id)?))));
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

/// Returns the entries without suspicions.
pub fn without_suspicion(lines: &PeerEntries) -> PeerEntries {
    if lines.values().all(Peer::is_reached) {
        return Arc::clone(lines);
    }
    let lines = lines.iter().map(|(id, line)| {
        let clear = Peer { connected: true, answers: true, suspected: false, failed: false, ..line.clone() };
        (id.clone(), clear)
    });
    Arc::new(lines.collect())
}

#[cfg(test)]
mod tests;
