//! Reads the resources of a Pod's `server` container, and the state of its in-place resize.

use k8s_openapi::api::core::v1::{Container, ContainerStatus, Pod, PodSpec, PodStatus, ResourceRequirements};
use kube::ResourceExt;

use crate::model::rollout::{PodResources, ResizeCondition, Resources};
use crate::resources::pod::plan::SERVER;
use crate::resources::{labels, quantity};

pub(crate) fn pod_resources(pod: &Pod) -> PodResources {
    let requested = pod.spec.as_ref().and_then(|spec| server_of(spec)?.resources.as_ref());
    let applied = pod.status.as_ref().and_then(|status| server_status(status)?.resources.as_ref());
    PodResources {
        recorded: pod.annotations().get(labels::RESOURCES).and_then(|text| serde_json::from_str(text).ok()),
        requested: requested.map(Resources::from).unwrap_or_default(),
        applied: applied.map(Resources::from),
        attempt: pod.annotations().get(labels::RESIZE).and_then(|text| serde_json::from_str(text).ok()),
        condition: resize_condition(pod),
    }
}

fn resize_condition(pod: &Pod) -> Option<ResizeCondition> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let find = |name: &str| conditions.iter().find(|c| c.type_ == name && c.status == "True");
    let condition = find("PodResizePending").or_else(|| find("PodResizeInProgress"))?;
    // Since Kubernetes 1.34, `observedGeneration` identifies the resize request that a condition refers
    // to.
    let is_current = condition.observed_generation.is_none_or(|seen| Some(seen) >= pod.metadata.generation);
    Some(ResizeCondition {
        is_infeasible: is_current && condition.reason.as_deref() == Some("Infeasible"),
        message: condition.message.clone().unwrap_or_default(),
    })
}

pub(super) fn server_status(status: &PodStatus) -> Option<&ContainerStatus> {
    status.container_statuses.iter().flatten().find(|c| c.name == SERVER)
}

fn server_of(spec: &PodSpec) -> Option<&Container> {
    spec.containers.iter().find(|c| c.name == SERVER)
}

/// Returns the lowest of the server container's requested memory limit, its applied limit, and the
/// Pod-level limit. The first two differ during an in-place resize, and the kubelet only applies a
/// lower limit once usage is below it.
pub(super) fn memory_limit(spec: &PodSpec, status: &PodStatus) -> Option<u64> {
    let requested_resources = server_of(spec).and_then(|c| c.resources.as_ref());
    let applied_resources = server_status(status).and_then(|c| c.resources.as_ref());
    let bytes = |r: &ResourceRequirements| quantity::parse_whole_units(&r.limits.as_ref()?.get("memory")?.0);
    [requested_resources, applied_resources, spec.resources.as_ref()]
        .into_iter()
        .flatten()
        .filter_map(bytes)
        .filter(|b| *b > 0)
        .min()
}
