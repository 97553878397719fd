//! Peer lists: each node's view of the cluster from `CLUSTER NODES`, with one line per peer.
//!
//! Identical lists are shared between nodes and scanned only once. Queries about "all other nodes" therefore take
//! linear rather than quadratic time.
//!
//! A list is *inferred* if the operator assumed it for a node instead of reading it from that node in this pass.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::OnceLock;

use super::member::Member;
use crate::model::ids::NodeId;
use crate::model::node::NodeReport;
use crate::model::peers::Peer;
use crate::model::slots::Slots;

/// One list of peers, and the nodes that share it.
#[derive(Debug)]
pub struct PeerList<'a> {
    lines: &'a BTreeMap<NodeId, Peer>,
    /// The nodes that share this list.
    pub reported_by: Vec<(Member<'a>, &'a NodeReport)>,
    /// How many of those nodes own slots.
    owners: usize,
    /// How many of those slot owners had their list read in this pass rather than inferred.
    witnesses: usize,
    /// How many of those slot owners can vote because they are not loading data.
    voters: usize,
    /// Number of listed nodes with slots.
    listed_owners: usize,
    /// Number of listed nodes with slots that are reachable.
    reached_owners: usize,
}

impl<'a> PeerList<'a> {
    /// Returns a node's entry (its `CLUSTER NODES` line).
    pub fn line(&self, id: &NodeId) -> Option<&'a Peer> {
        self.lines.get(id)
    }

    /// Returns the peers' entries. If only one node has this list, its own entry is omitted.
    pub fn lines(&self) -> impl Iterator<Item = (&'a NodeId, &'a Peer)> {
        let own = match self.reported_by.as_slice() {
            [(_, only)] => Some(&only.id),
            _ => None,
        };
        self.lines.iter().filter(move |(id, _)| Some(*id) != own)
    }

    /// Takes (node ID, value) pairs in ascending ID order, and returns the values of the nodes that this list omits or
    /// shows as still in a handshake.
    pub fn unlisted<'k, T>(&self, ids: impl Iterator<Item = (&'k NodeId, T)>) -> Vec<T> {
        let listed = self.lines.iter().filter(|(_, p)| !p.handshake).map(|(id, _)| id);
        missing_from(listed, ids).into_iter().map(|(_, value)| value).collect()
    }

    /// Returns the number of slot owners that reported this list in this pass. Owners whose list was inferred
    /// rather than read from the node do not count, because that is not independent evidence.
    pub fn witnesses(&self) -> usize {
        self.witnesses
    }

    /// Returns the number of slot owners with this list that can vote, which excludes nodes that are
    /// loading data.
    pub fn voters(&self) -> usize {
        self.voters
    }

    /// Whether any node other than `id` has this list.
    fn is_reported_by_other(&self, id: &NodeId) -> bool {
        !matches!(self.reported_by.as_slice(), [(_, only)] if only.id == *id)
    }
}

/// All distinct lists of peers.
#[derive(Debug)]
pub struct PeerLists<'a> {
    all: Vec<PeerList<'a>>,
    /// Slot owner → index of its list.
    owners: BTreeMap<&'a NodeId, usize>,
    /// Number of nodes that own slots, according to themselves or to others.
    voters: usize,
    /// The addresses in all entries. Computed lazily, because a healthy cluster never needs them.
    addresses: OnceLock<BTreeSet<IpAddr>>,
}

impl<'a> PeerLists<'a> {
    pub(crate) fn new(responsive: impl Iterator<Item = (Member<'a>, &'a NodeReport)>) -> Self {
        let mut all: Vec<PeerList<'a>> = Vec::new();
        let mut list_indexes: BTreeMap<*const BTreeMap<NodeId, Peer>, usize> = BTreeMap::new();
        let mut owners = BTreeMap::new();
        for (member, node) in responsive {
            let i = *list_indexes.entry(node.peers.list_identity()).or_insert(all.len());
            let owns_slots = !node.slots().is_empty();
            if owns_slots {
                owners.insert(&node.id, i);
            }
            if let Some(list) = all.get_mut(i) {
                list.reported_by.push((member, node));
            } else {
                let (lines, reported_by) = (node.peers.lines(), vec![(member, node)]);
                let listed_owners = lines.values().filter(|p| is_owner(p)).count();
                let reached_owners = lines.values().filter(|p| is_reached_owner(p)).count();
                all.push(PeerList {
                    lines,
                    reported_by,
                    owners: 0,
                    witnesses: 0,
                    voters: 0,
                    listed_owners,
                    reached_owners,
                });
            }
            if let Some(list) = all.get_mut(i) {
                list.owners += usize::from(owns_slots);
                list.witnesses += usize::from(owns_slots && !node.peers.is_inferred());
                list.voters += usize::from(owns_slots && !node.loading);
            }
        }
        let listed =
            all.iter().flat_map(PeerList::lines).filter(|(_, p)| !p.handshake && !p.slots.is_empty());
        let voters: BTreeSet<&NodeId> = owners.keys().copied().chain(listed.map(|(id, _)| id)).collect();
        let voters = voters.len();
        Self { all, owners, voters, addresses: OnceLock::new() }
    }

    /// Returns each distinct list once.
    pub fn iter(&self) -> impl Iterator<Item = &PeerList<'a>> {
        self.all.iter()
    }

    /// Returns the entries of all lists.
    pub fn lines(&self) -> impl Iterator<Item = (&'a NodeId, &'a Peer)> {
        self.all.iter().flat_map(PeerList::lines)
    }

    /// Returns this node's entries in the other nodes' lists.
    pub fn entries_for(&self, id: &NodeId) -> impl Iterator<Item = &'a Peer> {
        self.all.iter().filter(|list| list.is_reported_by_other(id)).filter_map(|list| list.line(id))
    }

    /// Returns the entries that prove a peer to be alive: some node has reported in this pass that it reaches the peer.
    /// An inferred list proves nothing, because it shows every peer as reached.
    pub fn reached(&self) -> impl Iterator<Item = (&'a NodeId, &'a Peer)> {
        let is_read = |list: &&PeerList<'a>| list.reported_by.iter().any(|(_, n)| !n.peers.is_inferred());
        self.all.iter().filter(is_read).flat_map(PeerList::lines).filter(|(_, peer)| peer.is_reached())
    }

    /// Returns the listed address of a node.
    pub fn address(&self, id: &NodeId) -> Option<IpAddr> {
        self.entries_for(id).find_map(|p| p.ip)
    }

    /// Whether any node is listed at this address.
    pub fn has_address(&self, ip: IpAddr) -> bool {
        self.addresses.get_or_init(|| self.lines().filter_map(|(_, peer)| peer.ip).collect()).contains(&ip)
    }

    /// Returns the slots that other nodes list for this node.
    pub fn slots(&self, id: &NodeId) -> Slots {
        Slots::from_ranges(self.entries_for(id).flat_map(|p| p.slots.ranges().iter().copied()))
    }

    /// Returns the slots that are listed for any node, without handshakes.
    pub fn all_slots(&self) -> Slots {
        let lines = self.lines().filter(|(_, p)| !p.handshake);
        Slots::from_ranges(lines.flat_map(|(_, p)| p.slots.ranges().iter().copied()))
    }

    /// Returns the number of nodes that own slots, according to themselves or to others.
    pub fn voters(&self) -> usize {
        self.voters
    }

    /// Returns the number of other responsive slot owners if `predicate` holds for this node's entry in all
    /// their lists, and `None` otherwise.
    pub fn count_if_all_owners(
        &self,
        id: &NodeId,
        predicate: impl Fn(Option<&Peer>) -> bool,
    ) -> Option<usize> {
        let owners: usize = self.owner_lists(id).map(|(count, _)| count).sum();
        let owners_listing = self.count_owners_if(id, predicate);
        (owners_listing == owners).then_some(owners)
    }

    /// Counts the other responsive slot owners whose entry for this node satisfies `predicate`.
    pub fn count_owners_if(&self, id: &NodeId, predicate: impl Fn(Option<&Peer>) -> bool) -> usize {
        self.owner_lists(id).filter(|(_, list)| predicate(list.line(id))).map(|(count, _)| count).sum()
    }

    /// Returns the slot owners' lists, each with the number of owners other than `id` that share it.
    fn owner_lists<'l>(
        &'l self,
        id: &NodeId,
    ) -> impl Iterator<Item = (usize, &'l PeerList<'a>)> + use<'l, 'a> {
        let own_list = self.owners.get(id).copied();
        let other_owners = move |(i, list): (usize, &'l PeerList<'a>)| {
            (list.owners - usize::from(own_list == Some(i)), list)
        };
        self.all.iter().enumerate().map(other_owners).filter(|(count, _)| *count > 0)
    }

    /// Returns how many other nodes with slots this node lists.
    pub fn listed_owners(&self, node: &NodeReport) -> usize {
        self.count_peers(node, |list| list.listed_owners, is_owner)
    }

    /// Returns how many other nodes with slots this node can reach.
    pub fn reached_owners(&self, node: &NodeReport) -> usize {
        self.count_peers(node, |list| list.reached_owners, is_reached_owner)
    }

    /// Counts the node's peers that match a condition, excluding the node itself. `cached` returns the
    /// precomputed count for a shared list.
    fn count_peers(
        &self,
        node: &NodeReport,
        cached: fn(&PeerList<'a>) -> usize,
        predicate: fn(&Peer) -> bool,
    ) -> usize {
        let list = self.all.iter().find(|list| std::ptr::eq(list.lines, node.peers.lines()));
        let Some(list) = list else { return node.peers.values().filter(|p| predicate(p)).count() };
        cached(list) - usize::from(node.peers.lines().get(&node.id).is_some_and(predicate))
    }
}

/// Returns the entries whose node id is not in `known`.
///
/// Both inputs must be sorted by ID, as a `BTreeMap` returns them. That allows a single merge pass,
/// which is faster than looking up every ID.
pub(super) fn missing_from<'k, 'e, T>(
    known: impl Iterator<Item = &'k NodeId>,
    entries: impl Iterator<Item = (&'e NodeId, T)>,
) -> Vec<(&'e NodeId, T)> {
    let mut known = known.peekable();
    let mut missing = Vec::new();
    for (id, value) in entries {
        while known.next_if(|next| *next < id).is_some() {}
        if known.peek().is_none_or(|next| *next != id) {
            missing.push((id, value));
        }
    }
    missing
}

fn is_owner(p: &Peer) -> bool {
    !p.slots.is_empty()
}

fn is_reached_owner(p: &Peer) -> bool {
    is_owner(p) && p.is_reached() && !p.handshake
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_from_returns_unknown_ids() {
        let [a, b, c] = ["a", "b", "c"].map(NodeId::new);
        let missing = |known: &[&NodeId], entries: &[&NodeId]| -> String {
            let entries = entries.iter().map(|id| (*id, id.as_str()));
            missing_from(known.iter().copied(), entries).into_iter().map(|(_, name)| name).collect()
        };
        assert_eq!(missing(&[], &[&a, &b, &c]), "abc");
        assert_eq!(missing(&[&b], &[&a, &b, &c]), "ac");
        assert_eq!(missing(&[&a, &b], &[&a, &c]), "c", "known IDs without an entry should be skipped");
        assert_eq!(missing(&[&a, &b, &c], &[&a, &b, &c]), "");
    }
}
