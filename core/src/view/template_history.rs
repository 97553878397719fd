//! Decides when missing members are created from the previous Pod template, because Pods with the new
//! template fail to start.

use crate::model::spec_source::TemplateFallback;
use crate::model::{Phase, Pod, Snapshot, SpecSource};

/// How long a Pod may be stuck before its template counts as failing, in milliseconds.
const STUCK_AFTER_MS: i64 = 10_000;
/// How long until the new template is retried if the previous template does not produce a running Pod
/// either, in milliseconds.
const RETRY_AFTER_MS: i64 = 120_000;

/// Starts or ends the fallback after an observation.
pub(super) fn record(fallback: &mut TemplateFallback, s: &Snapshot) {
    let fresh = TemplateFallback { generation: s.desired.generation, ..TemplateFallback::default() };
    let mut pods = s.kubernetes.pods.values();
    if fallback.generation != s.desired.generation {
        *fallback = fresh;
    } else if let Some(since) = fallback.since {
        let is_joining = pods.any(|pod| pod.phase == Phase::Running && pod.gate != Some(true));
        if !needs_new_pod(s) || (s.now.since(since) >= RETRY_AFTER_MS && !is_joining) {
            *fallback = fresh;
        }
    } else if s.desired.source == SpecSource::UntriedTemplate && !s.is_revision_in_service() {
        let is_failing = fallback.was_rejected || pods.any(|pod| has_failed_to_start(s, pod));
        if is_failing && needs_new_pod(s) {
            fallback.since = Some(s.now);
        }
    }
}

/// Whether a Pod with the new template has exited, or is stuck in `Pending`.
fn has_failed_to_start(s: &Snapshot, pod: &Pod) -> bool {
    let is_stuck = match pod.phase {
        Phase::Pending => pod.problem.is_some() && s.now.since(pod.created) >= STUCK_AFTER_MS,
        Phase::Running => false,
        Phase::Finished { .. } => true,
    };
    is_stuck && pod.revision == *s.revision_of(pod.shard)
}

/// Whether a shard with data is short of a copy, or is about to lose one to a drain or a deletion.
fn needs_new_pod(s: &Snapshot) -> bool {
    let is_serving = |pod: &&Pod| {
        pod.gate == Some(true) && s.valkey.nodes.get(&pod.uid).is_some_and(|node| node.reported().is_some())
    };
    let is_leaving = |pod: &&Pod| {
        pod.terminating || pod.disrupted || s.worker_of(pod).is_some_and(|worker| worker.draining)
    };
    let serving: Vec<&Pod> = s.kubernetes.pods.values().filter(is_serving).collect();
    let mut shards = s.recorded.shards_with_slots.iter().filter(|shard| s.desired.wants(**shard));
    serving.iter().any(is_leaving)
        || shards.any(|shard| serving.iter().filter(|pod| pod.shard == *shard).count() < s.desired.copies())
}
