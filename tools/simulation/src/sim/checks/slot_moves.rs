//! Checks that slots only migrate as a layout (an assignment of slots to shards) in the status prescribes.
//! While a restore is in progress, that is the restore's layout, and otherwise the layout of
//! `spec.balance`.

use valkey_cluster_operator::model::balance::Layout;
use valkey_cluster_operator::model::{NodeStep, Observed, Plan, Slots, Snapshot, Step};

use crate::sim::world::World;

impl World {
    /// Returns an error if a plan starts a migration that contradicts the stored layout. If `spec.balance`
    /// only reports imbalances (mode `Report`), slots may also move without a layout, to even out the slot
    /// counts.
    pub(crate) fn migration_outside_layout(&self, snapshot: &Snapshot, plan: &Plan) -> Option<String> {
        if let Some(restore) = &snapshot.recorded.restore {
            let step = move_outside_layout(Some(&restore.layout), snapshot, plan)?;
            return Some(format!("{step} does not follow the layout of the restore"));
        }
        let settings = snapshot.desired.balance?;
        let layout = self.resource.balance.as_ref().map(|record| &record.layout);
        if layout.is_none() && !settings.is_automatic {
            return None;
        }
        let step = move_outside_layout(layout, snapshot, plan)?;
        Some(format!("{step} follows no layout that the API server has accepted"))
    }
}

/// Returns the first step that migrates slots to a shard that does not own them in `layout`. Migrations
/// already in progress are exempt.
fn move_outside_layout<'p>(layout: Option<&Layout>, snapshot: &Snapshot, plan: &'p Plan) -> Option<&'p Step> {
    let nodes = snapshot.valkey.nodes.values().filter_map(Observed::reported);
    let migrating = nodes.fold(Slots::none(), |all, node| all.or(&node.open_slots.all()));
    plan.steps.iter().map(|p| &p.step).find(|step| {
        let Step::Node(
            NodeStep::MigrateSlots { on, to, slots } | NodeStep::MigrateSlotsByKey { on, to, slots },
        ) = step
        else {
            return false;
        };
        let assigned = layout.and_then(|layout| layout.get(&to.shard));
        let allowed = assigned.map_or(migrating.clone(), |assigned| assigned.or(&migrating));
        on.shard != to.shard && !slots.is_subset(&allowed)
    })
}
