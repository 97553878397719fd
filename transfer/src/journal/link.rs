//! Reads a primary's replication stream on a dedicated thread. It never blocks on the storage, and
//! disconnects if too much data is buffered.

use std::io::{BufRead as _, ErrorKind};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use valkey_cluster_core::model::NodeId;
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::Mark;
use valkey_cluster_core::protocol::replication_stream::{Kind, Scanner};
use valkey_cluster_socket::SocketHandle;

use super::environment::{Environment, Event};
use super::observed_primary::ObservedPrimary;
use crate::error::{Error, Result};
use crate::node::{Access, Connection, PSYNC, continue_stream, own_id, request_snapshot};
use crate::parallel::locked;

/// Read timeout for the stream. A primary sends a `PING` every 2 s, and drops an inactive reader after
/// 20 s.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the rest of a TLS record before unlocking the connection, so that
/// acknowledgements can be sent.
const TLS_RECORD_TIMEOUT: Duration = Duration::from_millis(5);
/// Delay after a small read, to batch commands. Reading each command separately would use more CPU than
/// a replica does.
const BATCH_DELAY: Duration = Duration::from_millis(1);
/// Reads below this many bytes count as small.
const SMALL_READ_BYTES: usize = 4096;
/// The main loop is woken each time this many more bytes are buffered, in case they fill a segment.
const WAKE_BYTES: usize = 1 << 20;
/// Memory overhead per [`Piece`], in bytes.
const PIECE_OVERHEAD: usize = 256;

/// A chunk of a replication stream, with metadata about the commands that end in it.
#[derive(Default)]
pub(super) struct Piece {
    /// The stream's replication ID.
    pub(super) id: String,
    /// The stream offset at which `bytes` starts.
    pub(super) from: u64,
    pub(super) bytes: Vec<u8>,
    /// The end offset of the last complete command.
    pub(super) read: u64,
    /// The end offset of the last write, or 0 if no write ends in this piece.
    pub(super) last_write: u64,
    /// The marks, each with its end offset.
    pub(super) marks: Vec<(u64, Mark)>,
    /// Whether a `REPLCONF GETACK` ends in this piece.
    pub(super) asks_for_ack: bool,
}

impl Piece {
    pub(super) fn memory(&self) -> usize {
        self.bytes.len() + PIECE_OVERHEAD
    }
}

/// The channels and memory budget that all readers and the uploader share.
pub(super) struct ReaderContext {
    pub(super) environment: Arc<dyn Environment>,
    pub(super) pieces: Sender<Piece>,
    pub(super) events: Sender<Event>,
    /// Memory used by pieces that are not stored yet, in bytes.
    pub(super) buffered_bytes: AtomicUsize,
    /// The upper limit for `buffered_bytes`.
    pub(super) limit: usize,
    /// The number of the journal's segments whose merged copies are stored.
    pub(super) merged_segments: AtomicU64,
}

impl ReaderContext {
    /// Sends a piece to the main loop. Wakes the loop if the piece requests an acknowledgement, signals a new
    /// connection or may fill a segment. Fails if the memory budget is exceeded.
    fn forward(&self, piece: Piece) -> Result<()> {
        let (memory, is_urgent) = (piece.memory(), piece.asks_for_ack || piece.bytes.is_empty());
        let already_buffered = self.buffered_bytes.fetch_add(memory, SeqCst);
        self.pieces.send(piece).map_err(|_| Error::Refused("stopped".to_owned()))?;
        if is_urgent || already_buffered % WAKE_BYTES + memory >= WAKE_BYTES {
            drop(self.events.send(Event::Wake));
        }
        if already_buffered + memory > self.limit {
            return Err(Error::Interrupted("the storage cannot keep up with the writes".to_owned()));
        }
        Ok(())
    }
}

/// A handle to one stream's reader. Dropping it closes the connection.
pub(super) struct Link(Arc<LinkState>);

#[derive(Default)]
struct LinkState {
    /// The connection and its raw socket, once connected. The reader waits on the socket and only locks the
    /// connection when data is available, so that acknowledgements can be sent meanwhile.
    open: OnceLock<(Mutex<Connection>, SocketHandle)>,
    /// Whether the `Link` was closed or dropped, so that a read error is expected.
    is_dropped: AtomicBool,
}

impl Link {
    /// Starts reading the stream after a position. An empty first piece signals that the reader has
    /// connected, and [`Event::Disconnected`] that it has stopped.
    pub(super) fn start(
        observed: ObservedPrimary,
        after: StreamPosition,
        context: Arc<ReaderContext>,
    ) -> Self {
        let shared = Arc::new(LinkState::default());
        let reader = Arc::clone(&shared);
        std::thread::spawn(move || {
            let result = reader.read(&observed, &after, &context);
            if let (Err(error), false) = (result, reader.is_dropped.load(SeqCst)) {
                tracing::warn!(address = observed.addresses.dialed, %error, "the stream has ended");
            }
            reader.close();
            drop(context.events.send(Event::Disconnected(after.id)));
        });
        Self(shared)
    }

    /// Reports that writes up to this offset are stored (`FACK`), which also acts as a keepalive. The
    /// `ACK` offset stays 0, so that `WAIT` never counts the reader as a replica.
    pub(super) fn confirm(&self, offset: u64) {
        let Some((connection, _)) = self.0.open.get() else { return };
        if locked(connection).send(&["REPLCONF", "ACK", "0", "FACK", &offset.to_string()]).is_err() {
            self.0.close();
        }
    }

    /// Closes the connection, which stops the thread.
    pub(super) fn close(&self) {
        self.0.is_dropped.store(true, SeqCst);
        self.0.close();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.close();
    }
}

impl LinkState {
    fn close(&self) {
        if let Some((_, socket)) = self.open.get() {
            socket.shut_down();
        }
    }

    fn read(
        &self,
        observed: &ObservedPrimary,
        after: &StreamPosition,
        context: &ReaderContext,
    ) -> Result<()> {
        let (mut server, mut position) =
            (connect_as_replica(observed, &*context.environment)?, after.clone());
        if !continue_stream(&mut server, PSYNC, &mut position)? || position != *after {
            return Err(Error::Interrupted(
                "the primary no longer has the writes needed to resume".to_owned(),
            ));
        }
        tracing::info!(
            address = server.address(),
            id = after.id,
            offset = after.offset,
            "reading the stream"
        );
        let socket = server.handle();
        let (connection, socket) = self.open.get_or_init(|| (Mutex::new(server), socket));
        let (mut scanner, mut from, mut read) = (Scanner::at(after.offset), after.offset, after.offset);
        context.forward(Piece { id: after.id.clone(), from, read, ..Piece::default() })?;
        while !self.is_dropped.load(SeqCst) {
            let Some(bytes) = next_bytes(connection, socket)? else { continue };
            let mut piece = Piece { id: after.id.clone(), from, read, ..Piece::default() };
            scanner.scan(&bytes, |kind, end| {
                piece.read = end;
                match kind {
                    Kind::Heartbeat => {}
                    Kind::AckRequest => piece.asks_for_ack = true,
                    Kind::Write(mark) => {
                        piece.last_write = end;
                        piece.marks.extend(mark.map(|mark| (end, mark)));
                    }
                }
            })?;
            let should_batch = bytes.len() < SMALL_READ_BYTES && !piece.asks_for_ack;
            (from, read) = (from + bytes.len() as u64, piece.read);
            context.forward(Piece { bytes, ..piece })?;
            if should_batch {
                std::thread::sleep(BATCH_DELAY);
            }
        }
        Ok(())
    }
}

/// Waits for data and returns it. Returns `None` if only part of a TLS record has arrived.
fn next_bytes(connection: &Mutex<Connection>, socket: &SocketHandle) -> Result<Option<Vec<u8>>> {
    if !locked(connection).may_hold_input() {
        socket.wait_for_input(READ_TIMEOUT)?;
    }
    let mut server = locked(connection);
    if !server.has_buffered_input() && !server.wait_for_input(TLS_RECORD_TIMEOUT)? {
        return Ok(None);
    }
    let bytes = server.stream().buffer().to_vec();
    server.stream().consume(bytes.len());
    if bytes.is_empty() {
        Err(std::io::Error::from(ErrorKind::UnexpectedEof).into())
    } else {
        Ok(Some(bytes))
    }
}

/// Connects as a replica, without sending `REPLCONF version`. `CLUSTER SETSLOT` waits for an acknowledgement from
/// every replica that has sent it, and this reader only ever acknowledges offset 0.
fn connect_as_replica(observed: &ObservedPrimary, environment: &dyn Environment) -> Result<Connection> {
    let (access, node) = (environment.access()?, &observed.primary.node);
    let mut server =
        match (connect_to(node, &observed.addresses.dialed, &access), &observed.addresses.announced) {
            (Err(_), Some(announced)) => connect_to(node, announced, &access)?,
            (result, _) => result?,
        };
    server.call(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    Ok(server)
}

/// Fails if `address` leads to another node. A replica would serve the same stream, but its primary would never get the
/// acknowledgements.
fn connect_to(node: &NodeId, address: &str, access: &Access) -> Result<Connection> {
    let mut server = Connection::open(address, access)?;
    if own_id(&mut server)?.as_ref() != Some(node) {
        return Err(Error::Interrupted(format!("{address} leads to another node")));
    }
    Ok(server)
}

/// Makes a primary that has never had a replica create its replication backlog. The only way to do so is to
/// request a full sync. Disconnects immediately, so that any fork exits before copying data.
pub(super) fn create_backlog(observed: ObservedPrimary, environment: Arc<dyn Environment>) {
    std::thread::spawn(move || {
        if let Err(error) = connect_as_replica(&observed, &*environment)
            .and_then(|mut server| request_snapshot(&mut server, PSYNC))
        {
            tracing::warn!(address = observed.addresses.dialed, %error, "failed to make the primary keep a backlog");
        }
    });
}
