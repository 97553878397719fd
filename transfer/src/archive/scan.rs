//! Scans the journal from a backup onwards, planning the replay and verifying what it will read.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use valkey_cluster_core::model::transfer::TransferPhase;
use valkey_cluster_core::model::transfer::journal::{
    Header, NeededSegments, PeakMemory, Replay, Routes, SegmentId, Start, Timeline,
};
use valkey_cluster_core::model::{Moment, Slots, Version};

use super::journal::{Journal, SegmentCheck, SegmentRange};
use super::journal_reader::{Merges, NeededStreams};
use super::{Archive, Manifest};
use crate::error::{Error, Result};
use crate::progress::Progress;

/// The result of a journal scan.
#[derive(Default)]
pub(crate) struct JournalScan {
    /// Which snapshot and which ranges of the replication streams restore each slot.
    pub(crate) replay: Replay,
    /// The intact segments that the replay reads.
    pub(crate) segment_ranges: Vec<SegmentRange>,
    /// The merged copies of those segments.
    pub(crate) merges: Merges,
    /// The timeline of the last intact segment.
    pub(crate) timeline: Option<Timeline>,
    /// The Valkey version that wrote each replication stream, by replication ID.
    pub(crate) versions: BTreeMap<String, Version>,
    /// The peak memory usage recorded in these segments.
    pub(crate) peak_memory: PeakMemory,
    /// Why the scan stopped early, if the next segment is missing or damaged.
    pub(crate) damage: Option<String>,
    /// The highest running total of segments (`bookmark.segments`) in any scanned header. The last header's
    /// total may be lower, because two journal Pods can briefly overlap and count independently.
    highest_count: u64,
}

impl JournalScan {
    pub(crate) fn segments(&self) -> u64 {
        self.segment_ranges.iter().map(|(_, range)| range.end() - range.start() + 1).sum()
    }

    /// Returns the latest time up to which the intact segments cover all slots.
    pub(crate) fn complete_until(&self) -> Option<Moment> {
        self.timeline.as_ref()?.complete_until
    }

    /// Fails if the segments just before `header` are missing. A directory listing cannot show that the end
    /// of a run (a series of one journal Pod's segments) is missing, but the next run continues the segment count, so
    /// the count jumps.
    fn check_follows(&self, header: &Header) -> Result<()> {
        if self.timeline.is_some() && header.bookmark.segments > self.highest_count.saturating_add(1) {
            return Err(Error::Damaged(format!(
                "the segments before {} are missing",
                header.bookmark.segment
            )));
        }
        Ok(())
    }

    fn add(&mut self, header: &Header, has_new_state: bool) {
        let id = &header.bookmark.segment;
        match self.segment_ranges.last_mut() {
            Some((run, range)) if *run == id.run => *range = *range.start()..=id.sequence,
            _ => self.segment_ranges.push((id.run.clone(), id.sequence..=id.sequence)),
        }
        self.highest_count = self.highest_count.max(header.bookmark.segments);
        if let Some(timeline) = self.timeline.as_mut().filter(|_| !has_new_state) {
            timeline.complete_until = header.timeline.complete_until;
            return;
        }
        for track in &header.tracks {
            self.versions
                .extend(track.server_version.parse().ok().map(|version| (track.id.clone(), version)));
        }
        self.peak_memory.add(header);
        self.timeline = Some(header.timeline.clone());
    }
}

impl Archive {
    /// Plans the replay of `slots` up to `until`, or up to the last stored write if it is `None`. Stops
    /// early at a missing or damaged segment.
    pub(crate) fn scan(
        &self,
        (manifest, start): (&Manifest, &Start),
        (slots, until): (&Slots, Option<Moment>),
        check: SegmentCheck,
        progress: &Progress,
    ) -> Result<JournalScan> {
        progress.begin(TransferPhase::Verifying, 0);
        let journal = Journal { check, ..self.cluster_journal(&manifest.cluster) };
        let first = &start.bookmark.segment;
        // Stop at the next trim marker. Deleting a backup can leave such a marker at the segment where that
        // backup's replay started. The segments after it may have been deleted.
        let needed = NeededSegments { starts: Vec::new(), trims: journal.trims()? };
        let mut ranges = journal.segment_ranges(first, needed.end_after(first).map(|trim| &trim.segment))?;
        let (merges, mut damage) = (journal.merges_in(&ranges)?, None);
        // Only the planned replay tells which merged data to verify. If that is damaged, plan a shorter replay.
        loop {
            let scan = journal.scan_headers((&ranges, &merges), manifest, (slots, until))?;
            let streams = NeededStreams::of(scan.replay.owners.iter().chain(&scan.replay.importers));
            let Some(found) = journal.verify_merged((&scan.segment_ranges, &merges), &streams)? else {
                return Ok(JournalScan { merges, damage: scan.damage.or(damage), ..scan });
            };
            (ranges, damage) = (ranges_before(scan.segment_ranges, &found.segment), Some(found.why));
        }
    }
}

impl Journal<'_> {
    fn scan_headers(
        &self,
        segments: (&[SegmentRange], &Merges),
        manifest: &Manifest,
        (slots, until): (&Slots, Option<Moment>),
    ) -> Result<JournalScan> {
        let (mut routes, mut scan) = (Routes::new(&manifest.snapshots(), until), JournalScan::default());
        let result = self.read_headers(segments, &mut |header, has_new_state| {
            scan.check_follows(header)?;
            if has_new_state {
                routes.add(header);
            } else {
                routes.add_writes(header);
            }
            scan.add(header, has_new_state);
            let is_past_target = until.is_some() && scan.complete_until() > until;
            Ok(if is_past_target { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        match result {
            Err(Error::Damaged(why)) => scan.damage = Some(why),
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        Ok(JournalScan { replay: routes.replay(slots), ..scan })
    }
}

/// Returns the part of the ranges that precedes the segment `end`.
fn ranges_before(mut ranges: Vec<SegmentRange>, end: &SegmentId) -> Vec<SegmentRange> {
    ranges.retain(|(run, range)| (run, *range.start()) < (&end.run, end.sequence));
    if let Some((_, range)) = ranges.last_mut().filter(|(run, _)| *run == end.run) {
        *range = *range.start()..=end.sequence - 1;
    }
    ranges
}
