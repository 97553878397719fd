//! Reads the replication stream of one primary on a thread of its own. It never waits for the storage:
//! when too many bytes wait, it disconnects.

use std::io::{BufRead as _, ErrorKind};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::protocol::replication_stream::{Kind, Scanner};

use super::surroundings::{Event, Surroundings};
use crate::archive::LARGEST_SEGMENT;
use crate::error::{Error, Result};
use crate::node::{Connection, PSYNC, continue_stream, request_snapshot};
use crate::parallel::locked;

/// How long a primary may be silent. It sends a `PING` every 2 s, and drops a reader after 20 s.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long the rest of a TLS record may take before the connection is free for an acknowledgement.
const RECORD: Duration = Duration::from_millis(5);
/// The pause after a small read. Reading each command by itself would cost more CPU than a replica needs.
const NAP: Duration = Duration::from_millis(1);
/// The bytes of a small read, at most.
const SMALL: usize = 4096;
/// The memory of a [`Piece`] besides its bytes.
const OVERHEAD: usize = 256;

/// Bytes of a stream, and what the commands that end in them are.
#[derive(Default)]
pub(super) struct Piece {
    pub(super) id: String,
    /// The number of bytes before them.
    pub(super) from: u64,
    pub(super) bytes: Vec<u8>,
    /// The end of the last whole command.
    pub(super) read: u64,
    /// The end of the last write; 0 if none ends here.
    pub(super) last_write: u64,
    pub(super) flushes: Vec<(u64, &'static str)>,
    pub(super) asks_for_ack: bool,
}

impl Piece {
    pub(super) fn memory(&self) -> usize {
        self.bytes.len() + OVERHEAD
    }
}

/// What all readers share.
pub(super) struct Intake {
    pub(super) surroundings: Arc<dyn Surroundings>,
    pub(super) pieces: Sender<Piece>,
    pub(super) events: Sender<Event>,
    /// The memory of the pieces that are not stored yet, in bytes.
    pub(super) waiting: AtomicUsize,
    /// The most of that.
    pub(super) limit: usize,
}

impl Intake {
    fn pass_on(&self, piece: Piece) -> Result<()> {
        let (memory, is_urgent) = (piece.memory(), piece.asks_for_ack || piece.bytes.is_empty());
        let before = self.waiting.fetch_add(memory, SeqCst);
        self.pieces.send(piece).map_err(|_| Error::Refused("stopped".to_owned()))?;
        if is_urgent || (before..before + memory).contains(&LARGEST_SEGMENT) {
            drop(self.events.send(Event::Wake));
        }
        if before + memory > self.limit {
            return Err(Error::Interrupted("the storage cannot keep up with the writes".to_owned()));
        }
        Ok(())
    }
}

/// The reader of one stream. Dropping it ends the connection.
pub(super) struct Link(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The reader waits for bytes on the socket, and locks the connection only to take them.
    open: OnceLock<(Mutex<Connection>, TcpStream)>,
    is_dropped: AtomicBool,
}

impl Link {
    /// Reads the writes after a position. The first piece has no bytes, and [`Event::Unlinked`] comes last.
    pub(super) fn start(address: String, after: StreamPosition, intake: Arc<Intake>) -> Self {
        let shared = Arc::new(Shared::default());
        let own = Arc::clone(&shared);
        std::thread::spawn(move || {
            let ended = own.read(&address, &after, &intake);
            if let (Err(error), false) = (ended, own.is_dropped.load(SeqCst)) {
                tracing::warn!(address, %error, "the stream has ended");
            }
            own.close();
            drop(intake.events.send(Event::Unlinked(after.id)));
        });
        Self(shared)
    }

    /// Shows that the reader is alive, and that the writes up to this offset are stored. The other offset
    /// stays 0, so that no `WAIT` counts the reader as a replica.
    pub(super) fn confirm(&self, offset: u64) {
        let Some((connection, _)) = self.0.open.get() else { return };
        if locked(connection).send(&["REPLCONF", "ACK", "0", "FACK", &offset.to_string()]).is_err() {
            self.0.close();
        }
    }

    /// Ends the connection, and with it the thread.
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

impl Shared {
    fn close(&self) {
        if let Some((_, socket)) = self.open.get() {
            drop(socket.shutdown(Shutdown::Both));
        }
    }

    fn read(&self, address: &str, after: &StreamPosition, intake: &Intake) -> Result<()> {
        let (mut server, mut position) = (introduce(address, &*intake.surroundings)?, after.clone());
        if !continue_stream(&mut server, PSYNC, &mut position)? || position != *after {
            return Err(Error::Interrupted(
                "the primary no longer has the writes needed to resume".to_owned(),
            ));
        }
        tracing::info!(address, id = after.id, offset = after.offset, "reading the stream");
        let socket = server.handle()?;
        let (connection, socket) = self.open.get_or_init(|| (Mutex::new(server), socket));
        let (mut scanner, mut from, mut read) = (Scanner::at(after.offset), after.offset, after.offset);
        intake.pass_on(Piece { id: after.id.clone(), from, read, ..Piece::default() })?;
        while !self.is_dropped.load(SeqCst) {
            let Some(bytes) = next_bytes(connection, socket)? else { continue };
            let mut piece = Piece { id: after.id.clone(), from, read, ..Piece::default() };
            scanner.scan(&bytes, |kind, end| {
                piece.read = end;
                match kind {
                    Kind::Heartbeat => {}
                    Kind::AckRequest => piece.asks_for_ack = true,
                    Kind::Write => piece.last_write = end,
                    Kind::Flush(name) => {
                        piece.last_write = end;
                        piece.flushes.push((end, name));
                    }
                }
            })?;
            let may_nap = bytes.len() < SMALL && !piece.asks_for_ack;
            (from, read) = (from + bytes.len() as u64, piece.read);
            intake.pass_on(Piece { bytes, ..piece })?;
            if may_nap {
                std::thread::sleep(NAP);
            }
        }
        Ok(())
    }
}

/// Waits for bytes, and returns those that have arrived; `None` if they are only a part of a TLS record.
fn next_bytes(connection: &Mutex<Connection>, socket: &TcpStream) -> Result<Option<Vec<u8>>> {
    if !locked(connection).has_buffered_input() {
        socket.set_read_timeout(Some(PATIENCE))?;
        match socket.peek(&mut [0]) {
            // A process that was stopped has continued.
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(None),
            peeked => peeked?,
        };
    }
    let mut server = locked(connection);
    if !server.has_buffered_input() && !server.wait_for_input(RECORD)? {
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

/// Connects as a replica that names no version. `CLUSTER SETSLOT` waits for the others.
fn introduce(address: &str, surroundings: &dyn Surroundings) -> Result<Connection> {
    let mut server = Connection::open(address, &surroundings.access()?)?;
    server.call(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    Ok(server)
}

/// Makes a primary that has never had a replica keep a backlog. Only the request for a full sync does that.
/// The reader is gone at once, so a fork ends before it has copied anything.
pub(super) fn create_backlog(address: String, surroundings: Arc<dyn Surroundings>) {
    std::thread::spawn(move || {
        if let Err(error) =
            introduce(&address, &*surroundings).and_then(|mut server| request_snapshot(&mut server, PSYNC))
        {
            tracing::warn!(address, %error, "failed to make the primary keep a backlog");
        }
    });
}
