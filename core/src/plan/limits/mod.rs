//! Limits: the checks that reject what the rules propose. A limit never adds or changes a step.
//!
//! Each rule proposes steps for one concern. A limit enforces what must hold across all rules, such as a
//! pause or the disruption budget. Nothing is queued: if a rejected step is still needed, its rule proposes
//! it again in the next pass.

mod backoff;
mod balance;
mod certificates;
mod closed_shards;
mod copy_comparison;
mod deletion;
mod deletion_policy;
mod deposed_primaries;
mod disruption_budget;
mod duplicates;
mod hand_overs;
mod in_sync;
mod incomplete_input;
mod leadership;
mod memory_loans;
mod migrations;
mod ownership;
mod pause;
mod ping_interval;
mod prerequisites;
mod prestarts;
mod repairs_first;
mod replaced_primaries;
mod review;
mod spread_primaries;
mod tls_mode;
mod upgrade_warning;

use self::review::Review;
use crate::model::FailureBackoff;
use crate::model::Plan;
use crate::view::ClusterView;

type Limit = fn(&ClusterView<'_>, &mut Review<'_>);

/// All limits, in the order in which they apply. The first one that rejects a step determines what
/// the status reports about it.
const LIMITS: &[Limit] = &[
    // Steps that are not due yet. These come first, so that such a step is not reported as blocked.
    closed_shards::protect_closed_shards,
    copy_comparison::keep_differing_copies,
    spread_primaries::wait_until_idle,
    migrations::avoid_interrupted_migrations,
    replaced_primaries::keep_slots_until_stopped,
    tls_mode::wait_for_cluster_bus,
    repairs_first::leave_quota_to_repairs,
    // Blocked steps, starting with the broadest cause.
    ownership::respect_other_owner,
    deletion::stop_changes,
    pause::stop_changes,
    incomplete_input::allow_only_failovers,
    deposed_primaries::wait_for_successor,
    deletion_policy::require_policy,
    certificates::require_certificate,
    backoff::delay_failed_steps,
    backoff::delay_undone_steps,
    prerequisites::wait_for_failed_prerequisites,
    in_sync::wait_for_recorded_set,
    // Competing steps. These limits come late, so that a rejected step does not use up another step's
    // turn.
    disruption_budget::limit_disrupted_shards,
    balance::postpone_round,
    hand_overs::allow_one_at_a_time,
    ping_interval::wait_for_current_pings,
    prestarts::leave_capacity_for_needed_pods,
    memory_loans::coordinate_forks_and_loans,
    duplicates::remove_duplicates,
    // The plan is now complete. These limits decide whether this process may execute it yet.
    upgrade_warning::wait_for_warning,
    leadership::restrict_non_leader,
];

/// Returns the plan with only the steps that may be taken now.
pub(super) fn apply_limits(v: &ClusterView<'_>, proposed: Plan, backoff: &FailureBackoff) -> Plan {
    let mut review = Review::new(proposed, backoff, v.snapshot.now);
    for limit in LIMITS {
        limit(v, &mut review);
    }
    review.plan
}
