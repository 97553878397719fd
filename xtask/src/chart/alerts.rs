//! The alerts as the operator's chart reads them: with placeholders for their thresholds.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::monitoring::rule_groups;

/// A number in the expression of an alert that the value `monitoring.alerts` can change. The
/// description of that value gives its unit.
struct Threshold {
    alert: &'static str,
    default: f64,
    /// Each alert that compares with the number, and the operator in front of the number.
    uses: &'static [(&'static str, &'static str)],
}

const THRESHOLDS: &[Threshold] = &[
    Threshold { alert: "ValkeyMemoryNearlyFull", default: 0.85, uses: &[("ValkeyMemoryNearlyFull", ">")] },
    // The warning ends where the critical alert begins.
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

/// Returns the default of each threshold by the name of its alert.
pub(super) fn default_thresholds() -> Value {
    THRESHOLDS.iter().map(|threshold| (threshold.alert, threshold.default)).collect()
}

/// Returns the groups of alerts, with `${ALERT}` in place of the threshold of that alert.
///
/// # Errors
/// If an expression does not have a comparison of [`THRESHOLDS`] exactly once.
pub(super) fn groups_with_placeholders() -> Result<Value> {
    let mut groups = rule_groups();
    for Threshold { alert, default, uses } in THRESHOLDS {
        for (user, operator) in *uses {
            let comparison = format!("{operator} {default}");
            let expression = expression_of(&mut groups, user);
            let text = expression.as_deref().and_then(Value::as_str).unwrap_or_default();
            ensure!(
                text.matches(&comparison).count() == 1,
                "the alert {user} must contain `{comparison}` exactly once: fix {}",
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

fn expression_of<'a>(groups: &'a mut Value, alert: &str) -> Option<&'a mut Value> {
    let groups = groups.get_mut("groups")?.as_array_mut()?.iter_mut();
    let mut rules = groups.filter_map(|group| group.get_mut("rules")?.as_array_mut()).flatten();
    rules.find(|rule| rule.get("alert").is_some_and(|name| name == alert))?.get_mut("expr")
}
