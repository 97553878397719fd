//! The Deployment of the operator.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment};
use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EnvVar, EnvVarSource, HTTPGetAction, ObjectFieldSelector,
    PodSecurityContext, PodSpec, PodTemplateSpec, Probe, ResourceRequirements, SeccompProfile,
    SecurityContext, Toleration, TopologySpreadConstraint,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use valkey_cluster_core::installation::{CONTAINER, HTTP_PORT};
use valkey_cluster_core::resources::labels::{OPERATOR, deployment_selector, operator_selector};
use valkey_cluster_core::resources::pod::scheduling::{HOSTNAME, LINUX, OS};

use super::metadata::{label_selector, namespaced_metadata, selectable_labels};

/// Image of the operator in this repository: the one that the sandbox builds. Releases replace it
/// with `--image`, users with kustomize or a value of the chart.
pub const IMAGE: &str = "localhost/valkey-cluster-operator:dev";
/// Seconds that the operator's Pods stay on a worker that does not respond.
const TOLERATED_SECONDS: i64 = 30;

/// Returns the Deployment of an operator for these namespaces; none means all.
pub(super) fn operator_deployment(namespaces: &[String]) -> Deployment {
    let template = PodTemplateSpec {
        metadata: Some(ObjectMeta { labels: Some(selectable_labels()), ..Default::default() }),
        spec: Some(pod_spec(namespaces)),
    };
    Deployment {
        metadata: ObjectMeta { labels: Some(selectable_labels()), ..namespaced_metadata(OPERATOR) },
        spec: Some(DeploymentSpec {
            replicas: Some(2),
            selector: label_selector(deployment_selector()),
            strategy: Some(DeploymentStrategy {
                type_: Some("RollingUpdate".to_owned()),
                rolling_update: Some(RollingUpdateDeployment {
                    max_surge: Some(IntOrString::Int(1)),
                    max_unavailable: Some(IntOrString::Int(1)),
                }),
            }),
            template,
            ..Default::default()
        }),
        status: None,
    }
}

fn pod_spec(namespaces: &[String]) -> PodSpec {
    // Tainted and cordoned workers do not count, so both replicas run if only one worker can take them.
    let spread = TopologySpreadConstraint {
        max_skew: 1,
        topology_key: HOSTNAME.to_owned(),
        when_unsatisfiable: "DoNotSchedule".to_owned(),
        node_taints_policy: Some("Honor".to_owned()),
        label_selector: Some(label_selector(operator_selector())),
        match_label_keys: Some(vec!["pod-template-hash".to_owned()]),
        ..Default::default()
    };
    PodSpec {
        service_account_name: Some(OPERATOR.to_owned()),
        priority_class_name: Some(OPERATOR.to_owned()),
        // Windows workers need not have a taint.
        node_selector: Some(BTreeMap::from([(OS.to_owned(), LINUX.to_owned())])),
        topology_spread_constraints: Some(vec![spread]),
        tolerations: Some(["not-ready", "unreachable"].map(toleration_of).to_vec()),
        // Without a user: that of the image applies, or the one that OpenShift assigns.
        security_context: Some(PodSecurityContext {
            run_as_non_root: Some(true),
            seccomp_profile: Some(SeccompProfile {
                type_: "RuntimeDefault".to_owned(),
                localhost_profile: None,
            }),
            ..Default::default()
        }),
        containers: vec![operator_container(namespaces)],
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(TOLERATED_SECONDS),
        ..Default::default()
    }
}

fn toleration_of(taint: &str) -> Toleration {
    Toleration {
        key: Some(format!("node.kubernetes.io/{taint}")),
        operator: Some("Exists".to_owned()),
        effect: Some("NoExecute".to_owned()),
        toleration_seconds: Some(TOLERATED_SECONDS),
        value: None,
    }
}

fn operator_container(namespaces: &[String]) -> Container {
    Container {
        name: CONTAINER.to_owned(),
        image: Some(IMAGE.to_owned()),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        env: Some(environment_variables(namespaces)),
        ports: Some(vec![ContainerPort {
            name: Some("http".to_owned()),
            container_port: HTTP_PORT,
            protocol: Some("TCP".to_owned()),
            ..Default::default()
        }]),
        resources: Some(ResourceRequirements {
            requests: Some(quantities_of(&[("cpu", "100m"), ("memory", "128Mi")])),
            limits: Some(quantities_of(&[("memory", "512Mi")])),
            claims: None,
        }),
        liveness_probe: Some(http_probe("/livez", 10)),
        readiness_probe: Some(http_probe("/readyz", 2)),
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

fn quantities_of(amounts: &[(&str, &str)]) -> BTreeMap<String, Quantity> {
    amounts.iter().map(|(name, amount)| ((*name).to_owned(), Quantity((*amount).to_owned()))).collect()
}

fn http_probe(path: &str, period_seconds: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("http".to_owned()),
            ..Default::default()
        }),
        period_seconds: Some(period_seconds),
        failure_threshold: Some(3),
        timeout_seconds: Some(2),
        ..Default::default()
    }
}

fn environment_variables(namespaces: &[String]) -> Vec<EnvVar> {
    let mut all = vec![
        variable_from_field("POD_NAME", "metadata.name"),
        variable_from_field("POD_NAMESPACE", "metadata.namespace"),
    ];
    if !namespaces.is_empty() {
        let (name, value) = ("VALKEY_OPERATOR_NAMESPACES".to_owned(), Some(namespaces.join(",")));
        all.push(EnvVar { name, value, value_from: None });
    }
    all
}

fn variable_from_field(name: &str, path: &str) -> EnvVar {
    let source = ObjectFieldSelector { field_path: path.to_owned(), ..Default::default() };
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource { field_ref: Some(source), ..Default::default() }),
        ..Default::default()
    }
}
