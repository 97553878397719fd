//! Backoff for failing new Pods: how many have failed in a row in a shard, how long the next one waits, and
//! which Pod is kept for diagnosis.
//!
//! Some Pods exit right after starting or before entering service, or are killed after a few minutes. The
//! next Pod has the same spec, settings and data, and will fail the same way. Each Pod therefore waits longer
//! than the previous one, whether it restores a missing copy or replaces a serving member. The
//! [`crate::resources::labels::FAILURES`] annotation carries the count from Pod to Pod.
//!
//! The shard's most recently failed Pod is not deleted right away, because it holds its node's last log messages
//! and the delay is measured from its exit time. See `is_kept_for_diagnosis` for how long it stays.

use crate::model::backoff::doubled_delay;
use crate::model::{Phase, Shard};
use crate::plan::analysis::members;
use crate::plan::analysis::modules::missing_module_problem;
use crate::view::{ClusterView, Member};

/// A node that was in service and was not killed counts as failed if it ran for less than this many milliseconds.
const MIN_RUNTIME_MS: i64 = 10_000;

/// A node that was killed (evicted or out of memory) or was not in service counts as failed if it ran for less
/// than this many milliseconds. This limit is longer because the likely cause is the node's data or load, which
/// the next Pod will have too.
const MIN_RUNTIME_IF_KILLED_OR_UNREADY_MS: i64 = 600_000;

/// The delay after the second consecutive failure, in milliseconds. It doubles with each further
/// failure. There is no delay after the first failure.
const INITIAL_BACKOFF_MS: i64 = 1_000;

/// The initial delay in milliseconds, instead of [`INITIAL_BACKOFF_MS`], when a retry is not urgent (the shard
/// has all its members) or is expensive (each attempt costs the primary a full sync). It matches the kubelet's
/// initial backoff.
const SLOW_INITIAL_BACKOFF_MS: i64 = 10_000;

/// The maximum delay, in milliseconds. It matches the kubelet's maximum container backoff.
const MAX_BACKOFF_MS: i64 = 300_000;

/// Returns a message fragment that describes how the Pod failed.
pub(crate) fn failure_description(m: &Member<'_>) -> &'static str {
    match m.pod.phase {
        _ if m.pod.killed => "was killed shortly after starting",
        Phase::Finished { ran_ms: ..MIN_RUNTIME_MS, .. } => "exited immediately after starting",
        _ => "exited before it was in service",
    }
}

/// Returns the number of consecutive failures including this Pod's, or 0 if it did not fail. A Pod created
/// from an earlier revision of the spec does not count, since it says nothing about the current one.
pub(crate) fn failures_in_a_row(v: &ClusterView<'_>, m: &Member<'_>) -> u16 {
    let Phase::Finished { ran_ms, .. } = m.pod.phase else { return 0 };
    let required_ms =
        if m.is_in_service() && !m.pod.killed { MIN_RUNTIME_MS } else { MIN_RUNTIME_IF_KILLED_OR_UNREADY_MS };
    let failed = m.pod.revision == *v.snapshot.revision_of(m.pod.shard) && ran_ms < required_ms;
    if failed { m.pod.failures.saturating_add(1) } else { 0 }
}

/// Returns the consecutive failure count that the shard's next Pod inherits.
pub(crate) fn failures_before_next_pod(v: &ClusterView<'_>, shard: Shard) -> u16 {
    v.members(shard).iter().map(|m| failures_in_a_row(v, m)).max().unwrap_or(0)
}

/// Returns the backoff between this Pod's exit and the next Pod's creation, in milliseconds.
pub(crate) fn backoff_ms(v: &ClusterView<'_>, m: &Member<'_>) -> i64 {
    let failures = failures_in_a_row(v, m);
    if failures < 2 {
        return 0;
    }
    let costs_full_sync = m.pod.killed && !m.is_in_service() && v.primary(m.pod.shard).is_some();
    let has_all_members = members::expected_members(v, m.pod.shard).count() >= v.snapshot.desired.copies();
    let initial_ms =
        if costs_full_sync || has_all_members { SLOW_INITIAL_BACKOFF_MS } else { INITIAL_BACKOFF_MS };
    doubled_delay(initial_ms, u32::from(failures - 2), MAX_BACKOFF_MS)
}

/// Whether the backoff after this Pod's exit is still running.
pub(crate) fn delays_next_pod(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Phase::Finished { at, .. } = m.pod.phase else { return false };
    v.snapshot.now.since(at) < backoff_ms(v, m)
}

/// Returns the member that took this exited Pod's place: the shard's newest member that does not need
/// replacing itself and was created no earlier than this Pod.
pub(crate) fn replacement_of<'v, 'a>(v: &'v ClusterView<'a>, m: &Member<'_>) -> Option<&'v Member<'a>> {
    v.staying(m.pod.shard)
        .filter(|next| v.replacement_reason(next).is_none() && next.pod.created >= m.pod.created)
        .max_by_key(|next| next.pod.created)
}

/// Whether this Pod is its shard's most recent failure.
pub(crate) fn is_last_failure(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let rank = |m: &Member<'_>| (failures_in_a_row(v, m), m.pod.created, m.pod.index);
    v.members(m.pod.shard).iter().all(|other| rank(other) <= rank(m))
}

/// Whether the Pod is kept for diagnosis. Only the shard's most recent failure is kept, in two cases:
///
/// - It has no replacement yet, and one of the shard's remaining members still needs replacing.
/// - Its replacement is not in service yet, and the failure was a repeat or was caused by a missing module.
pub(crate) fn is_kept_for_diagnosis(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let failures = failures_in_a_row(v, m);
    if failures == 0 || !is_last_failure(v, m) {
        return false;
    }
    match replacement_of(v, m) {
        Some(next) => (failures > 1 || missing_module_problem(v, m).is_some()) && !next.is_in_service(),
        None => v.staying(m.pod.shard).any(|member| v.replacement_reason(member).is_some()),
    }
}

/// Returns the first shard with a failed Pod. A spec change is confined to that shard until a new Pod
/// is in service.
pub(crate) fn first_failing_shard(v: &ClusterView<'_>) -> Option<Shard> {
    v.all_members().find(|m| !m.pod.terminating && failures_in_a_row(v, m) > 0).map(|m| m.pod.shard)
}

/// Whether the next Pod should try another worker: this one was `OOMKilled` or evicted, or is not the first in a row
/// to fail.
pub(crate) fn may_fare_better_elsewhere(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let has_exited = matches!(m.pod.phase, Phase::Finished { .. });
    let was_killed =
        m.pod.problem.as_ref().is_some_and(|t| matches!(t.reason.as_str(), "OOMKilled" | "Evicted"));
    (has_exited && was_killed) || failures_in_a_row(v, m) > 1
}
