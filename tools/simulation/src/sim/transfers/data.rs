//! Simulates a transfer Pod's data operations. A backup reads all primaries, and a restore flushes and
//! loads the closed shards. Errors are the Pod's failure message.
//!
//! The simulated data is one counter per slot.

use valkey_cluster_operator::model::acl::is_on;
use valkey_cluster_operator::model::balance::mul_div;
use valkey_cluster_operator::model::in_sync::Recovery;
use valkey_cluster_operator::model::transfer::{
    BackupChoice, Loaded, Retention, Task, TransferResult, owners_fingerprint,
};
use valkey_cluster_operator::model::valkey_config::MAXMEMORY;
use valkey_cluster_operator::model::{NodeId, Slots};
use valkey_cluster_operator::plan::algorithms::restore_layout::{LayoutChoice, SourceData, choose_layout};
use valkey_cluster_operator::resources::system_users::RESTORE_USER;

use crate::sim::run::tally;
use crate::sim::state::transfers::Backup;
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl Node {
    /// Whether the node's clients get `NOPERM` for every key, because the operator has closed its shard.
    pub(crate) fn is_closed(&self) -> bool {
        let allows_all_keys = |line: &String| line.split(' ').any(|rule| rule == "~*");
        let default = self.users.get("default");
        // A rewind also denies `SCAN` to the default user.
        let is_rewinding = default.is_some_and(|line| line.contains("-scan"));
        (is_rewinding || self.users.contains_key(RESTORE_USER)) && !default.is_some_and(allows_all_keys)
    }
}

impl World {
    /// Returns the primaries that own a task's slots, in slot order.
    fn primaries_for(&self, task: &Task) -> Result<Vec<&Node>, String> {
        let serves =
            |node: &&Node| node.cluster == 0 && node.owns_slots() && !self.valkey.is_out_of_contact(node);
        let mut primaries: Vec<&Node> = self
            .valkey
            .nodes
            .values()
            .filter(serves)
            .filter(|node| node.slots.overlaps(&task.slots))
            .collect();
        primaries.sort_by_key(|node| node.slots.iter().next());
        let owned = primaries.iter().fold(Slots::none(), |owned, node| owned.or(&node.slots));
        let claimed_count: usize = primaries.iter().map(|node| usize::from(node.slots.len())).sum();
        if owned != task.slots || claimed_count != usize::from(owned.len()) {
            return Err("the primaries that respond have other slots than the task".to_owned());
        }
        Ok(primaries)
    }

    /// For slots in a key-by-key migration, returns the counters that have already moved to the target. Fails
    /// if source and target disagree about a migration.
    fn migrated_counters(&self, primaries: &[&Node]) -> Result<Vec<(u16, u64)>, String> {
        let mut counters = Vec::new();
        for node in primaries {
            for (slot, (is_source, other)) in &node.open_slots {
                let peer_state = (!is_source, node.id.clone());
                let has_matching_state = |peer: &&Node| {
                    peer.replica_of.is_none() && peer.open_slots.get(slot) == Some(&peer_state)
                };
                let peer =
                    self.valkey.nodes.get(other).filter(has_matching_state).ok_or("slots are moving")?;
                counters.extend(peer.data.get(slot).filter(|_| *is_source).map(|counter| (*slot, *counter)));
            }
        }
        Ok(counters)
    }

    pub(super) fn back_up(&mut self, task: &Task, keep: &Retention) -> Result<TransferResult, String> {
        let (primaries, load) = (self.primaries_for(task)?, self.valkey.load.unwrap_or_default());
        let mut counters = self.migrated_counters(&primaries)?;
        counters.extend(primaries.iter().flat_map(|node| node.data.clone()));
        let sizes = primaries.iter().flat_map(|node| {
            let total_share = load.data_share(&node.slots);
            node.slots.iter().map(move |slot| {
                (slot, mul_div(node.memory.data, load.data_share_of_slot(slot), total_share))
            })
        });
        let backup = Backup {
            counters: counters.into_iter().collect(),
            bytes: sizes.collect(),
            shards: primaries.iter().map(|node| node.slots.clone()).collect(),
            snapshots: self.snapshots_of(&primaries),
            key: self.transfers.key,
        };
        self.tally.increment(tally::BACKUPS);
        Ok(TransferResult::BackedUp(self.store_backup(task, keep, backup)))
    }

    /// Flushes the task's primaries, and loads the chosen backup and the journal after it. With
    /// `may_be_missing`, the shards start empty if there is no backup. If the data needs a different slot
    /// layout, returns that layout without loading anything.
    pub(super) fn restore(
        &mut self,
        task: &Task,
        choice: &BackupChoice,
        may_be_missing: bool,
    ) -> Result<TransferResult, String> {
        let primaries = self.primaries_for(task)?;
        if !primaries.iter().all(|node| node.users.get(RESTORE_USER).is_some_and(|line| is_on(line))) {
            return Err(format!("a primary refuses the user {RESTORE_USER}"));
        }
        if task
            .order
            .required_backup
            .as_ref()
            .is_some_and(|name| self.folder_of(task).catalog.find(name).is_none())
        {
            return Err("the new storage does not have the recorded backup".to_owned());
        }
        let backup = self.chosen_backup(task, choice)?;
        if backup.is_none() && !may_be_missing {
            return Err("the storage has no backup".to_owned());
        }
        let ids: Vec<NodeId> = primaries.iter().map(|node| node.id.clone()).collect();
        let owners = owners_fingerprint(primaries.iter().map(|node| (&node.id, &node.slots)));
        let Some((source, mut backup)) = backup else {
            self.check_empty_start(&task.slots);
            self.flush_primaries(&ids);
            let warning = Some("the storage has no backup".to_owned());
            return Ok(TransferResult::Loaded(Loaded { owners, warning, ..Loaded::default() }));
        };
        if self.needs_unknown_key(self.folder_of(task), &source) {
            return Err(format!("{source} needs an encryption key that is not in the Secret"));
        }
        let current_layout: Vec<Slots> = primaries.iter().map(|node| node.slots.clone()).collect();
        let maxmemory =
            primaries.iter().map(|node| node.numeric_setting(MAXMEMORY)).filter(|bytes| *bytes > 0).min();
        let data = SourceData {
            bytes: backup.bytes.clone(),
            shards: backup.shards.clone(),
            ..SourceData::default()
        };
        match choose_layout(task, &current_layout, maxmemory.unwrap_or(0), &data) {
            LayoutChoice::Keep => self.flush_primaries(&ids),
            LayoutChoice::Change(layout) => {
                self.flush_primaries(&ids);
                return Ok(TransferResult::NeedsLayout(layout));
            }
            LayoutChoice::TooLarge(why) => {
                return Err(self.resource.suggestions.record_error(&why, why.remedies()));
            }
        }
        let until = if let BackupChoice::At(time, _) = choice { Some(*time) } else { None };
        let expected = self.replay_journal(&source, task, until, &mut backup);
        let keys = ids.iter().map(|id| self.load_into(id, &backup)).sum();
        self.transfers.is_restore_pending = false;
        self.tally.increment(tally::RESTORES);
        let mut loaded = Loaded { source, keys, owners, is_complete: true, ..Loaded::default() };
        let found = backup.counters.keys().map(|slot| (*slot, 1)).collect();
        loaded.compare(&task.slots, &expected, &[(0, found)].into());
        if let Some(why) = &loaded.warning {
            self.checks.record_violation(self.now, format!("a load does not add up: {why}"));
        }
        Ok(TransferResult::Loaded(loaded))
    }

    /// Runs `FLUSHALL` on these primaries. Discarding a client's write is a violation, unless the
    /// primary is being refilled because it lacks confirmed writes.
    fn flush_primaries(&mut self, primaries: &[NodeId]) {
        for id in primaries {
            let is_refilling = self
                .in_sync_sets()
                .values()
                .any(|set| set.members.contains_key(id) && set.recovery() == Some(Recovery::Refill));
            for slot in self.valkey.drop_keys(id, self.now).iter() {
                let written = self.clients.acknowledged.remove(&slot).unwrap_or(0);
                if written > self.transfers.loaded.remove(&slot).unwrap_or(0) && !is_refilling {
                    self.checks.record_violation(
                        self.now,
                        format!("a restore empties slot {slot}, which clients have written to"),
                    );
                }
            }
            self.valkey.get_mut(id).memory.data = 0;
        }
    }

    /// Loads a primary's slots from a backup and returns its key count. From then on, the loaded values
    /// count as acknowledged writes.
    fn load_into(&mut self, id: &NodeId, backup: &Backup) -> u64 {
        let node = self.valkey.get_mut(id);
        node.data.extend(backup.counters.iter().filter(|(slot, _)| node.slots.contains(**slot)));
        node.memory.data = backup.bytes.sum(&node.slots);
        self.clients.acknowledged.extend(&node.data);
        self.transfers.loaded.extend(&node.data);
        node.data.len() as u64
    }
}
