//! Reads `status.lastWorkingSpec`, which stands in for an invalid spec.

use std::borrow::Cow;

use super::{ValkeyCluster, ValkeyClusterSpec, ValkeyClusterStatus, desired};

/// Returns the cluster, with the last working spec substituted if the current spec is invalid.
pub fn in_effect(cluster: &ValkeyCluster) -> Cow<'_, ValkeyCluster> {
    in_effect_with(cluster, cluster.status.as_ref())
}

/// Like [`in_effect`], for a status that may be newer than the object's own.
pub(crate) fn in_effect_with<'a>(
    cluster: &'a ValkeyCluster,
    status: Option<&ValkeyClusterStatus>,
) -> Cow<'a, ValkeyCluster> {
    let stored = parse(status.and_then(|status| status.last_working_spec.as_deref()));
    match stored {
        Some(spec) if desired(cluster).is_err() => {
            Cow::Owned(ValkeyCluster { spec: with_current_pause(cluster, spec), ..cluster.clone() })
        }
        _ => Cow::Borrowed(cluster),
    }
}

/// Copies the current `paused` value into the stored spec, so that a cluster with an invalid spec can
/// still be paused.
pub(crate) fn with_current_pause(
    cluster: &ValkeyCluster,
    mut stored: ValkeyClusterSpec,
) -> ValkeyClusterSpec {
    if cluster.spec.unreadable.is_none() {
        stored.paused = cluster.spec.paused;
    }
    stored
}

/// Parses a spec that the status stores as JSON.
pub fn parse(stored: Option<&str>) -> Option<ValkeyClusterSpec> {
    serde_json::from_str(stored?).ok()
}
