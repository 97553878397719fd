//! The rules for names and networks that Kubernetes would refuse later, in a Pod or a Service.

use super::rule::{OBJECT_NAME, Placed, absent_or_matches, rule_at};

/// The fields of the spec that name an object, besides those of storages and in lists: id and path.
const NAMES: [(&str, &[&str]); 7] = [
    ("member-account-name", &["spec", "serviceAccountName"]),
    ("priority-class-name", &["spec", "scheduling", "priorityClassName"]),
    ("tls-secret-name", &["spec", "networking", "tls", "certificates", "server", "secretName"]),
    ("backup-account-name", &["spec", "backup", "serviceAccountName"]),
    ("restore-account-name", &["spec", "restore", "serviceAccountName"]),
    ("source-secret-name", &["spec", "restore", "server", "secretName"]),
    ("source-ca-name", &["spec", "restore", "server", "tls", "caSecretName"]),
];

const NAME_ADVICE: &str =
    "is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace";

pub(super) fn all() -> Vec<Placed> {
    let mut rules = Vec::new();
    for (id, path) in NAMES {
        let sentence = format!("{} {NAME_ADVICE}", path.last().unwrap_or(&id));
        rules.push(rule_at(id, path, &format!("self.matches('^({OBJECT_NAME})?$')"), &sentence));
    }
    rules.extend(names_in_lists());
    rules.extend([source_ranges(), egress_ports()]);
    rules
}

fn names_in_lists() -> [Placed; 3] {
    let in_each =
        |field: &str| format!("self.all(i, {})", absent_or_matches(&format!("i.{field}"), OBJECT_NAME));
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

/// Kubernetes 1.29 has no function `isCIDR`.
fn source_ranges() -> Placed {
    let byte = "(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])";
    let ipv4 = format!("({byte}[.]){{3}}{byte}/(3[0-2]|[12]?[0-9])");
    let ipv6 = "[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9])";
    rule_at(
        "external-source-range-values",
        &["spec", "networking", "external", "loadBalancerSourceRanges"],
        &format!("self.all(r, r.matches('^({ipv4}|{ipv6})$'))"),
        "networking.external.loadBalancerSourceRanges are networks such as 192.0.2.0/24, with a prefix length up to 32, or up to 128 for IPv6",
    )
}

fn egress_ports() -> Placed {
    let ascend = |list| {
        format!(
            "(!has(self.{list}) || self.{list}.all(r, r.ports.all(p, !has(p.endPort) || p.endPort >= p.port)))"
        )
    };
    rule_at(
        "egress-port-ranges",
        &["spec", "networking", "egress"],
        &["members", "transfers"].map(ascend).join(" && "),
        "networking.egress: endPort is the last port of a range, and cannot be below port; exchange them",
    )
}
