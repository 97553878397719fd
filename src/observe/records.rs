//! Reads annotations: users' requests, and the copy of `status.formed`.

use std::collections::BTreeSet;

use kube::ResourceExt;

use crate::api::{ValkeyCluster, ValkeyClusterStatus, annotations};
use crate::model::{ClusterKey, NodeId, UserRequests};
use crate::plan::record::hand_over_request;
use crate::resources::labels;
use crate::state::context::Ctx;

/// Maximum number of node IDs read from one annotation.
const MAX_LISTED_NODES: usize = 100;

/// Maximum length of a request annotation, such as a backup or verification request. Longer values are
/// truncated, because the status echoes them.
const MAX_REQUEST_CHARS: usize = 256;

/// Whether the system user Secret has the annotation that mirrors `status.formed` in case the status is
/// lost.
pub(super) fn is_marked_as_formed(ctx: &Ctx, key: &ClusterKey) -> bool {
    let name = labels::secret_name(&key.name);
    ctx.secret_meta(&key.namespace, &name).is_some_and(|s| {
        s.annotations().get(labels::CLUSTER_UID) == Some(&key.uid)
            && s.annotations().get(labels::FORMED).is_some_and(|v| v == "true")
    })
}

/// Returns the requests that users made through annotations.
pub(super) fn user_requests(cluster: &ValkeyCluster, status: &ValkeyClusterStatus) -> UserRequests {
    let failover_request = cluster.annotations().get(annotations::HAND_OVER);
    let annotation_value = |name: &str| {
        cluster.annotations().get(name).map(|value| value.chars().take(MAX_REQUEST_CHARS).collect())
    };
    UserRequests {
        hand_over: failover_request.map(|failover_request| hand_over_request(failover_request, status)),
        declared_dead: listed_nodes(cluster, annotations::GONE),
        accept_loss: listed_nodes(cluster, annotations::ACCEPT_LOSS),
        refill: listed_nodes(cluster, annotations::REFILL),
        backup: annotation_value(annotations::BACKUP),
        password_rotation: annotation_value(annotations::ROTATE_GENERATED).unwrap_or_default(),
        rewind: annotation_value(annotations::REWIND),
        verification: annotation_value(annotations::VERIFY_BACKUP),
    }
}

/// Returns the node IDs listed in an annotation. Users enter them individually, so the cap is far above
/// any realistic need.
fn listed_nodes(cluster: &ValkeyCluster, annotation: &str) -> BTreeSet<NodeId> {
    let text = cluster.annotations().get(annotation).map_or_default(String::as_str);
    let ids = text.split([',', ' ']).map(str::trim).filter(|id| !id.is_empty()).take(MAX_LISTED_NODES);
    ids.map(|id| NodeId::new(id.to_ascii_lowercase())).collect()
}
