//! Checks the Services that clients use to reach a cluster. Does no I/O.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::networking::{AddressesSpec, ClientModeSpec};
use valkey_cluster_core::api::{StatusReason, ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_core::resources::labels;

use super::facts::ClusterFacts;
use super::loading::are_all_shards_closed;
use super::{Finding, Level};
use crate::check_result::CheckResult;
use crate::problems::{cluster_problems, remedy_for};
use crate::render::status::pause_condition;
use crate::render::text::format_count;

/// How long a load balancer may lack an address before that is a failure. Cloud providers can take a few minutes.
const LOAD_BALANCER_TIMEOUT: Duration = Duration::from_mins(5);

/// Checks the client Service's endpoints, the addresses that clients are given, and the state of each Service.
pub(super) fn check_services(
    facts: &ClusterFacts,
    status: &ValkeyClusterStatus,
    now: Timestamp,
) -> Vec<Finding> {
    let name = &facts.cluster.name_any();
    let mut findings = Vec::new();
    if status.formed && !are_all_shards_closed(status) {
        findings.push(check_endpoints(facts));
    }
    let lacks_address =
        cluster_problems(&facts.cluster).iter().any(|p| p.reason == StatusReason::AddressUnusable);
    if status.formed && !lacks_address {
        findings.push(check_addresses(&facts.cluster, status));
    }
    findings.extend(check_missing_service(facts, status));
    match &facts.services {
        Ok(services) => {
            findings.extend(check_load_balancers(name, services, now));
            findings.extend(check_traffic_policies(name, services));
            findings.extend(services.iter().find_map(|service| check_stuck_deletion(name, service)));
        }
        Err(why) => findings.push(Finding::new(name, Level::Unchecked, format!("Services: {why}"))),
    }
    findings
}

fn check_endpoints(facts: &ClusterFacts) -> Finding {
    let (name, namespace) = (facts.cluster.name_any(), facts.cluster.namespace().unwrap_or_default());
    let service = labels::common_name(&name);
    match &facts.endpoints {
        Ok(0) => Finding::new(
            &name,
            Level::Failure,
            format!("the Service {service} has no endpoint on port 6379: new clients cannot connect"),
        )
        .with_next_step(format!(
            "an active operator restores the Service unless the cluster is paused; \
                 compare its selector and its ports with the Pods: \
                 kubectl describe service {service} -n {namespace}"
        )),
        Ok(ready) => Finding::new(
            &name,
            Level::Ok,
            format!("the Service {service} has {}", format_count(*ready, "endpoint")),
        ),
        Err(why) => Finding::new(&name, Level::Unchecked, format!("Service endpoints: {why}")),
    }
}

/// Recommends giving clients stable Service IPs instead of Pod IPs, unless the spec explicitly asks for Pod IPs.
fn check_addresses(cluster: &ValkeyCluster, status: &ValkeyClusterStatus) -> Finding {
    let name = cluster.name_any();
    let requested = cluster.spec.networking.as_ref().and_then(|networking| networking.addresses);
    match (requested, status.addresses) {
        (Some(AddressesSpec::Pod), _) => {
            Finding::new(&name, Level::Ok, "clients are given Pod addresses, as set in the spec")
        }
        (Some(AddressesSpec::Service), _) | (None, Some(AddressesSpec::Service)) => {
            let mode = match cluster.spec.networking.as_ref().and_then(|networking| networking.client_mode) {
                Some(ClientModeSpec::Standalone) => ", and planned failovers disconnect them",
                None if cluster.spec.shards == 1 => {
                    "; for job queues, set spec.networking.clientMode to Standalone"
                }
                _ => "",
            };
            Finding::new(&name, Level::Ok, format!("clients are given stable addresses{mode}"))
        }
        (None, Some(AddressesSpec::Pod) | None) => Finding::new(
            &name,
            Level::Warning,
            "clients are given Pod addresses: with default settings, many fail to reconnect after a rolling \
             update",
        )
        .with_next_step("set spec.networking.addresses to Service; this does not replace any Pods"),
    }
}

/// Reports a missing Service that the operator will not create, unless the status already reports a rejection.
fn check_missing_service(facts: &ClusterFacts, status: &ValkeyClusterStatus) -> Option<Finding> {
    let (service, outcome) = facts.missing_service.as_ref()?;
    let is_reported = cluster_problems(&facts.cluster)
        .iter()
        .any(|p| matches!(p.reason, StatusReason::ApplyFailed | StatusReason::AddressUnusable));
    let (cause, reason) = match outcome {
        CheckResult::Refused(_) if is_reported => return None,
        CheckResult::Refused(why) => (format!("cannot be created: {why}"), StatusReason::ApplyFailed),
        _ if pause_condition(status).is_some() => {
            ("will not be created while the cluster is paused".to_owned(), StatusReason::Paused)
        }
        _ => return None,
    };
    let text = format!("the Service {service} is missing and {cause}");
    let next = remedy_for(&facts.cluster, reason.as_str()).unwrap_or_default();
    Some(Finding::new(&facts.cluster.name_any(), Level::Failure, text).with_next_step(next))
}

/// Warns about `Local` traffic policies. The operator leaves these fields alone to avoid fighting a
/// webhook that sets them.
fn check_traffic_policies(name: &str, services: &[Service]) -> Option<Finding> {
    let mut local =
        services.iter().filter_map(|service| Some((service, local_policy(service.spec.as_ref()?)?)));
    let (first, field) = local.next()?;
    let more = match local.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let text = format!(
        "{field} is Local in the Service {}{more}, which drops connections on every worker except the one \
         running its Pod",
        first.name_any()
    );
    let next =
        format!("set {field} back to Cluster, and exempt these Services from any webhook that changes it");
    Some(Finding::new(name, Level::Warning, text).with_next_step(next))
}

/// Returns the name of the traffic policy field that is set to `Local`, if any. Skips headless Services, which
/// kube-proxy ignores.
fn local_policy(spec: &ServiceSpec) -> Option<&'static str> {
    if spec.cluster_ip.as_deref() == Some("None") {
        None
    } else if spec.internal_traffic_policy.as_deref() == Some("Local") {
        Some("internalTrafficPolicy")
    } else if spec.external_traffic_policy.as_deref() == Some("Local") {
        Some("externalTrafficPolicy")
    } else {
        None
    }
}

/// Reports a Service that was deleted but is still held by finalizers.
fn check_stuck_deletion(name: &str, service: &Service) -> Option<Finding> {
    service.metadata.deletion_timestamp.as_ref()?;
    Some(Finding::held_by_finalizers(name, service))
}

/// Reports `LoadBalancer` Services that have no address yet.
fn check_load_balancers(name: &str, services: &[Service], now: Timestamp) -> Option<Finding> {
    let pending: Vec<&Service> = services.iter().filter(|service| awaits_address(service)).collect();
    let oldest = pending.iter().min_by_key(|service| service.creation_timestamp())?;
    let cutoff = (now - LOAD_BALANCER_TIMEOUT).as_second();
    let is_late = oldest.creation_timestamp().is_some_and(|at| at.0.as_second() < cutoff);
    let text = format!("no address has been assigned to {}", format_count(pending.len(), "load balancer"));
    let class = oldest.spec.as_ref().and_then(|spec| spec.load_balancer_class.as_ref());
    let class = class.map_or("without a class".to_owned(), |class| format!("of the class {class}"));
    let next = format!(
        "check that a controller handles load balancers {class}, or use SNI or NodePort mode; see kubectl \
         describe service {} -n {}",
        oldest.name_any(),
        oldest.namespace().unwrap_or_default()
    );
    Some(Finding::new(name, if is_late { Level::Failure } else { Level::Warning }, text).with_next_step(next))
}

fn awaits_address(service: &Service) -> bool {
    let is_balancer = service.spec.as_ref().is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer"));
    let addresses =
        service.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    is_balancer && addresses.is_none_or(Vec::is_empty)
}
