//! Validation rules for names that Kubernetes would otherwise reject later, in a Pod or Service.

use super::rule::{OBJECT_NAME_REGEX, Placed, absent_or_matches, rule_at};

/// Spec fields that hold an object name, as (rule ID, path). Storage fields and lists are validated
/// separately.
const NAME_FIELDS: [(&str, &[&str]); 7] = [
    ("member-account-name", &["spec", "serviceAccountName"]),
    ("priority-class-name", &["spec", "scheduling", "priorityClassName"]),
    ("tls-secret-name", &["spec", "networking", "tls", "certificates", "server", "secretName"]),
    ("backup-account-name", &["spec", "backup", "serviceAccountName"]),
    ("restore-account-name", &["spec", "restore", "serviceAccountName"]),
    ("source-secret-name", &["spec", "restore", "server", "secretName"]),
    ("source-ca-name", &["spec", "restore", "server", "tls", "caSecretName"]),
];

/// Regular expression for a label or annotation key.
const QUALIFIED_NAME_REGEX: &str =
    "([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?";

const NAME_ADVICE: &str =
    "must be a valid object name (lowercase letters, digits, '-' and '.') without a namespace";

/// Returns each rule with the schema path that it is placed at.
pub(super) fn all() -> Vec<Placed> {
    let mut rules = Vec::new();
    for (id, path) in NAME_FIELDS {
        let message = format!("{} {NAME_ADVICE}", path.last().unwrap_or(&id));
        rules.push(rule_at(id, path, &format!("self.matches('^({OBJECT_NAME_REGEX})?$')"), &message));
    }
    rules.extend(names_in_lists());
    rules.extend(qualified_names());
    rules
}

fn names_in_lists() -> [Placed; 3] {
    let in_each =
        |field: &str| format!("self.all(i, {})", absent_or_matches(&format!("i.{field}"), OBJECT_NAME_REGEX));
    [
        rule_at(
            "pull-secret-names",
            &["spec", "imagePullSecrets"],
            &in_each("name"),
            &format!("imagePullSecrets: name {NAME_ADVICE}"),
        ),
        rule_at(
            "user-secret-names",
            &["spec", "users"],
            &in_each("passwordSecret.name"),
            &format!("users: passwordSecret.name {NAME_ADVICE}"),
        ),
        rule_at(
            "acl-user-secret-names",
            &["spec", "acl", "users"],
            &in_each("password.secret.name"),
            &format!("acl.users: password.secret.name {NAME_ADVICE}"),
        ),
    ]
}

fn qualified_names() -> [Placed; 3] {
    [
        metadata_keys("node-selector", &["spec", "scheduling", "nodeSelector"]),
        metadata_keys("external-annotations", &["spec", "networking", "external", "serviceAnnotations"]),
        rule_at(
            "external-class-name",
            &["spec", "networking", "external", "loadBalancerClass"],
            &format!("self.matches('^{QUALIFIED_NAME_REGEX}$')"),
            "networking.external.loadBalancerClass must be a name such as example.com/internal; see your \
             load balancer's documentation",
        ),
    ]
}

/// Returns the rule that validates label or annotation keys.
pub(super) fn metadata_keys(id: &str, path: &'static [&'static str]) -> Placed {
    rule_at(
        &format!("{id}-names"),
        path,
        &format!("self.all(k, k.matches('^{QUALIFIED_NAME_REGEX}$'))"),
        "label and annotation keys must consist of up to 63 letters, digits, '-', '_' and '.', with an \
         optional prefix such as example.com/",
    )
}
