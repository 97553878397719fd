//! Reads what the `ValkeyCluster` holds besides its spec: the records of earlier passes in the
//! status, and the requests of users in annotations.

use std::collections::BTreeSet;

use kube::ResourceExt;

use crate::api::{ValkeyCluster, annotations};
use crate::model::{ClusterKey, Functions, NodeId, RecordedState, UserRequests};
use crate::report::{hand_over_request, origin_of, recorded_in_sync, recorded_state};
use crate::resources::labels;
use crate::state::LastPublished;
use crate::state::context::Ctx;

/// Maximum number of nodes in an annotation.
const MAX_LISTED_NODES: usize = 100;

/// The characters of a request for a backup or a verification that count. The status repeats them.
const LONGEST_REQUEST: usize = 256;

/// Returns the records of the last status. The marks of the formation are never taken back, so that
/// they count wherever they stand: in what this process has written, or in what the watch shows.
pub(super) fn last_recorded_state(cluster: &ValkeyCluster, published: &mut LastPublished) -> RecordedState {
    let mut recorded = published.last_status(cluster).map(recorded_state).unwrap_or_default();
    let watched = cluster.status.as_ref();
    let watched_sets = watched.map(|status| recorded_in_sync(&status.in_sync)).unwrap_or_default();
    published.in_sync.take_if(|own| *own == watched_sets);
    recorded.in_sync = published.in_sync.clone().unwrap_or(watched_sets);
    // A backup has to know of a loss even if the status with it could not be written.
    let restore = published.last_status(cluster).and_then(|status| status.last_restore.as_ref());
    recorded.origin = origin_of(published.last_loss(cluster), restore);
    recorded.formation_started |= published.formed || watched.is_some_and(|status| status.formed);
    recorded.formation_complete |= watched.is_some_and(|status| !status.topology.is_empty());
    recorded
}

/// Whether the Secret contains the copy of `status.formed`, for a status that was lost.
pub(super) fn is_marked_as_formed(ctx: &Ctx, key: &ClusterKey) -> bool {
    let name = labels::secret_name(&key.name);
    ctx.secret_meta(&key.namespace, &name).is_some_and(|s| {
        s.annotations().get(labels::CLUSTER_UID) == Some(&key.uid)
            && s.annotations().get(labels::FORMED).is_some_and(|v| v == "true")
    })
}

/// Returns the function libraries that all slot owners last had in common.
pub(super) fn agreed_functions(cluster: &ValkeyCluster, published: &LastPublished) -> Functions {
    let agreed = published.last_status(cluster).map(|status| status.functions.clone());
    Functions { agreed: agreed.unwrap_or_default(), ..Functions::default() }
}

/// Returns what the annotations request.
pub(super) fn user_requests(cluster: &ValkeyCluster, published: &LastPublished) -> UserRequests {
    let wanted = cluster.annotations().get(annotations::HAND_OVER);
    let request = |name: &str| {
        cluster.annotations().get(name).map(|value| value.chars().take(LONGEST_REQUEST).collect())
    };
    UserRequests {
        hand_over: wanted.map(|wanted| hand_over_request(wanted, published.last_status(cluster))),
        declared_dead: listed_nodes(cluster, annotations::GONE),
        accept_loss: listed_nodes(cluster, annotations::ACCEPT_LOSS),
        refill: listed_nodes(cluster, annotations::REFILL),
        backup: request(annotations::BACKUP),
        password_rotation: request(annotations::ROTATE_GENERATED).unwrap_or_default(),
        rewind: request(annotations::REWIND),
        verification: request(annotations::VERIFY_BACKUP),
    }
}

/// Returns the nodes that an annotation lists. Users write the ids one by one, so
/// the list is cut at a number that no user needs.
fn listed_nodes(cluster: &ValkeyCluster, annotation: &str) -> BTreeSet<NodeId> {
    let text = cluster.annotations().get(annotation).map(String::as_str).unwrap_or_default();
    let ids = text.split([',', ' ']).map(str::trim).filter(|id| !id.is_empty()).take(MAX_LISTED_NODES);
    ids.map(|id| NodeId::new(id.to_ascii_lowercase())).collect()
}
