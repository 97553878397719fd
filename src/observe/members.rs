//! Reads a cluster's Pods and the workers from the caches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;

use super::{addresses, kubernetes, transfers};
use crate::error::Error;
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::model::{ClusterKey, Desired, FailedRead, KubernetesState, Pod, PodName, PodUid};
use crate::resources::pod::server_image;
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::state::first_images::FirstImages;

/// How long a new Pod may be missing from the cache before its creation is retried. A retry is harmless
/// but slow.
const WATCH_LAG: Duration = Duration::from_secs(1);

/// A namespace's Pods, from a single cache read. If `pods` and `other_names` were read separately, a member
/// created in between would be missing from `pods` but listed in `other_names`, as if another cluster had taken
/// its name.
pub(super) struct CachedPods {
    /// This cluster's Pods.
    pub pods: BTreeMap<PodName, Pod>,
    /// The names of all other managed Pods.
    pub other_names: BTreeSet<PodName>,
    /// Errors for this cluster's Pods that cannot be parsed and are therefore missing from `pods`.
    unreadable: Vec<FailedRead>,
}

/// Returns the Pods in the cluster's namespace, marking members as disrupted if their worker is
/// shutting down or their image has changed.
pub(super) fn cached_pods(ctx: &Ctx, key: &ClusterKey, first_images: &mut FirstImages) -> CachedPods {
    let namespace_pods = ctx.pods_in(&key.namespace);
    let owned = namespace_pods.iter().filter(|pod| owning_cluster(&***pod).is_some_and(|o| o.uid == key.uid));
    // The cache holds only the metadata of a Pod that could not be parsed, so such a Pod has no `spec`.
    let mut unreadable = Vec::new();
    for pod in owned.clone().filter(|pod| pod.spec.is_none()) {
        let error = Error::Unreadable(pod.name_any());
        ctx.metrics.count_error(error.reason());
        unreadable.push(FailedRead { message: error.to_string(), is_essential: true });
    }
    let readable = owned.filter(|pod| pod.spec.is_some());
    let images =
        readable.clone().filter_map(|pod| Some((PodUid::new(pod.uid()?), server_image(pod)?.to_owned())));
    let restarting = first_images.changed(&images.collect());
    let mut pods: BTreeMap<PodName, Pod> =
        readable.filter_map(|p| kubernetes::observed_pod(p)).map(|p| (p.name.clone(), p)).collect();
    for pod in pods.values_mut() {
        pod.disrupted |= restarting.contains(&pod.uid);
    }
    let workers: Vec<_> = pods.values().filter_map(|pod| ctx.worker(pod.worker.as_ref()?)).collect();
    kubernetes::mark_pods_on_stopping_workers(&mut pods, workers.iter().map(|n| &**n));
    let names = namespace_pods.iter().map(|pod| PodName::new(pod.name_any()));
    CachedPods { other_names: names.filter(|name| !pods.contains_key(name)).collect(), pods, unreadable }
}

/// Builds the snapshot's Kubernetes state: the Pods, the transfer Pods, the Services and the workers that can run
/// members.
pub(super) fn kubernetes_state(
    ctx: &Ctx,
    desired: &Desired,
    cached: CachedPods,
    services: &[Arc<Service>],
    memory: &mut ClusterMemory,
) -> KubernetesState {
    memory
        .expected_pods
        .retain(|name, created| !cached.pods.contains_key(name) && created.elapsed() < WATCH_LAG);
    let mut state = KubernetesState {
        transfers: transfers::observe_transfers(ctx, &desired.key, memory),
        pods: cached.pods,
        failed_reads: cached.unreadable,
        unavailable_pod_names: &cached.other_names | &memory.taken_names,
        workers: ctx.converted_workers.for_template(&ctx.workers(), &desired.template),
        ..KubernetesState::default()
    };
    state.failed_reads.extend(memory.credentials.certificates.read_error.clone());
    state.services = addresses::services::observe_services(services, desired, &state);
    state
}
