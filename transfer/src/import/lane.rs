//! State shared between the thread that reads a source's replication stream and the supervisor, the thread
//! that monitors the import and performs the cutover.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Instant;
use valkey_cluster_socket::SocketHandle;

use crate::node::Connection;
use crate::parallel::locked;

/// The shared state of one stream. Offsets refer to the source's replication stream.
pub(super) struct StreamState {
    /// The offset up to which writes have been applied, or `None` until the snapshot is loaded.
    applied: Mutex<Option<u64>>,
    /// The end offset of the last application write, and when it was seen.
    last_write: Mutex<(u64, Instant)>,
    /// The offset at which the stream pauses, so that source and target can be compared. `u64::MAX` if it
    /// is not paused.
    pause_offset: AtomicU64,
    /// Whether a cutover is waiting for the writers to stop.
    pub(super) is_cutting_over: AtomicBool,
    /// Whether to stay disconnected, because the source is shutting down and would wait for the import
    /// as if it were a replica.
    must_stay_disconnected: AtomicBool,
    is_connected: AtomicBool,
    has_ended: AtomicBool,
    socket: Mutex<Option<SocketHandle>>,
}

impl StreamState {
    /// Creates the state. Earlier activity is unknown, so this assumes that a write has just happened.
    pub(super) fn new() -> Self {
        Self {
            applied: Mutex::new(None),
            last_write: Mutex::new((0, Instant::now())),
            pause_offset: AtomicU64::new(u64::MAX),
            is_cutting_over: AtomicBool::new(false),
            must_stay_disconnected: AtomicBool::new(false),
            is_connected: AtomicBool::new(true),
            has_ended: AtomicBool::new(false),
            socket: Mutex::new(None),
        }
    }

    pub(super) fn applied(&self) -> Option<u64> {
        *locked(&self.applied)
    }

    pub(super) fn note_applied(&self, offset: u64) {
        *locked(&self.applied) = Some(offset);
    }

    pub(super) fn last_write(&self) -> (u64, Instant) {
        *locked(&self.last_write)
    }

    pub(super) fn note_write(&self, offset: u64) {
        *locked(&self.last_write) = (offset, Instant::now());
    }

    /// Pauses the stream when it reaches this offset.
    pub(super) fn pause_at(&self, offset: u64) {
        self.pause_offset.store(offset, SeqCst);
    }

    /// Resumes a stream that `pause_at` has paused.
    pub(super) fn resume(&self) {
        self.pause_at(u64::MAX);
    }

    /// Whether a stream that has reached `offset` must pause.
    pub(super) fn must_pause_at(&self, offset: u64) -> bool {
        offset >= self.pause_offset.load(SeqCst)
    }

    /// Remembers the connection to the source, so that the supervisor can close it.
    pub(super) fn remember_link(&self, link: &Connection) {
        *locked(&self.socket) = Some(link.handle());
        if self.has_ended() {
            self.disconnect();
        }
    }

    /// Records whether the stream is receiving writes from the source.
    pub(super) fn set_connected(&self, is_connected: bool) {
        self.is_connected.store(is_connected, SeqCst);
    }

    pub(super) fn is_connected(&self) -> bool {
        self.is_connected.load(SeqCst)
    }

    /// Disconnects the stream from a source that is shutting down, or allows it to reconnect.
    pub(super) fn set_stay_disconnected(&self, must_stay_disconnected: bool) {
        self.must_stay_disconnected.store(must_stay_disconnected, SeqCst);
        if must_stay_disconnected {
            self.disconnect();
        }
    }

    pub(super) fn must_stay_disconnected(&self) -> bool {
        self.must_stay_disconnected.load(SeqCst)
    }

    /// Stops the stream immediately, even if it is blocked on an unresponsive source.
    pub(super) fn end(&self) {
        self.has_ended.store(true, SeqCst);
        self.disconnect();
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(SeqCst)
    }

    fn disconnect(&self) {
        if let Some(socket) = locked(&self.socket).take() {
            // This only fails if the source has already closed the connection.
            socket.shut_down();
        }
    }
}
