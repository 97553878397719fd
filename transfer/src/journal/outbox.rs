//! Assembles the data from all replication streams into segments (journal files), and uploads one
//! segment at a time on a dedicated thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::journal::{Bookmark, Chunk, Confirmations, Header, Recorder};
use valkey_cluster_core::model::{ClusterKey, Moment};

use super::environment::Event;
use super::link::{Piece, ReaderContext};
use crate::archive::MAX_SEGMENT_BYTES;
use crate::error::Result;

/// Delay before retrying a failed upload.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The stream data that is waiting to be stored.
pub(super) struct Outbox {
    context: Arc<ReaderContext>,
    uploads: Sender<(Header, Vec<Vec<u8>>)>,
    /// Pieces that are not in a segment yet, with their arrival times.
    queue: VecDeque<(Instant, Piece)>,
    queued_bytes: usize,
    /// The next segment's ID, and the journal's total number of segments and bytes so far.
    next: Bookmark,
    /// The segment that is being stored.
    pub(super) upload: Option<Upload>,
}

/// A segment whose contents are final and whose upload has started.
pub(super) struct Upload {
    pub(super) header: Header,
    /// For each stream, the offset that may be acknowledged once this segment is stored.
    pub(super) confirmations: Confirmations,
    pub(super) closed_at: Instant,
    /// Whether, when this segment was built, the journal had a gap that only a new backup can close. If so,
    /// the segment records that gap.
    pub(super) needs_snapshot: bool,
    /// Arrival time of the segment's first write.
    first_write: Option<Instant>,
    /// The bytes that this segment's data counts against the memory budget.
    memory: usize,
}

impl Outbox {
    pub(super) fn new(cluster: ClusterKey, first: Bookmark, context: Arc<ReaderContext>) -> Self {
        let (uploads, segments) = channel::<(Header, Vec<Vec<u8>>)>();
        let shared = Arc::clone(&context);
        std::thread::spawn(move || {
            for (header, chunks) in segments {
                // Retry forever, because later segments are useless without this one.
                while let Err(error) = store(&shared, &cluster, &header, &chunks) {
                    tracing::warn!(%error, "failed to store a segment");
                    if shared.events.send(Event::UploadFailed(error.to_string())).is_err() {
                        return;
                    }
                    std::thread::sleep(RETRY_DELAY);
                }
                drop(chunks);
                drop(shared.events.send(Event::Stored));
            }
        });
        Self { context, uploads, queue: VecDeque::new(), queued_bytes: 0, next: first, upload: None }
    }

    pub(super) fn push(&mut self, piece: Piece) {
        self.queued_bytes += piece.memory();
        self.queue.push_back((Instant::now(), piece));
    }

    /// Whether the queue holds a full segment or a quarter of the memory budget.
    pub(super) fn is_full(&self) -> bool {
        self.queued_bytes >= MAX_SEGMENT_BYTES.min(self.context.limit / 4)
    }

    /// Returns the arrival time of the oldest unstored write.
    pub(super) fn oldest_write(&self) -> Option<Instant> {
        self.upload.as_ref().and_then(|upload| upload.first_write).or_else(|| self.first_queued_write())
    }

    /// Returns the arrival time of the oldest write that is not in a segment yet.
    pub(super) fn first_queued_write(&self) -> Option<Instant> {
        self.queue.iter().find(|(_, piece)| piece.last_write > 0).map(|(arrived, _)| *arrived)
    }

    /// Builds a segment from the oldest pieces and starts uploading it.
    pub(super) fn close_segment(&mut self, recorder: &mut Recorder, at: Moment) -> &Header {
        let (first_write, mut memory) = (self.first_queued_write(), 0);
        let mut chunks: Vec<(Chunk, Vec<Vec<u8>>)> = Vec::new();
        while let Some((_, piece)) = self.queue.pop_front_if(|_| memory < MAX_SEGMENT_BYTES) {
            memory += piece.memory();
            let Piece { id, from, bytes, .. } = piece;
            let length = bytes.len() as u64;
            match chunks
                .iter_mut()
                .rfind(|(chunk, _)| chunk.id == id)
                .filter(|(chunk, _)| chunk.end() == from)
            {
                Some((chunk, pieces)) => {
                    chunk.length += length;
                    pieces.push(bytes);
                }
                None => chunks.push((Chunk { id, from, length }, vec![bytes])),
            }
        }
        self.queued_bytes -= memory;
        let (chunks, pieces): (Vec<Chunk>, Vec<Vec<Vec<u8>>>) = chunks.into_iter().unzip();
        self.next.segments += 1;
        self.next.bytes += chunks.iter().map(|chunk| chunk.length).sum::<u64>();
        let (header, confirmations) = recorder.close_segment(Bookmark { at, ..self.next.clone() }, chunks);
        self.next.segment.sequence += 1;
        drop(self.uploads.send((header.clone(), pieces.into_iter().flatten().collect())));
        let (closed_at, needs_snapshot) = (Instant::now(), recorder.needs_snapshot());
        &self
            .upload
            .insert(Upload { header, confirmations, closed_at, needs_snapshot, first_write, memory })
            .header
    }

    /// Completes the current upload, releases its memory budget, and returns it.
    pub(super) fn take_stored(&mut self) -> Option<Upload> {
        let upload = self.upload.take()?;
        self.context.buffered_bytes.fetch_sub(upload.memory, SeqCst);
        Some(upload)
    }
}

fn store(context: &ReaderContext, cluster: &ClusterKey, header: &Header, chunks: &[Vec<u8>]) -> Result<()> {
    let archive = context.environment.archive()?;
    let journal = archive.cluster_journal(cluster);
    journal.write(&header.bookmark.segment, journal.pack(header, chunks)?)
}
