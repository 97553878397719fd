//! Simulates an administrator running commands manually on a node.

use valkey_cluster_operator::model::{NodeId, Plan, Shard, SlotRange, Slots};

use crate::sim::run::script::Command;
use crate::sim::world::World;

/// Number of slots that a manual command unassigns or migrates.
const AFFECTED_SLOTS: usize = 1500;

impl World {
    /// Whether the cluster is healthy and idle. Manual commands during a failover or migration can lose
    /// data that no operator could save.
    pub(crate) fn is_settled(&self) -> bool {
        let is_ready = self.resource.status.as_ref().is_some_and(|status| status.reason == "ClusterHealthy");
        is_ready
            && self.api_outage.is_none()
            && self.valkey.partitioned.is_empty()
            && self.valkey.bad_links.is_empty()
            && self.valkey.hidden_from_operator.is_empty()
            && self.spec_mismatch(&Plan::default(), false).is_none()
    }

    /// Runs a command on a primary. The operator's monitor notices the change within a second.
    pub(crate) fn run_manual_command(&mut self, on: &NodeId, command: &Command) {
        let now = self.now;
        let owned = self.valkey.nodes[on].slots.clone();
        let affected = Slots::from_ranges(
            owned.iter().take(AFFECTED_SLOTS).map(|slot| SlotRange { first: slot, last: slot }),
        );
        match command {
            Command::DeleteSlots => {
                self.valkey.get_mut(on).slots = owned.minus(&affected);
                self.checks.manually_unassigned = self.checks.manually_unassigned.or(&affected);
            }
            Command::Reset => {
                // Valkey refuses to reset a primary that has keys.
                let dropped = self.valkey.drop_keys(on, now);
                self.clients.record_purge(&dropped);
                let node = self.valkey.get_mut(on);
                node.slots = Slots::none();
                node.peers.clear();
                self.checks.manually_unassigned = self.checks.manually_unassigned.or(&owned);
            }
            Command::Set(key, value) => drop(self.valkey.config_set(on, key, value)),
            Command::Reshard(to) => {
                let members = self.kube.pods.values().filter(|o| o.pod.shard == Shard(*to));
                let target =
                    members.filter_map(|o| self.process(&o.pod.name)).find(|n| n.owns_slots() && n.id != *on);
                if let Some(target) = target.map(|node| node.id.clone()) {
                    // Model a `valkey-cli` reshard that is interrupted at the first slot with keys, which
                    // stays half-migrated.
                    drop(self.valkey.migrate_by_key(on, &target, &affected, false, now, &mut self.rng));
                }
            }
        }
        self.checks.invalidated_at = now;
        self.wake();
    }
}
