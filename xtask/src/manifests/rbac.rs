//! The roles and bindings of the operator, whose permissions are listed in the core crate, and the
//! roles for teams.
//!
//! Teams get their permissions for `ValkeyCluster`s with the standard roles `view`, `edit` and
//! `admin`.

use k8s_openapi::api::rbac::v1::{
    ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef, Subject,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};
use valkey_cluster_core::api;
use valkey_cluster_core::installation::NAMESPACE;
use valkey_cluster_core::installation::rbac::{EVERYWHERE, GLOBAL, NAMESPACED, OWN, Permission};
use valkey_cluster_core::resources::labels::OPERATOR;

use super::metadata::global_metadata;

/// What the standard role `view` may do in addition.
pub(crate) const VIEW: &[Permission] = &[
    Permission::new(api::GROUP, &["valkeyclusters"], &["get", "list", "watch"], "View clusters."),
    Permission::new(
        api::GROUP,
        &["valkeyclusters/status", "valkeyclusters/scale"],
        &["get"],
        "View their status.",
    ),
];

/// What the standard role `edit` may do in addition to [`VIEW`].
pub(crate) const EDIT: &[Permission] = &[
    Permission::new(
        api::GROUP,
        &["valkeyclusters"],
        &["create", "patch", "update", "delete"],
        "Edit clusters.",
    ),
    Permission::new(api::GROUP, &["valkeyclusters/scale"], &["patch", "update"], "kubectl scale."),
];

/// Returns the roles for teams.
pub(super) fn team_roles() -> [Value; 2] {
    [
        aggregated_role("view", VIEW, &["view", "edit", "admin"]),
        aggregated_role("edit", EDIT, &["edit", "admin"]),
    ]
}

/// Returns a role that Kubernetes adds to these standard roles because of its labels.
fn aggregated_role(name: &str, permissions: &[Permission], standard_roles: &[&str]) -> Value {
    let mut metadata = global_metadata(&format!("{OPERATOR}-{name}"));
    for role in standard_roles {
        let label = format!("rbac.authorization.k8s.io/aggregate-to-{role}");
        metadata.labels.get_or_insert_default().insert(label, "true".to_owned());
    }
    json!(ClusterRole { metadata, rules: Some(policy_rules(permissions)), aggregation_rule: None })
}

/// Returns the roles and bindings of an operator for these namespaces; none means all.
pub(super) fn operator_roles(namespaces: &[String]) -> Vec<Value> {
    let everywhere =
        if namespaces.is_empty() { [NAMESPACED, EVERYWHERE, GLOBAL].concat() } else { GLOBAL.to_vec() };
    let mut all = Vec::from(bound_cluster_role(&everywhere));
    all.extend(namespaces.iter().flat_map(|namespace| bound_role(namespace, OPERATOR, NAMESPACED)));
    // The operator's own namespace may be one of the given ones: another name keeps the two Roles
    // apart.
    all.extend(bound_role(NAMESPACE, &format!("{OPERATOR}-lease"), OWN));
    all
}

/// Returns a `ClusterRole` and its binding to the operator.
fn bound_cluster_role(permissions: &[Permission]) -> [Value; 2] {
    let (metadata, rules) = (global_metadata(OPERATOR), Some(policy_rules(permissions)));
    let role_ref = role_reference("ClusterRole", OPERATOR);
    [
        json!(ClusterRole { metadata: metadata.clone(), rules, aggregation_rule: None }),
        json!(ClusterRoleBinding { metadata, role_ref, subjects: Some(vec![operator_subject()]) }),
    ]
}

/// Returns a Role and its binding to the operator.
fn bound_role(namespace: &str, name: &str, permissions: &[Permission]) -> [Value; 2] {
    let metadata = ObjectMeta { namespace: Some(namespace.to_owned()), ..global_metadata(name) };
    let role_ref = role_reference("Role", name);
    [
        json!(Role { metadata: metadata.clone(), rules: Some(policy_rules(permissions)) }),
        json!(RoleBinding { metadata, role_ref, subjects: Some(vec![operator_subject()]) }),
    ]
}

/// Returns permissions as the rules of a role.
pub(crate) fn policy_rules(permissions: &[Permission]) -> Vec<PolicyRule> {
    let rules = permissions.iter().map(|permission| PolicyRule {
        api_groups: Some(owned_strings(&[permission.group])),
        resources: Some(owned_strings(permission.resources)),
        verbs: owned_strings(permission.verbs),
        ..Default::default()
    });
    rules.collect()
}

/// Returns names in the form that the types of Kubernetes take.
pub(super) fn owned_strings(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn operator_subject() -> Subject {
    Subject {
        kind: "ServiceAccount".to_owned(),
        name: OPERATOR.to_owned(),
        namespace: Some(NAMESPACE.to_owned()),
        ..Default::default()
    }
}

fn role_reference(kind: &str, name: &str) -> RoleRef {
    RoleRef {
        api_group: "rbac.authorization.k8s.io".to_owned(),
        kind: kind.to_owned(),
        name: name.to_owned(),
    }
}
