//! Notices that someone has changed the image of an existing Pod.

use std::collections::BTreeMap;

use crate::model::PodUid;

/// The server image that each member had when this process first saw it.
#[derive(Debug, Default)]
pub struct FirstImages(BTreeMap<PodUid, String>);

impl FirstImages {
    /// Records the members' current images, and returns the Pods whose image has changed. The kubelet is then
    /// running the preStop hook, and nothing in the Pod's status shows it.
    pub fn changed(&mut self, current: &BTreeMap<PodUid, String>) -> Vec<PodUid> {
        self.0.retain(|uid, _| current.contains_key(uid));
        let mut changed = Vec::new();
        for (uid, image) in current {
            if self.0.entry(uid.clone()).or_insert_with(|| image.clone()) != image {
                changed.push(uid.clone());
            }
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_changed_image_until_pod_is_gone() {
        let with = |uid: &str, image: &str| BTreeMap::from([(PodUid::new(uid), image.to_owned())]);
        let mut images = FirstImages::default();
        assert_eq!(images.changed(&with("a", "valkey:9")), []);
        assert_eq!(images.changed(&with("a", "mirror/valkey:9")), [PodUid::new("a")]);
        assert_eq!(images.changed(&with("a", "mirror/valkey:9")), [PodUid::new("a")]);
        assert_eq!(images.changed(&with("b", "mirror/valkey:9")), []);
    }
}
