//! Finds the Pods that differ from the spec only in resources, and tracks their in-place resizes.

use std::collections::BTreeMap;

use super::amounts::{RESIZABLE, resize_obstacle};
use crate::model::memory_loan::Loan;
use crate::model::rollout::{PodResources, Resize, Resources};
use crate::model::{Moment, Phase, Pod, PodUid, Snapshot, SpecSource};
use crate::resources::pod_revision;

/// How long a kubelet may take to apply a resize before the Pod is replaced instead, in seconds. A resize can stay
/// `Deferred` forever if Kubernetes cannot preempt other Pods to make room.
pub const DEADLINE_SECONDS: i64 = 30;

/// Returns the resize state of each running Pod that can be brought up to date in place.
pub(super) fn resizes(s: &Snapshot) -> BTreeMap<PodUid, Resize> {
    let desired = Resources::from(&s.desired.template.resources);
    let mut resizes = BTreeMap::new();
    // Cache the results of `resources_before_resize`, because hashing is slow and most Pods have the same inputs.
    let mut earlier_resources = BTreeMap::new();
    for pod in s.kubernetes.pods.values().filter(|pod| pod.phase == Phase::Running) {
        let revision = s.revision_of(pod.shard);
        // Skip up-to-date Pods, unless they have an unfinished resize (`attempt`). In that case, the spec was
        // reverted during the resize, and the operator has to withdraw its request.
        if pod.revision == *revision && pod.resources.attempt.is_none() {
            continue;
        }
        let key = (&pod.revision, revision, &pod.resources.recorded, &pod.resources.requested);
        if let Some(from) = earlier_resources.entry(key).or_insert_with(|| resources_before_resize(s, pod)) {
            let state = resize_state(&pod.resources, from, &desired, s.now);
            resizes.insert(pod.uid.clone(), shrink_obstacle(s, pod, &state).map_or(state, Resize::Failed));
        }
    }
    if s.desired.source == SpecSource::PreviousTemplate {
        // A repair leaves the other Pods alone, unless it needs the room that they have taken.
        let lacks_room =
            s.history.template_fallback.was_rejected || s.kubernetes.pods.values().any(Pod::is_unschedulable);
        resizes.retain(|_, resize| lacks_room && matches!(resize, Resize::Undo(_)));
    }
    let has_revision = |pod: &Pod| pod.revision == *s.revision_of(pod.shard);
    if !resizes.is_empty()
        && !s.are_all_members(|pod| has_revision(pod) || resizes.get(&pod.uid) == Some(&Resize::Applied))
    {
        for pod in s.kubernetes.pods.values().filter(|pod| !has_revision(pod)) {
            if let Some(resize @ Resize::Applied) = resizes.get_mut(&pod.uid) {
                *resize = Resize::AwaitsOthers;
            }
        }
    }
    resizes
}

/// Returns why the Pod cannot give back the memory that it has borrowed or grown by.
fn shrink_obstacle(s: &Snapshot, pod: &Pod, state: &Resize) -> Option<String> {
    let resources = &pod.resources;
    let why = match (state, resources.loan.filter(|_| resources.has_outstanding_loan())) {
        (Resize::Undo(_), _) if !s.worker_of(pod).is_some_and(|worker| worker.can_shrink_pods) => {
            "lowering a memory limit requires Kubernetes 1.34 or newer"
        }
        (Resize::Undo(loan), _) if !s.fits_shard(pod.shard, loan.own.limit) => {
            "its data has outgrown the memory limit in the spec"
        }
        (_, Some(_)) if s.fits_own_limit(pod) == Some(false) => {
            "it cannot return the memory that it has borrowed"
        }
        // A Pod cannot borrow during a resize, so this loan undoes one.
        (_, Some(loan)) if resources.attempt.is_some() && loan.age_ms(s.now) >= DEADLINE_SECONDS * 1000 => {
            return Some(format!("it has not shrunk within {DEADLINE_SECONDS} s"));
        }
        _ => return None,
    };
    Some(why.to_owned())
}

/// Returns the `spec.resources` that the Pod's revision was computed from, if the spec has changed in nothing
/// else and the Pod can be resized in place.
fn resources_before_resize(s: &Snapshot, pod: &Pod) -> Option<Resources> {
    let candidates = match &pod.resources.recorded {
        Some(recorded) => vec![recorded.clone()],
        None => possible_spec_resources(&pod.resources.requested_without_loan()),
    };
    let mut earlier_spec = s.spec_of(pod.shard);
    for from in candidates {
        earlier_spec.template.resources = (&from).into();
        if pod_revision(&earlier_spec) == pod.revision {
            return resize_obstacle(&from, &s.desired).is_none().then_some(from);
        }
    }
    None
}

/// Returns every `spec.resources` that could have produced the Pod's `requested` resources. Kubernetes or a
/// `LimitRange` may have added any CPU, memory or ephemeral storage value, so each is tried both present and absent.
fn possible_spec_resources(requested: &Resources) -> Vec<Resources> {
    let mut candidates = vec![requested.clone()];
    for name in RESIZABLE.into_iter().chain(["ephemeral-storage"]) {
        for mut candidate in candidates.clone() {
            if candidate.requests.remove(name).is_some() {
                candidates.push(candidate);
            }
        }
        for mut candidate in candidates.clone() {
            if candidate.limits.remove(name).is_some() {
                candidates.push(candidate);
            }
        }
    }
    candidates
}

/// Whether an unfinished resize has given the Pod a request or limit that is not desired. Its memory may have been
/// returned since.
fn has_added_value(pod: &PodResources, desired: &Resources) -> bool {
    let Some(attempt) = &pod.attempt else { return false };
    let to = pod.requested.memory().map_or_else(|| attempt.to.clone(), |size| attempt.to.with_memory(size));
    attempt.to.is_value_removed_by(desired) && pod.requested.satisfies(&to)
}

/// Returns the state of a resize to the desired resources. `from` is the `spec.resources` that the Pod's
/// revision was computed from.
pub fn resize_state(pod: &PodResources, from: &Resources, desired: &Resources, now: Moment) -> Resize {
    if pod.loan.is_some() {
        return Resize::AwaitsLoan;
    }
    // `applied` is what the container status reports. It is `None` if the kubelet cannot resize Pods.
    let applied = pod.applied.as_ref().unwrap_or(&pod.requested);
    let must_be_replaced = has_added_value(pod, desired);
    // Even a Pod that must be replaced returns its memory first, because its replacement may need the room.
    let reserved = if must_be_replaced { &pod.requested } else { applied };
    if pod.attempt.is_some()
        && reserved.is_memory_lowered_by(desired)
        && let Some(loan) = Loan::of_excess(&pod.requested, desired, now)
    {
        return Resize::Undo(loan);
    }
    if must_be_replaced {
        return Resize::Failed("Kubernetes cannot remove a request or limit".to_owned());
    }
    if pod.requested.satisfies(desired) && applied.satisfies(desired) && pod.condition.is_none() {
        return Resize::Applied;
    }
    if pod.attempt.is_none() && applied.is_memory_lowered_by(desired) {
        return Resize::Failed("it already has more memory than the spec asks for".to_owned());
    }
    if pod.applied.is_none() {
        return Resize::Failed("resizing requires Kubernetes 1.33 or newer".to_owned());
    }
    let Some(attempt) = pod.attempt.as_ref().filter(|attempt| attempt.to == *desired) else {
        return Resize::Due(from.clone());
    };
    if let Some(rejection) = &attempt.rejection {
        return Resize::Failed(rejection.clone());
    }
    // The attempt was accepted if the Pod spec has its values, even if the kubelet has not applied them yet.
    if !pod.requested.satisfies(desired) {
        return Resize::Due(from.clone());
    }
    let message = pod.condition.as_ref().map_or_default(|condition| condition.message.as_str());
    let detail = if message.is_empty() { String::new() } else { format!(": {message}") };
    if pod.condition.as_ref().is_some_and(|condition| condition.is_infeasible) {
        Resize::Failed(format!("the kubelet reports the resize as Infeasible{detail}"))
    } else if now.since(attempt.since) >= DEADLINE_SECONDS * 1000 {
        Resize::Failed(format!("the kubelet has not applied the resize within {DEADLINE_SECONDS} s{detail}"))
    } else {
        Resize::Requested
    }
}
