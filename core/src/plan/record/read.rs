//! Reads back the state that earlier passes persisted in the status.

use super::backup::{recorded_backup, recorded_refill_source};
use super::balance::recorded_balance;
use super::copies::recorded_copies;
use super::in_sync::recorded_in_sync;
use super::journal::recorded_journal;
use super::nodes::recorded_nodes;
use super::origin::origin_of;
use super::restore::recorded_restore;
use super::rewind::recorded_rewind;
use super::verification::recorded_verification;
use crate::api::{ShardTopology, ValkeyClusterStatus};
use crate::model::{RecordedState, Shard};

/// Extracts the persisted state from a status.
pub fn recorded_state(status: &ValkeyClusterStatus) -> RecordedState {
    let with_slots = status.topology.iter().filter(|shard| !shard.slots.is_empty());
    let slots_of = |t: &ShardTopology| Some((Shard(t.shard.try_into().ok()?), t.slots.parse().ok()?));
    let image_of = |t: &ShardTopology| {
        Some((Shard(t.shard.try_into().ok()?), t.image.clone().or_else(|| status.image.clone())?))
    };
    RecordedState {
        data_images: with_slots.clone().filter_map(image_of).collect(),
        slots: with_slots.clone().filter_map(slots_of).collect(),
        formation_started: status.formed,
        formation_complete: !status.topology.is_empty(),
        shards_with_slots: with_slots.filter_map(|t| u16::try_from(t.shard).ok()).map(Shard).collect(),
        shape: status.shape.as_deref().and_then(|text| text.parse().ok()),
        image: status.image.clone(),
        generated_secrets: status.generated_secrets.clone(),
        addresses: status.addresses,
        external_port: status
            .endpoints
            .first()
            .and_then(|endpoint| endpoint.rsplit(':').next()?.parse().ok()),
        known_faults: status.reported.known_faults.clone(),
        balance: status.balance.as_ref().and_then(recorded_balance),
        backup: status.backup.as_ref().and_then(recorded_backup),
        refill_from: status.backup.as_ref().and_then(recorded_refill_source),
        in_sync: recorded_in_sync(&status.in_sync),
        copies: recorded_copies(status),
        nodes: recorded_nodes(&status.nodes),
        minority_timeout_ms: status.minority_timeout_ms.unwrap_or_default(),
        journal: recorded_journal(status),
        restore: status.restore.as_ref().map(recorded_restore),
        rewind: status.rewind.as_ref().and_then(recorded_rewind),
        was_restored: status.last_restore.as_ref().is_some_and(|last| !last.stopped),
        origin: origin_of(status.last_loss.as_ref(), status.last_restore.as_ref(), Some(&status.copies)),
        verification: status.last_verification.as_ref().map(recorded_verification),
    }
}

/// Whether two statuses agree on everything that must be stored before the next pass. The working specs can be written
/// in the background, because earlier ones work too, and `MarkFormed` stores the final defaults itself.
pub fn has_same_recorded_state(a: &ValkeyClusterStatus, b: &ValkeyClusterStatus) -> bool {
    recorded_state(a) == recorded_state(b)
        && (&a.hand_over, &a.functions, &a.last_loss) == (&b.hand_over, &b.functions, &b.last_loss)
}
