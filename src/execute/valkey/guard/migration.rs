//! Precondition checks for the steps that start or finish a slot migration.

use std::collections::BTreeMap;

use super::{Checked, NodeFacts};
use crate::model::atomic_migration::{allows_evictions, allows_several_databases};
use crate::model::valkey_config::CLUSTER_DATABASES;
use crate::model::{NodeId, Slots};
use crate::valkey::protocol::{Direction, Flag};

/// Checks that slots may be migrated: the source must own them and see the target as a running primary.
/// The target must know who owns them, or it replies `CLUSTERDOWN` to the source and to redirected
/// clients (seen with Valkey 8.1.1, right after `CLUSTER MEET`).
///
/// Returns the slots that the source still owns.
pub fn check_migrate_by_key(
    source: &NodeFacts,
    target: &NodeFacts,
    slots: &Slots,
) -> Result<Checked<Slots>, String> {
    source.check_primary()?;
    if let Some(primary) = &target.own.primary {
        return Err(format!("its target has become a replica of {primary}"));
    }
    let remaining = slots.minus(&target.own.slots);
    if remaining.is_empty() {
        return Ok(Checked::AlreadyDone);
    }
    if !remaining.is_subset(&source.own.slots) {
        return Err(format!("it no longer owns slots {}", remaining.minus(&source.own.slots)));
    }
    let (Some(listed), Some(_)) = (source.find_peer(&target.own.id), target.find_peer(&source.own.id)) else {
        return Err("the two nodes do not know each other".to_owned());
    };
    if listed.has_flag(Flag::Replica) || listed.has_flag(Flag::Failed) {
        return Err("it does not see its target as a running primary".to_owned());
    }
    let unowned = target.known_peers().fold(remaining.clone(), |rest, node| rest.minus(&node.slots));
    if !unowned.is_empty() {
        return Err(format!("its target does not list an owner for slots {unowned} yet"));
    }
    Ok(Checked::Proceed(remaining))
}

/// Checks that the slots' migration state may be cleared, meaning that no migration is still in progress: the
/// primary is not importing any of them, and no longer owns those that it lists as `MIGRATING`.
pub fn check_clear_migration_state(primary: &NodeFacts, slots: &Slots) -> Result<(), String> {
    primary.check_primary()?;
    let mut matching = primary.own.open_slots.iter().filter(|open| slots.contains(open.slot));
    match matching
        .find(|open| open.direction == Direction::Importing || primary.own.slots.contains(open.slot))
    {
        Some(open) => Err(format!("its own slot {} is still open", open.slot)),
        None => Ok(()),
    }
}

/// Checks that this node may claim slots from `from`, the dead source of a migration. The node must be a
/// primary that was importing them from that source. Returns the slots that it does not own yet.
pub fn check_claim_imported_slots(facts: &NodeFacts, from: &NodeId, slots: &Slots) -> Result<Slots, String> {
    facts.check_primary()?;
    let missing = slots.minus(&facts.own.slots);
    for slot in missing.iter() {
        if !is_importing(facts, slot, from) {
            return Err(format!("it is not importing slot {slot} from {from}"));
        }
    }
    Ok(missing)
}

fn is_importing(facts: &NodeFacts, slot: u16, from: &NodeId) -> bool {
    let open_slots = &facts.own.open_slots;
    open_slots
        .iter()
        .any(|open| open.slot == slot && open.direction == Direction::Importing && open.other == *from)
}

/// Checks that an atomic slot migration may start. Valkey rejects it while either node has open slots.
pub fn check_migrate_slots(
    source: &NodeFacts,
    target: &NodeFacts,
    slots: &Slots,
) -> Result<Checked<Slots>, String> {
    if !source.own.open_slots.is_empty() || !target.own.open_slots.is_empty() {
        return Err("one of the two nodes has open slots".to_owned());
    }
    check_migrate_by_key(source, target, slots)
}

/// Checks that an atomic slot migration is safe with the settings that the two nodes report.
pub fn check_atomic_migration_settings(
    source: &BTreeMap<String, String>,
    target: &BTreeMap<String, String>,
) -> Result<(), String> {
    for settings in [source, target] {
        // This setting and atomic migrations are both new in Valkey 9.0.
        if !settings.contains_key(CLUSTER_DATABASES) {
            return Err("one of the two nodes does not support atomic slot migration".to_owned());
        }
        if allows_several_databases(settings) {
            return Err("one of the two nodes has several databases".to_owned());
        }
    }
    if allows_evictions(target) {
        return Err("its target may evict keys".to_owned());
    }
    Ok(())
}
