//! Decisions: the rules in the order that is the policy, then the limits, the only place that
//! rejects proposals.
//!
//! A new decision from known facts and steps needs one rule file, its line in [`RULES`] and its
//! cases in `core/tests/planner/cases/`.

pub mod algorithms;
pub mod analysis;
pub mod configuration;
pub mod failover;
mod limits;
pub mod members;
pub mod placement;
pub mod replication;
pub mod slots;
mod steps;
pub mod topology;
pub mod transfer;

use crate::model::plan::FailureBackoff;
use crate::model::{Plan, Snapshot};
use crate::view::ClusterView;

/// A rule reads the whole cluster and returns what it would do, what it refuses and what it waits
/// for.
type Rule = fn(&ClusterView<'_>) -> Plan;

/// All rules of the operator. Their order is the policy.
const RULES: &[(&str, Rule)] = &[
    ("Kubernetes objects", configuration::objects::apply_objects),
    ("fences", failover::fences::order_fences),
    ("serve without a majority", failover::minority::serve_without_majority),
    ("certificates", configuration::certificates::publish_certificates),
    ("live settings", configuration::settings::apply_live_settings),
    ("routes of Services", configuration::routes::route_services),
    ("close misled connections", configuration::connections::close_misled_connections),
    ("host names and zones", configuration::announcements::update_announcements),
    ("Services of nodes", configuration::node_services::apply_node_services),
    ("users", configuration::users::apply_users),
    ("function libraries", configuration::functions::copy_function_libraries),
    ("TLS mode", configuration::tls_mode::switch_tls_mode),
    ("forget removed nodes", topology::forget::forget_removed_nodes),
    ("enable replication", topology::enable_replication::enable_replication),
    ("formation", topology::formation::form_cluster),
    ("meet nodes", topology::meet::introduce_nodes),
    ("stale copies", replication::stale::replace_stale_copies),
    ("full syncs", replication::full_sync::guard_full_syncs),
    ("replicate the primary", topology::replicate::attach_replicas),
    ("outranked epochs", topology::bump_epoch::bump_outranked_epochs),
    ("forced failover", failover::forced_failover::force_failovers),
    ("outrank replicas behind a cut", topology::outrank_replicas::outrank_cut_off_replicas),
    ("hand over from podless primaries", failover::podless_primary::hand_over_podless_primaries),
    ("give up unreachable shards", members::given_up::delete_given_up_members),
    ("restart lost shards", failover::lost_shard::restart_lost_shards),
    ("restore slots that were given up", slots::reclaim::reclaim_given_up_slots),
    ("delete finished Pods", members::finished_pods::delete_finished_pods),
    ("replace unreachable members", members::unreachable::delete_unreachable_members),
    ("shut down podless nodes", members::podless::shut_down_podless_nodes),
    ("let terminating members go", members::terminating::release_terminating_members),
    ("purge keys", slots::purge_keys::purge_keys),
    ("merge duplicate slot owners", slots::duplicate_owners::merge_duplicate_owners),
    ("balance the load", slots::balance::record_layout),
    ("scale in", slots::scale_in::empty_unwanted_shards),
    ("anti-affinity label", members::pod_labels::set_anti_affinity_labels),
    ("replace outdated members", members::upgrade_and_drain::replace_outdated_members),
    ("requested hand-over", failover::requested_hand_over::hand_over_on_request),
    ("remove members with obsolete data", members::obsolete::delete_obsolete_members),
    ("remove surplus members", members::surplus::remove_surplus_members),
    ("create missing members", members::missing::create_missing_members),
    ("prestart replacements", members::prestart::prestart_replacements),
    ("rebalance slots", slots::rebalance::rebalance_slots),
    ("spread primaries", failover::spread_primaries::spread_primaries),
    ("readiness gate", members::readiness_gate::set_readiness_gates),
    ("role label", members::pod_labels::set_role_labels),
    ("spec labels and annotations", members::pod_labels::set_spec_metadata),
    ("restore", transfer::restore::load_closed_shards),
    ("journal", transfer::journal::keep_journal),
    ("backup", transfer::backup::make_backups),
];

/// Returns the names of the rules, in order.
pub fn rule_names() -> impl Iterator<Item = &'static str> {
    RULES.iter().map(|(name, _)| *name)
}

/// Returns the view of the snapshot that the rules use.
pub fn cluster_view(snapshot: &Snapshot) -> ClusterView<'_> {
    let mut view = ClusterView::new(snapshot);
    view.misplaced = placement::relocate::misplaced_member(&view);
    view
}

/// Plans the whole cluster from the present snapshot. The same snapshot always gives the same plan.
pub fn plan(snapshot: &Snapshot, attempts: &FailureBackoff) -> Plan {
    plan_with(snapshot, attempts, |_| true)
}

/// Plans with some of the rules, selected by name. Tests leave them out one by one to check that
/// each of them is needed.
pub fn plan_with(snapshot: &Snapshot, attempts: &FailureBackoff, has: impl Fn(&str) -> bool) -> Plan {
    let view = cluster_view(snapshot);
    let mut all = Plan::default();
    for (_, rule) in RULES.iter().filter(|(name, _)| has(name)) {
        let found = rule(&view);
        all.steps.extend(found.steps);
        all.blocked.extend(found.blocked);
        all.waiting.extend(found.waiting);
        all.fences.extend(found.fences);
        all.balance_record = all.balance_record.or(found.balance_record);
    }
    let mut plan = limits::apply_limits(&view, all, attempts);
    placement::assign::assign_workers(&view, &mut plan);
    plan
}
