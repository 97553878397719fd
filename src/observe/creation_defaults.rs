//! Reads a cluster's creation defaults from the caches.

use kube::ResourceExt;

use super::kubernetes::observed_pod;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::model::CreationDefaults;
use crate::resources::creation_defaults::find_defaults;
use crate::resources::labels::secret_name;
use crate::resources::worker::schedulable_memory;
use crate::state::context::Ctx;

/// Returns the cluster's defaults, or `None` if it was formed without any. `status` is the last one written.
pub(crate) fn cluster_defaults(
    ctx: &Ctx,
    cluster: &ValkeyCluster,
    status: &ValkeyClusterStatus,
) -> Option<CreationDefaults> {
    let (namespace, uid) = (cluster.namespace().unwrap_or_default(), cluster.uid().unwrap_or_default());
    let secret = ctx.secret_meta(&namespace, &secret_name(&cluster.name_any()));
    let members = || {
        let pods = ctx.pods_in(&namespace);
        let owned = pods.iter().filter(|pod| owning_cluster(&***pod).is_some_and(|owner| owner.uid == uid));
        owned.filter_map(|pod| observed_pod(pod)).collect()
    };
    find_defaults(
        cluster,
        Some(status),
        secret.as_ref().map(|secret| &secret.metadata),
        members,
        |template| schedulable_memory(ctx.converted_workers.for_template(&ctx.workers(), template).values()),
    )
}
