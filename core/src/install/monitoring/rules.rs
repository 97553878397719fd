//! The form of an alert, and the rule that Prometheus reads.

use serde_json::{Value, json};

/// Folder of the runbooks in the repository. `OWNER` stands for the account that publishes it.
const RUNBOOKS: &str = "https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks";

/// An alert.
#[derive(Clone, Copy, Debug)]
pub struct Alert {
    /// Its name, which is also the name of its runbook.
    pub name: &'static str,
    /// How urgent it is.
    pub severity: AlertSeverity,
    /// Minutes during which the expression has to be true before the alert fires.
    pub minutes: u32,
    /// The expression in `PromQL`, with all times in minutes (`15m`).
    pub expression: &'static str,
    /// One line for a notification, as a template of Prometheus.
    pub summary: &'static str,
    /// What it means and what to do first, as a template of Prometheus.
    pub description: &'static str,
}

/// The label `severity` of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertSeverity {
    /// Clients are affected, or soon will be: act now.
    Critical,
    /// Something needs attention within a day.
    Warning,
}

impl Alert {
    /// Returns the rule. All its times are divided by `speed`, so that a test need not wait as long
    /// as a user should.
    pub(super) fn rule(&self, speed: u32) -> Value {
        let severity = match self.severity {
            AlertSeverity::Critical => "critical",
            AlertSeverity::Warning => "warning",
        };
        let mut rule = json!({
            "alert": self.name,
            "expr": faster(self.expression, speed),
            "labels": { "severity": severity },
            "annotations": {
                "summary": self.summary,
                "description": self.description,
                "runbook_url": format!("{RUNBOOKS}/{}.md", self.name),
            },
        });
        if self.minutes > 0
            && let Some(rule) = rule.as_object_mut()
        {
            rule.insert("for".to_owned(), json!(duration(self.minutes, speed)));
        }
        rule
    }
}

/// Divides all times of an expression.
fn faster(expression: &str, speed: u32) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let pieces = expression.split_inclusive(|c| !is_word(c)).map(|piece| {
        let word = piece.trim_end_matches(|c| !is_word(c));
        match word.strip_suffix('m').and_then(|minutes| minutes.parse().ok()) {
            Some(minutes) => piece.replacen(word, &duration(minutes, speed), 1),
            None => piece.to_owned(),
        }
    });
    pieces.collect()
}

/// Writes a duration as Prometheus reads it.
fn duration(minutes: u32, speed: u32) -> String {
    match speed {
        0 | 1 => format!("{minutes}m"),
        _ => format!("{}ms", u64::from(minutes) * 60_000 / u64::from(speed)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_times_are_divided_and_nothing_else() {
        let expression = "increase(a_5m{b=\"x\"}[15m]) > 5 unless sum(a_5m offset 10m)";
        assert_eq!(faster(expression, 1), expression);
        let quick = "increase(a_5m{b=\"x\"}[15000ms]) > 5 unless sum(a_5m offset 10000ms)";
        assert_eq!(faster(expression, 60), quick);
    }
}
