//! Prevents slot migrations from overlapping with conflicting steps.
//!
//! A planned failover cancels the migrations of its shard, so it normally waits for them. A primary
//! that is about to stop cannot wait, so in that case new migrations wait for the failover instead.
//!
//! An eviction policy waits for the atomic migrations to its shard, during which
//! [no key may be evicted](allows_evictions).

use std::collections::BTreeSet;

use super::review::Review;
use crate::model::atomic_migration::allows_evictions;
use crate::model::transfer::TransferKind;
use crate::model::{ApiStep, MigrationState, NodeStep, Shard, Step};
use crate::plan::analysis::copy_comparison::suspected_shards;
use crate::view::ClusterView;

pub(super) fn avoid_interrupted_migrations(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let migrating = shards_about_to_migrate(review);
    let losing_primary = shards_losing_their_primary(review);
    let suspected = suspected_shards(v);
    let importing = shards_importing_atomically(v, review);
    review.postpone_if(|proposal| match &proposal.step {
        Step::Node(NodeStep::Configure { on, settings, .. }) => {
            allows_evictions(settings) && importing.contains(&on.shard)
        }
        Step::Node(NodeStep::HandOver { on, .. }) => {
            // Migrations wait for the failover to a differing replica whose data was chosen.
            let is_chosen = v.snapshot.recorded.copies.of(&on.node).is_some();
            migrating.contains(&on.shard) && !losing_primary.contains(&on.shard) && !is_chosen
        }
        // The migration would call for another comparison.
        Step::Node(NodeStep::CompareCopies { on, .. }) => {
            migrating.contains(&on.shard) && !suspected.contains(&on.shard)
        }
        // Do not start a backup alongside a migration: it would be stopped as soon as the migration is
        // observed.
        Step::Api(ApiStep::StartTransfer(task)) => {
            task.work.kind() == TransferKind::Backup && !migrating.is_empty()
        }
        step => step
            .migration_ends()
            .is_some_and(|ends| ends.iter().any(|end| losing_primary.contains(&end.shard))),
    });
}

/// Returns the sources and targets of the migrations that this plan starts. A migration that is
/// backing off does not count, because it may never succeed.
fn shards_about_to_migrate(review: &Review<'_>) -> BTreeSet<Shard> {
    let mut shards = BTreeSet::new();
    for proposal in review.all_proposals() {
        if let Some(ends) = proposal.step.migration_ends()
            && !review.is_backing_off(&proposal.step)
        {
            shards.extend(ends.map(|end| end.shard));
        }
    }
    shards
}

/// Returns the targets of the atomic migrations that are running or that this plan starts. The source lists a
/// migration before its target does.
fn shards_importing_atomically(v: &ClusterView<'_>, review: &Review<'_>) -> BTreeSet<Shard> {
    let mut shards = BTreeSet::new();
    for proposal in review.all_proposals() {
        if let Step::Node(NodeStep::MigrateSlots { to, .. }) = &proposal.step {
            shards.insert(to.shard);
        }
    }
    for (member, node) in v.responding() {
        for job in node.slot_migrations.iter().filter(|job| job.state == MigrationState::Running) {
            let target =
                if job.incoming { Some(member) } else { job.other.as_ref().and_then(|id| v.by_id(id)) };
            shards.extend(target.map(|target| target.pod.shard));
        }
    }
    shards
}

/// Returns the shards with a planned failover that cannot wait, because the primary's Pod is stopping or gone.
fn shards_losing_their_primary(review: &Review<'_>) -> BTreeSet<Shard> {
    let mut shards = BTreeSet::new();
    for proposal in review.all_proposals() {
        if let Step::Node(NodeStep::HandOver { on, .. }) = &proposal.step
            && proposal.is_urgent
        {
            shards.insert(on.shard);
        }
    }
    shards
}
