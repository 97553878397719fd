//! Simulates the clients of a load: they fill the nodes, overwrite random keys, and subscribe
//! without reading. The kernel kills a container above its memory limit.

use valkey_cluster_operator::model::balance::part_of;
use valkey_cluster_operator::model::{NodeId, Slots};
use valkey_cluster_operator::resources::valkey_conf::memory_limit;

use crate::sim::TICK_MS;
use crate::sim::state::load::Load;
use crate::sim::valkey::{Cause, Node};
use crate::sim::world::World;

/// Milliseconds in which new keys, or unread messages, take as much memory as the limit.
const FILL_MS: u64 = 5000;

/// Bytes that an overwrite touches beside its value: a page for the key and one for the table.
const PAGES_BYTES: u64 = 2 * 4096;

impl World {
    /// Runs the load for one tick. It begins when the cluster is formed.
    pub(crate) fn traffic(&mut self) {
        let Some(load) = self.valkey.load else {
            self.valkey.clock_ms = self.moment().0;
            return;
        };
        self.valkey.feed_replicas(self.now);
        let ids: Vec<NodeId> = self.valkey.nodes.keys().cloned().collect();
        // Within a tick a fork can take all memory that is free, and its guard acts many times.
        let slice_ms = if self.has_running_guard() { 1 } else { TICK_MS };
        let end_ms = self.moment().0;
        self.valkey.clock_ms = end_ms - TICK_MS;
        while self.valkey.clock_ms < end_ms {
            self.run_guards();
            for id in &ids {
                self.write_slice(id, load, slice_ms);
            }
            self.valkey.clock_ms += slice_ms;
        }
        for id in &ids {
            let node = self.valkey.get_mut(id);
            // The values of the load come and go with the counters.
            if node.data.is_empty() {
                node.memory.data = 0;
            }
            node.publish(load, self.now);
            self.valkey.close_overflowing_links(id, self.now);
            self.kill_if_above_limit(id, load);
        }
        self.valkey.forks(load, self.now);
    }

    /// Lets the clients write to a node for this many milliseconds, if it serves them.
    pub(crate) fn write_slice(&mut self, id: &NodeId, load: Load, ms: i64) {
        let node = &self.valkey.nodes[id];
        if node.state_ok
            && !node.is_blocked()
            && !self.valkey.is_paused(node)
            && self.resource.whole
            && node.leads()
            && !node.is_closed()
        {
            let writes_until = |ms: i64| load.writes * ms.unsigned_abs() / 1000;
            let writes = writes_until(self.valkey.clock_ms + ms) - writes_until(self.valkey.clock_ms);
            let node = self.valkey.get_mut(id);
            let capacity = *self.first_capacity.get_or_insert_with(|| node.capacity());
            node.fill(load, capacity * load.filled_percent / 100 * u64::from(self.first_shards), ms);
            node.overwrite(load, writes);
        }
    }

    /// No fault of a run asks for more memory than a node can refuse, so that each kill is a
    /// violation. The exception is a former primary that returns without a Pod and syncs with its
    /// successor before anything can stop it. It is about to be killed anyway.
    fn kill_if_above_limit(&mut self, id: &NodeId, load: Load) {
        let footprint = self.valkey.nodes[id].footprint();
        let of_pod = || self.kube.by_uid(&self.valkey.nodes[id].uid)?.pod.memory_limit;
        // A run only ever raises the limit. A process without a Pod may have the latest one.
        let limit = || of_pod().or(memory_limit(&self.resource.desired)).unwrap_or(load.limit());
        if footprint.total() > load.limit() && footprint.total() > limit() {
            let node = &self.valkey.nodes[id];
            let has_primary = node.of.as_ref().is_some_and(|of| self.valkey.nodes.contains_key(of));
            if !has_primary || self.kube.by_uid(&node.uid).is_some() {
                self.watch.broken(self.now, format!("{id} is OOMKilled: {footprint}"));
            }
            self.die(id, Cause::Operator);
        }
    }
}

impl Node {
    /// Adds keys for this many milliseconds, until its slots have their share of `all` bytes or the
    /// node is full.
    fn fill(&mut self, load: Load, all: u64, ms: i64) {
        let most = self.capacity();
        let share = part_of(all, load.data_share(&self.slots), load.data_share(&Slots::all()));
        let more = load.limit() * ms.unsigned_abs() / FILL_MS;
        self.memory.data = (self.memory.data + more).min(share).min(most);
    }

    /// Overwrites this many keys. A page is copied when it is first touched after the fork.
    fn overwrite(&mut self, load: Load, writes: u64) {
        self.stream.at.offset += writes * load.value_bytes;
        if let Some(fork) = &mut self.fork {
            let shared = self.memory.data.saturating_sub(fork.copied_on_write);
            let touched = writes * (load.value_bytes + PAGES_BYTES);
            fork.copied_on_write += (touched * shared / self.memory.data.max(1)).min(shared);
        }
    }

    /// Buffers the messages of one tick for subscribers that do not read.
    fn publish(&mut self, load: Load, now: i64) {
        let more = load.limit() * TICK_MS.unsigned_abs() / FILL_MS;
        let unread = if now < self.memory.unread_until { self.memory.unread + more } else { 0 };
        self.memory.unread = unread.min(self.client_buffer_limit());
    }
}
