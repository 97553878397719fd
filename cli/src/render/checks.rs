//! Renders the check results.

use std::cmp::Reverse;

use super::text::{format_count, wrap_line};
use super::{Style, Tone};
use crate::checks::{Finding, Level};

/// Indentation of a finding's text: the longest level name plus two spaces on each side.
const INDENT: usize = 13;

/// Returns the lines that `kubectl valkey check` prints, worst first. Checks that passed are only counted, unless
/// `is_verbose` is set.
pub fn render_findings(findings: &[Finding], is_verbose: bool, style: &Style) -> Vec<String> {
    let mut visible: Vec<&Finding> =
        findings.iter().filter(|finding| is_verbose || finding.level != Level::Ok).collect();
    visible.sort_by_key(|finding| Reverse(finding.level));
    let mut lines = Vec::new();
    let mut about = "";
    for finding in visible {
        if finding.about != about {
            about = &finding.about;
            lines.push(about.to_owned());
        }
        let (tone, name) = match finding.level {
            Level::Ok => (Tone::Good, "ok"),
            Level::Unchecked => (Tone::Faint, "unchecked"),
            Level::Warning => (Tone::Busy, "warning"),
            Level::Failure => (Tone::Bad, "failure"),
        };
        let padding = " ".repeat(INDENT - 2 - name.len());
        lines.extend(wrap_line(
            style,
            &format!("  {}{padding}", style.paint(tone, name)),
            &finding.text,
            INDENT,
        ));
        let prefix = format!("{}next: ", " ".repeat(INDENT));
        lines.extend(finding.next.lines().flat_map(|next| wrap_line(style, &prefix, next, prefix.len())));
    }
    let count = |level| findings.iter().filter(|finding| finding.level == level).count();
    let (failures, warnings) = (count(Level::Failure), count(Level::Warning));
    lines.push(format!(
        "{}, {}, {} ok, {} unchecked{}",
        format_count(failures, "failure"),
        format_count(warnings, "warning"),
        count(Level::Ok),
        count(Level::Unchecked),
        if is_verbose { "" } else { " (--verbose lists all)" }
    ));
    lines
}
