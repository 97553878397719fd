//! Checks the operator installation. Does no I/O.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use valkey_cluster_core::api::crd;
use valkey_cluster_core::installation::TOKEN_REFUSED_EXIT_CODE;
use valkey_cluster_core::installation::rbac::POD_LOGS;
use valkey_cluster_core::resources::labels::MANAGED_BY;

use super::facts::Installation;
use super::{Finding, Level};
use crate::operator::{self, OperatorState};

/// The subject of all installation findings.
pub const OPERATOR: &str = "operator";
/// Where to find the install command for a single-namespace operator.
const NAMESPACED_MANIFESTS: &str = "the top of manifests/namespaced.yaml";
/// Path to the operator's Helm chart.
const CHART: &str = "manifests/charts/valkey-cluster-operator";
/// Annotations that identify an object's Helm release.
const RELEASE_ANNOTATIONS: [&str; 2] = ["meta.helm.sh/release-name", "meta.helm.sh/release-namespace"];
/// Maximum number of missing permissions to list.
const MAX_LISTED: usize = 5;

fn operator_finding(level: Level, text: impl Into<String>) -> Finding {
    Finding::new(OPERATOR, level, text)
}

fn unchecked_finding(what: &str, why: &str) -> Finding {
    operator_finding(Level::Unchecked, format!("{what}: {why}"))
}

/// Returns the installation findings, omitting any that are just a consequence of another.
pub fn check_installation(installed: &Installation, now: Timestamp) -> Vec<Finding> {
    let OperatorState { namespace, deployments, .. } = &installed.operator;
    let install_step = install_advice(installed);
    let mut findings = vec![match &installed.definition {
        Ok(installed) => check_crd(installed.as_ref(), &install_step),
        Err(why) => unchecked_finding("CustomResourceDefinition", why),
    }];
    let deployment_finding = match deployments {
        Ok(deployments) => check_deployments(installed, deployments, &install_step),
        Err(why) => unchecked_finding("operator Deployment", why),
    };
    let is_running = deployment_finding.level != Level::Failure;
    findings.push(deployment_finding);
    if deployments
        .as_ref()
        .is_ok_and(|deployments| operator::managing_deployments(deployments, namespace).is_empty())
    {
        return findings;
    }
    let denied = installed.missing_permissions.as_deref().unwrap_or_default();
    findings.extend(
        (is_running && denied.iter().all(|permission| is_optional(permission)))
            .then(|| check_leader(installed, now)),
    );
    findings.push(match &installed.missing_permissions {
        Ok(_) => check_permissions(denied, &install_step),
        Err(why) => unchecked_finding("operator permissions", why),
    });
    findings
}

fn is_optional(permission: &str) -> bool {
    permission.ends_with(POD_LOGS)
}

fn check_permissions(denied: &[String], install_step: &str) -> Finding {
    if denied.is_empty() {
        return operator_finding(Level::Ok, "the operator has all required permissions");
    }
    if denied.iter().all(|permission| is_optional(permission)) {
        let text = format!(
            "the operator cannot keep the stack traces of crashes without permission to get {POD_LOGS}"
        );
        return operator_finding(Level::Warning, text).with_next_step(install_step);
    }
    let (listed, rest) = denied.split_at(denied.len().min(MAX_LISTED));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    operator_finding(
        Level::Failure,
        format!("the operator is missing permissions: {}{more}", listed.join(", ")),
    )
    .with_next_step(install_step)
}

fn check_leader(facts: &Installation, now: Timestamp) -> Finding {
    let lease = match &facts.operator.lease {
        Ok(lease) => lease,
        Err(why) => return unchecked_finding("leader", why),
    };
    let exists =
        |holder: &str| facts.pods.as_ref().map_or(true, |pods| pods.iter().any(|p| p.name_any() == holder));
    let why = match operator::lease_holder(lease.as_ref(), now) {
        Ok(holder) if exists(holder) => {
            return operator_finding(Level::Ok, format!("{holder} is the leader"));
        }
        Ok(holder) => format!("{holder} holds the Lease but is not an operator Pod"),
        Err(why) => why,
    };
    let (operator_ns, selector) = (facts.operator.operator_namespace(), operator::pod_selector());
    operator_finding(Level::Failure, format!("no leader: {why}")).with_next_step(format!(
        "read the log: kubectl logs -n {operator_ns} -l {selector}\nif it says Unauthorized, \
         replace the Pods: kubectl delete \
         pods -n {operator_ns} -l {selector}"
    ))
}

/// Explains how to install or update the namespace's operator using its original installation method. A
/// different method would add a second operator or conflict with the first.
fn install_advice(facts: &Installation) -> String {
    let OperatorState { namespace, deployments: Ok(deployments), .. } = &facts.operator else {
        return "update the operator the way you installed it, with helm upgrade or kubectl apply".to_owned();
    };
    // Helm keeps the CRD when it uninstalls the operator.
    let installed_crd = facts.definition.as_ref().ok().and_then(Option::as_ref);
    let previous_release = installed_crd.map(|crd| RELEASE_ANNOTATIONS.map(|key| crd.annotations().get(key)));
    match (operator::managing_deployments(deployments, namespace).first(), previous_release) {
        (Some(operator), _) if operator.labels().get(MANAGED_BY).is_some_and(|manager| manager == "Helm") => {
            let release = operator
                .annotations()
                .get(RELEASE_ANNOTATIONS[0])
                .cloned()
                .unwrap_or_else(|| operator.name_any());
            let operator_ns = operator.namespace().unwrap_or_default();
            format!(
                "update the operator: helm upgrade {release} {CHART} -n {operator_ns} --reset-then-reuse-values"
            )
        }
        (None, _) if !deployments.is_empty() => {
            format!(
                "add {namespace} to an operator's watched namespaces, or install one as described at \
                 {NAMESPACED_MANIFESTS}"
            )
        }
        (None, Some([Some(release), Some(operator_ns)])) => {
            format!(
                "reinstall the operator: helm install {release} {CHART} -n {operator_ns} --create-namespace"
            )
        }
        (Some(operator), _) if operator::managed_namespaces(operator).is_some() => {
            format!("update the operator as described at {NAMESPACED_MANIFESTS}")
        }
        _ => "apply the operator manifests: kubectl apply --server-side -k manifests".to_owned(),
    }
}

fn check_crd(installed: Option<&CustomResourceDefinition>, install_step: &str) -> Finding {
    let Some(installed) = installed else {
        return operator_finding(Level::Failure, "the ValkeyCluster CRD is not installed")
            .with_next_step(install_step);
    };
    if !crd::is_ours(installed) {
        let text = "the ValkeyCluster CRD belongs to another operator";
        return operator_finding(Level::Failure, text).with_next_step("do not install this operator over it");
    }
    let schema =
        |crd: &CustomResourceDefinition| json!(crd).pointer(crd::SCHEMA_POINTER).cloned().unwrap_or_default();
    match crd::describe_missing_fields(&schema(installed), &schema(&crd())) {
        None => operator_finding(Level::Ok, "the CustomResourceDefinition has all fields"),
        Some(fields) => {
            let text = format!(
                "the CustomResourceDefinition is too old: it is missing {fields}, so this release's operator Pods \
                 stay unready"
            );
            operator_finding(Level::Failure, text).with_next_step(install_step)
        }
    }
}

/// Checks the operator Deployments that manage the namespace.
fn check_deployments(facts: &Installation, deployments: &[Deployment], install_step: &str) -> Finding {
    let managers = operator::managing_deployments(deployments, &facts.operator.namespace);
    match (managers.as_slice(), operator::absence_reason(deployments, &facts.operator.namespace)) {
        ([only], None) => {
            let name = operator::qualified_name(only);
            match deployment_obstacle(only, facts) {
                Some((why, next)) => {
                    operator_finding(Level::Warning, format!("a Pod of {name} is missing: {why}"))
                        .with_next_step(next)
                }
                None => operator_finding(Level::Ok, format!("{name} is available")),
            }
        }
        ([only], Some(absent)) => match deployment_obstacle(only, facts) {
            Some((why, next)) => {
                operator_finding(Level::Failure, format!("{absent}: {why}")).with_next_step(next)
            }
            None => operator_finding(Level::Failure, absent)
                .with_next_step(format!("kubectl describe pods -n {}", facts.operator.operator_namespace())),
        },
        ([], absent) => {
            operator_finding(Level::Failure, absent.unwrap_or_default()).with_next_step(install_step)
        }
        (several, _) => {
            let names: Vec<String> = several.iter().map(|d| operator::qualified_name(d)).collect();
            let text = format!("{} operators manage the same clusters: {}", names.len(), names.join(", "));
            operator_finding(Level::Failure, text).with_next_step("delete one of the Deployments")
        }
    }
}

/// Returns why the Deployment's Pods are not running, and the next step.
fn deployment_obstacle(deployment: &Deployment, facts: &Installation) -> Option<(String, String)> {
    let (name, operator_ns) = (deployment.name_any(), facts.operator.operator_namespace());
    if deployment.spec.as_ref().and_then(|spec| spec.replicas) == Some(0) {
        return Some((
            "it is scaled to 0".to_owned(),
            format!("kubectl scale deployment {name} -n {operator_ns} --replicas=2"),
        ));
    }
    let mut conditions = deployment.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if let Some(refusal) = conditions.find(|c| c.type_ == "ReplicaFailure" && c.status == "True") {
        let next =
            "create the operator's PriorityClass, raise its namespace quota, or exempt it from the policy";
        return Some((refusal.message.clone().unwrap_or_default(), next.to_owned()));
    }
    facts.pods.iter().flatten().find_map(|pod| pod_obstacle(pod, &operator_ns))
}

/// Returns why an operator Pod is not ready, and the next step. Ignores Pods that are being deleted.
fn pod_obstacle(pod: &Pod, operator_ns: &str) -> Option<(String, String)> {
    let status = pod.status.as_ref().filter(|_| pod.metadata.deletion_timestamp.is_none())?;
    let mut conditions = status.conditions.iter().flatten();
    if let Some(pending) = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False") {
        let next = "add a worker, or fix the operator's nodeSelector, affinity, tolerations or resources";
        return Some((format!("it is unschedulable: {}", pending.message.as_deref()?), next.to_owned()));
    }
    let container = status.container_statuses.iter().flatten().find(|container| !container.ready)?;
    container_obstacle(container, &pod.name_any(), operator_ns)
}

/// Returns why an operator container has terminated or cannot start, and the next step.
fn container_obstacle(container: &ContainerStatus, pod: &str, operator_ns: &str) -> Option<(String, String)> {
    let mut states = container.state.iter().chain(&container.last_state);
    let Some(termination) = states.find_map(|state| state.terminated.as_ref()) else {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let why = format!("{}: {}", waiting.reason.as_deref()?, waiting.message.as_deref()?);
        return Some((
            why,
            "fix the operator's image or pull secret, or create the object its Pod is waiting for".to_owned(),
        ));
    };
    Some(if termination.reason.as_deref() == Some("OOMKilled") {
        ("it ran out of memory (OOMKilled)".to_owned(), "raise the operator's memory limit".to_owned())
    } else if termination.exit_code == i32::from(TOKEN_REFUSED_EXIT_CODE) {
        let next =
            format!("replace the Pods: kubectl delete pods -n {operator_ns} -l {}", operator::pod_selector());
        ("the API server rejects its token".to_owned(), next)
    } else {
        (
            format!("it terminated with exit code {}", termination.exit_code),
            format!("kubectl logs {pod} -n {operator_ns} --previous"),
        )
    })
}
