//! Permissions of the operator, listed without wildcards, each with its purpose.
//!
//! For all namespaces they form a `ClusterRole`. For selected namespaces there is a Role in each of
//! them, and the `ClusterRole` only allows listing and watching workers.

use crate::api;

/// One rule of a role: each of the verbs is allowed on each of the resources.
#[derive(Clone, Copy, Debug)]
pub struct Right {
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// Resources, or subresources such as `pods/status`.
    pub resources: &'static [&'static str],
    /// What is allowed on them.
    pub verbs: &'static [&'static str],
    /// Why it is needed.
    pub purpose: &'static str,
}

impl Right {
    /// Returns the rule with these fields.
    pub const fn new(
        group: &'static str,
        resources: &'static [&'static str],
        verbs: &'static [&'static str],
        purpose: &'static str,
    ) -> Self {
        Self { group, resources, verbs, purpose }
    }
}

/// Permissions for objects in namespaces.
pub const NAMESPACED: &[Right] = &[
    Right::new(api::GROUP, &["valkeyclusters"], &["get", "list", "watch"], "Specs of the clusters."),
    Right::new(api::GROUP, &["valkeyclusters/status"], &["patch"], "Status of the clusters."),
    Right::new(
        api::GROUP,
        &["valkeyclusters/finalizers"],
        &["update"],
        "To own objects with blockOwnerDeletion.",
    ),
    Right::new(
        "",
        &["pods"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Members, and the Pods of backups and restores.",
    ),
    Right::new("", &["pods/status"], &["patch"], "Readiness gate of the members."),
    Right::new(
        "",
        &["services", "configmaps"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Server-side apply is patch, and create when the object is new; get finds another manager's object of the same name. \
         Where OwnerReferencesPermissionEnforcement is enabled, taking over an object of an earlier cluster requires the right to delete it. \
         The Services of single nodes are deleted when they are not needed any more.",
    ),
    Right::new(
        "discovery.k8s.io",
        &["endpointslices"],
        &["list", "watch", "create", "patch", "delete"],
        "Host names of stable addresses, and the members that such an address falls back to while no operator runs.",
    ),
    Right::new(
        "policy",
        &["poddisruptionbudgets"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "One for each shard; deleted with the shard, or if spec.podDisruptionBudget disables them.",
    ),
    Right::new(
        "networking.k8s.io",
        &["networkpolicies"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Allowed connections of the Pods; that of backups is deleted if spec.networking.egress is disabled.",
    ),
    Right::new(
        "",
        &["secrets"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Only the Secrets that a cluster names are read with their contents (get). The watch reads metadata only. \
         Passwords are needed until the last pod of a deleted cluster is gone, so the operator deletes them.",
    ),
    Right::new("", &["events"], &["list"], "Reasons why a pod does not start."),
    Right::new("events.k8s.io", &["events"], &["create", "patch"], "Events for users."),
];

/// Additional permissions of an operator for all namespaces.
pub const EVERYWHERE: &[Right] = &[Right::new(
    "",
    &["namespaces"],
    &["list", "watch"],
    "Detection of namespaces that are being deleted, and the ids that OpenShift assigns to their Pods.",
)];

/// Permissions for objects outside of namespaces.
pub const GLOBAL: &[Right] = &[Right::new("", &["nodes"], &["list", "watch"], "Placement of the members.")];

/// Permissions in the operator's own namespace.
pub const OWN: &[Right] = &[
    Right::new("coordination.k8s.io", &["leases"], &["get", "create", "update"], "Leader election."),
    Right::new("", &["pods"], &["get"], "Read its own image, which is also that of exporters and backups."),
];
