//! The required and optional RBAC permissions for each command. Does no I/O.

use std::fmt::Write as _;

/// API group, resources and verbs.
type Permission = (&'static str, &'static str, &'static [&'static str]);

const CLUSTER_RESOURCE: &str = "valkeyclusters";
const VALKEY_GROUP: &str = "valkey.io";
const READ_CLUSTER: Permission = (VALKEY_GROUP, CLUSTER_RESOURCE, &["get", "watch"]);
const PATCH_CLUSTER: Permission = (VALKEY_GROUP, CLUSTER_RESOURCE, &["get", "patch", "watch"]);
const LIST_PODS: Permission = ("", "pods", &["list"]);
const CREATE_POD: Permission = ("", "pods", &["create"]);
const EXEC: Permission = ("", "pods/exec", &["create", "get"]);
const READ_LOGS: Permission = ("", "pods/log", &["get"]);
const PORT_FORWARD: Permission = ("", "pods/portforward", &["create", "get"]);
const LIST_EVENTS: Permission = ("", "events", &["list"]);
const READ_SECRETS: Permission = ("", "secrets", &["get"]);
const READ_VOLUME_CLAIMS: Permission = ("", "persistentvolumeclaims", &["get"]);
const REFERENCED_OBJECTS: Permission = ("", "configmaps, serviceaccounts, services", &["get"]);
const LIST_SERVICES: Permission = ("", "services", &["list"]);
const CREATE_SERVICE: Permission = ("", "services", &["create"]);
const LIST_ENDPOINTS: Permission = ("discovery.k8s.io", "endpointslices", &["list"]);
const LIST_BUDGETS: Permission = ("policy", "poddisruptionbudgets", &["list"]);
const NETWORKING_GROUP: &str = "networking.k8s.io";
const LIST_CLUSTERS: Permission = (VALKEY_GROUP, CLUSTER_RESOURCE, &["list"]);

/// The permissions of a command.
pub struct CommandPermissions {
    /// Name of the command.
    pub command: &'static str,
    required: &'static [Permission],
    /// Optional permissions in the namespace, each with a phrase that the Role prints to say when or why it is needed.
    optional: &'static [(Permission, &'static str)],
    /// A description of the optional permissions outside the namespace.
    outside_namespace: &'static str,
}

/// Returns the entry for a command that has no optional permissions.
const fn required_permissions(command: &'static str, required: &'static [Permission]) -> CommandPermissions {
    CommandPermissions { command, required, optional: &[], outside_namespace: "" }
}

/// The permissions of all commands.
pub const COMMANDS: &[CommandPermissions] = &[
    CommandPermissions {
        optional: &[(LIST_CLUSTERS, "without a name")],
        outside_namespace: "to see whether an operator is active: list deployments, get leases in the operator's \
                  namespace",
        ..required_permissions("status", &[READ_CLUSTER])
    },
    CommandPermissions {
        optional: &[
            ((VALKEY_GROUP, CLUSTER_RESOURCE, &["create", "patch"]), "server-side validation (dry run)"),
            (CREATE_POD, "a replacement Pod (dry run)"),
            (EXEC, "the amount of data to move, and setting names"),
            (READ_SECRETS, "referenced Secrets, and logging in if the default user is restricted"),
            (READ_VOLUME_CLAIMS, "the backup volume"),
            (REFERENCED_OBJECTS, "other referenced objects"),
            (("", "resourcequotas", &["list"]), "quota for the Pods and Services"),
            (LIST_SERVICES, "other Services that select the Pods"),
            (LIST_BUDGETS, "other budgets that select the Pods"),
            (CREATE_SERVICE, "a Service (dry run)"),
            (
                (NETWORKING_GROUP, "networkpolicies", &["create", "list"]),
                "the NetworkPolicy (dry run), and egress to the storage",
            ),
            (LIST_ENDPOINTS, "Service endpoints"),
            (LIST_PODS, "Pods"),
        ],
        outside_namespace: "list nodes; with spec.deletionProtection, list validatingadmissionpolicybindings; with \
                  spec.balance, the permissions for top --slots",
        ..required_permissions("plan", &[READ_CLUSTER])
    },
    CommandPermissions {
        optional: &[
            (LIST_CLUSTERS, "without a name"),
            (LIST_PODS, "Pods"),
            (LIST_ENDPOINTS, "Service endpoints"),
            (CREATE_POD, "a replacement Pod (dry run)"),
            (("", "pods/eviction", &["create"]), "an eviction (dry run)"),
            (("", "pods/resize", &["patch"]), "borrowing memory (dry run)"),
            (READ_SECRETS, "referenced Secrets, and user logins"),
            (READ_VOLUME_CLAIMS, "the backup volume"),
            (REFERENCED_OBJECTS, "other referenced objects"),
            (LIST_SERVICES, "missing Services, and load balancer addresses"),
            (CREATE_SERVICE, "a Service (dry run)"),
            ((NETWORKING_GROUP, "networkpolicies", &["list"]), "which clients are allowed"),
            (LIST_BUDGETS, "other budgets that select the Pods"),
            (EXEC, "client connectivity, writes and memory usage"),
        ],
        outside_namespace: "get customresourcedefinitions, list nodes and deployments, create subjectaccessreviews, \
                  get leases and list pods in the operator's namespace; with spec.deletionProtection, list \
                  validatingadmissionpolicybindings; for a namespaceSelector in allowedClients, list \
                  namespaces and pods; with a memory limit, list pods",
        ..required_permissions("check", &[READ_CLUSTER])
    },
    CommandPermissions {
        outside_namespace: "without -n, list valkeyclusters in all namespaces",
        ..required_permissions("audit", &[LIST_CLUSTERS])
    },
    required_permissions("pause", &[PATCH_CLUSTER]),
    required_permissions("resume", &[PATCH_CLUSTER]),
    required_permissions("restart", &[PATCH_CLUSTER]),
    required_permissions("rotate-passwords", &[PATCH_CLUSTER, LIST_EVENTS]),
    required_permissions("failover", &[PATCH_CLUSTER]),
    required_permissions("gone", &[PATCH_CLUSTER]),
    required_permissions("backup", &[PATCH_CLUSTER]),
    required_permissions("rewind", &[PATCH_CLUSTER]),
    required_permissions("import", &[PATCH_CLUSTER]),
    CommandPermissions {
        optional: &[(READ_SECRETS, "password for --user")],
        ..required_permissions("cli", &[READ_CLUSTER, EXEC])
    },
    CommandPermissions {
        outside_namespace: "with --operator: list deployments, list pods and get pods/log in the operator's namespace",
        ..required_permissions("logs", &[READ_CLUSTER, LIST_PODS, READ_LOGS])
    },
    CommandPermissions {
        optional: &[(READ_SECRETS, "if the default user is restricted")],
        outside_namespace: "with --slots, to cover the operator's full measurement window: list deployments; in the \
                  operator's namespace, list pods, and create and get pods/portforward",
        ..required_permissions("top", &[READ_CLUSTER, LIST_PODS, EXEC])
    },
    CommandPermissions {
        optional: &[
            (LIST_PODS, "Pods"),
            (READ_LOGS, "logs"),
            (LIST_EVENTS, "events"),
            (EXEC, "INFO and CLUSTER NODES"),
        ],
        outside_namespace: "the permissions for check and logs",
        ..required_permissions("bundle", &[READ_CLUSTER])
    },
    CommandPermissions {
        optional: &[(READ_SECRETS, "password for --user")],
        ..required_permissions("probe", &[READ_CLUSTER, LIST_PODS, PORT_FORWARD, LIST_SERVICES])
    },
];

/// Returns a Role manifest for one command or for all commands. Optional permissions are appended as
/// comments.
pub fn role_manifest(command: Option<&str>, namespace: &str) -> String {
    let selected: Vec<&CommandPermissions> =
        COMMANDS.iter().filter(|c| command.is_none_or(|name| name == c.command)).collect();
    let name = command.map_or_else(|| "kubectl-valkey".to_owned(), |name| format!("kubectl-valkey-{name}"));
    let mut text = format!(
        "apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\n\
         metadata: {{name: {name}, namespace: {namespace}}}\nrules:\n"
    );
    let mut rules: Vec<String> = Vec::new();
    let add = |rules: &mut Vec<String>, rule: String| {
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    };
    selected.iter().flat_map(|c| c.required).for_each(|permission| add(&mut rules, rule_line(permission)));
    for (permission, purpose) in selected.iter().flat_map(|c| c.optional) {
        if !rules.contains(&rule_line(permission)) {
            add(&mut rules, format!("# optional, {purpose}:\n# {}", rule_line(permission)));
        }
    }
    for rule in &rules {
        text.extend([rule, "\n"]);
    }
    for CommandPermissions { command, outside_namespace, .. } in
        selected.iter().filter(|c| !c.outside_namespace.is_empty())
    {
        let _ = writeln!(text, "# optional for {command}, with a ClusterRole: {outside_namespace}");
    }
    text
}

fn rule_line((group, resource, verbs): &Permission) -> String {
    format!("- {{apiGroups: [\"{group}\"], resources: [{resource}], verbs: [{}]}}", verbs.join(", "))
}
