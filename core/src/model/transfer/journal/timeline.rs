//! The times that a journal can restore. Each segment repeats this history, so the last one has all of it.

use std::collections::BTreeMap;
use std::fmt;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::bookmark::Start;
use crate::model::ids::Moment;
use crate::model::slots::Slots;

/// The most entries of each list.
const KEPT: usize = 32;
/// Flushes within so many milliseconds are one: a client sends the command to each primary.
const SAME_FLUSH_MS: i64 = 2_000;

/// A period, including both ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Span {
    /// Its beginning.
    pub from: Moment,
    /// Its end.
    pub until: Moment,
}

impl Span {
    /// Whether this time is in it.
    pub fn contains(self, time: Moment) -> bool {
        self.from <= time && time <= self.until
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.from.rfc_3339(), self.until.rfc_3339())
    }
}

impl Moment {
    /// Returns the time as `spec.restore.backup.pointInTime` takes it, with milliseconds if it has any.
    pub fn rfc_3339(self) -> String {
        Timestamp::from_millisecond(self.0).map_or_else(|_| format!("{} ms", self.0), |time| time.to_string())
    }
}

/// A `FLUSHALL` or `FLUSHDB`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Flush {
    /// The last time whose restore does not include it.
    pub before: Moment,
    /// The name of the command.
    pub command: String,
}

/// The history of a journal. The lists are in the order of time.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Timeline {
    /// The last time at which all slots can be restored; `None` until the first snapshot.
    pub complete_until: Option<Moment>,
    /// The periods whose writes are missing. Only a later snapshot leads past one.
    pub gaps: Vec<Span>,
    /// The periods in which a primary had writes but was not observed. The writes are all there, without times.
    pub untimed: Vec<Span>,
    /// The last flushes.
    pub flushes: Vec<Flush>,
    /// The slots that have last started over, and the time of the segment that says so. No earlier snapshot
    /// leads to their later writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_over: Option<(Moment, Slots)>,
    /// By id, when each encryption key was last used for a segment or a backup.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub keys: BTreeMap<String, Moment>,
}

impl Timeline {
    pub(super) fn add_gap(&mut self, gap: Span) {
        add_span(&mut self.gaps, gap);
    }

    pub(super) fn add_untimed(&mut self, period: Span) {
        add_span(&mut self.untimed, period);
    }

    pub(super) fn add_flush(&mut self, flush: Flush) {
        self.flushes.push(flush);
        self.flushes.sort();
        self.flushes.dedup_by(|later, earlier| later.before.since(earlier.before) <= SAME_FLUSH_MS);
        self.flushes.drain(..self.flushes.len().saturating_sub(KEPT));
    }

    pub(super) fn add_key_use(&mut self, id: &str, at: Moment) {
        let last = self.keys.entry(id.to_owned()).or_insert(at);
        *last = at.max(*last);
        if self.keys.len() > KEPT {
            let oldest = self.keys.values().min().copied();
            self.keys.retain(|_, used| Some(*used) > oldest);
        }
    }

    /// Returns the period around this time in which not every primary was observed. A restore into it would
    /// combine the states of different times.
    pub fn untimed_around(&self, time: Moment) -> Option<Span> {
        self.untimed.iter().copied().find(|period| period.from < time && time < period.until)
    }

    /// Adds what another Pod has recorded.
    pub(super) fn merge(&mut self, other: &Self) {
        self.complete_until = self.complete_until.max(other.complete_until);
        self.started_over = self.started_over.take().max(other.started_over.clone());
        other.keys.iter().for_each(|(id, at)| self.add_key_use(id, *at));
        other.gaps.iter().for_each(|gap| self.add_gap(*gap));
        other.untimed.iter().for_each(|period| self.add_untimed(*period));
        other.flushes.iter().for_each(|flush| self.add_flush(flush.clone()));
    }

    /// Whether a gap has ended after this start.
    pub fn has_gap_after(&self, start: &Start) -> bool {
        self.gaps.iter().any(|gap| gap.until > start.bookmark.at)
    }

    /// Returns the slots that have started over after this start.
    pub(super) fn started_over_after(&self, start: &Start) -> Slots {
        let later = self.started_over.as_ref().filter(|(at, _)| *at > start.bookmark.at);
        later.map(|(_, slots)| slots.clone()).unwrap_or_default()
    }

    /// Returns the times that can be restored from a snapshot which was complete at `finished_at`.
    /// `deleted_from` is the time from which its segments were deleted, if they were.
    pub fn window_of(
        &self,
        start: &Start,
        finished_at: Moment,
        deleted_from: Option<Moment>,
    ) -> Option<Span> {
        let next_gap = self.gaps.iter().find(|gap| gap.until > start.bookmark.at).map(|gap| gap.from);
        let until = next_gap.into_iter().chain(deleted_from).fold(self.complete_until?, Moment::min);
        let from = finished_at.max(start.bookmark.at);
        (from <= until).then_some(Span { from, until })
    }
}

impl Span {
    /// Returns the union of periods, in the order of time.
    pub fn union(periods: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut sorted: Vec<Self> = periods.into_iter().collect();
        sorted.sort();
        let mut union: Vec<Self> = Vec::new();
        for period in sorted {
            match union.last_mut() {
                Some(last) if period.from <= last.until => last.until = last.until.max(period.until),
                _ => union.push(period),
            }
        }
        union
    }
}

/// A full list joins its two oldest periods, so that it never hides one.
fn add_span(list: &mut Vec<Span>, new: Span) {
    *list = Span::union(list.iter().copied().chain([Span { from: new.from.min(new.until), ..new }]));
    if list.len() > KEPT {
        let oldest = list.remove(0);
        if let Some(next) = list.first_mut() {
            next.from = oldest.from;
        }
    }
}
