//! Keeps a new rule from refusing a value that an earlier release has admitted, until it is changed.
//!
//! Before 1.33, Kubernetes checks the rules of the spec in each write of the status (its issue 129503),
//! and 1.29 also in a change of any other field. A running cluster with a mistyped schedule could then
//! record no failover and no loss of data. `optionalOldSelf` would say this in one rule, but 1.29 drops it.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

use super::rule::{Placed, ROOT, is_absent};

/// The rules that refuse a value which a released CRD has admitted.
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

/// Returns the rules of the CRD that enforce this one.
///
/// A stricter rule becomes two at the root, one for a creation and one for an update. Only the root
/// tells them apart: the API server drops the status of a new object, and gives a stored one its default.
pub(super) fn sparing_stored_values(placed: Placed) -> Vec<Placed> {
    if !STRICTER_THAN_RELEASED.contains(&placed.id.as_str()) {
        return vec![placed];
    }
    let field = placed.path.join(".");
    let (new, old) = (format!("self.{field}"), format!("oldSelf.{field}"));
    let is_unchanged = format!("(!({}) && {new} == {old})", is_absent(&old));
    let is_valid = placed.rule.rule.replace("self", &new);

    let mut both = Vec::new();
    for exception in ["has(self.status)", &is_unchanged] {
        let rule = ValidationRule {
            rule: format!("{} || {exception} || ({is_valid})", is_absent(&new)),
            field_path: Some(format!(".{field}")),
            ..placed.rule.clone()
        };
        both.push(Placed { id: placed.id.clone(), path: ROOT, rule });
    }
    both
}
