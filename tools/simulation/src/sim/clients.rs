//! Simulates clients that increment one counter in each of a few slots, and remember the acknowledged values
//! so that lost writes can be detected.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt as _;
use rand_chacha::ChaCha12Rng;
use valkey_cluster_operator::model::{NodeId, SLOTS, Slots};

use crate::sim::valkey::{Node, Valkey};

/// Number of counters, spread evenly over the slots.
const COUNTERS: u16 = 12;

/// Returns the slots that clients write to.
pub fn written_slots() -> impl Iterator<Item = u16> {
    (0..COUNTERS).map(|i| {
        u16::try_from(u32::from(SLOTS) * u32::from(i) / u32::from(COUNTERS))
            .expect("a slot should fit in u16")
    })
}

/// The state of the clients.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Clients {
    /// Slot → the highest acknowledged value.
    pub(crate) acknowledged: BTreeMap<u16, u64>,
    /// Number of acknowledged writes that were lost because the environment destroyed their last
    /// copy.
    pub accepted_losses: u64,
    /// The slots that lost writes because a fault destroyed their last copy.
    pub slots_with_losses: BTreeSet<u16>,
    /// The slots whose keys were purged on request.
    pub purged_slots: BTreeSet<u16>,
    /// The purged slots in which `WAITAOF` has not confirmed a later write yet.
    pub just_purged: BTreeSet<u16>,
    /// Number of acknowledged writes.
    pub acknowledged_writes: u64,
    /// Nodes whose writes are expected to be lost when they exit: unreachable nodes that the operator
    /// treats as dead, and terminating nodes that were promoted because no other copy was left.
    pub(crate) doomed_nodes: BTreeSet<NodeId>,
    /// Whether the clients have started writing.
    pub(crate) writing: bool,
}

impl Clients {
    /// Tries to increment a random half of the counters. For each write, the client asks a random seed node
    /// for the slot's owner and sends the write there. A seed is any node that is in the Service or that has
    /// keys, since clients stay connected after a node leaves the Service.
    pub(crate) fn write(
        &mut self,
        valkey: &mut Valkey,
        ready_nodes: &BTreeSet<&NodeId>,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) {
        if !self.writing {
            return;
        }
        for slot in written_slots() {
            if rng.random_bool(0.5) {
                self.write_one(valkey, ready_nodes, slot, now, rng);
            }
        }
    }

    fn write_one(
        &mut self,
        valkey: &mut Valkey,
        ready_nodes: &BTreeSet<&NodeId>,
        slot: u16,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) {
        let known = |n: &Node| ready_nodes.contains(&n.id) || !n.data.is_empty();
        let is_seed = |n: &&Node| n.cluster == 0 && valkey.responds_to(n, None) && known(n);
        let seeds: Vec<&Node> = valkey.nodes.values().filter(is_seed).collect();
        if seeds.is_empty() {
            return;
        }
        let seed = seeds[rng.random_range(0..seeds.len())];
        let ip = if seed.slots.contains(slot) {
            Some(seed.ip)
        } else {
            seed.peers.values().find(|e| e.slots.contains(slot)).and_then(|e| e.ip)
        };
        let Some(owner) = ip.and_then(|ip| valkey.node_at(ip, None)).map(|n| n.id.clone()) else { return };
        let Some(owner) = serving_node(valkey, &owner, slot) else { return };
        if valkey.is_paused(&valkey.nodes[&owner]) || valkey.nodes[&owner].is_blocked() {
            return;
        }
        let node = valkey.get_mut(&owner);
        let is_writable = node.state_ok && !node.is_closed() && !node.lacks_replicas(now);
        if node.cluster == 0 && node.replica_of.is_none() && owns_or_imports(node, slot) && is_writable {
            node.record_write();
            let value = node.data.entry(slot).or_insert(0);
            *value += 1;
            let value = *value;
            self.acknowledged_writes += 1;
            // The client got its reply, but the write is only required to survive if none of the following
            // cases applies. First, a primary on the minority side of a partition accepts writes for a while
            // (measured: 2.1–2.6 s), and loses them when the majority elects a replica. The writes of
            // `doomed_nodes` are expected to be lost too.
            if !valkey.reaches_majority(&owner) || self.doomed_nodes.contains(&owner) {
                return;
            }
            // The other side of a partition has elected a new primary, which this node will replicate
            // from once the partition heals.
            if has_newer_rival(valkey, &owner, slot) {
                return;
            }
            let node = valkey.get_mut(&owner);
            // Valkey does not guarantee that a write survives a crash if it reached none of the
            // replicas.
            let lineage = node.lineage;
            let others: Vec<&Node> =
                valkey.nodes.values().filter(|n| n.id != owner && n.lineage == lineage).collect();
            let is_linked = |n: &&Node| n.repl.up && n.repl.partner.as_ref() == Some(&owner);
            if !others.is_empty() && !others.iter().any(is_linked) {
                return;
            }
            // Any replica may be elected, including one that the write reaches late. `checks::lag` checks that such
            // a loss is reported.
            let owner_worker = &valkey.nodes[&owner].worker;
            let is_late = |n: &&Node| {
                valkey.bad_links.is_slow(owner_worker, &n.worker) || !n.in_flight.batches.is_empty()
            };
            if others.iter().any(is_late) {
                return;
            }
            // During a one-way partition, Valkey may elect a replica that missed the write.
            let is_unreachable = |n: &Node| {
                !valkey.can_reach(owner_worker, Some(&n.worker))
                    || !valkey.can_reach(&n.worker, Some(owner_worker))
            };
            if others.iter().any(|n| !valkey.is_out_of_contact(n) && !is_linked(n) && is_unreachable(n)) {
                return;
            }
            let known = self.acknowledged.entry(slot).or_insert(0);
            *known = (*known).max(value);
        }
    }

    /// Stops expecting the values that only the `doomed` nodes hold, since their loss is not the
    /// operator's fault.
    pub(crate) fn accept_losses(&mut self, valkey: &Valkey, doomed: &BTreeSet<NodeId>) {
        let slots: Vec<u16> = self.acknowledged.keys().copied().collect();
        self.accept_losses_in(slots, valkey, doomed);
    }

    /// Accepts losses in half-migrated slots when Valkey's automatic failover replaces this primary.
    /// Keys that it had imported but not yet replicated are lost like any other unreplicated write.
    pub(crate) fn accept_half_migrated_losses(&mut self, valkey: &Valkey, old_primary: &NodeId) {
        let Some(node) = valkey.nodes.get(old_primary) else { return };
        let has_write = |slot: &u16| self.acknowledged.contains_key(slot);
        let slots: Vec<u16> = node.open_slots.keys().copied().filter(has_write).collect();
        self.accept_losses_in(slots, valkey, &BTreeSet::from([old_primary.clone()]));
    }

    /// Accepts the loss of the slots that this primary was migrating away, if only empty replicas
    /// survive. One of them serves those slots, so new writes replace the keys that had already moved.
    pub(crate) fn accept_losses_of_last_source(
        &mut self,
        valkey: &Valkey,
        primary: &NodeId,
        doomed: &BTreeSet<NodeId>,
    ) {
        let Some(node) = valkey.nodes.get(primary) else { return };
        let survives = |n: &&Node| n.replica_of.as_ref() == Some(primary) && !doomed.contains(&n.id);
        let replicas: Vec<&Node> = valkey.nodes.values().filter(survives).collect();
        if replicas.is_empty() || replicas.iter().any(|n| !n.data.is_empty()) {
            return;
        }
        let is_outgoing = |slot: &u16| node.slots.contains(*slot) && self.acknowledged.contains_key(slot);
        let slots: Vec<u16> = node.open_slots.keys().copied().filter(is_outgoing).collect();
        self.accept_losses_in(slots, valkey, &valkey.nodes.keys().cloned().collect());
    }

    fn accept_losses_in(&mut self, slots: Vec<u16>, valkey: &Valkey, doomed: &BTreeSet<NodeId>) {
        for slot in slots {
            let surviving = highest_value(valkey, slot, doomed, true);
            let acknowledged = self.acknowledged.get_mut(&slot).expect("the slot should have a write");
            if surviving < *acknowledged {
                self.accepted_losses += *acknowledged - surviving;
                self.slots_with_losses.insert(slot);
                *acknowledged = surviving;
            }
        }
    }

    /// Stops expecting the keys in these slots, because the spec asked to drop them.
    pub(crate) fn record_purge(&mut self, slots: &Slots) {
        self.purged_slots.extend(self.acknowledged.keys().filter(|slot| slots.contains(**slot)));
        self.just_purged.extend(self.acknowledged.keys().filter(|slot| slots.contains(**slot)));
        self.acknowledged.retain(|slot, _| !slots.contains(*slot));
    }

    /// Returns the first slot whose acknowledged value no longer exists on any node, with that value
    /// and the highest surviving value.
    pub(crate) fn lost_write(&self, valkey: &Valkey) -> Option<(u16, u64, u64)> {
        self.acknowledged
            .iter()
            .map(|(slot, acknowledged)| {
                (*slot, *acknowledged, highest_value(valkey, *slot, &BTreeSet::new(), false))
            })
            .find(|(_, acknowledged, surviving)| surviving < acknowledged)
    }

    /// Returns the first slot whose acknowledged value clients cannot read, either from its owner or by
    /// following an `ASK` redirect. The result is (slot, acknowledged value, readable value).
    pub(crate) fn unreadable_write(&self, valkey: &Valkey) -> Option<(u16, u64, u64)> {
        let readable_value = |slot: u16| {
            let owners = valkey
                .nodes
                .values()
                .filter(|n| n.cluster == 0 && n.replica_of.is_none() && n.slots.contains(slot));
            let holders =
                owners.filter_map(|n| serving_node(valkey, &n.id, slot)).map(|id| &valkey.nodes[&id]);
            holders
                .filter(|n| owns_or_imports(n, slot))
                .filter_map(|n| n.data.get(&slot).copied())
                .max()
                .unwrap_or(0)
        };
        self.acknowledged
            .iter()
            .map(|(slot, acknowledged)| (*slot, *acknowledged, readable_value(*slot)))
            .find(|(_, acknowledged, readable)| readable < acknowledged)
    }
}

/// Whether a primary on the other side of a partition owns the slot with a newer epoch.
fn has_newer_rival(valkey: &Valkey, owner: &NodeId, slot: u16) -> bool {
    if valkey.partitioned.is_empty() {
        return false;
    }
    let (node, is_partitioned) = (&valkey.nodes[owner], |n: &Node| valkey.partitioned.contains(&n.worker));
    let mut rivals =
        valkey.nodes.values().filter(|n| n.cluster == 0 && n.owns_slots() && n.slots.contains(slot));
    rivals.any(|n| n.epoch > node.epoch && is_partitioned(n) != is_partitioned(node))
}

/// Returns the node that serves the slot's key. During a key-by-key migration, the owner redirects
/// requests for a missing key to the target (`ASK`). Returns `None` if that target is gone.
fn serving_node(valkey: &Valkey, owner: &NodeId, slot: u16) -> Option<NodeId> {
    let node = &valkey.nodes[owner];
    match node.open_slots.get(&slot) {
        // `true` means that the slot is migrating away from this node.
        Some((true, other)) if !node.data.contains_key(&slot) => {
            valkey.nodes.contains_key(other).then(|| other.clone())
        }
        _ => Some(owner.clone()),
    }
}

/// Whether a node owns or is importing the slot.
fn owns_or_imports(node: &Node, slot: u16) -> bool {
    node.slots.contains(slot) || node.open_slots.get(&slot).is_some_and(|(outgoing, _)| !outgoing)
}

/// Returns a slot's highest counter value on any node not in `except`. `durable_only` skips replicas that
/// are about to lose the data, because their primary has migrated the keys away, or because they are
/// partitioned and do not replicate from the slot's newest owner.
fn highest_value(valkey: &Valkey, slot: u16, except: &BTreeSet<NodeId>, durable_only: bool) -> u64 {
    let owners = valkey.nodes.values().filter(|n| n.cluster == 0 && n.owns_slots() && n.slots.contains(slot));
    let newest_owner = if durable_only { owners.max_by_key(|n| n.epoch).map(|n| &n.id) } else { None };
    let is_durable = |n: &Node| {
        let primary = n.replica_of.as_ref().and_then(|of| valkey.nodes.get(of));
        primary.is_none_or(|p| p.data.contains_key(&slot))
            && (!valkey.is_out_of_contact(n)
                || newest_owner.is_none_or(|id| n.id == *id || n.replica_of.as_ref() == Some(id)))
    };
    let holders = valkey.nodes.values().filter(|n| n.cluster == 0 && !except.contains(&n.id));
    let holders = holders.filter(|n| !durable_only || is_durable(n));
    holders.filter_map(|n| n.data.get(&slot).copied()).max().unwrap_or(0)
}
