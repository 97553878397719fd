//! The rules for names and networks that Kubernetes would refuse later, in a Pod or a Service.

use super::rule::{OBJECT_NAME, Placed, SPEC, absent_or_matches, rule_at};

/// The fields of the spec that name an object, besides those of storages and in lists.
const NAMES: [&str; 7] = [
    "serviceAccountName",
    "scheduling.priorityClassName",
    "networking.tls.certificates.server.secretName",
    "backup.serviceAccountName",
    "restore.serviceAccountName",
    "restore.server.secretName",
    "restore.server.tls.caSecretName",
];

const NAME_ADVICE: &str =
    "is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace";

pub(super) fn all() -> [Placed; 6] {
    let names = NAMES.map(|field| absent_or_matches(&format!("self.{field}"), OBJECT_NAME));
    let in_each =
        |field: &str| format!("self.all(i, {})", absent_or_matches(&format!("i.{field}"), OBJECT_NAME));
    [
        rule_at(
            "object-names",
            SPEC,
            &names.join(" && "),
            &format!("each secretName, caSecretName, serviceAccountName and priorityClassName {NAME_ADVICE}"),
        ),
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
        source_ranges(),
        egress_ports(),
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
