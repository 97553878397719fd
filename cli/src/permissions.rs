//! The rights that each command needs, and those that it can use. Pure.

use std::fmt::Write as _;

/// API group, resources and verbs.
type Right = (&'static str, &'static str, &'static [&'static str]);

const CLUSTERS: &str = "valkeyclusters";
const OURS: &str = "valkey.io";
const READ: Right = (OURS, CLUSTERS, &["get", "watch"]);
const CHANGE: Right = (OURS, CLUSTERS, &["get", "patch", "watch"]);
const PODS: Right = ("", "pods", &["list"]);
const NEW_POD: Right = ("", "pods", &["create"]);
const EXEC: Right = ("", "pods/exec", &["create", "get"]);
const LOGS: Right = ("", "pods/log", &["get"]);
const FORWARD: Right = ("", "pods/portforward", &["create", "get"]);
const EVENTS: Right = ("", "events", &["list"]);
const SECRETS: Right = ("", "secrets", &["get"]);
const CLAIMS: Right = ("", "persistentvolumeclaims", &["get"]);
const REFERRED: Right = ("", "configmaps, serviceaccounts, services", &["get"]);
const SERVICES: Right = ("", "services", &["list"]);
const NEW_SERVICE: Right = ("", "services", &["create"]);
const ENDPOINTS: Right = ("discovery.k8s.io", "endpointslices", &["list"]);
const POLICIES: &str = "networking.k8s.io";
const LIST: Right = (OURS, CLUSTERS, &["list"]);

/// The rights of a command.
pub struct CommandRights {
    /// Name of the command.
    pub command: &'static str,
    required: &'static [Right],
    /// Further rights in the namespace, and what they are for.
    optional: &'static [(Right, &'static str)],
    /// Further rights outside of the namespace, as a sentence.
    outside: &'static str,
}

const fn required_rights(command: &'static str, required: &'static [Right]) -> CommandRights {
    CommandRights { command, required, optional: &[], outside: "" }
}

/// The rights of all commands.
pub const COMMANDS: &[CommandRights] = &[
    CommandRights {
        optional: &[(LIST, "without a name")],
        outside: "to see whether an operator is active: list deployments, get leases in the namespace of the operator",
        ..required_rights("status", &[READ])
    },
    CommandRights {
        optional: &[
            ((OURS, CLUSTERS, &["create", "patch"]), "the API server checks the change (dry run)"),
            (NEW_POD, "one more Pod (dry run)"),
            (EXEC, "bytes that move, and names of settings"),
            (SECRETS, "the Secrets that the spec names, and a login if the user default is restricted"),
            (CLAIMS, "the volume for backups"),
            (REFERRED, "the other objects that the spec names"),
            (("", "resourcequotas", &["list"]), "room for the Pods and Services"),
            (NEW_SERVICE, "a Service (dry run)"),
            (
                (POLICIES, "networkpolicies", &["create", "list"]),
                "the NetworkPolicy (dry run), and egress to the storage",
            ),
            (ENDPOINTS, "endpoints of Services"),
            (PODS, "Pods"),
        ],
        outside: "list nodes, and with spec.balance those of top --slots",
        ..required_rights("plan", &[READ])
    },
    CommandRights {
        optional: &[
            (LIST, "without a name"),
            (PODS, "Pods"),
            (ENDPOINTS, "endpoints of Services"),
            (NEW_POD, "one more Pod (dry run)"),
            (("", "pods/eviction", &["create"]), "an eviction (dry run)"),
            (SECRETS, "the Secrets that the spec names, and the logins of its users"),
            (CLAIMS, "the volume for backups"),
            (REFERRED, "the other objects that the spec names"),
            (SERVICES, "missing Services, and the addresses of load balancers"),
            (NEW_SERVICE, "a Service (dry run)"),
            ((POLICIES, "networkpolicies", &["list"]), "which clients are admitted"),
            (EXEC, "the path of a client, writes and use of memory"),
        ],
        outside: "get customresourcedefinitions, list nodes and deployments, create subjectaccessreviews, \
                  get leases and list pods in the namespace of the operator, and with \
                  spec.deletionProtection list validatingadmissionpolicybindings; for a namespaceSelector in \
                  allowedClients, list namespaces and pods",
        ..required_rights("check", &[READ])
    },
    required_rights("pause", &[CHANGE]),
    required_rights("resume", &[CHANGE]),
    required_rights("restart", &[CHANGE]),
    required_rights("rotate-passwords", &[CHANGE, EVENTS]),
    required_rights("failover", &[CHANGE]),
    required_rights("gone", &[CHANGE]),
    required_rights("backup", &[CHANGE]),
    required_rights("import", &[CHANGE]),
    CommandRights { optional: &[(SECRETS, "password of --user")], ..required_rights("cli", &[READ, EXEC]) },
    CommandRights {
        outside: "with --operator: list deployments, list pods and get pods/log in the namespace of the \
                  operator",
        ..required_rights("logs", &[READ, PODS, LOGS])
    },
    CommandRights {
        optional: &[(SECRETS, "if the user default is restricted")],
        outside: "with --slots, for the figures of the operator's whole window: list deployments, and in the namespace of the operator list pods and \
                  create, get pods/portforward",
        ..required_rights("top", &[READ, PODS, EXEC])
    },
    CommandRights {
        optional: &[(PODS, "Pods"), (LOGS, "logs"), (EVENTS, "events"), (EXEC, "INFO and CLUSTER NODES")],
        outside: "those of check and logs",
        ..required_rights("bundle", &[READ])
    },
    CommandRights {
        optional: &[(SECRETS, "password of --user")],
        ..required_rights("probe", &[READ, PODS, FORWARD, SERVICES])
    },
];

/// Returns the manifest of the Role that a command needs, or of one for all commands. What else the
/// command can use follows as comments.
pub fn role_manifest(command: Option<&str>, namespace: &str) -> String {
    let selected: Vec<&CommandRights> =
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
    selected.iter().flat_map(|c| c.required).for_each(|right| add(&mut rules, rule_line(right)));
    for (right, purpose) in selected.iter().flat_map(|c| c.optional) {
        if !rules.contains(&rule_line(right)) {
            add(&mut rules, format!("# optional, {purpose}:\n# {}", rule_line(right)));
        }
    }
    for rule in &rules {
        text.extend([rule, "\n"]);
    }
    for CommandRights { command, outside, .. } in selected.iter().filter(|c| !c.outside.is_empty()) {
        let _ = writeln!(text, "# optional for {command}, with a ClusterRole: {outside}");
    }
    text
}

fn rule_line((group, resource, verbs): &Right) -> String {
    format!("- {{apiGroups: [\"{group}\"], resources: [{resource}], verbs: [{}]}}", verbs.join(", "))
}
