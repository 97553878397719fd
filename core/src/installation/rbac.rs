//! Permissions of the operator, listed without wildcards, each with its purpose.
//!
//! An operator that watches all namespaces gets them through a `ClusterRole`. Otherwise it gets a Role
//! in each watched namespace, and the `ClusterRole` only covers workers, `kube-system` and the deletion
//! protection policy.

use crate::api;

/// An RBAC rule, which allows each of the verbs on each of the resources.
#[derive(Clone, Copy, Debug)]
pub struct Permission {
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// Resources, or subresources such as `pods/status`.
    pub resources: &'static [&'static str],
    /// The allowed verbs.
    pub verbs: &'static [&'static str],
    /// Why the permission is needed.
    pub purpose: &'static str,
}

impl Permission {
    /// Creates a rule.
    pub const fn new(
        group: &'static str,
        resources: &'static [&'static str],
        verbs: &'static [&'static str],
        purpose: &'static str,
    ) -> Self {
        Self { group, resources, verbs, purpose }
    }
}

/// The only resource that the operator works without.
pub const POD_LOGS: &str = "pods/log";

/// Permissions for namespaced objects.
pub const NAMESPACED: &[Permission] = &[
    Permission::new(api::GROUP, &["valkeyclusters"], &["get", "list", "watch"], "Read cluster specs."),
    Permission::new(api::GROUP, &["valkeyclusters/status"], &["patch"], "Update cluster status."),
    Permission::new(
        api::GROUP,
        &["valkeyclusters/finalizers"],
        &["update"],
        "Own objects with blockOwnerDeletion.",
    ),
    Permission::new(
        "",
        &["pods"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Manage Valkey, backup and restore Pods.",
    ),
    Permission::new("", &[POD_LOGS], &["get"], "Keep the stack trace of a crashed Valkey Pod. Optional."),
    Permission::new("", &["pods/status"], &["patch"], "Set the readiness gate on Valkey Pods."),
    Permission::new("", &["pods/resize"], &["patch"], "Change the resources of running Valkey Pods."),
    Permission::new(
        "",
        &["services", "configmaps"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Server-side apply requires patch, plus create for new objects; get detects another manager's object \
         with the same name. If OwnerReferencesPermissionEnforcement is enabled, adopting an object from a \
         previous cluster requires permission to delete it. Per-node Services are deleted when they are no \
         longer needed.",
    ),
    Permission::new(
        "discovery.k8s.io",
        &["endpointslices"],
        &["list", "watch", "create", "patch", "delete"],
        "Publish hostnames for stable addresses.",
    ),
    Permission::new(
        "policy",
        &["poddisruptionbudgets"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "One per shard; deleted with the shard, or if spec.podDisruptionBudget disables them.",
    ),
    Permission::new(
        "networking.k8s.io",
        &["networkpolicies"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Restrict Pod traffic; the backup policy is deleted if spec.networking.egress is disabled.",
    ),
    Permission::new(
        "",
        &["secrets"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "Only Secrets that a cluster references are read in full (get). The watch reads metadata only. \
         Passwords are needed until the last Pod of a deleted cluster is gone, so the operator deletes them \
         itself.",
    ),
    Permission::new("", &["events"], &["list"], "Find out why a Pod does not start."),
    Permission::new("events.k8s.io", &["events"], &["create", "patch"], "Emit events."),
];

/// Additional permissions for an operator that watches all namespaces.
pub const WATCHING_ALL_NAMESPACES: &[Permission] = &[Permission::new(
    "",
    &["namespaces"],
    &["list", "watch"],
    "Detect terminating namespaces, and read the IDs that OpenShift assigns to a namespace's Pods.",
)];

/// Permissions for cluster-scoped objects, needed whichever namespaces the operator watches.
pub const CLUSTER_SCOPED: &[Permission] =
    &[Permission::new("", &["nodes"], &["list", "watch"], "Decide where to place Valkey Pods.")];

/// Cluster-scoped permissions that the chart limits to the [policy's names](super::deletion_policy_names).
pub const DELETION_POLICY: &[Permission] = &[Permission::new(
    "admissionregistration.k8s.io",
    &["validatingadmissionpolicies", "validatingadmissionpolicybindings"],
    &["get"],
    "Check that spec.deletionProtection is enforced before a new cluster forms.",
)];

/// Cluster-scoped permissions that the chart limits to [one namespace](super::IDENTITY_NAMESPACE).
pub const IDENTITY: &[Permission] = &[Permission::new(
    "",
    &["namespaces"],
    &["get"],
    "Read the UID of kube-system, by which a recreated cluster recognises its own backups.",
)];

/// Permissions in the operator's own namespace.
pub const OPERATOR_NAMESPACE: &[Permission] = &[
    Permission::new("coordination.k8s.io", &["leases"], &["get", "create", "update"], "Leader election."),
    Permission::new(
        "",
        &["pods"],
        &["get", "list", "delete"],
        "Look up the operator's own image, which exporters and backups also use, move the standby off the \
         leader's worker, and replace a leader that is cut off from primaries.",
    ),
];
