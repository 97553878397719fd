//! The validation rule type, and helpers for building CEL expressions.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

/// Minimum memory limit, as a Kubernetes quantity. A 2Mi container does not even start, and an empty
/// cluster node that is syncing a replica needs several times the memory of an idle process.
pub const MIN_MEMORY: &str = "32Mi";

pub(super) const ROOT: &[&str] = &[];
pub(super) const SPEC: &[&str] = &["spec"];

/// Regular expression for a Secret, PVC or `ServiceAccount` name.
pub(super) const OBJECT_NAME_REGEX: &str = "[a-z0-9]([-a-z0-9.]*[a-z0-9])?";
/// Regular expression for a port from 1 to 65535.
pub(super) const PORT_REGEX: &str =
    "0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])";

/// A CEL rule and its location in the schema.
#[derive(Clone, Debug)]
pub struct Placed {
    /// Unique name of the rule, for tests and documentation.
    pub id: String,
    /// Property path of the schema that the rule is attached to. Empty for the root.
    pub path: &'static [&'static str],
    /// The CEL expression and its error message.
    pub rule: ValidationRule,
}

fn rule_with_message(rule: &str, error_message: &str) -> ValidationRule {
    ValidationRule { rule: rule.to_owned(), message: Some(error_message.to_owned()), ..Default::default() }
}

pub(super) fn rule_at(id: &str, path: &'static [&'static str], rule: &str, error_message: &str) -> Placed {
    Placed { id: id.to_owned(), path, rule: rule_with_message(rule, error_message) }
}

/// Returns two CEL expressions for `resource` in `field` (`limits` or `requests`): a guard that it is set to a
/// valid quantity, and the quantity itself. A separate rule rejects invalid quantities.
///
/// The guard avoids `string()`, because on Kubernetes 1.30 to 1.33 each call uses 0.3% of the CRD's
/// cost budget.
pub(super) fn quantity_expressions(field: &str, resource: &str) -> (String, String) {
    let value = format!("self.{field}['{resource}']");
    (
        format!(
            "has(self.{field}) && '{resource}' in self.{field} && (type({value}) == int || isQuantity({value}))"
        ),
        format!("quantity(string({value}))"),
    )
}

/// Returns a CEL check that a field or one of its parents is absent. The path starts with a variable,
/// as in `self.s3.bucket`.
pub(super) fn is_absent(path: &str) -> String {
    let prefix_ends = path.match_indices('.').map(|(at, _)| at).skip(1).chain([path.len()]);
    let absent: Vec<String> =
        prefix_ends.filter_map(|end| Some(format!("!has({})", path.get(..end)?))).collect();
    absent.join(" || ")
}

/// Returns a CEL check that the string at `path` is absent, is empty or fully matches `pattern`.
pub(super) fn absent_or_matches(path: &str, pattern: &str) -> String {
    format!("({} || {path}.matches('^({pattern})?$'))", is_absent(path))
}

/// Returns a CEL check that a resource's request does not exceed its limit.
pub(super) fn request_within_limit(resource: &str) -> String {
    let (is_requested, request) = quantity_expressions("requests", resource);
    let (is_limited, limit) = quantity_expressions("limits", resource);
    format!("(!({is_requested} && {is_limited}) || {request}.compareTo({limit}) <= 0)")
}
