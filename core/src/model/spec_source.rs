//! Which spec the operator is following, and when repairs fall back to the previous Pod template.

use super::{Moment, Phase, Pod, Snapshot};

/// Milliseconds for which a Pod may be stuck before its template counts as failing.
const STUCK_MS: i64 = 10_000;
/// Milliseconds after which the new template is tried again if the previous one gives no running Pod either.
const RETRY_MS: i64 = 120_000;

/// Where a [`Desired`](super::Desired) comes from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum SpecSource {
    /// The spec.
    #[default]
    Current,
    /// The spec, whose Pod template has not produced a serving Pod yet.
    UntriedTemplate,
    /// The spec with the last Pod template that worked, for the duration of a repair.
    PreviousTemplate,
    /// The last spec that worked. The text says why the current one is invalid.
    LastWorking(String),
    /// The valid part of an invalid spec, which is only good for failovers. The text says what is wrong.
    Partial(String),
}

impl SpecSource {
    /// Returns why the current spec is invalid, if it is.
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::LastWorking(why) | Self::Partial(why) => Some(why),
            Self::Current | Self::UntriedTemplate | Self::PreviousTemplate => None,
        }
    }
}

/// Whether repairs use the previous Pod template. The new one is tried first, because it may be the cure, such
/// as more memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TemplateFallback {
    /// Whether the API server rejected the last new Pod.
    pub(super) was_rejected: bool,
    generation: i64,
    since: Option<Moment>,
}

impl TemplateFallback {
    /// Whether the previous template is needed with this generation of the spec.
    pub fn is_needed(&self, generation: i64) -> bool {
        self.since.is_some() && self.generation == generation
    }

    /// Starts or ends the fallback after an observation.
    pub fn record(&mut self, s: &Snapshot) {
        let fresh = Self { generation: s.desired.generation, ..Self::default() };
        let mut pods = s.kubernetes.pods.values();
        if self.generation != s.desired.generation {
            *self = fresh;
        } else if let Some(since) = self.since {
            let is_joining = pods.any(|pod| pod.phase == Phase::Running && pod.gate != Some(true));
            if !needs_new_pod(s) || (s.now.since(since) >= RETRY_MS && !is_joining) {
                *self = fresh;
            }
        } else if s.desired.source == SpecSource::UntriedTemplate && !s.is_revision_in_service() {
            let is_failing = self.was_rejected || pods.any(|pod| has_failed_to_start(s, pod));
            if is_failing && needs_new_pod(s) {
                self.since = Some(s.now);
            }
        }
    }
}

fn has_failed_to_start(s: &Snapshot, pod: &Pod) -> bool {
    let is_stuck = match pod.phase {
        Phase::Pending => pod.problem.is_some() && s.now.since(pod.created) >= STUCK_MS,
        Phase::Running => false,
        Phase::Finished { .. } => true,
    };
    is_stuck && pod.revision == s.revision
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
