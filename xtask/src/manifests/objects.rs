//! Every object that one `kubectl apply --server-side -f` needs to install the operator.

use k8s_openapi::api::core::v1::{Namespace, Service, ServiceAccount, ServicePort, ServiceSpec};
use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicySpec};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::api::scheduling::v1::PriorityClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Value, json};
use valkey_cluster_core::api;
use valkey_cluster_core::installation::{HTTP_PORT, NAMESPACE};
use valkey_cluster_core::resources::labels::{OPERATOR, operator_selector, own_labels};
use valkey_cluster_core::resources::network_policy::ingress_rule;

use super::deployment::operator_deployment;
use super::metadata::{global_metadata, label_selector, namespaced_metadata, selectable_labels};
use super::{flow_schema, rbac};

/// Priority of the operator's Pods: above ordinary workloads, below the classes of the system
/// (2000000000). Members are bare Pods, which are not replaced while the operator does not run.
const PRIORITY: i32 = 1_000_000;

/// Returns every object of the installation, in the order in which they are applied. The operator
/// manages the given namespaces; none means all.
pub fn installed_objects(namespaces: &[String]) -> Vec<Value> {
    let mut crd = api::crd();
    crd.metadata.labels.get_or_insert_default().extend(own_labels());
    let mut all = vec![json!(operator_namespace()), json!(crd), json!(service_account())];
    all.extend(rbac::operator_roles(namespaces));
    all.extend(rbac::team_roles());
    all.extend([
        json!(priority_class()),
        json!(flow_schema::lease_flow_schema()),
        json!(network_policy()),
        json!(operator_deployment(namespaces)),
        json!(disruption_budget()),
        json!(metrics_service()),
    ]);
    all
}

fn operator_namespace() -> Namespace {
    let mut metadata = global_metadata(NAMESPACE);
    let level = ("pod-security.kubernetes.io/enforce".to_owned(), "restricted".to_owned());
    metadata.labels.get_or_insert_default().extend([level]);
    Namespace { metadata, ..Default::default() }
}

fn service_account() -> ServiceAccount {
    ServiceAccount { metadata: namespaced_metadata(OPERATOR), ..Default::default() }
}

fn priority_class() -> PriorityClass {
    PriorityClass {
        metadata: global_metadata(OPERATOR),
        value: PRIORITY,
        global_default: Some(false),
        description: Some(
            "For the Valkey Cluster operator. Valkey runs in bare Pods, which only the operator replaces."
                .to_owned(),
        ),
        preemption_policy: None,
    }
}

/// Returns the policy of the operator's Pods. It allows only health checks and requests for
/// metrics.
fn network_policy() -> NetworkPolicy {
    NetworkPolicy {
        metadata: namespaced_metadata(OPERATOR),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(label_selector(operator_selector())),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(vec![ingress_rule(HTTP_PORT, None)]),
            egress: None,
        }),
    }
}

fn disruption_budget() -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: namespaced_metadata(OPERATOR),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(1)),
            selector: Some(label_selector(operator_selector())),
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            max_unavailable: None,
        }),
        status: None,
    }
}

fn metrics_service() -> Service {
    Service {
        metadata: ObjectMeta {
            labels: Some(selectable_labels()),
            ..namespaced_metadata(&format!("{OPERATOR}-metrics"))
        },
        spec: Some(ServiceSpec {
            selector: Some(operator_selector()),
            ports: Some(vec![ServicePort {
                name: Some("metrics".to_owned()),
                port: HTTP_PORT,
                protocol: Some("TCP".to_owned()),
                target_port: Some(IntOrString::String("http".to_owned())),
                ..Default::default()
            }]),
            ..Default::default()
        }),
        status: None,
    }
}
