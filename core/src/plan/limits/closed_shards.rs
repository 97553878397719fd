//! Keeps clients and migrating keys away from shards whose data has not been loaded yet.
//!
//! A restore, an import or a refill loads [closed shards](crate::plan::analysis::closed_shards). A shard is closed in
//! two stages: the status records it, and then its nodes get ACL rules that deny all keys to clients. It only gets
//! slots after both. Otherwise clients would see an empty shard, and the load would erase their writes.

use std::collections::BTreeSet;

use super::review::Review;
use crate::model::in_sync::InSyncSet;
use crate::model::step::FailoverBasis;
use crate::model::transfer::RestoreReason;
use crate::model::{ApiStep, NodeId, NodeReport, NodeStep, Shard, Stage, Step, Target};
use crate::plan::analysis::closed_layout::shards_joining_refill;
use crate::plan::analysis::closed_shards::{closed_shards, has_lost_its_status, is_closing, is_unused_shard};
use crate::plan::analysis::missing_writes::{has_closed_acl, lost_migration_partner};
use crate::plan::analysis::users::UserRules;
use crate::view::{ClusterView, Member};

pub(super) fn protect_closed_shards(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let is_loading = v.snapshot.recorded.restore.is_some();
    if !is_loading && v.snapshot.desired.restore.is_none() && !v.snapshot.desired.refills_lost_shards() {
        return;
    }
    let plan = &mut review.plan;
    if is_loading {
        // `spec.balance` would derive its layout from shards that do not have their keys yet.
        plan.balance_record = None;
    }
    let closed = ClosedShards { view: v, recorded: closed_shards(v), users: UserRules::new(v) };
    plan.shards_to_close = shards_joining_refill(v);
    let closing = v.shards().map(|(shard, _)| shard).filter(|shard| is_closing(v, *shard));
    plan.shards_to_close.extend(closing.filter(|shard| !closed.recorded.contains(shard)));
    // Drop disallowed steps from the plan instead of postponing them, because later limits make other steps
    // wait for a postponed step.
    for proposal in std::mem::take(&mut plan.steps) {
        if let Some(shard) = closed.shard_to_close_before(&proposal.step) {
            plan.shards_to_close.insert(shard);
        } else if closed.allows(&proposal.step) {
            plan.steps.push(proposal);
        }
    }
    for shard in plan.shards_to_close.clone() {
        plan.wait(Some(shard), Stage::Restoring, format!("Closing shard {shard} for its refill"));
    }
}

struct ClosedShards<'v, 'a> {
    view: &'v ClusterView<'a>,
    /// The shards that the status records as closed.
    recorded: BTreeSet<Shard>,
    users: UserRules<'v, 'a>,
}

impl ClosedShards<'_, '_> {
    /// Returns the shard that must be closed for a refill before this step may give it slots.
    fn shard_to_close_before(&self, step: &Step) -> Option<Shard> {
        let v = self.view;
        let (shard, _) = receiver_without_data(v, step)?;
        if self.recorded.contains(&shard) {
            return None;
        }
        let needs_refill = v.snapshot.desired.refills_lost_shards()
            && v.snapshot.recorded.formation_complete
            && is_unused_shard(v, shard);
        if needs_refill { Some(shard) } else { None }
    }

    fn allows(&self, step: &Step) -> bool {
        match step {
            Step::Api(ApiStep::MarkFormed) => self.allows_formation(),
            Step::Node(
                NodeStep::MigrateSlots { on, to, .. } | NodeStep::MigrateSlotsByKey { on, to, .. },
            ) => self.allows_migration(on, to),
            // The dead node was migrating slots with another shard. Each of these steps would end that
            // migration, and the backup journal would then record the slots without the keys that died with
            // the node. So wait until the other shard is closed for a refill.
            Step::Node(
                NodeStep::Forget { id: dead, .. }
                | NodeStep::ForgetLostPrimary { id: dead, .. }
                | NodeStep::ClaimImportedSlots { from: dead, .. }
                | NodeStep::ForceFailover { dead, by: FailoverBasis::WithoutData(_), .. },
            ) if self.migration_peer_needs_closing(dead) => false,
            _ => match receiver_without_data(self.view, step) {
                Some((shard, node)) if self.recorded.contains(&shard) => has_closed_acl(&self.users, node),
                _ => true,
            },
        }
    }

    /// Whether the cluster may be marked as formed, after which its slots are assigned.
    fn allows_formation(&self) -> bool {
        let v = self.view;
        if has_lost_its_status(v) {
            // The cluster has already formed and has only lost its status. If it was mistaken for a new cluster and
            // a restore was recorded, wait until that record has been withdrawn.
            return v.snapshot.recorded.restore.is_none();
        }
        if v.snapshot.desired.restore.is_none() {
            return true;
        }
        !self.recorded.is_empty() && v.responding().all(|(_, node)| has_closed_acl(&self.users, node))
    }

    fn allows_migration(&self, source: &Target, target: &Target) -> bool {
        let sets = &self.view.snapshot.recorded.in_sync;
        if [source, target]
            .iter()
            .filter_map(|participant| sets.get(&participant.shard))
            .any(InSyncSet::may_be_reloaded)
        {
            return false;
        }
        // A new primary may lack confirmed writes, which its set only shows once it names that primary. Slots that
        // left before then would miss the refill.
        let is_source_unchecked = sets.get(&source.shard).is_some_and(|set| set.primary != source.node);
        if is_source_unchecked && source.shard != target.shard {
            return false;
        }
        let is_source_closed = self.recorded.contains(&source.shard);
        let is_target_closed = self.recorded.contains(&target.shard);
        if is_source_closed != is_target_closed {
            // Either the load would erase live keys, or clients would get slots without their keys.
            return false;
        }
        if !is_source_closed {
            return true;
        }
        if source.shard == target.shard && is_refilling(self.view) {
            // This would merge two slot owners of a lost shard. The source may have keys that are in no backup,
            // and the refill would erase them.
            return false;
        }
        let target_node = self.view.by_id(&target.node).and_then(Member::node);
        target_node.is_some_and(|node| has_closed_acl(&self.users, node))
    }

    /// Whether a shard that was migrating slots key by key with this dead node has yet to be closed for its refill.
    /// Any shard that is being closed while its slots are migrating also counts.
    fn migration_peer_needs_closing(&self, dead: &NodeId) -> bool {
        let v = self.view;
        v.shards().any(|(shard, _)| {
            let Some((_, primary)) = v.primary(shard) else { return false };
            lost_migration_partner(v, shard, primary) == Some(dead)
                || (is_closing(v, shard) && primary.is_moving_slots())
        })
    }
}

fn is_refilling(v: &ClusterView<'_>) -> bool {
    v.snapshot.recorded.restore.as_ref().is_some_and(|record| record.reason == RestoreReason::ShardLost)
}

/// Returns the node that this step makes the owner of slots without giving it their keys.
fn receiver_without_data<'a>(v: &ClusterView<'a>, step: &Step) -> Option<(Shard, &'a NodeReport)> {
    let Step::Node(
        NodeStep::AssignSlots { on, .. }
        | NodeStep::ReassignLostSlots { on, .. }
        | NodeStep::ForceFailover { on, by: FailoverBasis::WithoutData(_), .. },
    ) = step
    else {
        return None;
    };
    let Target { shard, node, .. } = on;
    Some((*shard, v.by_id(node).and_then(Member::node)?))
}
