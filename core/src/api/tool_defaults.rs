//! Default Pod labels and annotations for third-party tools. Values in the spec take precedence.

use crate::model::Metadata;
use crate::model::ambient_mesh::{DATAPLANE_MODE, MODE_NONE};

/// Default labels.
const LABELS: [(&str, &str); 3] = [
    // Opts out of Istio's ambient mode. All connections would arrive on port 15008, so a NetworkPolicy
    // could not tell cluster bus traffic from client traffic.
    (DATAPLANE_MODE, MODE_NONE),
    // Disables Istio sidecar injection. A non-native sidecar exits as soon as the Pod starts
    // terminating, while the node is still serving. The label takes precedence over the annotation of
    // the same name (`injectRequired` in istio/istio, `pkg/kube/inject/inject.go`).
    (ISTIO_INJECT, "false"),
    // Excludes the Pod from Velero backups. A restored Pod would have no owner and no data
    // (<https://velero.io/docs/main/resource-filtering/>).
    ("velero.io/exclude-from-backup", "true"),
];

/// Default annotations.
const ANNOTATIONS: [(&str, &str); 2] = [
    // Allows the Cluster Autoscaler to remove the worker. By default, it assumes that a custom
    // controller's Pods are not recreated (`rules/replicated` and `rules/safetoevict` in
    // kubernetes/autoscaler, `cluster-autoscaler/simulator/drainability`). An evicted member keeps
    // serving until its replacement is in sync.
    (SAFE_TO_EVICT, "true"),
    // Disables Linkerd proxy injection, for the same reason as Istio
    // (<https://linkerd.io/2/features/proxy-injection/>).
    ("linkerd.io/inject", "disabled"),
];

/// Annotation that lets the Cluster Autoscaler evict a Pod. It is not added to a cluster without replicas. If
/// disruption budgets were also disabled, an eviction would lose the shard's data unless the replacement synced
/// within the grace period.
const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// Key of Istio's sidecar injection label, and of the older annotation.
const ISTIO_INJECT: &str = "sidecar.istio.io/inject";

/// Adds the defaults to the spec's labels and annotations. `replicas` is the replica count per shard.
pub(super) fn with_defaults(mut metadata: Metadata, replicas: u16) -> Metadata {
    let has_istio_annotation = metadata.annotations.contains_key(ISTIO_INJECT);
    for (key, value) in LABELS.into_iter().filter(|(key, _)| *key != ISTIO_INJECT || !has_istio_annotation) {
        metadata.labels.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
    for (key, value) in ANNOTATIONS.into_iter().filter(|(key, _)| *key != SAFE_TO_EVICT || replicas > 0) {
        metadata.annotations.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
    metadata
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spec_overrides_defaults() {
        let map = |all: &[(&str, &str)]| all.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
        let defaulted = |labels: &[(&str, &str)], annotations: &[(&str, &str)]| {
            with_defaults(Metadata { labels: map(labels), annotations: map(annotations) }, 1)
        };
        assert_eq!(defaulted(&[], &[]), Metadata { labels: map(&LABELS), annotations: map(&ANNOTATIONS) });
        let meshed = defaulted(&[(ISTIO_INJECT, "true"), ("team", "a")], &[("linkerd.io/inject", "enabled")]);
        assert_eq!((meshed.labels[ISTIO_INJECT].as_str(), meshed.labels["team"].as_str()), ("true", "a"));
        assert_eq!(meshed.annotations["linkerd.io/inject"], "enabled");
        let annotated = defaulted(&[], &[(ISTIO_INJECT, "true")]);
        assert!(!annotated.labels.contains_key(ISTIO_INJECT), "the label would override the annotation");
    }

    #[test]
    fn safe_to_evict_default_requires_replicas() {
        let metadata = |annotations| Metadata { annotations, ..Metadata::default() };
        assert!(!with_defaults(metadata([].into()), 0).annotations.contains_key(SAFE_TO_EVICT));
        let allowed = metadata([(SAFE_TO_EVICT.to_owned(), "true".to_owned())].into());
        assert_eq!(with_defaults(allowed, 0).annotations[SAFE_TO_EVICT], "true");
    }
}
