//! The storage layout of a cluster's journal: its recorded writes, split into files called segments.
//!
//! ```text
//! journal/<UID prefix>/<run>/<sequence divided by 100>/<sequence>.seg
//! journal/<UID prefix>/<run>/merged/<first sequence>-<last sequence>.index and .data
//! journal/<UID prefix>/trims/<run>_<sequence>_<time>
//! ```
//!
//! A run is a series of segments written by one journal Pod. Segments are grouped into directories of 100,
//! so that finding the last segment takes few requests, and old segments can be deleted in bulk. A trim is a
//! marker file for a deleted backup. It names the segment at which replaying the journal onto that backup
//! would have started, because the segments from there on may have been deleted too.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::ops::RangeInclusive;

use bytes::Bytes;
use ring::rand::{SecureRandom as _, SystemRandom};
use valkey_cluster_core::model::transfer::journal::{Bookmark, Header, SegmentId};
use valkey_cluster_core::model::{ClusterKey, Moment};
use valkey_cluster_core::protocol::segment::{Segment, has_matching_checksum, json_line, parse_header};

use super::Archive;
use super::names::uid_prefix;
use super::sealed::{MAX_CONTENT_BYTES, content_size, decompress_into, seal, unseal};
use crate::error::{Error, Result};

/// Number of segments per directory.
pub(super) const SEGMENTS_PER_FOLDER: u64 = 100;
/// Maximum number of damaged segments to skip at the end of a run when looking for a header.
const MAX_SKIPPED_SEGMENTS: u64 = 8;

/// Consecutive segments of one run.
pub(crate) type SegmentRange = (String, RangeInclusive<u64>);

/// How the stream data of a segment is verified when only its header is needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SegmentCheck {
    /// Decompresses it, which also finds a frame that was already damaged when it was stored.
    Decompress,
    /// Trusts the envelope's checksum if it has one. This is for a restore, whose replay decompresses the data anyway.
    Checksum,
}

/// The journal of one cluster.
pub(crate) struct Journal<'a> {
    pub(super) archive: &'a Archive,
    pub(super) root: String,
    pub(super) check: SegmentCheck,
}

impl Archive {
    pub(crate) fn cluster_journal(&self, cluster: &ClusterKey) -> Journal<'_> {
        let root = format!("journal/{}", uid_prefix(&cluster.uid));
        Journal { archive: self, root, check: SegmentCheck::Decompress }
    }

    /// Whether the directory has the journal of any cluster but this one.
    pub(crate) fn has_other_journal(&self, cluster: &ClusterKey) -> Result<bool> {
        Ok(self.storage.list("journal")?.folders.iter().any(|name| *name != uid_prefix(&cluster.uid)))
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

    /// Returns the path of the file or directory with this name, which is relative to the journal's root.
    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.root)
    }

    /// Returns the sequence number of a run's last segment, or `None` if the run is empty.
    pub(crate) fn last_sequence(&self, run: &str) -> Result<Option<u64>> {
        let (storage, run) = (&self.archive.storage, self.path(run));
        for folder in storage.list(&run)?.folders.iter().rev().filter(|name| name.parse::<u64>().is_ok()) {
            let files = storage.list(&format!("{run}/{folder}"))?.files;
            if let Some(last) = files.iter().rev().find_map(|name| name.strip_suffix(".seg")?.parse().ok()) {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    /// Returns the journal's last segment, or `None` if it has none.
    pub(crate) fn last_segment(&self) -> Result<Option<SegmentId>> {
        for run in self.runs()?.into_iter().rev() {
            if let Some(sequence) = self.last_sequence(&run)? {
                return Ok(Some(SegmentId { run, sequence }));
            }
        }
        Ok(None)
    }

    /// Returns when a segment was written, by the storage's clock.
    pub(crate) fn stored_at(&self, id: &SegmentId) -> Result<Option<Moment>> {
        Ok(self.archive.storage.get(&self.path(&segment_name(id)))?.map(|file| file.stored_at))
    }

    /// Returns the last readable header in these runs, and whether damaged segments follow it.
    pub(crate) fn last_header(&self, runs: &[String]) -> Result<(Option<Header>, bool)> {
        let mut is_damaged = false;
        for run in runs.iter().rev() {
            let Some(last) = self.last_sequence(run)? else { continue };
            for sequence in (last.saturating_sub(MAX_SKIPPED_SEGMENTS)..=last).rev() {
                let id = SegmentId { run: run.clone(), sequence };
                match self.read_header(&id) {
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
    pub(crate) fn pack(&self, header: &Header, chunks: &[Vec<u8>]) -> Result<Bytes> {
        let line = json_line(header);
        let parts: Vec<&[u8]> = [&line].into_iter().chain(chunks).map(Vec::as_slice).collect();
        seal(self.archive.keys.as_ref(), &segment_name(&header.bookmark.segment), &parts).map(Bytes::from)
    }

    /// Stores a segment file.
    pub(crate) fn write(&self, id: &SegmentId, file: &Bytes) -> Result<()> {
        self.upload(&segment_name(id), file.clone())
    }

    /// Stores a file.
    pub(super) fn upload(&self, name: &str, file: Bytes) -> Result<()> {
        self.archive.storage.put(&self.path(name), file)
    }

    /// Reads a file. A missing file is damage.
    pub(super) fn download(&self, name: &str) -> Result<Vec<u8>> {
        self.download_into(name, Vec::new())
    }

    /// Like [`Self::download`], but reuses the memory of `buffer`.
    pub(super) fn download_into(&self, name: &str, buffer: Vec<u8>) -> Result<Vec<u8>> {
        let path = self.path(name);
        let file = self.archive.storage.get_into(&path, buffer)?;
        Ok(file.ok_or_else(|| Error::Damaged(format!("{path} is missing")))?.bytes)
    }

    /// Reads a segment, verifies all of it, and returns its header.
    pub(super) fn read_header(&self, id: &SegmentId) -> Result<Header> {
        self.decode_header(id, &mut self.download(&segment_name(id))?)
    }

    /// Decodes a segment file into `buffer` and verifies its integrity.
    pub(super) fn decode(&self, id: &SegmentId, file: &mut [u8], buffer: Vec<u8>) -> Result<Segment> {
        let segment =
            self.unseal(&segment_name(id), file, |frame| Segment::parse(decompress_into(frame, buffer)?))?;
        self.check_name(id, &segment.header).map(|()| segment)
    }

    /// Like [`Self::decode`], but only verifies the stream data: see [`SegmentCheck`].
    pub(super) fn decode_header(&self, id: &SegmentId, file: &mut [u8]) -> Result<Header> {
        let is_intact = self.check == SegmentCheck::Checksum && has_matching_checksum(file);
        let header = self.unseal(&segment_name(id), file, |frame| {
            let (size, mut line) = (content_size(frame)?, Vec::new());
            let data_len = zstd::Decoder::with_buffer(frame).and_then(|decoder| {
                let mut content = BufReader::with_capacity(1 << 17, decoder.take(MAX_CONTENT_BYTES));
                content.read_until(b'\n', &mut line)?;
                if is_intact {
                    return Ok(size.saturating_sub(line.len() as u64));
                }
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
            Err(Error::Damaged(format!("{} is damaged: it contains {actual}", self.path(&segment_name(id)))))
        }
    }

    /// Calls [`unseal`] for one of this journal's files.
    pub(super) fn unseal<T>(
        &self,
        name: &str,
        file: &mut [u8],
        parse: impl FnOnce(&[u8]) -> std::result::Result<T, String>,
    ) -> Result<T> {
        unseal(self.archive.keys.as_ref(), (&self.root, name), file, parse)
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

    /// Returns the trim markers. Segments after a marker may have been deleted along with its backup.
    pub(crate) fn trims(&self) -> Result<Vec<Bookmark>> {
        let files = self.archive.storage.list(&format!("{}/trims", self.root))?.files;
        Ok(files.iter().filter_map(|name| parse_trim(name)).collect())
    }

    pub(crate) fn add_trim(&self, trim: &Bookmark) -> Result<()> {
        self.archive.storage.put(&self.trim_path(trim), Bytes::from_static(b"\n"))
    }

    pub(super) fn trim_path(&self, Bookmark { segment, at, .. }: &Bookmark) -> String {
        format!("{}/trims/{}_{}_{}", self.root, segment.run, segment.sequence, at.0)
    }
}

/// Returns a segment's path relative to the journal root.
pub(super) fn segment_name(id: &SegmentId) -> String {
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
