//! All rules of the planner, in groups and in order.
//!
//! Every rule reads the same view, and none sees what another has proposed. The order therefore does
//! not change what is proposed. It matters afterwards, in three ways:
//!
//! 1. The steps of one [lane](crate::model::ExecutionLane), usually a shard, run in this order. A step that
//!    fails can end its lane for this pass.
//! 2. Where steps compete for the disruption budget, a planned failover or a worker, the earlier wins.
//! 3. If two rules propose the same step, it is reported with the earlier rule's reason.

use super::{addresses, configuration, failover, members, replication, slots, topology, transfer};
use crate::model::Plan;
use crate::view::ClusterView;

/// A rule's name, and the function that reads the whole cluster and returns what the rule would do,
/// what blocks it and what it is waiting for.
pub(super) type Rule = (&'static str, fn(&ClusterView<'_>) -> Plan);

/// Returns all rules, in order.
pub(super) fn all_rules() -> impl Iterator<Item = &'static Rule> {
    let groups = [
        ESSENTIALS,
        CONFIGURATION,
        TOPOLOGY,
        REPAIRS,
        SLOT_LAYOUT,
        MEMBERS,
        OPTIMISATIONS,
        POD_METADATA,
        TRANSFERS,
    ];
    groups.into_iter().flatten()
}

/// Applies the objects that Pods depend on, and keeps the running nodes serving.
///
/// This comes first because clients may be waiting for these steps, so they must not queue behind the other
/// steps of their shard.
const ESSENTIALS: &[Rule] = &[
    ("Kubernetes objects", configuration::objects::apply_objects),
    ("in-sync sets", failover::in_sync::record_in_sync_sets),
    ("hold writes during elections", failover::hold_writes::pause_writes_on_candidates),
    ("fences", failover::fences::plan_fences),
    ("serve without a majority", failover::minority::serve_without_majority),
    ("ping interval", failover::ping_interval::set_ping_intervals),
    ("memory pressure", configuration::memory_pressure::relieve_memory_pressure),
];

/// Gives the running nodes their certificates, settings, addresses and users.
///
/// This precedes the topology because a node should be configured before it joins or replicates: it
/// needs credentials for that, and the other nodes pass on the address that it announces.
const CONFIGURATION: &[Rule] = &[
    ("certificates", configuration::certificates::publish_certificates),
    ("live settings", configuration::settings::apply_live_settings),
    ("defragmentation", configuration::memory_pressure::enable_defragmentation),
    ("admit refused clients", addresses::refusals::admit_refused_clients),
    ("routes of Services", addresses::routes::route_services),
    ("address problems", addresses::problems::report_address_problems),
    ("close misled connections", addresses::connections::close_misrouted_connections),
    ("host names and zones", addresses::announcements::update_announcements),
    ("Services of nodes", addresses::services::apply_node_services),
    ("generated Secrets", configuration::generated_secrets::write_generated_secrets),
    ("users", configuration::users::apply_users),
    ("function libraries", configuration::functions::copy_function_libraries),
    ("TLS mode", configuration::tls_mode::switch_tls_mode),
];

/// Connects the existing nodes, in the order that a new node requires: replication is enabled, the node
/// meets its peers, and it replicates from its primary.
///
/// This precedes the repairs, which need connected nodes. A node can only take over or receive slots once the
/// others know it.
const TOPOLOGY: &[Rule] = &[
    ("forget removed nodes", topology::forget::forget_removed_nodes),
    ("enable replication", topology::enable_replication::enable_replication),
    ("formation", topology::formation::form_cluster),
    ("meet nodes", topology::meet::introduce_nodes),
    ("stale copies", replication::stale::replace_stale_copies),
    ("full syncs", replication::full_sync::guard_full_syncs),
    ("replicate the primary", topology::replicate::attach_replicas),
    ("outranked epochs", topology::bump_epoch::bump_outranked_epochs),
];

/// Handles failures and terminations: primaries first, then slots, then Pods.
///
/// This precedes planned changes to slots and members because it cannot wait. In particular, a terminating
/// primary must get the one planned failover that is allowed at a time. A forced failover does not even
/// wait for the groups above, since it runs in the urgent lane.
const REPAIRS: &[Rule] = &[
    ("forced failover", failover::forced_failover::force_failovers),
    ("stop busy primaries", failover::busy_primary::stop_busy_primaries),
    ("outrank replicas behind a cut", topology::outrank_replicas::outrank_partitioned_replicas),
    ("hand over from podless primaries", failover::podless_primary::hand_over_podless_primaries),
    ("give up unreachable shards", members::given_up::delete_given_up_members),
    ("restart lost shards", failover::lost_shard::restart_lost_shards),
    ("reclaim slots that were given up", slots::reclaim::reclaim_given_up_slots),
    ("delete finished Pods", members::finished_pods::delete_finished_pods),
    ("replace unreachable members", members::unreachable::delete_unreachable_members),
    ("shut down podless nodes", members::podless::shut_down_podless_nodes),
    ("let terminating members go", members::terminating::release_terminating_members),
    ("replace outnumbered primaries", failover::outnumbered_primary::replace_outnumbered_primaries),
];

/// Decides which shards keep slots and keys, and empties the others.
///
/// This precedes the member rules to match a scale-in, which empties a shard and then removes its Pods.
/// Safety does not depend on that order: a deletion checks its own preconditions.
const SLOT_LAYOUT: &[Rule] = &[
    ("purge keys", slots::purge_keys::purge_keys),
    ("merge duplicate slot owners", slots::duplicate_owners::merge_duplicate_owners),
    ("balance the load", slots::balance::record_layout),
    ("scale in", slots::scale_in::drain_removed_shards),
];

/// Reconciles each shard's members with the spec. Pods are assigned to workers in this order, so prestarting, which
/// only saves time, comes last.
///
/// This precedes the optimisations because redundancy matters more than an even distribution.
const MEMBERS: &[Rule] = &[
    ("compare copies", replication::copy_comparison::compare_copies),
    ("anti-affinity label", members::pod_labels::set_anti_affinity_labels),
    ("memory loans", members::memory_loans::settle_loans),
    ("resize in place", members::resize::resize_members),
    ("replace outdated members", members::upgrade_and_drain::replace_outdated_members),
    ("requested hand-over", failover::requested_hand_over::hand_over_on_request),
    ("remove members with obsolete data", members::obsolete::delete_obsolete_members),
    ("remove surplus members", members::surplus::remove_surplus_members),
    ("replace stuck replicas", members::lagging::replace_stuck_replicas),
    ("create missing members", members::missing::create_missing_members),
    ("prestart replacements", members::prestart::prestart_replacements),
];

/// Distributes slots evenly over the shards, and primaries over the workers.
///
/// This precedes the Pod metadata because it changes the cluster, whereas metadata only describes it.
const OPTIMISATIONS: &[Rule] = &[
    ("rebalance slots", slots::rebalance::rebalance_slots),
    ("spread primaries", failover::spread_primaries::spread_primaries),
];

/// Publishes the state of each member on its Pod.
///
/// This comes last in a shard's lane, so that these API requests do not delay the shard's other steps.
/// The transfers that follow have their own lane.
const POD_METADATA: &[Rule] = &[
    ("readiness gate", members::readiness_gate::set_readiness_gates),
    ("role label", members::pod_labels::set_role_labels),
    ("spec labels and annotations", members::pod_labels::set_spec_metadata),
];

/// Starts and stops the Pods that load and save data, the most urgent first.
///
/// This comes last because no other step of the pass depends on it.
const TRANSFERS: &[Rule] = &[
    ("restore", transfer::restore::load_closed_shards),
    ("rewind", transfer::rewind::prepare_rewind),
    ("journal", transfer::journal::ensure_journal),
    ("backup", transfer::backup::make_backups),
];
