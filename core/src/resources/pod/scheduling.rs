//! Builds a Pod's scheduling constraints from the spec, the spread rules and the planner's chosen
//! worker.
//!
//! Pods are never pinned to a worker with required node affinity. Karpenter does not provision workers
//! for such Pods (`IsRestrictedLabel` in kubernetes-sigs/karpenter), GKE Autopilot rejects them
//! (`autogke-node-affinity-selector-limitation`), and the Cluster Autoscaler cannot remove their
//! workers. Pod anti-affinity keeps copies apart instead.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm,
    PodAntiAffinity, PreferredSchedulingTerm, TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use super::plan::PodPlan;
use crate::model::{Desired, Scheduling, SpreadMode};
use crate::resources::labels::{ANTI_AFFINITY, CLUSTER_UID, DEPARTED, shard_selector};

/// A worker's hostname label.
pub const HOSTNAME: &str = "kubernetes.io/hostname";
/// A worker's zone label.
pub const ZONE: &str = "topology.kubernetes.io/zone";
/// A worker's operating system label, set by the kubelet
/// (<https://kubernetes.io/docs/reference/labels-annotations-taints/#kubernetes-io-os>).
pub const OS: &str = "kubernetes.io/os";
/// The [`OS`] value that member images require.
pub const LINUX: &str = "linux";
/// Affinity weight for the planner's chosen worker. It competes only with the spec's preferred node affinity: the
/// scheduler scales the scores of node affinity and of Pod affinity to the same range, whatever their weights.
const CHOSEN_WORKER_WEIGHT: i32 = 100;
/// Anti-affinity weight for keeping a shard's copies on separate workers, in case the Pod does not fit
/// on the chosen worker.
const WORKER_SPREAD_WEIGHT: i32 = 50;
/// Anti-affinity weight for keeping a shard's copies in separate zones.
const ZONE_SPREAD_WEIGHT: i32 = 25;
/// Replaces [`ZONE_SPREAD_WEIGHT`] for a Pod with no preferred worker, for which Karpenter may provision one. When
/// Karpenter cannot satisfy all preferences, it drops the one with the highest weight first
/// (`removePreferredPodAntiAffinityTerm`). This weight makes it drop the zone term first, so that copies still get
/// separate workers when there are too few zones.
const KARPENTER_ZONE_WEIGHT: i32 = WORKER_SPREAD_WEIGHT + 1;

/// Returns the Pod's node selector.
pub(crate) fn node_selector(desired: &Desired, plan: &PodPlan) -> BTreeMap<String, String> {
    let mut selector = BTreeMap::from([(OS.to_owned(), LINUX.to_owned())]);
    selector.extend(desired.template.scheduling.node_selector.clone());
    selector.extend(plan.constraints.zone.as_ref().map(|z| (ZONE.to_owned(), z.to_string())));
    selector
}

/// Returns the spec's affinity with the operator's terms added.
pub(crate) fn pod_affinity(desired: &Desired, plan: &PodPlan) -> Affinity {
    let scheduling = &desired.template.scheduling;
    let mut affinity = scheduling.affinity.clone().unwrap_or_default();
    add_anti_affinity(desired, plan, affinity.pod_anti_affinity.get_or_insert_with(PodAntiAffinity::default));
    offset_departed_pods(desired, plan, &mut affinity);
    if affinity.pod_anti_affinity == Some(PodAntiAffinity::default()) {
        affinity.pod_anti_affinity = None;
    }
    if let Some(hostname) = &plan.worker_hostname {
        let node_affinity = affinity.node_affinity.get_or_insert_with(NodeAffinity::default);
        let preferred =
            node_affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
        preferred.push(PreferredSchedulingTerm {
            weight: CHOSEN_WORKER_WEIGHT,
            preference: NodeSelectorTerm {
                match_expressions: Some(vec![node_requirement(HOSTNAME, "In", vec![hostname.clone()])]),
                match_fields: None,
            },
        });
    }
    if !plan.constraints.excluded_zones.is_empty() {
        let zones = plan.constraints.excluded_zones.iter().map(ToString::to_string).collect();
        let node_affinity = affinity.node_affinity.get_or_insert_with(NodeAffinity::default);
        add_required_term(node_affinity, &node_requirement(ZONE, "NotIn", zones));
    }
    affinity
}

pub(super) fn node_requirement(key: &str, operator: &str, values: Vec<String>) -> NodeSelectorRequirement {
    NodeSelectorRequirement { key: key.to_owned(), operator: operator.to_owned(), values: Some(values) }
}

/// Returns a term that selects the Pods with these labels, within the topology that `key` names.
pub(super) fn affinity_term(key: &str, labels: BTreeMap<String, String>) -> PodAffinityTerm {
    PodAffinityTerm {
        topology_key: key.to_owned(),
        label_selector: Some(LabelSelector { match_labels: Some(labels), match_expressions: None }),
        ..PodAffinityTerm::default()
    }
}

/// Adds the requirement to every term: terms are alternatives, and all expressions within a term
/// must match.
fn add_required_term(node_affinity: &mut NodeAffinity, requirement: &NodeSelectorRequirement) {
    let required = node_affinity
        .required_during_scheduling_ignored_during_execution
        .get_or_insert_with(|| NodeSelector { node_selector_terms: Vec::new() });
    if required.node_selector_terms.is_empty() {
        required.node_selector_terms.push(NodeSelectorTerm::default());
    }
    for term in &mut required.node_selector_terms {
        term.match_expressions.get_or_insert_default().push(requirement.clone());
    }
}

/// Returns the weight and topology key of each preferred term that keeps the copies of a shard apart.
fn preferred_spread(desired: &Desired, plan: &PodPlan) -> impl Iterator<Item = (i32, &'static str)> {
    let scheduling = &desired.template.scheduling;
    let zone_weight = if plan.worker_hostname.is_some() { ZONE_SPREAD_WEIGHT } else { KARPENTER_ZONE_WEIGHT };
    let prefers_workers = scheduling.node.shard == SpreadMode::Preferred;
    let prefers_zones = scheduling.zone.shard == SpreadMode::Preferred && scheduling.pinned.is_empty();
    let workers = prefers_workers.then_some((WORKER_SPREAD_WEIGHT, HOSTNAME));
    workers.into_iter().chain(prefers_zones.then_some((zone_weight, ZONE)))
}

/// Cancels the preferred anti-affinity between this Pod and the departed Pods on its chosen worker, which would
/// otherwise score no higher than any worker without a Pod of the shard. Excluding them from this Pod's terms is not
/// enough, because the scheduler also applies theirs. For the same reason, the weights are doubled.
fn offset_departed_pods(desired: &Desired, plan: &PodPlan, affinity: &mut Affinity) {
    if plan.constraints.departed.is_empty() || plan.worker_hostname.is_none() {
        return;
    }
    let mut labels = shard_selector(&desired.key, plan.shard);
    labels.insert(DEPARTED.to_owned(), "true".to_owned());
    for (weight, key) in preferred_spread(desired, plan) {
        let pod_affinity = affinity.pod_affinity.get_or_insert_default();
        pod_affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default().push(
            WeightedPodAffinityTerm {
                weight: 2 * weight,
                pod_affinity_term: affinity_term(key, labels.clone()),
            },
        );
    }
}

/// Adds the terms that keep the copies of a shard apart.
fn add_anti_affinity(desired: &Desired, plan: &PodPlan, anti_affinity: &mut PodAntiAffinity) {
    for (weight, key) in preferred_spread(desired, plan) {
        let terms =
            anti_affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
        terms.push(WeightedPodAffinityTerm {
            weight,
            pod_affinity_term: affinity_term(key, shard_selector(&desired.key, plan.shard)),
        });
    }
    if desired.template.scheduling.node.shard == SpreadMode::Required {
        let terms = anti_affinity.required_during_scheduling_ignored_during_execution.get_or_insert_default();
        terms.push(affinity_term(HOSTNAME, counted_copy_labels(desired, plan)));
    }
}

/// Returns the spec's topology spread constraints, followed by the operator's.
pub(crate) fn spread_constraints(desired: &Desired, plan: &PodPlan) -> Vec<TopologySpreadConstraint> {
    let Scheduling { node, zone, topology_spread_constraints, .. } = &desired.template.scheduling;
    let all_pods = || BTreeMap::from([(CLUSTER_UID.to_owned(), desired.key.uid.clone())]);
    let mut constraints = topology_spread_constraints.clone();
    let mut spread_evenly = |mode: SpreadMode, key: &str, labels: BTreeMap<String, String>| {
        if mode == SpreadMode::Required {
            constraints.push(TopologySpreadConstraint {
                max_skew: 1,
                topology_key: key.to_owned(),
                when_unsatisfiable: "DoNotSchedule".to_owned(),
                label_selector: Some(LabelSelector { match_labels: Some(labels), match_expressions: None }),
                // Do not count draining and failed workers when Pods are spread evenly.
                node_taints_policy: Some("Honor".to_owned()),
                ..TopologySpreadConstraint::default()
            });
        }
    };
    spread_evenly(zone.shard, ZONE, counted_copy_labels(desired, plan));
    spread_evenly(node.pods, HOSTNAME, all_pods());
    spread_evenly(zone.pods, ZONE, all_pods());
    constraints
}

/// Returns the labels that select the shard's Pods that count towards `Required` spreading. Departing members
/// do not count, and their replacements only count once they are scheduled.
fn counted_copy_labels(desired: &Desired, plan: &PodPlan) -> BTreeMap<String, String> {
    let mut labels = shard_selector(&desired.key, plan.shard);
    labels.insert(ANTI_AFFINITY.to_owned(), "true".to_owned());
    labels
}
