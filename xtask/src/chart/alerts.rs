//! Generates the operator chart's alert rules, with placeholders for configurable thresholds.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::monitoring::rule_groups;

/// An alert threshold that users can override in the `monitoring.alerts` chart value, whose description
/// gives the unit.
struct Threshold {
    alert: &'static str,
    default: f64,
    /// The alerts that use this threshold, each with its comparison operator.
    uses: &'static [(&'static str, &'static str)],
}

const THRESHOLDS: &[Threshold] = &[
    Threshold { alert: "ValkeyMemoryNearlyFull", default: 0.85, uses: &[("ValkeyMemoryNearlyFull", ">")] },
    // The critical threshold is also the warning's upper bound.
    Threshold {
        alert: "ValkeyMemoryFull",
        default: 0.95,
        uses: &[("ValkeyMemoryFull", ">="), ("ValkeyMemoryNearlyFull", "<")],
    },
    Threshold {
        alert: "ValkeyCertificateExpiresSoon",
        default: 14.0,
        uses: &[("ValkeyCertificateExpiresSoon", "<")],
    },
    Threshold { alert: "ValkeyOperatorErrors", default: 10.0, uses: &[("ValkeyOperatorErrors", ">")] },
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
    for Threshold { alert, default, uses } in THRESHOLDS {
        for (alert_name, operator) in *uses {
            let comparison = format!("{operator} {default}");
            let expression = alert_expression(&mut groups, alert_name);
            let text = expression.as_deref().and_then(Value::as_str).unwrap_or_default();
            ensure!(
                text.matches(&comparison).count() == 1,
                "the alert {alert_name} must contain `{comparison}` exactly once: fix {}",
                file!()
            );
            let text = text.replace(&comparison, &format!("{operator} ${{{alert}}}"));
            if let Some(expression) = expression {
                *expression = json!(text);
            }
        }
    }
    Ok(groups)
}

fn alert_expression<'a>(groups: &'a mut Value, alert: &str) -> Option<&'a mut Value> {
    let groups = groups.get_mut("groups")?.as_array_mut()?.iter_mut();
    let mut rules = groups.filter_map(|group| group.get_mut("rules")?.as_array_mut()).flatten();
    rules.find(|rule| rule.get("alert").is_some_and(|name| name == alert))?.get_mut("expr")
}
