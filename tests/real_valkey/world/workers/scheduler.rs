//! Simulates the scheduler. Among the workers that meet a Pod's required constraints, it picks one that the
//! Pod's node affinity prefers, and breaks ties by the fewest Pods.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, Pod, PodAffinityTerm, TopologySpreadConstraint};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt;

/// The scheduler's view of a worker that accepts Pods.
pub(crate) struct Candidate {
    pub name: String,
    pub zone: Option<String>,
    /// The number of Pods that the worker can hold.
    pub capacity: usize,
}

impl Candidate {
    fn label(&self, key: &str) -> Option<&str> {
        match key {
            "kubernetes.io/hostname" => Some(&self.name),
            "kubernetes.io/os" => Some("linux"),
            "topology.kubernetes.io/zone" => self.zone.as_deref(),
            _ => None,
        }
    }

    fn fulfils(&self, requirement: &NodeSelectorRequirement) -> bool {
        let is_listed =
            self.label(&requirement.key).is_some_and(|v| requirement.values.iter().flatten().any(|w| w == v));
        match requirement.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            other => panic!("the test scheduler does not support {other}"),
        }
    }
}

fn bound_worker(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

fn is_terminated(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
    matches!(phase, Some("Failed" | "Succeeded"))
}

/// Returns a worker that can run the Pod, if any. `schedulable` lists the schedulable workers, and `pods` the
/// existing Pods.
pub(crate) fn choose_worker<'a>(
    pod: &Pod,
    schedulable: &'a [Candidate],
    pods: &[Pod],
) -> Option<&'a Candidate> {
    let pod_count =
        |candidate: &Candidate| pods.iter().filter(|p| bound_worker(p) == Some(&candidate.name)).count();
    let preferred = preferred_workers(pod);
    let feasible = schedulable.iter().filter(|candidate| {
        pod_count(candidate) < candidate.capacity && is_feasible(pod, candidate, schedulable, pods)
    });
    feasible.min_by_key(|candidate| (!preferred.contains(&candidate.name), pod_count(candidate)))
}

/// Returns the workers that the affinity prefers.
fn preferred_workers(pod: &Pod) -> BTreeSet<String> {
    let affinity = pod.spec.as_ref().and_then(|s| s.affinity.as_ref()?.node_affinity.as_ref());
    let terms =
        affinity.and_then(|a| a.preferred_during_scheduling_ignored_during_execution.as_ref()).into_iter();
    let requirements = terms.flatten().flat_map(|t| t.preference.match_expressions.iter().flatten());
    requirements.flat_map(|w| w.values.iter().flatten().cloned()).collect()
}

fn is_feasible(pod: &Pod, candidate: &Candidate, schedulable: &[Candidate], pods: &[Pod]) -> bool {
    let spec = pod.spec.as_ref().unwrap();
    let matches_selector =
        spec.node_selector.iter().flatten().all(|(key, value)| candidate.label(key) == Some(value.as_str()));
    let affinity = spec.affinity.as_ref().and_then(|a| a.node_affinity.as_ref());
    let required = affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref());
    let matches_affinity = required.is_none_or(|r| {
        r.node_selector_terms.iter().any(|term| {
            term.match_expressions.iter().flatten().all(|requirement| candidate.fulfils(requirement))
        })
    });
    let colocated = || pods.iter().filter(|p| bound_worker(p) == Some(&candidate.name) && !is_terminated(p));
    // Anti-affinity applies in both directions.
    let repels =
        |a: &Pod, b: &Pod| anti_affinity_terms(a).any(|term| matches(term.label_selector.as_ref(), b));
    matches_selector
        && matches_affinity
        && !colocated().any(|other| repels(pod, other) || repels(other, pod))
        && spec
            .topology_spread_constraints
            .iter()
            .flatten()
            .all(|c| satisfies_spread(c, pod, candidate, schedulable, pods))
}

fn anti_affinity_terms(pod: &Pod) -> impl Iterator<Item = &PodAffinityTerm> {
    let affinity = pod.spec.as_ref().and_then(|s| s.affinity.as_ref()?.pod_anti_affinity.as_ref());
    affinity
        .and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref())
        .into_iter()
        .flatten()
}

fn matches(selector: Option<&LabelSelector>, pod: &Pod) -> bool {
    let required_labels = selector.and_then(|s| s.match_labels.as_ref());
    required_labels.is_some_and(|w| w.iter().all(|(key, value)| pod.labels().get(key) == Some(value)))
}

/// Evaluates a `DoNotSchedule` constraint with `nodeTaintsPolicy: Honor`. It ignores terminating Pods,
/// and topology domains with no schedulable worker.
fn satisfies_spread(
    constraint: &TopologySpreadConstraint,
    pod: &Pod,
    candidate: &Candidate,
    schedulable: &[Candidate],
    pods: &[Pod],
) -> bool {
    let key = constraint.topology_key.as_str();
    let Some(own_domain) = candidate.label(key) else { return false };
    let mut counts: BTreeMap<&str, i32> =
        schedulable.iter().filter_map(|p| Some((p.label(key)?, 0))).collect();
    let selector = constraint.label_selector.as_ref();
    let counted =
        |p: &&Pod| matches(selector, p) && p.metadata.deletion_timestamp.is_none() && !is_terminated(p);
    for other in pods.iter().filter(counted) {
        let domain =
            schedulable.iter().find(|p| bound_worker(other) == Some(&p.name)).and_then(|p| p.label(key));
        if let Some(count) = domain.and_then(|domain| counts.get_mut(domain)) {
            *count += 1;
        }
    }
    let min_count = counts.values().min().copied().unwrap_or(0);
    counts[own_domain] + i32::from(matches(selector, pod)) - min_count <= constraint.max_skew
}
