//! Formats a report as text: results for each lane (writer), totals and the longest write gaps.

use std::fmt::Write as _;

use tabled::builder::Builder;
use tabled::settings::Style;

use crate::options::LaneKind;
use crate::report::{GapReport, LaneReport, Totals, WriteReport};

/// With more lanes than this, only lanes with lost writes or errors are listed.
const MAX_LISTED_LANES: usize = 24;
/// How many gaps are listed.
const MAX_LISTED_GAPS: usize = 10;

impl WriteReport {
    /// Returns a human-readable, multi-line summary.
    pub fn summary(&self) -> String {
        let mut text = format!("{}\n{}\n", self.lane_table(), self.totals_table());
        for line in self.longest_gaps() {
            text.push_str(&line);
            text.push('\n');
        }
        let stall = self.control.longest_stall_ms;
        let _ = writeln!(
            text,
            "the ledger itself stalled for up to {stall:.1} ms, which is included in the gaps"
        );
        for message in &self.judged.errors.sentences {
            let _ = writeln!(text, "other error: {message}");
        }
        text
    }

    fn lane_table(&self) -> String {
        let mut builder = Builder::default();
        builder.push_record([
            "LANE",
            "SLOT",
            "ACKED",
            "LOST",
            "UNACKED",
            "GAPS",
            "LONGEST ms",
            "P99 ms",
            "ERRORS",
        ]);
        let show_all = self.lanes.len() <= MAX_LISTED_LANES;
        for lane in self.lanes.iter().filter(|lane| show_all || lane.lost > 0 || lane.errors.failures() > 0) {
            builder.push_record([
                lane_label(lane),
                lane.slot.to_string(),
                lane.acked.to_string(),
                format_loss(lane.lost, lane.lost_at_most, lane.unread.is_some()),
                lane.unacknowledged.to_string(),
                lane.gap_count.to_string(),
                format!("{:.1}", lane.longest_gap_ms),
                format!("{:.2}", lane.latency.p99_ms),
                lane.errors.summary(),
            ]);
        }
        builder.build().with(Style::blank()).to_string()
    }

    fn totals_table(&self) -> String {
        let mut builder = Builder::default();
        builder.push_record([
            "SUM",
            "LANES",
            "ACKED",
            "LOST",
            "UNACKED",
            "GAPS",
            "LONGEST ms",
            "P50 / P99.9 ms",
            "ERRORS",
        ]);
        let mut add_row = |title: &str, totals: &Totals| {
            builder.push_record([
                title.to_owned(),
                totals.lanes.to_string(),
                totals.acked.to_string(),
                format_loss(totals.lost, totals.lost_at_most, totals.unread > 0),
                totals.unacknowledged.to_string(),
                totals.gaps.to_string(),
                format!("{:.1}", totals.longest_gap_ms),
                format!("{:.2} / {:.2}", totals.latency.p50_ms, totals.latency.p999_ms),
                totals.errors.summary(),
            ]);
        };
        add_row("plain (judged)", &self.judged);
        if let Some(client) = &self.client {
            add_row("client library", client);
        }
        builder.build().with(Style::blank()).to_string()
    }

    fn longest_gaps(&self) -> Vec<String> {
        let lane_gaps = |lane: &'_ LaneReport| {
            lane.gaps.iter().map(|gap| (lane_label(lane), gap.clone())).collect::<Vec<_>>()
        };
        let mut gaps: Vec<(String, GapReport)> = self.lanes.iter().flat_map(lane_gaps).collect();
        gaps.sort_by(|(_, a), (_, b)| b.length_ms.total_cmp(&a.length_ms));
        gaps.truncate(MAX_LISTED_GAPS);
        let describe = |(lane, gap): &(String, GapReport)| {
            let GapReport { start_ms, length_ms, open, errors } = gap;
            let suffix = if *open { ", ongoing" } else { "" };
            format!("gap of {length_ms:.1} ms at {start_ms:.0} ms on {lane}{suffix} ({})", errors.summary())
        };
        gaps.iter().map(describe).collect()
    }
}

fn lane_label(lane: &LaneReport) -> String {
    match lane.kind {
        LaneKind::Plain => format!("plain {}", lane.lane),
        LaneKind::Client => format!("client {}", lane.lane),
    }
}

/// Formats a count of lost writes, as a range if it is uncertain. `unread` means that the final read-back of
/// the counters failed, so more may be lost.
fn format_loss(lost: u64, at_most: u64, unread: bool) -> String {
    match (unread, at_most > lost) {
        (true, _) => format!("{lost} + unread"),
        (false, true) => format!("{lost} to {at_most}"),
        (false, false) => lost.to_string(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn summary_lists_losses_gaps_and_errors() {
        let text = crate::report::tests::sample().summary();
        let collapse_spaces = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            text.lines().any(|line| collapse_spaces(line).starts_with("plain 0 8192 2 1 to 2 0 1 500.0")),
            "{text}"
        );
        assert!(text.contains("gap of 500.0 ms at 4 ms on plain 0 (timeout 1)"), "{text}");
    }
}
