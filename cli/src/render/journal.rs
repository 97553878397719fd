//! Renders a cluster's continuous backup status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::api::journal_status::{CONTINUOUS_BACKUP_READY, ContinuousStatus, Flush};

use super::Style;
use super::table::{Cell, render_table};
use super::text::format_count;

/// A view of the continuous backup status.
pub struct JournalView<'a> {
    status: &'a ContinuousStatus,
    /// Whether all writes are being stored.
    pub is_recording: bool,
}

impl<'a> JournalView<'a> {
    /// Returns `None` without `spec.backup.continuous`.
    pub fn of(cluster: &'a ValkeyClusterStatus) -> Option<Self> {
        let is_recording =
            cluster.conditions.iter().any(|c| c.type_ == CONTINUOUS_BACKUP_READY && c.status == "True");
        Some(Self { status: cluster.backup.as_ref()?.continuous.as_ref()?, is_recording })
    }

    /// Returns the start and end of each recovery window.
    fn windows(&self) -> Vec<[String; 2]> {
        let windows = self.status.windows().into_iter();
        let mut windows: Vec<_> =
            windows.map(|(from, until)| [from.0.to_string(), until.0.to_string()]).collect();
        windows.extend(self.status.only_restorable_time.iter().map(|time| [time.clone(), time.clone()]));
        if let Some([_, until]) = windows.last_mut().filter(|_| self.is_recording) {
            "now".clone_into(until);
        }
        windows
    }

    /// Whether `time` is definitely outside the recovery windows. Tolerates up to a second at each edge, because the
    /// status rounds a window's start up and its end down to whole seconds.
    pub fn is_outside_windows(&self, time: Timestamp) -> bool {
        let is_before = |start: &Time| time.as_second() < start.0.as_second() - 1;
        self.status.first_restorable_time.as_ref().is_some_and(is_before)
            || self
                .status
                .gaps
                .iter()
                .any(|gap| time.as_second() > gap.from.0.as_second() && is_before(&gap.until))
    }

    /// Returns the likely and the highest downtime of a rewind to `time`, in seconds. The likely one assumes that
    /// the writes between two backups were spread evenly.
    pub fn downtime_seconds(&self, time: Timestamp) -> Option<(i64, i64)> {
        let downtimes = &self.status.rewind_downtimes;
        let index = downtimes.partition_point(|downtime| downtime.from.0 <= time).saturating_sub(1);
        let downtime = downtimes.get(index)?;
        let until =
            downtimes.get(index + 1).map(|next| &next.from).or(self.status.last_restorable_time.as_ref())?;
        let period = (until.0.as_second() - downtime.from.0.as_second()).max(1);
        let elapsed = (time.as_second() - downtime.from.0.as_second()).clamp(0, period);
        let replay = (downtime.max_seconds - downtime.min_seconds).saturating_mul(elapsed) / period;
        Some((downtime.min_seconds + replay, downtime.max_seconds))
    }

    /// Returns the recent `FLUSHALL` and `FLUSHDB` calls, oldest first.
    pub fn flushes(&self) -> &[Flush] {
        &self.status.flushes
    }

    /// Summarizes the restorable time range in one line.
    pub fn describe(&self) -> String {
        let windows = self.windows();
        let (Some([from, _]), Some([_, until])) = (windows.first(), windows.last()) else {
            return "continuous: no point in time can be restored yet".to_owned();
        };
        let gaps = match self.status.gaps.len() {
            0 => String::new(),
            count => format!(", except for {}", format_count(count, "gap")),
        };
        format!("continuous: any time from {from} to {until} can be restored{gaps}")
    }

    /// Returns the tables that `kubectl valkey backup list` prints, each after an empty line.
    pub fn render(&self, style: &Style) -> Vec<String> {
        let flushes = self.status.flushes.iter().map(|flush| [flush.command.clone(), flush.before.clone()]);
        let untimed = self.status.untimed.iter().filter_map(|period| period.split_once('/'));
        let tables = [
            (["RESTORABLE FROM", "UNTIL"], self.windows()),
            (
                ["NO EXACT TIME AFTER", "BEFORE"],
                untimed.map(|(from, until)| [from, until].map(str::to_owned)).collect(),
            ),
            (["COMMAND", "POINT IN TIME BEFORE IT"], flushes.collect()),
        ];
        let mut lines = Vec::new();
        for (columns, rows) in tables.into_iter().filter(|(_, rows)| !rows.is_empty()) {
            let rows: Vec<Vec<Cell>> = rows.into_iter().map(|row| row.map(Cell::from).to_vec()).collect();
            lines.push(String::new());
            lines.extend(render_table(style, &columns, &rows));
        }
        lines
    }
}
