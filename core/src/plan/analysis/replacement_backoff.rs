//! Backoff for failing new Pods: how many have failed in a row in a shard, how long the next one waits, and
//! which Pod is kept for diagnosis.
//!
//! Some Pods exit right after starting or before entering service, or are killed after a few minutes. The
//! next Pod has the same spec, settings and data, and will fail the same way. Each Pod therefore waits longer
//! than the previous one, whether it restores a missing copy or replaces a serving member. The
//! [`crate::resources::labels::FAILURES`] annotation carries the count from Pod to Pod.
//!
//! The most recently failed Pod is kept until the next one exists or, after repeated failures, is in service.
//! It holds its node's last log messages, and the delay is measured from its exit.

use crate::model::backoff::doubled_delay;
use crate::model::{Phase, Shard};
use crate::plan::analysis::members;
use crate::plan::analysis::modules::missing_module_problem;
use crate::view::{ClusterView, Member};

/// A node that was in service counts as failed if it exits within this many milliseconds of its start.
const QUICK_EXIT_MS: i64 = 10_000;

/// Like [`QUICK_EXIT_MS`], for a node that was killed or never entered service. The cause is then its data
/// or load, and the next Pod inherits both.
const EARLY_EXIT_MS: i64 = 600_000;

/// The delay after the second consecutive failure, in milliseconds. It doubles with each further
/// failure. There is no delay after the first failure.
const INITIAL_BACKOFF_MS: i64 = 1_000;

/// Replaces [`INITIAL_BACKOFF_MS`] if no copy is missing or each attempt costs the primary a full sync, in
/// milliseconds. It matches the kubelet's initial backoff.
const SLOW_INITIAL_BACKOFF_MS: i64 = 10_000;

/// The maximum delay, in milliseconds. It matches the kubelet's maximum container backoff.
const MAX_BACKOFF_MS: i64 = 300_000;

/// Returns a message fragment that describes how the Pod failed.
pub(crate) fn failure_description(m: &Member<'_>) -> &'static str {
    match m.pod.phase {
        _ if m.pod.killed => "was killed shortly after starting",
        Phase::Finished { ran_ms: ..QUICK_EXIT_MS, .. } => "exited immediately after starting",
        _ => "exited before it was in service",
    }
}

/// Returns the number of consecutive failures including this Pod's, or 0 if it did not fail. Pods from
/// an earlier revision are ignored, since they say nothing about the current spec.
pub(crate) fn failures_in_a_row(v: &ClusterView<'_>, m: &Member<'_>) -> u16 {
    let Phase::Finished { ran_ms, .. } = m.pod.phase else { return 0 };
    let min_runtime_ms = if m.is_in_service() && !m.pod.killed { QUICK_EXIT_MS } else { EARLY_EXIT_MS };
    let failed = m.pod.revision == *v.snapshot.revision_of(m.pod.shard) && ran_ms < min_runtime_ms;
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

/// Returns the shard's newest up-to-date member that is no older than this exited Pod.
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

/// Whether the Pod is kept for diagnosis: it is the shard's most recent failure and has no replacement
/// yet. After repeated failures or a missing module, it is kept until the replacement is in service.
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

/// Whether the Pod was `OOMKilled` or evicted. Another worker may have more memory.
pub(crate) fn was_oom_killed_or_evicted(m: &Member<'_>) -> bool {
    let has_exited = matches!(m.pod.phase, Phase::Finished { .. });
    has_exited && m.pod.problem.as_ref().is_some_and(|t| matches!(t.reason.as_str(), "OOMKilled" | "Evicted"))
}
