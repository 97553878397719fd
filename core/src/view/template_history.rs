//! Decides when missing members are created from an earlier Pod template, because Pods with the new
//! template are rejected or fail to start.

use crate::model::spec_source::TemplateFallback;
use crate::model::{Phase, Pod, Shard, Snapshot};

/// How long a Pod may be stuck before its template counts as failing, in milliseconds.
const STUCK_AFTER_MS: i64 = 10_000;
/// How long until the new template is retried if the oldest one does not produce a running Pod either, in
/// milliseconds.
const RETRY_AFTER_MS: i64 = 120_000;
/// Replaces [`RETRY_AFTER_MS`] if the oldest template has produced no Pod at all. It equals the longest backoff of a
/// rejected step.
const RETRY_WITHOUT_POD_MS: i64 = 30_000;

/// Starts, advances or ends the fallback after an observation.
pub(super) fn record(fallback: &mut TemplateFallback, s: &Snapshot) {
    let fresh = TemplateFallback { generation: s.desired.generation, ..TemplateFallback::default() };
    if fallback.generation != s.desired.generation {
        *fallback = fresh;
        return;
    }
    if s.desired.has_earlier_template && blocks_repair(s, fallback.was_rejected) {
        *fallback = TemplateFallback { depth: fallback.depth + 1, since: s.now, ..fresh };
    } else if fallback.depth > 0 && (!needs_new_pod(s) || is_retry_due(s, fallback)) {
        *fallback = fresh;
    }
}

fn is_retry_due(s: &Snapshot, fallback: &TemplateFallback) -> bool {
    let pods = || s.kubernetes.pods.values().filter(|pod| !pod.terminating);
    // Nothing tells how large a lost shard was, so its refill may be failing because the earlier template is too small.
    let failed_load = s.recorded.restore.as_ref().filter(|load| load.error.is_some());
    let is_stuck = |pod: &Pod| failed_load.is_some_and(|load| load.shards.contains(&pod.shard));
    let is_joining =
        pods().any(|pod| pod.phase == Phase::Running && pod.gate != Some(true) && !is_stuck(pod));
    let has_new_pod = pods().any(|pod| pod.gate.is_none() && s.has_current_template(pod));
    let delay_ms = if has_new_pod { RETRY_AFTER_MS } else { RETRY_WITHOUT_POD_MS };
    !is_joining && !pods().any(|pod| pod.is_starting(s.now)) && s.now.since(fallback.since) >= delay_ms
}

/// Whether a shard with data lacks a Pod because of the template in use.
fn blocks_repair(s: &Snapshot, was_rejected: bool) -> bool {
    let is_failing = was_rejected || s.kubernetes.pods.values().any(|pod| has_failed_to_start(s, pod));
    let may_serve = |pod: &Pod| match pod.phase {
        Phase::Pending => !has_failed_to_start(s, pod),
        Phase::Running => pod.gate.is_none() || responds(s, pod),
        Phase::Finished { .. } => false,
    };
    is_failing && lacks_copies(s, may_serve)
}

/// Whether a Pod with the template in use has exited before it was in service, or is stuck in `Pending`.
fn has_failed_to_start(s: &Snapshot, pod: &Pod) -> bool {
    let is_stuck = match pod.phase {
        Phase::Pending => pod.start_problem(s.now).is_some() && s.now.since(pod.created) >= STUCK_AFTER_MS,
        Phase::Running => false,
        Phase::Finished { .. } => pod.gate.is_none(),
    };
    is_stuck && s.has_current_template(pod)
}

/// Whether a shard with data is short of a copy, or is about to lose one to a drain or a deletion.
fn needs_new_pod(s: &Snapshot) -> bool {
    lacks_copies(s, |pod| pod.gate == Some(true) && responds(s, pod))
}

/// Whether a shard with data has too few Pods that are staying and for which `counts` holds.
fn lacks_copies(s: &Snapshot, counts: impl Fn(&Pod) -> bool) -> bool {
    let is_leaving = |pod: &Pod| {
        pod.terminating || pod.disrupted || s.worker_of(pod).is_some_and(|worker| worker.draining)
    };
    let staying = s.kubernetes.pods.values().filter(|pod| !is_leaving(pod) && counts(pod));
    let copies: Vec<Shard> = staying.map(|pod| pod.shard).collect();
    let mut shards = s.recorded.shards_with_slots.iter().filter(|shard| s.desired.wants(**shard));
    shards.any(|shard| copies.iter().filter(|copy| *copy == shard).count() < s.desired.copies())
}

fn responds(s: &Snapshot, pod: &Pod) -> bool {
    s.valkey.nodes.get(&pod.uid).is_some_and(|node| node.reported().is_some())
}
