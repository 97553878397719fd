//! Checks the Service of a storage backend or import source that runs in the same Kubernetes cluster.

use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use kube::Api;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::resources::needs::NeededPod;

use crate::check_result::CheckResult;
use crate::connection::{Connection, value_or_reason};
use crate::destination::{Destination, ServiceName};

/// Checks that the Service that this Pod connects to exists, exposes the port and has a ready endpoint. Passes if the
/// destination is not a Service.
pub(super) async fn try_source_service(connection: &Connection, needed: &NeededPod) -> CheckResult<Advice> {
    let Some(destination) = needed.work.as_ref().and_then(Destination::of) else {
        return CheckResult::Allowed;
    };
    let Some(ServiceName { name, namespace, may_be_public }) = destination.service() else {
        return CheckResult::Allowed;
    };
    let namespace = namespace.unwrap_or(&connection.namespace);
    let subject = format!("the Service {name} in the namespace {namespace}");
    let services: Api<Service> = Api::namespaced(connection.client.clone(), namespace);
    let spec = match value_or_reason(services.get_opt(name).await, "get services") {
        Ok(Some(service)) => service.spec.unwrap_or_default(),
        _ if may_be_public => return CheckResult::Allowed,
        Ok(None) => {
            return CheckResult::Doubtful(Advice::new(
                format!("{subject} does not exist"),
                "create it, or correct its name in the spec",
            ));
        }
        Err(why) => return CheckResult::Skipped(format!("{subject}: {why}")),
    };
    if spec.external_name.is_some() {
        return CheckResult::Allowed;
    }
    let port = destination.port;
    if !has_port(&spec, port) {
        return CheckResult::Refused(Advice::new(
            format!("{subject} has no port {port}"),
            format!("use a port listed by kubectl get service {name} -n {namespace}"),
        ));
    }
    match connection.count_ready_endpoints(namespace, name, None).await {
        Ok(0) => CheckResult::Refused(Advice::new(
            format!("{subject} has no ready endpoint"),
            "start its Pods, or correct its selector",
        )),
        Ok(_) => CheckResult::Allowed,
        Err(why) => CheckResult::Skipped(format!("the endpoints of {subject}: {why}")),
    }
}

/// Whether the Service exposes `port`. A headless Service resolves to Pod IPs, so any port works.
fn has_port(spec: &ServiceSpec, port: u16) -> bool {
    spec.cluster_ip.as_deref() == Some("None")
        || spec.ports.iter().flatten().any(|service_port| service_port.port == i32::from(port))
}
