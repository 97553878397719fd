//! Validation ratcheting: a new rule accepts a value stored under an earlier release until that value
//! changes.
//!
//! Before 1.33, Kubernetes evaluates spec rules on every status write (kubernetes/kubernetes#129503), and 1.29
//! also does so when any other field changes. Without ratcheting, a stored value that breaks a new rule, such
//! as a mistyped backup schedule, would block the status writes that record a failover or data loss.
//! `optionalOldSelf` could implement ratcheting in one rule, but 1.29 drops that field.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

use super::rule::{Placed, ROOT, is_absent};

/// IDs of the rules that reject values which a released CRD accepted.
pub const STRICTER_THAN_RELEASED: [&str; 37] = [
    "acl-user-secret-names",
    "backup-account-name",
    "backup-bucket",
    "backup-endpoint",
    "backup-least-memory",
    "backup-object-names",
    "backup-region",
    "backup-requests-within-limits",
    "backup-schedule",
    "backup-schedule-values",
    "client-networks",
    "cluster-domain",
    "cpu-within-limit",
    "egress-networks",
    "egress-port-ranges",
    "exporter-image",
    "exporter-resources",
    "external-annotations-names",
    "external-domain",
    "external-source-range-values",
    "image",
    "member-account-name",
    "node-selector-names",
    "priority-class-name",
    "pull-secret-names",
    "restore-account-name",
    "restore-address",
    "restore-bucket",
    "restore-endpoint",
    "restore-least-memory",
    "restore-object-names",
    "restore-region",
    "restore-requests-within-limits",
    "source-ca-name",
    "source-secret-name",
    "tls-secret-name",
    "user-secret-names",
];

/// Returns the CRD rules that enforce `original`. Rules in [`STRICTER_THAN_RELEASED`] exempt unchanged values.
///
/// A stricter rule becomes two rules. The rule for updates accepts a value that equals the one in `oldSelf`.
/// The rule for creates accepts any object that has a status, which only a stored object does. Both are
/// attached to the root, because only there can a rule read `status`.
pub(super) fn with_ratcheting(original: Placed) -> Vec<Placed> {
    if !STRICTER_THAN_RELEASED.contains(&original.id.as_str()) {
        return vec![original];
    }
    let field = original.path.join(".");
    let (new, old) = (format!("self.{field}"), format!("oldSelf.{field}"));
    let is_unchanged = format!("(!({}) && {new} == {old})", is_absent(&old));
    let is_valid = original.rule.rule.replace("self", &new);

    let mut rules = Vec::new();
    for exception in ["has(self.status)", &is_unchanged] {
        let rule = ValidationRule {
            rule: format!("{} || {exception} || ({is_valid})", is_absent(&new)),
            field_path: Some(format!(".{field}")),
            ..original.rule.clone()
        };
        rules.push(Placed { id: original.id.clone(), path: ROOT, rule });
    }
    rules
}
