//! The installation of the operator: every object that one `kubectl apply --server-side -f` needs.
//! Pure.
//!
//! The permissions of the operator are in `rbac`.

pub mod chart;
mod flow_schema;
pub mod metadata;
pub mod monitoring;
mod namespaces;
pub(crate) mod network_policy;
pub mod rbac;
pub mod reasons_page;
pub mod sbom;
mod variants;

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment};
use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EnvVar, EnvVarSource, HTTPGetAction, Namespace,
    ObjectFieldSelector, PodSecurityContext, PodSpec, PodTemplateSpec, Probe, ResourceRequirements,
    SeccompProfile, SecurityContext, Service, ServiceAccount, ServicePort, ServiceSpec, Toleration,
    TopologySpreadConstraint,
};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::api::scheduling::v1::PriorityClass;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::Value;

use crate::api;
use crate::install::metadata::{HTTP_PORT, NAMESPACE, global, namespaced, selects, value};
use crate::resources::labels::{OPERATOR, deployment_selector, operator_selector, own_labels};

pub use namespaces::names;
pub use variants::{for_one_namespace, uninstall, with_image};

/// Image of the operator in this repository: the one that the sandbox builds. Releases replace it
/// with [`with_image`], users with kustomize or a value of the chart.
pub const IMAGE: &str = "localhost/valkey-cluster-operator:dev";
/// Priority of the operator's Pods: above ordinary workloads, below the classes of the system
/// (2000000000). Members are bare Pods, which are not replaced while the operator does not run.
const PRIORITY: i32 = 1_000_000;
/// Seconds that the operator's Pods stay on a worker that does not respond.
const TOLERATED_SECONDS: i64 = 30;

/// Returns every object of the installation, in the order in which they are applied. The operator
/// manages the given namespaces; none means all.
///
/// # Errors
/// An object that cannot be written as JSON, which does not happen with these types.
pub fn install(namespaces: &[String]) -> serde_json::Result<Vec<Value>> {
    let mut crd = api::crd();
    crd.metadata.labels.get_or_insert_default().extend(own_labels());
    let mut all = vec![value(&namespace())?, value(&crd)?, value(&service_account())?];
    all.extend(rbac::roles(namespaces)?);
    all.extend(rbac::team_roles()?);
    all.extend([
        value(&priority_class())?,
        value(&flow_schema::for_lease())?,
        value(&network_policy::of_operator())?,
        value(&deployment(namespaces))?,
        value(&disruption_budget())?,
        value(&metrics_service())?,
    ]);
    Ok(all)
}

pub(crate) fn namespace() -> Namespace {
    let mut metadata = global(NAMESPACE);
    let level = ("pod-security.kubernetes.io/enforce".to_owned(), "restricted".to_owned());
    metadata.labels.get_or_insert_default().extend([level]);
    Namespace { metadata, ..Default::default() }
}

fn service_account() -> ServiceAccount {
    ServiceAccount { metadata: namespaced(OPERATOR), ..Default::default() }
}

fn priority_class() -> PriorityClass {
    PriorityClass {
        metadata: global(OPERATOR),
        value: PRIORITY,
        global_default: Some(false),
        description: Some(
            "The Valkey Cluster operator: members are bare pods and not replaced while it is not running."
                .to_owned(),
        ),
        preemption_policy: None,
    }
}

/// Returns the labels of objects that are found by them. Installers change all but one.
fn marked() -> BTreeMap<String, String> {
    own_labels().into_iter().chain(operator_selector()).collect()
}

fn deployment(namespaces: &[String]) -> Deployment {
    let one = || Some(IntOrString::Int(1));
    let template = PodTemplateSpec {
        metadata: Some(ObjectMeta { labels: Some(marked()), ..Default::default() }),
        spec: Some(pod_spec(namespaces)),
    };
    Deployment {
        metadata: ObjectMeta { labels: Some(marked()), ..namespaced(OPERATOR) },
        spec: Some(DeploymentSpec {
            replicas: Some(2),
            selector: selects(deployment_selector()),
            strategy: Some(DeploymentStrategy {
                type_: Some("RollingUpdate".to_owned()),
                rolling_update: Some(RollingUpdateDeployment { max_surge: one(), max_unavailable: one() }),
            }),
            template,
            ..Default::default()
        }),
        status: None,
    }
}

fn pod_spec(namespaces: &[String]) -> PodSpec {
    // A preference, so that both replicas also run on a cluster with a single worker.
    let spread = TopologySpreadConstraint {
        max_skew: 1,
        topology_key: crate::resources::pod::scheduling::HOSTNAME.to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(selects(operator_selector())),
        match_label_keys: Some(vec!["pod-template-hash".to_owned()]),
        ..Default::default()
    };
    PodSpec {
        service_account_name: Some(OPERATOR.to_owned()),
        priority_class_name: Some(OPERATOR.to_owned()),
        topology_spread_constraints: Some(vec![spread]),
        tolerations: Some(["not-ready", "unreachable"].map(tolerates).to_vec()),
        // Without a user: that of the image applies, or the one that OpenShift assigns.
        security_context: Some(PodSecurityContext {
            run_as_non_root: Some(true),
            seccomp_profile: Some(SeccompProfile {
                type_: "RuntimeDefault".to_owned(),
                localhost_profile: None,
            }),
            ..Default::default()
        }),
        containers: vec![container(namespaces)],
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(TOLERATED_SECONDS),
        ..Default::default()
    }
}

fn tolerates(trouble: &str) -> Toleration {
    Toleration {
        key: Some(format!("node.kubernetes.io/{trouble}")),
        operator: Some("Exists".to_owned()),
        effect: Some("NoExecute".to_owned()),
        toleration_seconds: Some(TOLERATED_SECONDS),
        value: None,
    }
}

fn container(namespaces: &[String]) -> Container {
    let amounts = |list: &[(&str, &str)]| {
        Some(
            list.iter()
                .map(|(k, v)| ((*k).to_owned(), Quantity((*v).to_owned())))
                .collect::<BTreeMap<_, _>>(),
        )
    };
    let probe = |path: &str, period: i32| Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("http".to_owned()),
            ..Default::default()
        }),
        period_seconds: Some(period),
        failure_threshold: Some(3),
        timeout_seconds: Some(2),
        ..Default::default()
    };
    Container {
        name: metadata::CONTAINER.to_owned(),
        image: Some(IMAGE.to_owned()),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        env: Some(environment(namespaces)),
        ports: Some(vec![ContainerPort {
            name: Some("http".to_owned()),
            container_port: HTTP_PORT,
            protocol: Some("TCP".to_owned()),
            ..Default::default()
        }]),
        resources: Some(ResourceRequirements {
            requests: amounts(&[("cpu", "100m"), ("memory", "64Mi")]),
            limits: amounts(&[("memory", "512Mi")]),
            claims: None,
        }),
        liveness_probe: Some(probe("/livez", 10)),
        readiness_probe: Some(probe("/readyz", 2)),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            read_only_root_filesystem: Some(true),
            capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
            ..Default::default()
        }),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Default::default()
    }
}

fn environment(namespaces: &[String]) -> Vec<EnvVar> {
    let mut all =
        vec![own_field("POD_NAME", "metadata.name"), own_field("POD_NAMESPACE", "metadata.namespace")];
    if !namespaces.is_empty() {
        let (name, value) = ("VALKEY_OPERATOR_NAMESPACES".to_owned(), Some(namespaces.join(",")));
        all.push(EnvVar { name, value, value_from: None });
    }
    all
}

fn own_field(name: &str, path: &str) -> EnvVar {
    let source = ObjectFieldSelector { field_path: path.to_owned(), ..Default::default() };
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource { field_ref: Some(source), ..Default::default() }),
        ..Default::default()
    }
}

fn disruption_budget() -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: namespaced(OPERATOR),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(1)),
            selector: Some(selects(operator_selector())),
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            max_unavailable: None,
        }),
        status: None,
    }
}

fn metrics_service() -> Service {
    Service {
        metadata: ObjectMeta { labels: Some(marked()), ..namespaced(&format!("{OPERATOR}-metrics")) },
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
