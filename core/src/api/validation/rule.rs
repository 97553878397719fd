//! A validation rule, and the parts that several rules share.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

/// Smallest memory limit, as a Kubernetes quantity. A container with 2Mi does not even start. An
/// empty node that is part of a cluster and copies to a replica needs several times the memory of
/// an idle process.
pub const MIN_MEMORY: &str = "32Mi";

pub(super) const ROOT: &[&str] = &[];
pub(super) const SPEC: &[&str] = &["spec"];

/// Regular expression for the name of a Secret, a claim or a `ServiceAccount`.
pub(super) const OBJECT_NAME: &str = "[a-z0-9]([-a-z0-9.]*[a-z0-9])?";
/// Regular expression for a port from 1 to 65535.
pub(super) const PORT: &str =
    "0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])";

/// A CEL rule and its place in the schema.
#[derive(Clone, Debug)]
pub struct Placed {
    /// Unique name of the rule, for tests and documentation.
    pub id: String,
    /// Properties from the root of the object to the place of the rule; empty for the root.
    pub path: &'static [&'static str],
    /// The rule itself.
    pub rule: ValidationRule,
}

fn rule_with_message(rule: &str, sentence: &str) -> ValidationRule {
    ValidationRule { rule: rule.to_owned(), message: Some(sentence.to_owned()), ..Default::default() }
}

pub(super) fn rule_at(id: &str, path: &'static [&'static str], rule: &str, sentence: &str) -> Placed {
    Placed { id: id.to_owned(), path, rule: rule_with_message(rule, sentence) }
}

/// Returns the condition that a resource in this field is a quantity, and its value. The condition
/// guards the comparison; another rule refuses what is not a quantity.
///
/// Kubernetes 1.30 to 1.33 count `string()` of such a value as 0.3 % of the cost that a CRD may have, so
/// the condition does without it.
pub(super) fn amount_expressions(field: &str, resource: &str) -> (String, String) {
    let value = format!("self.{field}['{resource}']");
    (
        format!(
            "has(self.{field}) && '{resource}' in self.{field} && (type({value}) == int || isQuantity({value}))"
        ),
        format!("quantity(string({value}))"),
    )
}

/// Returns the condition that a field or one of its parents is absent. The path begins with a variable,
/// such as `self.s3.bucket`.
pub(super) fn is_absent(path: &str) -> String {
    let ends = path.match_indices('.').map(|(at, _)| at).skip(1).chain([path.len()]);
    let absent: Vec<String> = ends.filter_map(|end| Some(format!("!has({})", path.get(..end)?))).collect();
    absent.join(" || ")
}

/// Returns the condition that the text at this path is absent, empty, or matches as a whole.
pub(super) fn absent_or_matches(path: &str, pattern: &str) -> String {
    format!("({} || {path}.matches('^({pattern})?$'))", is_absent(path))
}

/// Returns the condition that the request for this resource is not above its limit.
pub(super) fn request_within_limit(resource: &str) -> String {
    let (is_requested, request) = amount_expressions("requests", resource);
    let (is_limited, limit) = amount_expressions("limits", resource);
    format!("(!({is_requested} && {is_limited}) || {request}.compareTo({limit}) <= 0)")
}
