//! Priority of the requests for the lease on a busy API server.

use k8s_openapi::api::flowcontrol::v1::{
    FlowDistinguisherMethod, FlowSchema, FlowSchemaSpec, PolicyRulesWithSubjects,
    PriorityLevelConfigurationReference, ResourcePolicyRule, ServiceAccountSubject, Subject,
};
use valkey_cluster_core::installation::{NAMESPACE, rbac};
use valkey_cluster_core::resources::labels::OPERATOR;

use super::metadata::global_metadata;
use super::rbac::owned_strings;

/// Priority level that every API server creates for the leader elections of Kubernetes itself.
const LEVEL: &str = "leader-election";
/// Lower numbers match first. Kubernetes uses 100 to 900 for its own components, and 9000 for all
/// service accounts.
const PRECEDENCE: i32 = 500;

/// Returns the schema that separates the lease from all other requests of service accounts. Without
/// it, an overloaded API server would let the lease expire together with them.
pub(super) fn lease_flow_schema() -> FlowSchema {
    let account = ServiceAccountSubject { name: OPERATOR.to_owned(), namespace: NAMESPACE.to_owned() };
    let subject =
        Subject { kind: "ServiceAccount".to_owned(), service_account: Some(account), ..Default::default() };
    FlowSchema {
        metadata: global_metadata(OPERATOR),
        spec: Some(FlowSchemaSpec {
            priority_level_configuration: PriorityLevelConfigurationReference { name: LEVEL.to_owned() },
            matching_precedence: Some(PRECEDENCE),
            distinguisher_method: Some(FlowDistinguisherMethod { type_: "ByUser".to_owned() }),
            rules: Some(vec![PolicyRulesWithSubjects {
                subjects: vec![subject],
                resource_rules: Some(rbac::OWN.iter().map(matching_rule).collect()),
                non_resource_rules: None,
            }]),
        }),
        status: None,
    }
}

/// Returns the rule that matches the requests which a permission allows.
fn matching_rule(permission: &rbac::Permission) -> ResourcePolicyRule {
    ResourcePolicyRule {
        api_groups: owned_strings(&[permission.group]),
        resources: owned_strings(permission.resources),
        verbs: owned_strings(permission.verbs),
        namespaces: Some(owned_strings(&[NAMESPACE])),
        cluster_scope: None,
    }
}
