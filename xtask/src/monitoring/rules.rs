//! The alert type and its conversion to a Prometheus rule.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// The runbook directory, relative to the repository root. Releases prefix it with the repository URL.
const RUNBOOK_DIR: &str = "docs/runbooks";
/// The labels that identify a cluster, substituted for `@` in expressions. Unlike `namespace`, they never clash with a
/// scrape target's own labels, so Prometheus never overwrites them.
const CLUSTER_LABELS: &str = "valkey_namespace, valkey_cluster";
/// The template for a cluster's name, substituted for `@` in summaries and descriptions.
const CLUSTER_NAME: &str = "{{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }}";

/// An alert.
#[derive(Clone, Copy, Debug)]
pub struct Alert {
    /// The alert's name, which is also its runbook's name.
    pub name: &'static str,
    /// How urgent the alert is.
    pub severity: AlertSeverity,
    /// How many minutes the expression must hold before the alert fires.
    pub minutes: u32,
    /// The `PromQL` expression. All durations must be in minutes (`15m`).
    pub expression: &'static str,
    /// A one-line summary, as a Prometheus template.
    pub summary: &'static str,
    /// What the alert means and what to do first, as a Prometheus template.
    pub description: &'static str,
}

/// An alert's `severity` label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertSeverity {
    /// Clients are affected, or soon will be: act now.
    Critical,
    /// Something needs attention within a day.
    Warning,
}

impl Alert {
    /// Converts the alert to a Prometheus rule.
    pub(super) fn to_rule(self) -> Value {
        let expression = self.expression.replace('@', CLUSTER_LABELS);
        let mut rule = json!({
            "alert": self.name,
            "expr": expression,
            "labels": rule_labels(self.severity, &expression),
            "annotations": {
                "summary": self.summary.replace('@', CLUSTER_NAME),
                "description": self.description.replace('@', CLUSTER_NAME),
                "runbook_url": format!("{RUNBOOK_DIR}/{}.md", self.name),
            },
        });
        if self.minutes > 0
            && let Some(rule) = rule.as_object_mut()
        {
            rule.insert("for".to_owned(), json!(format!("{}m", self.minutes)));
        }
        rule
    }
}

/// Returns the labels that a rule adds. Users route alerts by `namespace`, `cluster` and `pod`, so each
/// `valkey_*` grouping label is also added without its prefix.
fn rule_labels(severity: AlertSeverity, expression: &str) -> BTreeMap<&str, String> {
    let severity = match severity {
        AlertSeverity::Critical => "critical",
        AlertSeverity::Warning => "warning",
    };
    let copies = grouping_labels(expression)
        .filter_map(|label| Some((label.strip_prefix("valkey_")?, format!("{{{{ $labels.{label} }}}}"))));
    copies.chain([("severity", severity.to_owned())]).collect()
}

/// Returns an expression's output labels, taken from its first `by` clause.
pub fn grouping_labels(expression: &str) -> impl Iterator<Item = &str> {
    let by = expression.split_once(" by (").and_then(|(_, rest)| rest.split_once(')'));
    by.into_iter().flat_map(|(labels, _)| labels.split(", "))
}
