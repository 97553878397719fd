//! Simulates the cluster bus: handshakes, pings with gossip, slot claims, failure detection,
//! `cluster_state`.
//!
//! The model follows `cluster_legacy.c` of Valkey 8.1 to 9.1:
//! - gossip adds an unknown id with its address, without a handshake
//! - only MEET introduces a node that no other node knows
//! - the higher config epoch owns a slot
//! - the node timeout counts from the first unanswered ping, and a pong that gossip reports postpones the next ping
//! - a node is marked as failed when a majority of the slot owners suspect it

use rand::RngExt as _;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use valkey_cluster_operator::model::addresses::announcement::announced_address_in;
use valkey_cluster_operator::model::{NodeId, Slots};

use crate::sim::valkey::{Entry, Node, Valkey};
use crate::sim::{TICK_MS, ticks};

/// A cluster bus packet.
#[derive(Clone, Debug)]
struct Packet {
    from: NodeId,
    ip: std::net::IpAddr,
    announced: Option<std::net::IpAddr>,
    replica_of: Option<NodeId>,
    slots: Slots,
    epoch: u64,
    current_epoch: u64,
    gossip: Vec<Gossip>,
}

/// What a packet says about one of the sender's peers.
#[derive(Clone, Debug)]
struct Gossip {
    id: NodeId,
    ip: std::net::IpAddr,
    is_failing: bool,
    /// The tick of the sender's last pong from it, rounded down to a whole second.
    pong_at: i64,
}

/// A ping is overdue after this many milliseconds.
const PING_OVERDUE_MS: i64 = 250;

/// The simulated pings of a node with a short interval deliver its state only about this often, in milliseconds, so
/// that nodes disagree for longer than real ones.
const STATE_INTERVAL_MS: i64 = 800;

/// An UPDATE message for a sender whose slot claim is outdated: the actual owner, its epoch and its
/// slots.
type Update = (NodeId, u64, Slots);

impl Valkey {
    /// Runs the cluster bus for one tick.
    pub(crate) fn run_cluster_bus(&mut self, now: i64, rng: &mut ChaCha12Rng) {
        let mut order: Vec<NodeId> =
            self.nodes.values().filter(|n| !n.is_blocked()).map(|n| n.id.clone()).collect();
        order.shuffle(rng);
        for id in &order {
            self.run_handshakes(id, now, rng);
            self.send_pings(id, now, rng);
            self.update_bus_links(id, now);
            self.detect_failures(id, now);
        }
        for id in &order {
            self.update_state(id, now);
        }
    }

    fn run_handshakes(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let node = self.get_mut(id);
        node.banned.retain(|_, until| *until > now);
        let handshake_timeout = ticks(node.timeout_ms().max(1000));
        node.peers.retain(|_, e| !e.handshake || now - e.since <= handshake_timeout);
        let pending: Vec<(NodeId, Entry)> =
            node.peers.iter().filter(|(_, e)| e.handshake).map(|(i, e)| (i.clone(), e.clone())).collect();
        for (placeholder, entry) in pending {
            if rng.random_bool(0.6) {
                self.complete_handshake(id, &placeholder, &entry, now, rng);
            }
        }
    }

    /// Completes a handshake with the node at the entry's address, and replaces the entry's `placeholder` ID
    /// with that node's real ID. After a MEET, the other node starts a handshake of its own.
    fn complete_handshake(
        &mut self,
        id: &NodeId,
        placeholder: &NodeId,
        entry: &Entry,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) {
        let (worker, my_ip) = (self.nodes[id].worker.clone(), self.nodes[id].ip);
        let Some(other) = entry.ip.and_then(|ip| self.node_at(ip, Some(&worker))).map(|n| n.id.clone())
        else {
            return;
        };
        if self.nodes[&other].uses_tls() != self.nodes[id].uses_tls() {
            return;
        }
        if entry.started_by_meet && other != *id {
            self.receive_meet(&other, id, my_ip, now, rng);
        }
        let mut pong = self.packet(&other, rng);
        pong.slots = Slots::none();
        let node = self.get_mut(id);
        node.peers.remove(placeholder);
        if other != *id && !node.knows(&other) {
            node.banned.remove(&other);
            node.peers.insert(other.clone(), Entry { epoch: 0, ..Entry::new(pong.ip, now) });
            self.receive(id, &pong, now);
        } else if let Some(known) = node.peers.get_mut(&other) {
            known.ip = Some(pong.ip);
        }
    }

    /// Handles a MEET. The receiver starts its own handshake and immediately accepts the sender's
    /// gossip.
    fn receive_meet(
        &mut self,
        receiver: &NodeId,
        from: &NodeId,
        ip: std::net::IpAddr,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) {
        let packet = self.packet(from, rng);
        let placeholder = self.fresh_id(rng);
        let node = self.get_mut(receiver);
        if !node.knows(from) && !node.peers.values().any(|e| e.handshake && e.ip == Some(ip)) {
            let entry = Entry { handshake: true, ..Entry::new(ip, now) };
            node.peers.insert(NodeId::new(format!("?{placeholder}")), entry);
        }
        self.gossip(receiver, &packet, now);
    }

    /// Updates the link states. A closed connection is detected immediately, but an unreachable address
    /// only after the node timeout.
    fn update_bus_links(&mut self, id: &NodeId, now: i64) {
        let node = &self.nodes[id];
        let link_state = |(peer, e): (&NodeId, &Entry)| {
            let listener = e.ip.and_then(|ip| self.node_at(ip, Some(&node.worker)));
            let is_open = match listener {
                Some(listener) => listener.id == *peer && listener.uses_tls() == node.uses_tls(),
                None if e.ip.is_some_and(|ip| self.firewall_resets_at(ip, Some(&node.worker))) => false,
                None => e.ip.is_some_and(|ip| !self.refuses_connections(ip)) && !e.suspected && !e.failed,
            };
            (is_open, listener.is_some())
        };
        let links: Vec<(bool, bool)> = node.peers.iter().map(link_state).collect();
        for (entry, (is_open, is_listening)) in self.get_mut(id).peers.values_mut().zip(links) {
            if is_listening && entry.ping_sent_at.take().is_some() {
                entry.pong_at = now;
            }
            entry.connected = is_open;
            entry.answers = entry.ping_sent_at.is_none_or(|at| now - at < ticks(PING_OVERDUE_MS));
        }
    }

    /// Whether connections to the address are refused because no process listens there.
    pub(crate) fn refuses_connections(&self, ip: std::net::IpAddr) -> bool {
        !self.powered_off_ips.contains(&ip) && self.nodes.values().all(|n| n.ip != ip)
    }

    fn packet(&self, from: &NodeId, rng: &mut ChaCha12Rng) -> Packet {
        let node = &self.nodes[from];
        let describe = |(id, e): (&NodeId, &Entry)| {
            let pong_at = e.pong_at - e.pong_at.rem_euclid(ticks(1000));
            Some(Gossip { id: id.clone(), ip: e.ip?, is_failing: e.suspected || e.failed, pong_at })
        };
        let mut known: Vec<Gossip> =
            node.peers.iter().filter(|(_, e)| !e.handshake).filter_map(describe).collect();
        known.shuffle(rng);
        let gossip_count = 3.max(known.len() / 10);
        let (mut gossip, rest) =
            (known.iter().take(gossip_count).cloned().collect::<Vec<_>>(), known.iter().skip(gossip_count));
        gossip.extend(rest.filter(|peer| peer.is_failing).cloned());
        Packet {
            from: from.clone(),
            ip: node.ip,
            announced: announced_address_in(&node.config),
            replica_of: node.replica_of.clone(),
            slots: node.slots.clone(),
            epoch: node.epoch,
            current_epoch: node.current_epoch,
            gossip,
        }
    }

    fn send_pings(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let node = self.get_mut(id);
        let interval_ms = node.ping_interval_ms();
        let state_interval = ticks((node.timeout_ms() / 2).min(STATE_INTERVAL_MS));
        // Valkey also pings one peer a second, whatever the interval.
        let ticks_per_random_ping =
            if interval_ms < STATE_INTERVAL_MS { 7 } else { 10 * u32::try_from(node.peers.len()).unwrap() };
        let mut peers = Vec::new();
        for (peer, e) in node.peers.iter_mut().filter(|(_, e)| !e.handshake) {
            let is_due = (now - e.pong_at) * TICK_MS > interval_ms;
            let is_chosen = rng.random_ratio(1, ticks_per_random_ping);
            if is_due || is_chosen {
                e.ping_sent_at.get_or_insert(now);
            }
            if is_chosen || (e.ping_sent_at.is_some() && now - e.last_heard_at >= state_interval) {
                peers.push(peer.clone());
            }
        }
        for peer in peers {
            self.ping(id, &peer, now, rng);
        }
    }

    /// Sends a ping and receives the pong.
    pub(crate) fn ping(&mut self, id: &NodeId, peer: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let node = &self.nodes[id];
        let Some((ip, since)) = node.peers.get(peer).and_then(|e| Some((e.ip?, e.since))) else { return };
        let (worker, my_ip) = (node.worker.clone(), node.ip);
        let Some(listener) = self.node_at(ip, Some(&worker)).map(|n| n.id.clone()) else { return };
        if listener != *peer {
            // Another node has this address now. The old id loses its address and (8.1 and newer)
            // is marked as failed.
            let entry = self.get_mut(id).peers.get_mut(peer).expect("the peer should be listed");
            (entry.ip, entry.failed, entry.failed_at) = (None, true, now);
            return;
        }
        if self.nodes[peer].uses_tls() != self.nodes[id].uses_tls() {
            // Nodes with different TLS modes exchange no pings, and do not suspect each other
            // either (measured for 45 s on 8.0.1, 8.1.1 and 9.1.2).
            self.get_mut(id).peers.get_mut(peer).expect("the peer should be listed").last_heard_at = now;
            return;
        }
        if self.nodes[peer].knows(id) {
            let packet = self.packet(id, rng);
            let updates = self.receive(peer, &packet, now);
            self.gossip(peer, &packet, now);
            self.apply_updates(id, updates, now);
        } else if now - since > ticks(self.nodes[id].timeout_ms().max(1000)) {
            // 8.1 and newer send MEET again to a known node that does not know the sender.
            self.receive_meet(peer, id, my_ip, now, rng);
        }
        let pong = self.packet(peer, rng);
        let updates = self.receive(id, &pong, now);
        self.gossip(id, &pong, now);
        self.apply_updates(peer, updates, now);
        let fail_undo_ticks = ticks(2 * self.nodes[id].timeout_ms());
        if let Some(entry) = self.get_mut(id).peers.get_mut(peer) {
            (entry.last_heard_at, entry.pong_at, entry.ping_sent_at) = (now, now, None);
            entry.suspected = false;
            // A slot owner stays marked as failed for twice the node timeout, even if it responds again.
            let stays_failed =
                entry.failed && !entry.slots.is_empty() && now - entry.failed_at <= fail_undo_ticks;
            entry.failed = stays_failed;
        }
    }

    /// Processes the sender's own state from a packet. Returns the updates to send back.
    fn receive(&mut self, receiver: &NodeId, p: &Packet, now: i64) -> Vec<Update> {
        let node = self.get_mut(receiver);
        node.current_epoch = node.current_epoch.max(p.current_epoch);
        let Some(entry) = node.peers.get_mut(&p.from) else { return Vec::new() };
        (entry.ip, entry.announced) = (Some(p.ip), p.announced);
        entry.epoch = entry.epoch.max(p.epoch);
        entry.replica_of.clone_from(&p.replica_of);
        if p.replica_of.is_some() {
            entry.slots = Slots::none();
            return Vec::new();
        }
        if entry.slots != p.slots || !entry.unclaimed.is_empty() {
            node.claim(&p.from, p.epoch, &p.slots, now);
        }
        // Resolve an epoch collision: the primary with the lower ID takes a new epoch.
        if node.replica_of.is_none() && node.epoch == p.epoch && node.id < p.from && !p.slots.is_empty() {
            node.current_epoch += 1;
            node.epoch = node.current_epoch;
        }
        node.updates_for(p)
    }

    fn apply_updates(&mut self, sender: &NodeId, updates: Vec<Update>, now: i64) {
        let Some(node) = self.nodes.get_mut(sender) else { return };
        for (owner, epoch, slots) in updates {
            if owner != node.id && node.knows(&owner) {
                if let Some(entry) = node.peers.get_mut(&owner) {
                    entry.epoch = entry.epoch.max(epoch);
                    entry.replica_of = None;
                }
                node.claim(&owner, epoch, &slots, now);
            }
        }
    }

    /// Processes a packet's gossip section: adds unknown nodes, and records or clears failure reports.
    fn gossip(&mut self, receiver: &NodeId, p: &Packet, now: i64) {
        let sender_owns_slots = p.replica_of.is_none() && !p.slots.is_empty();
        let node = self.get_mut(receiver);
        for Gossip { id, ip, is_failing, pong_at } in &p.gossip {
            if *id == node.id {
                continue;
            }
            match node.peers.get_mut(id) {
                Some(entry) if sender_owns_slots && *is_failing => {
                    entry.reports.insert(p.from.clone(), now);
                }
                Some(entry) => {
                    entry.reports.remove(&p.from);
                    if entry.ip.is_none() && !is_failing {
                        entry.ip = Some(*ip);
                    }
                    if !is_failing && entry.ping_sent_at.is_none() && entry.reports.is_empty() {
                        entry.pong_at = entry.pong_at.max(*pong_at);
                    }
                }
                None if !node.banned.contains_key(id) => {
                    node.peers.insert(id.clone(), Entry::new(*ip, now));
                }
                None => {}
            }
        }
    }

    /// Suspects nodes that have not replied within the node timeout. Once a majority of the slot
    /// owners suspects a node, it is marked as failed on all nodes.
    fn detect_failures(&mut self, id: &NodeId, now: i64) {
        let node = self.get_mut(id);
        let (timeout, quorum, own_vote) =
            (ticks(node.timeout_ms()), node.voters() / 2 + 1, usize::from(node.owns_slots()));
        let voters: Vec<NodeId> =
            node.peers.iter().filter(|(_, e)| !e.slots.is_empty()).map(|(i, _)| i.clone()).collect();
        let mut failed = Vec::new();
        for (peer, entry) in node.peers.iter_mut().filter(|(_, e)| !e.handshake) {
            entry.reports.retain(|by, at| now - *at <= 2 * timeout && voters.contains(by));
            if entry.ip.is_some() && entry.ping_sent_at.is_some_and(|at| now - at > timeout) {
                entry.suspected = true;
            }
            if entry.suspected && !entry.failed && entry.reports.len() + own_vote >= quorum {
                (entry.failed, entry.failed_at) = (true, now);
                failed.push(peer.clone());
            }
        }
        let (worker, peer_ids) = (node.worker.clone(), node.peers.keys().cloned().collect::<Vec<_>>());
        for failing in failed {
            for peer_id in &peer_ids {
                let reached = self
                    .nodes
                    .get(peer_id)
                    .is_some_and(|n| self.can_reach(&n.worker, Some(&worker)) && n.knows(id));
                if let Some(entry) =
                    self.nodes.get_mut(peer_id).filter(|_| reached).and_then(|n| n.peers.get_mut(&failing))
                    && !entry.failed
                {
                    (entry.failed, entry.failed_at) = (true, now);
                }
            }
        }
    }

    /// Models `clusterUpdateState`, which sets `cluster_state`. A primary becomes `ok` no sooner than 2 s
    /// after startup. After being in a minority, it also waits for the node timeout, clamped to between 0.5
    /// and 5 s.
    fn update_state(&mut self, id: &NodeId, now: i64) {
        let node = self.get_mut(id);
        let is_primary = node.replica_of.is_none();
        if is_primary && !node.state_ok && now - node.started < ticks(2000) {
            return;
        }
        let alive = node.peers.values().filter(|e| !e.slots.is_empty() && !e.failed && !e.suspected).count();
        let reachable = alive + usize::from(node.owns_slots());
        if reachable < node.voters() / 2 + 1 {
            node.last_in_minority_at = now;
            node.state_ok = false;
            return;
        }
        let rejoin_delay = ticks(node.timeout_ms().clamp(500, 5000));
        if !node.state_ok && is_primary && now - node.last_in_minority_at < rejoin_delay {
            return;
        }
        node.state_ok = true;
    }
}

impl Node {
    /// Applies another node's slot claim to this node's view. The claimant wins each slot that has no owner,
    /// or whose owner has a lower epoch or no longer claims it.
    pub(crate) fn claim(&mut self, claimant: &NodeId, epoch: u64, slots: &Slots, now: i64) {
        let mut gained = Slots::none();
        let mut lost_by_primary = Slots::none();
        let owned = self.peers.iter().fold(self.slots.clone(), |all, (_, e)| all.or(&e.slots));
        gained = gained.or(&slots.minus(&owned));
        for (id, entry) in self.peers.iter_mut().filter(|(id, _)| *id != claimant) {
            let claimable = if entry.epoch < epoch { slots } else { &entry.unclaimed.and(slots) };
            let taken = entry.slots.and(claimable);
            if !taken.is_empty() {
                entry.slots = entry.slots.minus(&taken);
                gained = gained.or(&taken);
                if self.replica_of.as_ref() == Some(id) && entry.slots.is_empty() {
                    lost_by_primary = taken;
                }
            }
        }
        let contested = self.slots.and(slots);
        let loses_slots = !contested.is_empty() && self.epoch < epoch;
        if loses_slots {
            self.slots = self.slots.minus(&contested);
            gained = gained.or(&contested);
        }
        if let Some(entry) = self.peers.get_mut(claimant) {
            entry.slots = entry.slots.or(&gained);
            entry.unclaimed = entry.slots.minus(slots);
        }
        // If the claimant has taken all slots of this node or of its primary, and claims no others, it has
        // replaced that node in a failover. Become its replica.
        if (loses_slots && self.slots.is_empty() && contested == *slots)
            || (!lost_by_primary.is_empty() && lost_by_primary == *slots)
        {
            self.follow(claimant.clone(), now);
        } else if loses_slots {
            // A node deletes the keys in slots that it lost.
            self.data.retain(|slot, _| !contested.contains(*slot));
        }
    }

    /// Returns updates for a packet's slot claims that this node knows to be outdated.
    fn updates_for(&self, p: &Packet) -> Vec<Update> {
        let mut out: Vec<Update> = self
            .peers
            .iter()
            .filter(|(id, e)| **id != p.from && e.outranks(&p.slots, p.epoch))
            .map(|(id, e)| (id.clone(), e.epoch, e.slots.minus(&e.unclaimed)))
            .collect();
        if self.epoch > p.epoch && self.slots.overlaps(&p.slots) {
            out.push((self.id.clone(), self.epoch, self.slots.clone()));
        }
        out
    }
}
