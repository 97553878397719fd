//! Stores closed segments. One thread compresses and encrypts them, and another uploads them in order, because a
//! missing segment would end a replay. A third stores their [merged](Merge) copies.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use valkey_cluster_core::model::ClusterKey;
use valkey_cluster_core::model::transfer::journal::Header;

use super::environment::Event;
use super::link::ReaderContext;
use crate::archive::{Archive, Keys, LARGE_SEGMENT_BYTES, Merge};
use crate::error::Result;

/// Delay before retrying a failed upload.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// An incomplete merge may be stored once no segment has arrived for this long. It exceeds the default interval.
const MERGE_DELAY: Duration = Duration::from_millis(1500);
/// The most stream data that one merge copies, in bytes. Pods with a small buffer copy less.
const MAX_COPIED_BYTES: usize = 16 << 20;

/// A segment's header and its stream data, split arbitrarily.
pub(super) type ClosedSegment = (Header, Vec<Vec<u8>>);

/// A segment that is ready for upload.
struct PackedSegment {
    header: Header,
    file: Bytes,
    /// The stream data, unless the segment is too large to be copied into a merge.
    data: Vec<u8>,
    /// The keys that encrypted the file.
    keys: Option<Keys>,
}

#[derive(Clone)]
struct Uploader {
    cluster: ClusterKey,
    context: Arc<ReaderContext>,
}

/// Starts the threads, which send [`Event::Stored`] for each segment and end once the returned sender is dropped.
pub(super) fn start_uploader(cluster: ClusterKey, context: Arc<ReaderContext>) -> Sender<ClosedSegment> {
    let ((closed_sender, closed), (packed_sender, packed)) = (channel(), channel());
    let (merge_sender, merges) = sync_channel(2);
    let uploader = Uploader { cluster, context };
    let [first, second, third] = [uploader.clone(), uploader.clone(), uploader];
    std::thread::spawn(move || first.pack_all(closed, &packed_sender));
    std::thread::spawn(move || second.upload_all(&packed, &merge_sender));
    std::thread::spawn(move || third.store_merges(merges));
    closed_sender
}

impl Uploader {
    fn pack_all(&self, closed: Receiver<ClosedSegment>, packed: &Sender<PackedSegment>) -> Option<()> {
        for (header, chunks) in closed {
            let (file, keys) = self.retry(|archive| {
                Ok((archive.cluster_journal(&self.cluster).pack(&header, &chunks)?, archive.keys.clone()))
            })?;
            let data = if header.data_len() < LARGE_SEGMENT_BYTES { chunks.concat() } else { Vec::new() };
            packed.send(PackedSegment { header, file, data, keys }).ok()?;
        }
        None
    }

    fn upload_all(&self, packed: &Receiver<PackedSegment>, merges: &SyncSender<Merge>) -> Option<()> {
        let max_copied_bytes = MAX_COPIED_BYTES.min(self.context.limit / 16);
        let mut open_merge: Option<Merge> = None;
        // A merge is optional, so it is dropped rather than delay a segment while earlier merges are still waiting.
        let hand_over = |merge: Option<Merge>| {
            if merge.is_some_and(|merge| merges.try_send(merge).is_err()) {
                tracing::warn!("leaving some segments unmerged, because the storage is too slow");
            }
        };
        loop {
            let PackedSegment { header, file, data, keys } = match packed.recv_timeout(MERGE_DELAY) {
                Ok(segment) => segment,
                Err(RecvTimeoutError::Timeout) => {
                    hand_over(open_merge.take_if(|merge| merge.is_worthwhile()));
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return None,
            };
            let id = &header.bookmark.segment;
            self.retry(|archive| archive.cluster_journal(&self.cluster).write(id, &file))?;
            self.context.events.send(Event::Stored).ok()?;
            hand_over(open_merge.take_if(|merge| !merge.accepts(&header, keys.as_ref())));
            open_merge.get_or_insert_with(|| Merge::new(id.clone(), keys)).add(&header, &data);
            hand_over(open_merge.take_if(|merge| merge.is_complete(max_copied_bytes)));
        }
    }

    fn store_merges(&self, merges: Receiver<Merge>) {
        for merge in merges {
            let (segments, archive) = (merge.segments(), self.context.environment.archive());
            match archive.and_then(|archive| archive.cluster_journal(&self.cluster).write_merge(merge)) {
                Ok(()) => drop(self.context.merged_segments.fetch_add(segments, SeqCst)),
                Err(error) => tracing::warn!(%error, "failed to store a merged copy of some segments"),
            }
        }
    }

    /// Retries `attempt` forever, because later segments are useless without this one. Each attempt gets the
    /// current credentials. Returns `None` once the main loop has ended.
    fn retry<T>(&self, attempt: impl Fn(&Archive) -> Result<T>) -> Option<T> {
        loop {
            match self.context.environment.archive().and_then(|archive| attempt(&archive)) {
                Ok(result) => return Some(result),
                Err(error) => {
                    tracing::warn!(%error, "failed to store a segment");
                    self.context.events.send(Event::UploadFailed(error.to_string())).ok()?;
                    std::thread::sleep(RETRY_DELAY);
                }
            }
        }
    }
}
