//! Parses the label and field selectors that our clients send.

use kube::core::{Expression, Selector};
use serde_json::Value;

/// One requirement of a field selector.
pub(crate) struct FieldRequirement {
    /// The field, as a JSON pointer such as `/metadata/name`.
    pointer: String,
    value: String,
    is_negated: bool,
}

impl FieldRequirement {
    pub(crate) fn is_met_by(&self, object: &Value) -> bool {
        object.pointer(&self.pointer).is_some_and(|actual| *actual == self.value) != self.is_negated
    }
}

/// Parses a field selector such as `a.b=c,d!=e`.
pub(crate) fn parse_field_selector(text: &str) -> Vec<FieldRequirement> {
    let requirement = |(path, value): (&str, &str)| FieldRequirement {
        pointer: format!("/{}", path.trim_end_matches('!').replace('.', "/")),
        value: value.to_owned(),
        is_negated: path.ends_with('!'),
    };
    text.split(',').filter_map(|part| part.split_once('=')).map(requirement).collect()
}

/// Parses a label selector such as `a=b,c!=d,e,!f`.
pub(crate) fn parse_label_selector(text: &str) -> Selector {
    let parse_expression = |part: &str| {
        if let Some((key, value)) = part.split_once("!=") {
            return Expression::NotEqual(key.to_owned(), value.to_owned());
        }
        match (part.split_once('='), part.strip_prefix('!')) {
            (Some((key, value)), _) => {
                Expression::Equal(key.to_owned(), value.trim_start_matches('=').to_owned())
            }
            (None, Some(key)) => Expression::DoesNotExist(key.to_owned()),
            (None, None) => Expression::Exists(part.to_owned()),
        }
    };
    assert!(
        !text.contains(" in ") && !text.contains('('),
        "the fake API server does not support set-based selectors: {text}"
    );
    text.split(',').filter(|part| !part.is_empty()).map(parse_expression).collect()
}
