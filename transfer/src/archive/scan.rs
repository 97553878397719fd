//! Scans the journal from a backup onwards, verifying every segment and planning the replay.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use valkey_cluster_core::model::transfer::TransferPhase;
use valkey_cluster_core::model::transfer::journal::{
    Header, NeededSegments, PeakMemory, Replay, Routes, Start,
};
use valkey_cluster_core::model::{Moment, Slots, Version};

use super::journal::{Journal, SegmentRange};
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
    /// The header of the last intact segment.
    pub(crate) last: Option<Header>,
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
        self.last.as_ref()?.timeline.complete_until
    }

    /// Fails if the segments just before `header` are missing. A directory listing cannot show that the end
    /// of a run (one journal Pod's segments) is missing, but the next run continues the segment count, so
    /// the count jumps.
    fn check_follows(&self, header: &Header) -> Result<()> {
        if self.last.is_some() && header.bookmark.segments > self.highest_count.saturating_add(1) {
            return Err(Error::Damaged(format!(
                "the segments before {} are missing",
                header.bookmark.segment
            )));
        }
        Ok(())
    }

    fn add(&mut self, header: &Header) {
        let id = &header.bookmark.segment;
        match self.segment_ranges.last_mut() {
            Some((run, range)) if *run == id.run => *range = *range.start()..=id.sequence,
            _ => self.segment_ranges.push((id.run.clone(), id.sequence..=id.sequence)),
        }
        for track in &header.tracks {
            self.versions
                .extend(track.server_version.parse().ok().map(|version| (track.id.clone(), version)));
        }
        self.highest_count = self.highest_count.max(header.bookmark.segments);
        self.peak_memory.add(header);
        self.last = Some(header.clone());
    }
}

impl Archive {
    /// Plans the replay of `slots` up to `until`, or up to the last stored write if it is `None`. Stops
    /// early at a missing or damaged segment.
    pub(crate) fn scan(
        &self,
        (manifest, start): (&Manifest, &Start),
        (slots, until): (&Slots, Option<Moment>),
        progress: &Progress,
    ) -> Result<JournalScan> {
        progress.begin(TransferPhase::Verifying, 0);
        let (journal, first) = (self.cluster_journal(&manifest.cluster), &start.bookmark.segment);
        // Stop at the next trim marker. Deleting a backup can leave such a marker at the segment where that
        // backup's replay started. The segments after it may have been deleted.
        let needed = NeededSegments { starts: Vec::new(), trims: journal.trims()? };
        let segment_ranges =
            journal.segment_ranges(first, needed.end_after(first).map(|trim| &trim.segment))?;
        let mut routes = Routes::new(&manifest.snapshots(), until);
        let mut scan = JournalScan::default();
        let result = journal.read_all(&segment_ranges, Journal::read_header, |header| {
            scan.check_follows(header)?;
            routes.add(header);
            scan.add(header);
            let is_past_target = until.is_some() && scan.complete_until() > until;
            Ok(if is_past_target { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        match result {
            Err(Error::Damaged(why)) => scan.damage = Some(why),
            result => result?,
        }
        Ok(JournalScan { replay: routes.replay(slots), ..scan })
    }
}
