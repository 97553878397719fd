//! A validation rule, and the parts that several rules share.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

/// Smallest memory limit, as a Kubernetes quantity. A container with 2Mi does not even start. An
/// empty node that is part of a cluster and copies to a replica needs several times the memory of
/// an idle process.
pub const MIN_MEMORY: &str = "32Mi";

pub(super) const SPEC: &[&str] = &["spec"];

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

/// Returns the condition that `memory` in this field is a quantity, and its value. The condition
/// guards the comparison; another rule refuses what is not a quantity.
pub(super) fn memory_expressions(field: &str) -> (String, String) {
    let value = format!("string(self.{field}['memory'])");
    (
        format!("has(self.{field}) && 'memory' in self.{field} && isQuantity({value})"),
        format!("quantity({value})"),
    )
}
