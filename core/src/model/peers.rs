//! The other nodes that a node lists in `CLUSTER NODES`. Nodes with equal lists share one list.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::addresses::endpoint::Endpoint;
use super::ids::NodeId;
use crate::model::slots::Slots;

/// A node's peers from `CLUSTER NODES`, by node ID.
///
/// In a stable cluster all nodes report the same list, so they share one copy and each skips its own
/// entry. Analyses read each shared list only once, which keeps planning linear in the number of nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Peers {
    /// The parsed lines of `CLUSTER NODES`, by node ID.
    pub(crate) lines: Arc<BTreeMap<NodeId, Peer>>,
    /// The reporting node's ID, if `lines` may include its own entry.
    own_id: Option<NodeId>,
    /// Whether the list was not read from this node but taken from nodes with the same view of the
    /// cluster.
    inferred: bool,
}

impl Peers {
    /// Creates the peer list for `own_id` from the entries for all nodes, including `own_id`.
    #[must_use]
    pub fn shared(entries: Arc<BTreeMap<NodeId, Peer>>, own_id: NodeId) -> Self {
        Self { lines: entries, own_id: Some(own_id), inferred: false }
    }

    /// Creates the peer list for a node that was not queried, using entries from nodes with the same
    /// view of the cluster.
    #[must_use]
    pub fn inferred(entries: Arc<BTreeMap<NodeId, Peer>>, own_id: NodeId) -> Self {
        Self { lines: entries, own_id: Some(own_id), inferred: true }
    }

    /// Whether the list was inferred rather than read from the node in this pass.
    pub fn is_inferred(&self) -> bool {
        self.inferred
    }

    /// Whether both lists have identical entries, including those for the reporting nodes.
    pub(crate) fn has_same_entries(&self, other: &Peers) -> bool {
        self.own_id.is_some() && other.own_id.is_some() && self.lines == other.lines
    }

    /// Returns a peer's entry.
    pub fn get(&self, id: &NodeId) -> Option<&Peer> {
        self.lines.get(id).filter(|_| self.own_id.as_ref() != Some(id))
    }

    /// Whether `id` is one of the peers.
    pub fn contains_key(&self, id: &NodeId) -> bool {
        self.get(id).is_some()
    }

    /// Iterates over the peers' IDs and entries.
    pub fn iter(&self) -> impl Iterator<Item = (&NodeId, &Peer)> {
        self.lines.iter().filter(|(id, _)| self.own_id.as_ref() != Some(id))
    }

    /// Iterates over the peers' IDs.
    pub fn keys(&self) -> impl Iterator<Item = &NodeId> {
        self.iter().map(|(id, _)| id)
    }

    /// Iterates over the peers' entries.
    pub fn values(&self) -> impl Iterator<Item = &Peer> {
        self.iter().map(|(_, peer)| peer)
    }

    /// Returns the number of listed nodes.
    pub fn len(&self) -> usize {
        self.lines.len()
            - usize::from(self.own_id.as_ref().is_some_and(|own_id| self.lines.contains_key(own_id)))
    }

    /// Whether no other node is listed.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns the entries for modification. A shared list is copied first.
    pub fn entries_mut(&mut self) -> &mut BTreeMap<NodeId, Peer> {
        Arc::make_mut(&mut self.lines)
    }

    /// Returns the entries for sharing with another list.
    pub fn shared_entries(&self) -> Arc<BTreeMap<NodeId, Peer>> {
        Arc::clone(&self.lines)
    }

    /// Returns all entries. A shared list includes the reporting node's own entry.
    pub(crate) fn lines(&self) -> &BTreeMap<NodeId, Peer> {
        &self.lines
    }

    /// Returns a pointer that is equal for two nodes if and only if they share a list.
    pub(crate) fn list_identity(&self) -> *const BTreeMap<NodeId, Peer> {
        Arc::as_ptr(&self.lines)
    }
}

impl FromIterator<(NodeId, Peer)> for Peers {
    fn from_iter<T: IntoIterator<Item = (NodeId, Peer)>>(entries: T) -> Self {
        Self { lines: Arc::new(entries.into_iter().collect()), own_id: None, inferred: false }
    }
}

/// A peer's entry in `CLUSTER NODES`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "mirrors the CLUSTER NODES flags")]
pub struct Peer {
    /// Address of the node's Pod; `None` if the reporting node has lost it (`noaddr`).
    pub ip: Option<IpAddr>,
    /// The address announced to clients, if it differs from the Pod IP.
    pub announced: Option<IpAddr>,
    /// The peer's primary, if it is listed as a replica.
    pub replica_of: Option<NodeId>,
    /// Listed slots.
    pub slots: Slots,
    /// Listed config epoch.
    pub epoch: u64,
    /// Whether the handshake is still running. The id is then a placeholder.
    pub handshake: bool,
    /// `fail`: a majority of the primaries agreed that the node has failed.
    pub failed: bool,
    /// `fail?`: only the reporting node suspects a failure.
    pub suspected: bool,
    /// Whether the cluster bus link from the reporting node is open, or being opened.
    pub connected: bool,
    /// Whether the peer is answering the reporting node's pings promptly.
    pub answers: bool,
    /// Listed host name and port for clients; `None` if the reporting node knows no host name.
    pub endpoint: Option<Arc<Endpoint>>,
}

impl Peer {
    /// Whether the reporting node has no connection to this node or suspects that it failed.
    pub fn is_unreachable(&self) -> bool {
        !self.connected || self.suspected || self.failed || self.ip.is_none()
    }

    /// Whether the reporting node is connected to this peer, gets prompt replies and does not suspect it of
    /// failing.
    pub fn is_reached(&self) -> bool {
        self.connected && self.answers && !self.suspected && !self.failed
    }
}
