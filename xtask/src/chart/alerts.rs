//! Generates the operator chart's alert rules, with placeholders for configurable thresholds.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::monitoring::rule_groups;

/// An alert threshold that users can override in the `monitoring.alerts` chart value, whose description
/// gives the unit.
struct Threshold {
    alert: &'static str,
    default: f64,
    /// The comparison operator in front of it.
    operator: &'static str,
}

const THRESHOLDS: &[Threshold] = &[
    Threshold { alert: "ValkeyMemoryNearlyFull", default: 0.85, operator: ">" },
    Threshold { alert: "ValkeyRepeatedFailures", default: 3.0, operator: ">=" },
    Threshold { alert: "ValkeyLoginsFailing", default: 5.0, operator: ">" },
    Threshold { alert: "ValkeyCertificateExpiresSoon", default: 14.0, operator: "<" },
    Threshold { alert: "ValkeyOperatorErrors", default: 10.0, operator: ">" },
];

/// Returns the default thresholds, keyed by alert name.
pub(super) fn default_thresholds() -> Value {
    THRESHOLDS.iter().map(|threshold| (threshold.alert, threshold.default)).collect()
}

/// Returns the rule groups with each threshold replaced by `${ALERT}`, where `ALERT` is the alert's
/// name.
///
/// # Errors
/// If a comparison listed in [`THRESHOLDS`] does not appear exactly once in its expression.
pub(super) fn groups_with_placeholders() -> Result<Value> {
    let mut groups = rule_groups();
    for Threshold { alert, default, operator } in THRESHOLDS {
        let comparison = format!("{operator} {default}");
        let expression = alert_expression(&mut groups, alert);
        let text = expression.as_deref().and_then(Value::as_str).unwrap_or_default();
        ensure!(
            text.matches(&comparison).count() == 1,
            "the alert {alert} must contain `{comparison}` exactly once: fix {}",
            file!()
        );
        let text = text.replace(&comparison, &format!("{operator} ${{{alert}}}"));
        if let Some(expression) = expression {
            *expression = json!(text);
        }
    }
    Ok(groups)
}

fn alert_expression<'a>(groups: &'a mut Value, alert: &str) -> Option<&'a mut Value> {
    let groups = groups.get_mut("groups")?.as_array_mut()?.iter_mut();
    let mut rules = groups.filter_map(|group| group.get_mut("rules")?.as_array_mut()).flatten();
    rules.find(|rule| rule.get("alert").is_some_and(|name| name == alert))?.get_mut("expr")
}
