//! Notices: informational conditions that do not block anything. Each is only present while it is true.

use std::collections::BTreeSet;

use super::blocked_drain::blocked_drain;
use super::fences::tripped_fences;
use super::health::Health;
use super::memory_pressure::{evicted_clients_message, memory_pressure_message};
use super::modules::{module_limitations, modules_not_loaded};
use super::restore::ignored_restore;
use super::rewind::ignored_rewind;
use super::rollout::failed_resize;
use super::types::Problem;
use crate::api::StatusReason;
use crate::model::advice::Warning;
use crate::model::functions::NewestLibrary;
use crate::model::valkey_config::MAXMEMORY;
use crate::plan::analysis::faults::{running_faults, upgrade_faults};
use crate::plan::analysis::forks;
use crate::plan::analysis::shard_memory::{overfull_member, smallest_limit};
use crate::resources::tls::certificates::self_signed_advice;
use crate::view::ClusterView;

/// Returns all current notices. Each notice's reason is also its condition type.
pub(super) fn current_notices(health: &Health<'_, '_>) -> impl Iterator<Item = Problem> {
    let v = health.view;
    let faults: Vec<String> = health.known_faults.iter().map(|fault| fault.advice.to_string()).collect();
    let all = [
        (StatusReason::KnownFault, (!faults.is_empty()).then(|| faults.join("; "))),
        (StatusReason::FunctionsDiffer, conflicting_functions_message(v)),
        (StatusReason::MemoryOvercommitted, replica_too_small(v).or_else(|| memory_overcommitted(v))),
        (StatusReason::MemoryPressure, memory_pressure_message(v)),
        (StatusReason::ClientsEvicted, evicted_clients_message(v)),
        (StatusReason::GracePeriodTooShort, grace_period_too_short(v)),
        (StatusReason::ResizeFailed, failed_resize(health)),
        (StatusReason::SelfSignedCertificate, self_signed_certificate(v)),
        (StatusReason::DrainBlocked, blocked_drain(health)),
        (StatusReason::FenceTripped, tripped_fences(health)),
        (StatusReason::WritesSlowed, throttled_writes_message(v)),
        (StatusReason::ModulesNotLoaded, modules_not_loaded(&v.snapshot.desired)),
        (StatusReason::ModuleLimited, module_limitations(v)),
        (StatusReason::RestoreIgnored, ignored_rewind(v.snapshot).or_else(|| ignored_restore(v.snapshot))),
    ];
    all.into_iter().filter_map(|(reason, message)| Some(Problem::new(reason, message?)))
}

/// Returns the warnings about known bugs in a pending upgrade and in the running versions.
pub(super) fn known_faults(health: &Health<'_, '_>) -> Vec<Warning> {
    let mut faults = Vec::from_iter(upgrade_faults(health.view));
    if health.was_formed() {
        faults.extend(running_faults(health.view));
    }
    faults
}

fn self_signed_certificate(v: &ClusterView<'_>) -> Option<String> {
    v.snapshot.secrets.certificates.as_ref()?.is_self_signed.then(|| self_signed_advice().to_string())
}

/// Returns a message if primaries have different versions of a function library, and it is unclear
/// which is newest.
fn conflicting_functions_message(v: &ClusterView<'_>) -> Option<String> {
    let functions = &v.snapshot.valkey.functions;
    let unclear = functions
        .differing_libraries()
        .filter(|(_, newest)| functions.settled && *newest == NewestLibrary::Unclear);
    let names: Vec<String> = unclear.map(|(name, _)| name.to_owned()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "Function library {} has conflicting changes on different primaries; load the intended version \
             on every primary (valkey-cli --cluster call ADDRESS FUNCTION LOAD REPLACE …), or delete it \
             everywhere",
            super::types::short_list(names)
        )
    })
}

/// Returns a message if a shard holds more data than its smallest member is sized for, and that data is on a Pod
/// with a higher memory limit or none. Does not apply if the spec sets `maxmemory`. Outdated Pods are skipped,
/// because a rolling update to a lower limit is checked separately.
fn replica_too_small(v: &ClusterView<'_>) -> Option<String> {
    let overfull = v.shards().filter_map(|(shard, _)| overfull_member(v, shard));
    for pod in overfull.map(|member| member.pod).filter(|pod| !v.snapshot.is_outdated(pod)) {
        let smallest = smallest_limit(v, pod.shard)?;
        if pod.memory_limit.is_none_or(|own| own > smallest)
            && !v.snapshot.desired.config.contains_key(MAXMEMORY)
        {
            return Some(format!(
                "{} holds more data than a replica with a memory limit of {} MiB is sized for, so replicas may be \
             OOMKilled; raise spec.resources.limits.memory, or delete keys",
                pod.name,
                smallest >> 20
            ));
        }
    }
    None
}

/// Returns a message if `spec.config` allows a node to exceed its memory limit.
fn memory_overcommitted(v: &ClusterView<'_>) -> Option<String> {
    let budgets = v.all_members().filter_map(|m| forks::member_budget(m, &v.snapshot.desired));
    let budget = budgets
        .min_by_key(|budget| budget.limit)
        .filter(|budget| budget.peak_without_fork() > budget.limit)?;
    let [limit, data, replicas, clients, server] =
        [budget.limit, budget.data, budget.replica_buffer, budget.client_buffers, budget.server]
            .map(|bytes| bytes >> 20);
    Some(format!(
        "spec.config allows a node to exceed its memory limit of {limit} MiB and be OOMKilled: {data} MiB \
         for data (maxmemory), {replicas} for replicas (client-output-buffer-limit), {clients} for clients \
         (maxmemory-clients) and {server} for the server; lower or remove these settings, or raise \
         spec.resources.limits.memory"
    ))
}

/// Returns a message if a terminating Pod would be killed before its replacement has synced. The
/// estimate is rounded up to a power of two to keep the message stable.
fn grace_period_too_short(v: &ClusterView<'_>) -> Option<String> {
    let seconds = forks::sync_beyond_grace_s(v)?.checked_next_power_of_two()?;
    Some(format!(
        "A full sync of the largest shard takes up to {seconds} s at the measured rate, so a deleted or \
         evicted Pod would terminate before its replacement is in sync; set \
         spec.terminationGracePeriodSeconds to {} or more",
        seconds * 2
    ))
}

/// Returns a message while the operator throttles writes to keep a fork or a replication buffer within the
/// memory limit.
fn throttled_writes_message(v: &ClusterView<'_>) -> Option<String> {
    let slowed: BTreeSet<_> =
        v.snapshot.monitors.guards.values().filter(|g| g.slows_writers).map(|g| g.shard).collect();
    let borrowing = match v.snapshot.desired.max_borrowed_memory {
        None => "set spec.maxBorrowedMemory to 100%",
        Some(_) => "check that spec.maxBorrowedMemory, the workers and the quota leave room to borrow",
    };
    (!slowed.is_empty()).then(|| {
        format!(
            "Writes to shard {} are throttled to keep a fork or the replication buffer within the memory \
             limit; {borrowing}, raise spec.resources.limits.memory or add shards",
            super::types::short_list(slowed.iter().map(ToString::to_string).collect())
        )
    })
}
