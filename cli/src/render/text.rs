//! Formats labelled messages, durations, counts and command arguments.

use console::measure_text_width;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::Moment;
pub use valkey_cluster_core::model::quantity::{format_bytes, format_count};

use super::{Style, Tone};

/// Width of the label column, in characters.
const LABEL_WIDTH: usize = 11;
/// Indentation of continuation lines.
const HANGING_INDENT: usize = 2;
/// Minimum text width for word wrapping. Below this, wrapping is left to the terminal.
const MIN_WRAP_WIDTH: usize = 30;

/// One labelled line of output, such as `Problem` followed by a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    tone: Tone,
    label: &'static str,
    sentence: String,
}

impl Entry {
    /// Creates an entry. The label is shown in this tone.
    pub fn new(tone: Tone, label: &'static str, sentence: impl Into<String>) -> Self {
        Self { tone, label, sentence: sentence.into() }
    }
}

/// Renders each entry as a label followed by its text. Consecutive identical labels are printed once,
/// and continuation lines are indented.
pub fn render_entries(style: &Style, entries: &[Entry]) -> Vec<String> {
    let (mut lines, mut previous_label) = (Vec::new(), "");
    for Entry { tone, label, sentence } in entries {
        let visible_label = if *label == previous_label { "" } else { *label };
        previous_label = label;
        let mut prefix =
            if visible_label.is_empty() { String::new() } else { style.paint(*tone, visible_label) };
        prefix.push_str(&" ".repeat(LABEL_WIDTH.saturating_sub(visible_label.len())));
        lines.extend(wrap_line(style, &prefix, sentence, LABEL_WIDTH + HANGING_INDENT));
    }
    lines
}

/// Wraps `sentence` to the terminal width. The first line starts with `prefix`, and the others with `indent` spaces.
pub fn wrap_line(style: &Style, prefix: &str, sentence: &str, indent: usize) -> Vec<String> {
    let text_width = style.width.and_then(|width| width.checked_sub(indent.max(measure_text_width(prefix))));
    let Some(text_width) = text_width.filter(|text_width| *text_width >= MIN_WRAP_WIDTH) else {
        return vec![format!("{prefix}{sentence}")];
    };
    let prefixes = std::iter::once(prefix.to_owned()).chain(std::iter::repeat(" ".repeat(indent)));
    prefixes.zip(wrap_lines(sentence, text_width)).map(|(prefix, line)| prefix + line.trim_end()).collect()
}

/// Wraps unlabelled text to the terminal width.
pub fn wrap_sentence(style: &Style, sentence: &str) -> Vec<String> {
    wrap_line(style, "", sentence, HANGING_INDENT)
}

/// Wraps text at word boundaries. Overlong words are never split, so they can still be copied.
fn wrap_lines(sentence: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in sentence.split(' ') {
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if measure_text_width(line) + 1 + measure_text_width(word) <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Formats an age, such as `45 s` or `3 h`. Clamps to 0 if the local clock is behind.
pub fn format_age(since: Timestamp, now: Timestamp) -> String {
    format_duration(now.as_second().saturating_sub(since.as_second()).max(0))
}

/// Returns a point in time, such as `14:05:00 UTC on 2026-12-31`.
pub fn format_time(time: Timestamp) -> String {
    Moment(time.as_millisecond()).time_of_day()
}

/// Formats a duration in the largest unit that gives a value of at least 2.
pub fn format_duration(seconds: i64) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "min")];
    let unit = units.into_iter().find(|(length, _)| seconds >= 2 * length);
    unit.map_or_else(|| format!("{seconds} s"), |(length, name)| format!("{} {name}", seconds / length))
}

/// Formats a short duration, such as `850 µs`, `12 ms` or `3.4 s`.
pub fn format_micros(us: u64) -> String {
    match us {
        ..2_000 => format!("{us} µs"),
        2_000..2_000_000 => format!("{} ms", us / 1000),
        _ => format!("{}.{} s", us / 1_000_000, us / 100_000 % 10),
    }
}

/// Returns `NAME -n NAMESPACE` for use in suggested commands.
pub(crate) fn cluster_arguments(cluster: &ValkeyCluster) -> String {
    format!("{} -n {}", cluster.name_any(), cluster.namespace().unwrap_or_default())
}
