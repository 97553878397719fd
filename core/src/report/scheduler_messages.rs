//! Adds the relevant spec fields to Kubernetes scheduling and admission errors. Does no I/O.

use k8s_openapi::api::core::v1::ResourceRequirements;

use crate::model::{Scheduling, SpreadMode};

/// Appends the relevant spec fields to a Kubernetes error message.
pub(super) fn with_related_fields(text: &str, scheduling: &Scheduling) -> String {
    let fields = related_fields(text, scheduling);
    if fields.is_empty() { text.to_owned() } else { format!("{text} (see {})", fields.join(" and ")) }
}

/// Returns the next step if the scheduler lacks a resource whose request the spec sets only through a limit.
pub(super) fn advice_for_size(text: &str, resources: &ResourceRequirements) -> Option<String> {
    let is_requested = |name: &String| resources.requests.as_ref().is_some_and(|all| all.contains_key(name));
    let mut limits = resources.limits.iter().flatten().map(|(name, _)| name);
    let name = limits.find(|name| text.contains(&format!("Insufficient {name}")) && !is_requested(name))?;
    Some(format!(
        "lower spec.resources.limits.{name}, which is also the request, or add a worker with room for it"
    ))
}

/// Returns the spec fields relevant to a message. The matched phrases come from the scheduler plugins
/// (`pkg/scheduler/framework/plugins` in Kubernetes 1.29 to 1.35) and the Priority admission plugin.
fn related_fields(text: &str, scheduling: &Scheduling) -> Vec<&'static str> {
    let Scheduling { node_selector, affinity, topology_spread_constraints, node, zone, pinned, .. } =
        scheduling;
    let affinity = affinity.as_ref();
    let required = |mode: SpreadMode| mode == SpreadMode::Required;
    let contains = |part: &str| text.contains(part);
    let mentions_selector = contains("node affinity") || contains("node selector");
    let mentions_spread = contains("topology spread constraints");
    let mentions_anti_affinity = contains("anti-affinity");
    let candidates = [
        (mentions_selector && !node_selector.is_empty(), "spec.scheduling.nodeSelector"),
        (mentions_selector && !pinned.is_empty(), "spec.scheduling.zone.pinning"),
        (
            mentions_selector && affinity.is_some_and(|a| a.node_affinity.is_some()),
            "spec.scheduling.affinity.nodeAffinity",
        ),
        (contains("untolerated taint"), "spec.scheduling.tolerations"),
        (
            mentions_spread && !topology_spread_constraints.is_empty(),
            "spec.scheduling.topologySpreadConstraints",
        ),
        (mentions_spread && (required(zone.shard) || required(zone.pods)), "spec.scheduling.zone.spread"),
        (
            mentions_spread && required(node.pods) || mentions_anti_affinity && required(node.shard),
            "spec.scheduling.node.spread",
        ),
        (
            contains("pod affinity rules") && affinity.is_some_and(|a| a.pod_affinity.is_some()),
            "spec.scheduling.affinity.podAffinity",
        ),
        (
            mentions_anti_affinity && affinity.is_some_and(|a| a.pod_anti_affinity.is_some()),
            "spec.scheduling.affinity.podAntiAffinity",
        ),
        (contains("Insufficient "), "spec.resources"),
        (contains("no PriorityClass"), "spec.scheduling.priorityClassName"),
    ];
    candidates.into_iter().filter(|(applies, _)| *applies).map(|(_, field)| field).collect()
}

/// Returns the first sentence of the scheduler's message about a backup, journal or restore Pod, followed by the
/// fix. The remaining sentences are only about preemption.
pub fn explain_unscheduled_transfer(message: &str) -> String {
    let first_sentence = message.split(". ").next().unwrap_or_default().trim_end_matches('.');
    let mentions = |text: &str| first_sentence.to_lowercase().contains(text);
    let advice = if mentions("persistentvolumeclaim") {
        "run kubectl describe pvc to see why the claim has no volume"
    } else if mentions("persistentvolume's node affinity") || mentions("volume node affinity") {
        "the volume is only available on workers that this Pod cannot use, so allow one of them in \
         spec.scheduling, which also applies to this Pod, or specify another claim"
    } else if mentions("insufficient") {
        "lower resources.requests in spec.backup or spec.restore, or add a worker"
    } else {
        "add a worker, or relax spec.scheduling, which also applies to this Pod"
    };
    format!("{first_sentence}; {advice}")
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{Affinity, NodeAffinity, TopologySpreadConstraint};

    use super::*;
    use crate::model::{Spread, Zone};

    #[test]
    fn scheduler_errors_name_relevant_fields() {
        let selector =
            Scheduling { node_selector: [("disk".into(), "ssd".into())].into(), ..Scheduling::default() };
        let pinned = Scheduling { pinned: vec![Zone::new("a")], ..Scheduling::default() };
        let affinity = Some(Affinity { node_affinity: Some(NodeAffinity::default()), ..Affinity::default() });
        let affinity = Scheduling { affinity, ..Scheduling::default() };
        let constraints = vec![TopologySpreadConstraint::default()];
        let spread = Scheduling { topology_spread_constraints: constraints, ..Scheduling::default() };
        let strict = Spread { shard: SpreadMode::Required, ..Spread::default() };
        let required_spread = Scheduling { node: strict, ..Scheduling::default() };
        let plain = Scheduling::default();
        let unmatched = "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector.";
        let uneven = "0/3 nodes are available: 3 node(s) didn't match pod topology spread constraints.";
        let anti_affinity_error = "0/3 nodes are available: 3 node(s) didn't match pod anti-affinity rules.";
        let tainted = "0/1 nodes are available: 1 node(s) had untolerated taint(s).";
        for (text, scheduling, field) in [
            (unmatched, &selector, "scheduling.nodeSelector"),
            (unmatched, &pinned, "scheduling.zone.pinning"),
            (unmatched, &affinity, "scheduling.affinity.nodeAffinity"),
            (uneven, &spread, "scheduling.topologySpreadConstraints"),
            (anti_affinity_error, &required_spread, "scheduling.node.spread"),
            (tainted, &plain, "scheduling.tolerations"),
            ("0/3 nodes are available: 3 Insufficient memory.", &plain, "resources"),
            ("is forbidden: no PriorityClass with name x was found", &plain, "scheduling.priorityClassName"),
        ] {
            assert_eq!(with_related_fields(text, scheduling), format!("{text} (see spec.{field})"));
        }
        assert_eq!(
            with_related_fields(unmatched, &plain),
            unmatched,
            "fields that the spec does not set should not be named"
        );
        assert_eq!(with_related_fields("image not found", &selector), "image not found");
    }
}
