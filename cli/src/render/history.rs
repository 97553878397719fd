//! Renders `status.history`.

use k8s_openapi::jiff::Timestamp;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::history_status::{
    HistoryEntry, HistoryKind, REPEATED_FAILURES, recent_failures,
};
use valkey_cluster_core::model::crash::CrashReport;
use valkey_cluster_core::model::{Advice, Moment};

use super::table::{Cell, render_table};
use super::text::{format_age, format_micros, wrap_line};
use super::{Style, Tone};

const COLUMNS: [&str; 7] = ["HISTORY", "AGE", "SHARD", "MEMBER", "WORKER", "NO PRIMARY FOR", "TIME"];

/// Returns a row for each entry, with its cause on the next line.
pub(super) fn render_history(history: &[HistoryEntry], style: &Style) -> Vec<String> {
    let rows: Vec<_> = history.iter().map(|entry| entry_row(entry, style.now)).collect();
    let mut table = render_table(style, &COLUMNS, &rows).into_iter();
    let mut lines = Vec::from_iter(table.next());
    for (row, entry) in table.zip(history) {
        lines.push(row);
        lines.extend(wrap_line(style, "  ", &describe_cause(entry), 2));
    }
    lines
}

fn entry_row(entry: &HistoryEntry, now: Timestamp) -> Vec<Cell> {
    let or_dash = |text: String| Cell::from(if text.is_empty() { "-".to_owned() } else { text });
    let tone = if entry.kind == HistoryKind::PlannedFailover { Tone::Plain } else { Tone::Bad };
    vec![
        Cell::new(tone, format!("{:?}", entry.kind)),
        format_age(entry.time.0, now).into(),
        or_dash(entry.shard.map_or_default(|shard| shard.to_string())),
        or_dash(entry.pod.clone()),
        or_dash(entry.worker.clone()),
        or_dash(entry.downtime_ms.map_or_default(format_downtime)),
        entry.time.0.to_string().into(),
    ]
}

fn format_downtime(ms: i64) -> String {
    if ms < 2 { format!("{ms} ms") } else { format_micros(ms.unsigned_abs().saturating_mul(1000)) }
}

fn describe_cause(entry: &HistoryEntry) -> String {
    let message = if entry.message.is_empty() { String::new() } else { format!(": {}", entry.message) };
    let successor =
        if entry.successor.is_empty() { String::new() } else { format!("; {} took over", entry.successor) };
    let trace = if entry.stack_trace.is_empty() { "" } else { "; the logs command has the stack trace" };
    format!("{}{message}{successor}{trace}", entry.reason)
}

/// Warns if a cluster keeps crashing or failing over, even though each failure was repaired.
pub fn repeated_failures_advice(cluster: &ValkeyCluster, now: Timestamp) -> Option<Advice> {
    let history = &cluster.status.as_ref()?.history;
    let count = recent_failures(history, Moment(now.as_millisecond()));
    let latest = history.iter().find(|entry| entry.is_failure()).filter(|_| count >= REPEATED_FAILURES)?;
    Some(Advice::new(
        format!("{count} crashes or unplanned failovers in the last hour, most recently {}", latest.reason),
        "look for a common cause or worker in the status history; see the ValkeyRepeatedFailures runbook",
    ))
}

/// Returns the recorded stack traces of one shard or all, oldest first, as log lines that begin with the Pod's name.
pub fn stack_traces(cluster: &ValkeyCluster, shard: Option<u16>) -> Vec<String> {
    let history = cluster.status.iter().flat_map(|status| status.history.iter().rev());
    let selected = history.filter(|entry| shard.is_none_or(|shard| entry.shard == Some(shard.into())));
    let mut lines = Vec::new();
    for entry in selected.filter(|entry| !entry.stack_trace.is_empty()) {
        let cause = format!("{}, at {} on {}", entry.message, entry.time.0, entry.worker);
        let report = CrashReport { cause, stack_trace: entry.stack_trace.clone() };
        lines.extend(report.lines().map(|line| format!("{}  {line}", entry.pod)));
    }
    lines
}
