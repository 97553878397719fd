//! Explains why an image cannot be pulled and how to load it. Performs no I/O.

use k8s_openapi::api::core::v1::Pod;

/// A failed image pull that keeps a Pod from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullFailure {
    image: String,
    /// The kubelet's reason, such as `ErrImagePull`.
    reason: String,
    /// The kubelet's message.
    message: String,
}

impl PullFailure {
    /// Returns the Pod's first failed image pull, if any.
    pub fn of(pod: &Pod) -> Option<Self> {
        let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
        containers.iter().find_map(|container| {
            let waiting = container.state.as_ref()?.waiting.as_ref()?;
            let reason = waiting.reason.as_deref()?;
            let pull_errors = ["ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"];
            let message = waiting.message.clone().unwrap_or_default();
            let failure = Self { image: container.image.clone(), reason: reason.to_owned(), message };
            pull_errors.contains(&reason).then_some(failure)
        })
    }

    /// Describes the problem and its fix, tailored to kind or k3d if the `context` name indicates
    /// either. `option` is the command-line option that selects another image.
    pub fn advice(&self, context: &str, option: &str) -> String {
        let Self { image, reason, message } = self;
        let is_local = image.starts_with("localhost/");
        let archive_step = if is_local {
            "build it with `cargo sandbox images`, which prints the archive path"
        } else {
            "save it to an archive"
        };
        let (kind, k3d) = (context.strip_prefix("kind-"), context.strip_prefix("k3d-"));
        let load_kind = format!("`kind load image-archive ARCHIVE --name {}`", kind.unwrap_or("CLUSTER"));
        let load_k3d = format!("`k3d image import ARCHIVE --cluster {}`", k3d.unwrap_or("CLUSTER"));
        let load_command = match (kind, k3d) {
            (Some(_), _) => load_kind,
            (None, Some(_)) => load_k3d,
            (None, None) => format!("{load_kind} or {load_k3d}"),
        };
        format!(
            "the workers have no image {image} and cannot pull it ({reason}: {message}): {archive_step}, \
             then load it with {load_command}; or push it to a registry and specify it with {option}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(reason: &str) -> Pod {
        let waiting = serde_json::json!({ "waiting": { "reason": reason, "message": "no such host" } });
        let container = serde_json::json!({ "name": "ledger", "image": "localhost/x:dev", "imageID": "", "ready": false,
            "restartCount": 0, "state": waiting });
        serde_json::from_value(serde_json::json!({ "status": { "containerStatuses": [container] } })).unwrap()
    }

    #[test]
    fn advice_includes_image_load_command() {
        let failure = PullFailure::of(&pod("ErrImagePull")).unwrap();
        let kind = failure.advice("kind-try", "--ledger-image");
        assert!(
            kind.contains("kind load image-archive ARCHIVE --name try") && !kind.contains("k3d"),
            "{kind}"
        );
        let other = failure.advice("prod", "--ledger-image");
        assert!(other.contains("k3d image import") && other.contains("--ledger-image"), "{other}");
        assert_eq!(PullFailure::of(&pod("ContainerCreating")), None);
    }
}
