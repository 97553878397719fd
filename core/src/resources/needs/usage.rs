//! Computes `ResourceQuota` usage the way the API server does (`pkg/quota/v1/evaluator/core` in
//! Kubernetes).

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, Pod, Service};

use crate::model::quantity::parse_thousandths;

/// Usage by quota resource name, in milli-units.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Usage(BTreeMap<String, i128>);

impl Usage {
    /// Returns a resource's usage in milli-units. Accepts aliases such as `cpu` and `count/pods`.
    pub fn of(&self, resource: &str) -> i128 {
        let name = match resource {
            "count/pods" => "pods",
            "count/services" => "services",
            "cpu" => "requests.cpu",
            "memory" => "requests.memory",
            other => other,
        };
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Adds the usage of `copies` identical Pods. Init containers are summed too, because the operator only
    /// uses them as native sidecars, which run alongside the main container.
    pub fn add_pods(&mut self, pod: &Pod, copies: usize) {
        self.add_objects("pods", copies);
        let Some(spec) = &pod.spec else { return };
        for container in spec.containers.iter().chain(spec.init_containers.iter().flatten()) {
            for (resource, thousandths) in container_usage(container) {
                self.add(&resource, thousandths, copies);
            }
        }
    }

    pub(super) fn add_service(&mut self, service: &Service) {
        self.add_objects("services", 1);
        let Some(spec) = &service.spec else { return };
        let ports = spec.ports.as_ref().map_or(0, Vec::len);
        match spec.type_.as_deref() {
            Some("NodePort") => self.add_objects("services.nodeports", ports),
            Some("LoadBalancer") => {
                self.add_objects("services.loadbalancers", 1);
                self.add_objects("services.nodeports", ports);
            }
            _ => {}
        }
    }

    pub(super) fn add_objects(&mut self, resource: &str, count: usize) {
        self.add(resource, 1000, count);
    }

    fn add(&mut self, resource: &str, thousandths: i128, times: usize) {
        let added = thousandths.saturating_mul(i128::try_from(times).unwrap_or(i128::MAX));
        let sum = self.0.entry(resource.to_owned()).or_default();
        *sum = sum.saturating_add(added);
    }
}

/// Returns a container's requests and limits. A missing request defaults to the limit.
fn container_usage(container: &Container) -> BTreeMap<String, i128> {
    let mut usage = BTreeMap::new();
    let Some(resources) = &container.resources else { return usage };
    let (limits, requests) = (&resources.limits, &resources.requests);
    for (prefix, amounts) in [("limits", limits), ("requests", limits), ("requests", requests)] {
        for (name, amount) in amounts.iter().flatten() {
            usage.insert(format!("{prefix}.{name}"), parse_thousandths(&amount.0).unwrap_or(0));
        }
    }
    usage
}
