//! The storage layout of a cluster's journal: its recorded writes, split into files called segments.
//!
//! ```text
//! journal/<UID prefix>/<run>/<sequence divided by 100>/<sequence>.seg
//! journal/<UID prefix>/trims/<run>_<sequence>_<time>
//! ```
//!
//! A run is the series of segments written by one journal Pod. Segments are grouped into directories of 100,
//! so that finding the last segment takes few requests, and old segments can be deleted in bulk. A trim is a
//! marker file for a deleted backup. It names the segment at which replaying the journal onto that backup
//! would have started, because the segments from there on may have been deleted too.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::mpsc::sync_channel;

use ring::rand::{SecureRandom as _, SystemRandom};
use valkey_cluster_core::model::transfer::journal::{Bookmark, Header, NeededSegments, SegmentId};
use valkey_cluster_core::model::{ClusterKey, Moment};
use valkey_cluster_core::protocol::segment::{
    Envelope, FORMAT, Segment, json_line, parse_first_line, parse_header,
};
use zstd::zstd_safe::get_frame_content_size;

use super::Archive;
use super::encryption::missing_key_message;
use super::manifest::Encryption;
use super::names::UID_PREFIX_LEN;
use crate::error::{Error, Result};
use crate::parallel::map_parallel;

/// Maximum amount of replication stream data per segment, in bytes.
pub(crate) const MAX_SEGMENT_BYTES: usize = 16 << 20;
/// Maximum decompressed size of a segment, including its header, in bytes.
const MAX_DECOMPRESSED_BYTES: u64 = 128 << 20;
/// Number of segments per directory.
const SEGMENTS_PER_FOLDER: u64 = 100;
/// zstd compression level. Favours speed, because a client may be waiting for the segment to be stored.
const ZSTD_LEVEL: i32 = 1;
/// Maximum number of damaged segments to skip at the end of a run when looking for a header.
const MAX_SKIPPED_SEGMENTS: u64 = 8;
/// Memory budget per concurrent segment read, in bytes.
const MEMORY_PER_READ: u64 = 128 << 20;

/// Consecutive segments of one run.
pub(crate) type SegmentRange = (String, RangeInclusive<u64>);

/// The journal of one cluster.
pub(crate) struct Journal<'a> {
    archive: &'a Archive,
    root: String,
}

impl Archive {
    pub(crate) fn cluster_journal(&self, cluster: &ClusterKey) -> Journal<'_> {
        Journal {
            archive: self,
            root: format!("journal/{}", cluster.uid.chars().take(UID_PREFIX_LEN).collect::<String>()),
        }
    }
}

impl Journal<'_> {
    /// Returns the run names, oldest first.
    pub(crate) fn runs(&self) -> Result<Vec<String>> {
        let mut folders = self.archive.storage.list(&self.root)?.folders;
        folders.retain(|name| run_number(name).is_some());
        Ok(folders)
    }

    /// Returns a name for the next run. It has a random suffix, because two Pods may start
    /// simultaneously.
    pub(crate) fn next_run_name(runs: &[String]) -> Result<String> {
        let number = runs.last().and_then(|last| run_number(last)).unwrap_or(0) + 1;
        let mut random = [0; 4];
        SystemRandom::new()
            .fill(&mut random)
            .map_err(|_| Error::Refused("cannot generate random numbers".to_owned()))?;
        Ok(format!("{number:08}-{}", hex::encode(random)))
    }

    fn segment_path(&self, id: &SegmentId) -> String {
        format!("{}/{}", self.root, segment_name(id))
    }

    /// Returns the sequence number of a run's last segment, or `None` if the run is empty.
    pub(crate) fn last_sequence(&self, run: &str) -> Result<Option<u64>> {
        let (storage, run) = (&self.archive.storage, format!("{}/{run}", self.root));
        for folder in storage.list(&run)?.folders.iter().rev() {
            let files = storage.list(&format!("{run}/{folder}"))?.files;
            if let Some(last) = files.iter().rev().find_map(|name| name.strip_suffix(".seg")?.parse().ok()) {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    /// Returns the last readable header in these runs, and whether damaged segments follow it.
    pub(crate) fn last_header(&self, runs: &[String]) -> Result<(Option<Header>, bool)> {
        let mut is_damaged = false;
        for run in runs.iter().rev() {
            let Some(last) = self.last_sequence(run)? else { continue };
            for sequence in (last.saturating_sub(MAX_SKIPPED_SEGMENTS)..=last).rev() {
                match self.read_header(&SegmentId { run: run.clone(), sequence }) {
                    Err(Error::Damaged(why)) => tracing::warn!(why, "skipping a segment"),
                    read => return Ok((Some(read?), is_damaged)),
                }
                is_damaged = true;
            }
        }
        Ok((None, is_damaged))
    }

    /// Returns the header from which a new Pod resumes. A replay cannot cross a segment that is damaged or
    /// whose key is missing. If the journal ends with such a segment, the returned header lists no
    /// replication streams to resume, so writes from then until the next backup cannot be restored.
    pub(crate) fn header_to_continue(&self, runs: &[String]) -> Result<Option<Header>> {
        let readable = match self.last_header(runs) {
            Ok((last, false)) => return Ok(last),
            Ok((earlier, true)) => earlier,
            Err(Error::UnknownKey(_)) => None,
            Err(error) => return Err(error),
        };
        let mut header = Header { tracks: Vec::new(), ..readable.unwrap_or_default() };
        // Set `complete_until` even if no header was readable, because `None` means that the journal has not
        // had its first snapshot yet.
        header.timeline.complete_until.get_or_insert_default();
        Ok(Some(header))
    }

    /// Encodes a segment file. `chunks` holds the stream data that the header describes, split
    /// arbitrarily.
    pub(crate) fn pack(&self, header: &Header, chunks: &[Vec<u8>]) -> Result<Vec<u8>> {
        let (line, mut encoder) = (json_line(header), zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?);
        encoder.include_checksum(true)?;
        encoder.set_pledged_src_size(Some(
            [&line].into_iter().chain(chunks).map(|bytes| bytes.len() as u64).sum(),
        ))?;
        [&line].into_iter().chain(chunks).try_for_each(|bytes| encoder.write_all(bytes))?;
        let (mut content, mut envelope) =
            (encoder.finish()?, Envelope { format: FORMAT, ..Envelope::default() });
        if let Some(keys) = &self.archive.keys {
            let (cipher, salt) = keys.new_cipher()?;
            cipher.seal(0, &segment_name(&header.bookmark.segment), &mut content)?;
            (envelope.key_id, envelope.salt) = (Some(keys.encryption()?.key_id), Some(salt));
        }
        Ok([json_line(&envelope), content].concat())
    }

    pub(crate) fn write(&self, id: &SegmentId, file: Vec<u8>) -> Result<()> {
        self.archive.storage.put(&self.segment_path(id), file)
    }

    /// Reads a segment and verifies its integrity.
    pub(crate) fn read(&self, id: &SegmentId) -> Result<Segment> {
        let segment = self.unpack(id, |frame| {
            let size =
                get_frame_content_size(frame).ok().flatten().filter(|size| *size <= MAX_DECOMPRESSED_BYTES);
            let size = size.and_then(|size| usize::try_from(size).ok()).ok_or("its size is invalid")?;
            Segment::parse(zstd::bulk::decompress(frame, size).map_err(|error| error.to_string())?)
        })?;
        self.check_name(id, &segment.header).map(|()| segment)
    }

    /// Like [`Self::read`], but discards the stream data to save memory.
    pub(crate) fn read_header(&self, id: &SegmentId) -> Result<Header> {
        let header = self.unpack(id, |frame| {
            let mut line = Vec::new();
            let data_len = zstd::Decoder::with_buffer(frame).and_then(|decoder| {
                let mut content = BufReader::with_capacity(1 << 17, decoder.take(MAX_DECOMPRESSED_BYTES));
                content.read_until(b'\n', &mut line)?;
                io::copy(&mut content, &mut io::sink())
            });
            parse_header(&line, data_len.map_err(|error| error.to_string())?)
        })?;
        self.check_name(id, &header).map(|()| header)
    }

    /// Fails if the header belongs to a different segment than the file name says.
    fn check_name(&self, id: &SegmentId, header: &Header) -> Result<()> {
        let actual = &header.bookmark.segment;
        if actual == id {
            Ok(())
        } else {
            Err(Error::Damaged(format!("{} is damaged: it contains {actual}", self.segment_path(id))))
        }
    }

    /// Reads and decrypts a segment, and passes its zstd frame to `parse`. Parse errors are reported as
    /// damage.
    fn unpack<T>(
        &self,
        id: &SegmentId,
        parse: impl FnOnce(&[u8]) -> std::result::Result<T, String>,
    ) -> Result<T> {
        let path = self.segment_path(id);
        let damaged = |reason: &dyn std::fmt::Display| Error::Damaged(format!("{path} is damaged: {reason}"));
        let file = self.archive.storage.get(&path)?;
        let mut file = file.ok_or_else(|| Error::Damaged(format!("{path} is missing")))?.bytes;
        let (envelope, size): (Envelope, _) = parse_first_line(&file).map_err(|reason| damaged(&reason))?;
        if envelope.format > FORMAT {
            return Err(Error::Refused(format!(
                "{path} was written in format {} by a newer release; upgrade the operator",
                envelope.format
            )));
        }
        let stored = file.get_mut(size..).unwrap_or_default();
        let frame = match envelope.key_id {
            None => &*stored,
            Some(key_id) => {
                let (keys, salt) = (self.archive.keys.as_ref(), envelope.salt.unwrap_or_default());
                let cipher = keys
                    .and_then(|keys| keys.cipher_for(&Encryption { key_id }, &salt))
                    .ok_or_else(|| Error::UnknownKey(missing_key_message(&path, keys)))?;
                cipher.open(0, &segment_name(id), stored).ok_or_else(|| damaged(&"it cannot be decrypted"))?
            }
        };
        parse(frame).map_err(|reason| damaged(&reason))
    }

    /// Returns the segment ranges expected from `first` to `last`, or to the end of the journal if
    /// `last` is `None`.
    pub(crate) fn segment_ranges(
        &self,
        first: &SegmentId,
        last: Option<&SegmentId>,
    ) -> Result<Vec<SegmentRange>> {
        let end_of = |run: &String| match last {
            Some(last) if last.run == *run => Ok(Some(last.sequence)),
            _ => self.last_sequence(run),
        };
        let end = end_of(&first.run)?.unwrap_or(0).max(first.sequence);
        let mut ranges = vec![(first.run.clone(), first.sequence..=end)];
        for run in self.runs()? {
            if run > first.run && last.is_none_or(|last| run <= last.run) {
                ranges.extend(end_of(&run)?.map(|end| (run, 0..=end)));
            }
        }
        Ok(ranges)
    }

    /// Passes segments to `on_segment` in order until it returns `Break`, prefetching in the background.
    pub(crate) fn read_all<T: Send>(
        &self,
        segment_ranges: &[SegmentRange],
        read: fn(&Self, &SegmentId) -> Result<T>,
        mut on_segment: impl FnMut(&T) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let concurrency =
            usize::try_from(self.archive.memory_limit / MEMORY_PER_READ).unwrap_or(0).clamp(1, 16);
        let mut ids = segment_ranges
            .iter()
            .flat_map(|(run, range)| range.clone().map(|sequence| SegmentId { run: run.clone(), sequence }));
        let (sender, batches) = sync_channel(0);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                loop {
                    let batch: Vec<SegmentId> = ids.by_ref().take(concurrency).collect();
                    // Wrap each result, so that the segments before a failed read are still delivered.
                    let results = map_parallel(&batch, concurrency, |id, _| Ok(read(self, id)));
                    if batch.is_empty() || sender.send(results).is_err() {
                        return;
                    }
                }
            });
            for batch in batches {
                for segment in batch? {
                    if on_segment(&segment?)?.is_break() {
                        return Ok(());
                    }
                }
            }
            Ok(())
        })
    }

    /// Returns the trim markers. Segments after a marker may have been deleted along with its backup.
    pub(crate) fn trims(&self) -> Result<Vec<Bookmark>> {
        let files = self.archive.storage.list(&format!("{}/trims", self.root))?.files;
        Ok(files.iter().filter_map(|name| parse_trim(name)).collect())
    }

    pub(crate) fn add_trim(&self, trim: &Bookmark) -> Result<()> {
        self.archive.storage.put(&self.trim_path(trim), b"\n".to_vec())
    }

    fn trim_path(&self, Bookmark { segment, at, .. }: &Bookmark) -> String {
        format!("{}/trims/{}_{}_{}", self.root, segment.run, segment.sequence, at.0)
    }

    /// Deletes the directories that contain no needed segments, oldest first. Then deletes each trim marker
    /// that no longer matters, because every retained backup starts its replay at or after the marker.
    pub(crate) fn delete_all_but(&self, needed: &NeededSegments) -> Result<()> {
        let storage = &self.archive.storage;
        for run in self.runs()? {
            let (path, id) =
                (format!("{}/{run}", self.root), |sequence| SegmentId { run: run.clone(), sequence });
            if !needed.needs_any_between(&id(0), &id(u64::MAX)) {
                storage.delete_folder(&path)?;
                continue;
            }
            for folder in storage.list(&path)?.folders {
                let Ok(first) = folder.parse().map(|number: u64| number.saturating_mul(SEGMENTS_PER_FOLDER))
                else {
                    continue;
                };
                if !needed.needs_any_between(&id(first), &id(first.saturating_add(SEGMENTS_PER_FOLDER - 1))) {
                    storage.delete_folder(&format!("{path}/{folder}"))?;
                }
            }
        }
        let mut unused =
            needed.trims.iter().filter(|trim| needed.starts.iter().all(|start| *start >= trim.segment));
        unused.try_for_each(|trim| storage.delete(&self.trim_path(trim)))
    }
}

/// Returns a segment's path relative to the journal root.
fn segment_name(id: &SegmentId) -> String {
    format!("{}/{:08}/{:010}.seg", id.run, id.sequence / SEGMENTS_PER_FOLDER, id.sequence)
}

fn run_number(name: &str) -> Option<u64> {
    name.split_once('-').filter(|(digits, _)| digits.len() == 8)?.0.parse().ok()
}

fn parse_trim(name: &str) -> Option<Bookmark> {
    let [run, sequence, at] = name.split('_').collect::<Vec<_>>()[..] else { return None };
    let segment = SegmentId { run: run.to_owned(), sequence: sequence.parse().ok()? };
    Some(Bookmark { segment, at: Moment(at.parse().ok()?), ..Bookmark::default() })
}
