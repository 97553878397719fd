//! Identifies a member Pod by its owner and name, which cannot change. Labels repeat this identity for
//! watches and selectors, but users can edit or remove them. Performs no I/O.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::kubernetes::watch::triggers::owning_cluster;
use crate::resources::labels::{ADDED_METADATA, VERSION, member_labels, shard_and_index};
use crate::resources::metadata::decode_added;
use crate::resources::pod::requested_image;

/// Returns the correct values for the Pod's missing or altered labels. Empty if the Pod is not a
/// member.
pub fn altered_labels(pod: &Pod) -> BTreeMap<String, String> {
    let (Some(owner), Some(place)) = (owning_cluster(pod), shard_and_index(&pod.name_any())) else {
        return BTreeMap::new();
    };
    let Some(image) = requested_image(pod) else { return BTreeMap::new() };
    let mut expected = member_labels(&owner.name, &owner.uid, image, place);
    // The `ADDED_METADATA` annotation lists the labels that came from the spec. A version label there overrides
    // the image's version. This runs for every Pod in every pass, so only parse the annotation if it mentions
    // that label.
    let annotation = pod.annotations().get(ADDED_METADATA).filter(|annotation| annotation.contains(VERSION));
    expected.extend(annotation.and_then(|annotation| decode_added(annotation).labels.remove_entry(VERSION)));
    expected.retain(|key, value| pod.labels().get(key) != Some(value));
    expected
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::{Desired, Shard};
    use crate::resources::{self, PodPlan};

    fn member(name: &str, labels: &BTreeMap<String, String>) -> Pod {
        let owner = json!({ "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster", "name": "a", "uid": "u",
            "controller": true });
        let containers = json!([{ "name": "server", "image": "valkey:9.1.2" }]);
        serde_json::from_value(
            json!({ "metadata": { "name": name, "labels": labels, "ownerReferences": [owner] },
            "spec": { "containers": containers } }),
        )
        .unwrap()
    }

    #[test]
    fn detects_missing_and_altered_labels() {
        let correct = altered_labels(&member("valkey-a-2-1", &BTreeMap::new()));
        assert_eq!(correct["valkey.io/cluster"], "a");
        assert_eq!(
            (correct["valkey.io/shard-index"].as_str(), correct["valkey.io/node-index"].as_str()),
            ("2", "1")
        );
        assert_eq!(altered_labels(&member("valkey-a-2-1", &correct)), BTreeMap::new());
        for key in correct.keys() {
            let mut edited = correct.clone();
            edited.insert(key.clone(), "7".to_owned());
            let corrections = altered_labels(&member("valkey-a-2-1", &edited));
            assert_eq!(
                corrections,
                [(key.clone(), correct[key].clone())].into(),
                "an altered label should be detected"
            );
            edited.remove(key);
            assert_eq!(
                altered_labels(&member("valkey-a-2-1", &edited)),
                corrections,
                "a removed label should be detected"
            );
        }
        assert_eq!(altered_labels(&member("something-else", &BTreeMap::new())), BTreeMap::new());
    }

    /// Returns a new Pod for Valkey 9.1.2 with these labels from the spec.
    fn pod_with_labels(labels: &[(&str, &str)]) -> Pod {
        let mut desired = Desired::default();
        desired.template.image = "valkey:9.1.2".to_owned();
        desired.template.metadata.labels = labels.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
        let plan = PodPlan::anywhere("valkey-a-0-0".into(), Shard(0), 0);
        resources::build_pod(&desired, &"r".into(), &plan)
    }

    #[test]
    fn ignores_image_rewritten_by_webhook() {
        let mut pod = pod_with_labels(&[]);
        pod.spec.as_mut().unwrap().containers[0].image = Some("mirror.example/valkey@sha256:0123".into());
        assert_eq!(requested_image(&pod), Some("valkey:9.1.2"));
        assert_eq!(altered_labels(&pod), BTreeMap::new());
        assert_eq!(requested_image(&member("valkey-a-0-0", &BTreeMap::new())), Some("valkey:9.1.2"));
    }

    #[test]
    fn spec_version_label_overrides_image_version() {
        let version = |value: &str| BTreeMap::from([(VERSION.to_owned(), value.to_owned())]);
        let mut pod = pod_with_labels(&[(VERSION, "1.2.3")]);
        assert_eq!((pod.labels()[VERSION].as_str(), altered_labels(&pod)), ("1.2.3", BTreeMap::new()));
        pod.labels_mut().remove(VERSION);
        assert_eq!(altered_labels(&pod), version("1.2.3"));
        pod.annotations_mut().remove(ADDED_METADATA);
        assert_eq!(altered_labels(&pod), version("9.1.2"));
    }
}
