//! Permissions of the operator, listed without wildcards, each with its purpose. Pure.
//!
//! For all namespaces they form a `ClusterRole`. For selected namespaces there is a Role in each of
//! them, and the `ClusterRole` only allows listing and watching workers.
//!
//! Teams get their permissions for `ValkeyCluster`s with the standard roles `view`, `edit` and
//! `admin`.

use k8s_openapi::api::rbac::v1::{
    ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef, Subject,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::metadata::{NAMESPACE, global, value};
use crate::api;
use crate::resources::labels::OPERATOR;

/// One permission: API group, resources, verbs and purpose.
pub type Right = (&'static str, &'static [&'static str], &'static [&'static str], &'static str);

/// Permissions for objects in namespaces.
pub const NAMESPACED: &[Right] = &[
    (api::GROUP, &["valkeyclusters"], &["get", "list", "watch"], "Specs of the clusters."),
    (api::GROUP, &["valkeyclusters/status"], &["patch"], "Status of the clusters."),
    (api::GROUP, &["valkeyclusters/finalizers"], &["update"], "To own objects with blockOwnerDeletion."),
    ("", &["pods"], &["get", "list", "watch", "create", "patch", "delete"], "Members."),
    ("", &["pods/status"], &["patch"], "Readiness gate of the members."),
    (
        "",
        &["services", "configmaps"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Server-side apply is patch, and create when the object is new; get finds another manager's object of the same name. \
         Where OwnerReferencesPermissionEnforcement is enabled, taking over an object of an earlier cluster requires the right to delete it.",
    ),
    (
        "policy",
        &["poddisruptionbudgets"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Limit for evictions; deleted if spec.podDisruptionBudget disables it.",
    ),
    (
        "networking.k8s.io",
        &["networkpolicies"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Access to the members; delete as for Services.",
    ),
    (
        "",
        &["secrets"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Only the Secrets that a cluster names are read with their contents (get). The watch reads metadata only. \
         Passwords are needed until the last pod of a deleted cluster is gone, so the operator deletes them.",
    ),
    ("", &["events"], &["list"], "Reasons why a pod does not start."),
    ("events.k8s.io", &["events"], &["create", "patch"], "Events for users."),
];

/// Additional permissions of an operator for all namespaces.
pub const EVERYWHERE: &[Right] = &[(
    "",
    &["namespaces"],
    &["list", "watch"],
    "Detection of namespaces that are being deleted, and the ids that OpenShift assigns to their Pods.",
)];

/// Permissions for objects outside of namespaces.
pub const GLOBAL: &[Right] = &[("", &["nodes"], &["list", "watch"], "Placement of the members.")];

/// Permissions in the operator's own namespace.
pub const OWN: &[Right] = &[
    ("coordination.k8s.io", &["leases"], &["get", "create", "update"], "Leader election."),
    ("", &["pods"], &["get"], "Read its own image, which is also the exporter."),
];

/// What the standard role `view` may do in addition.
pub const VIEW: &[Right] = &[
    (api::GROUP, &["valkeyclusters"], &["get", "list", "watch"], "See clusters."),
    (api::GROUP, &["valkeyclusters/status", "valkeyclusters/scale"], &["get"], "See their state."),
];

/// What the standard role `edit` may do in addition to [`VIEW`].
pub const EDIT: &[Right] = &[
    (api::GROUP, &["valkeyclusters"], &["create", "patch", "update", "delete"], "Change clusters."),
    (api::GROUP, &["valkeyclusters/scale"], &["patch", "update"], "kubectl scale."),
];

/// Returns the roles for teams. Kubernetes adds them to its standard roles by their labels.
///
/// # Errors
/// An object that cannot be written as JSON, which does not happen with these types.
pub(crate) fn team_roles() -> serde_json::Result<Vec<Value>> {
    let role = |name: &str, rights: &[Right], standard: &[&str]| {
        let mut metadata = global(&format!("{OPERATOR}-{name}"));
        let label =
            |role: &&str| (format!("rbac.authorization.k8s.io/aggregate-to-{role}"), "true".to_owned());
        metadata.labels.get_or_insert_default().extend(standard.iter().map(label));
        value(&ClusterRole { metadata, rules: Some(rules(rights)), aggregation_rule: None })
    };
    Ok(vec![role("view", VIEW, &["view", "edit", "admin"])?, role("edit", EDIT, &["edit", "admin"])?])
}

/// Returns the roles and bindings for the given namespaces; none means all.
///
/// # Errors
/// An object that cannot be written as JSON, which does not happen with these types.
pub(crate) fn roles(namespaces: &[String]) -> serde_json::Result<Vec<Value>> {
    let everywhere: Vec<Right> = if namespaces.is_empty() {
        NAMESPACED.iter().chain(EVERYWHERE).chain(GLOBAL).copied().collect()
    } else {
        GLOBAL.to_vec()
    };
    let mut all = vec![
        value(&ClusterRole {
            metadata: global(OPERATOR),
            rules: Some(rules(&everywhere)),
            aggregation_rule: None,
        })?,
        value(&ClusterRoleBinding {
            metadata: global(OPERATOR),
            role_ref: refers_to("ClusterRole"),
            subjects: Some(subjects()),
        })?,
    ];
    let each = namespaces.iter().map(|n| (n.as_str(), NAMESPACED, OPERATOR.to_owned()));
    // The operator's own namespace may be one of the given ones: another name keeps the two Roles
    // apart.
    for (namespace, rights, name) in each.chain([(NAMESPACE, OWN, format!("{OPERATOR}-lease"))]) {
        let metadata = ObjectMeta { namespace: Some(namespace.to_owned()), ..global(&name) };
        all.push(value(&Role { metadata: metadata.clone(), rules: Some(rules(rights)) })?);
        let role_ref = RoleRef { name, ..refers_to("Role") };
        all.push(value(&RoleBinding { metadata, role_ref, subjects: Some(subjects()) })?);
    }
    Ok(all)
}

fn rules(rights: &[Right]) -> Vec<PolicyRule> {
    let owned = |list: &[&str]| list.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>();
    let rule = |(group, resources, verbs, _): &Right| PolicyRule {
        api_groups: Some(vec![(*group).to_owned()]),
        resources: Some(owned(resources)),
        verbs: owned(verbs),
        ..Default::default()
    };
    rights.iter().map(rule).collect()
}

fn subjects() -> Vec<Subject> {
    vec![Subject {
        kind: "ServiceAccount".to_owned(),
        name: OPERATOR.to_owned(),
        namespace: Some(NAMESPACE.to_owned()),
        ..Default::default()
    }]
}

fn refers_to(kind: &str) -> RoleRef {
    RoleRef {
        api_group: "rbac.authorization.k8s.io".to_owned(),
        kind: kind.to_owned(),
        name: OPERATOR.to_owned(),
    }
}
