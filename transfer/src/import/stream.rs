//! Reads one source: its snapshot, and then its writes, across lost connections.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::lost_writes::StreamPosition;

use super::sources::Source;
use crate::error::{Error, Result};
use crate::load::{Routed, Router, Selection, SourceModules, Targets, Writer, load_snapshot};
use crate::node::{Access, Connection, continue_stream, introduce_replica, read_command, read_snapshot};
use crate::parallel::Stop;
use crate::progress::Progress;

/// Time between two acknowledgements, and the longest wait for a write.
const TICK: Duration = Duration::from_millis(100);
/// How long a source may be silent, or unreachable. It sends a `PING` every 10 s.
const PATIENCE: Duration = Duration::from_mins(1);

/// What a stream and its supervisor tell each other.
#[derive(Default)]
pub(super) struct Offsets {
    is_following: AtomicBool,
    applied: AtomicU64,
    last: OnceLock<u64>,
}

impl Offsets {
    /// Returns the offset up to which writes are applied; `None` until the snapshot is.
    pub(super) fn applied(&self) -> Option<u64> {
        self.is_following.load(SeqCst).then(|| self.applied.load(SeqCst))
    }

    /// Makes the stream end once it has reached this offset.
    pub(super) fn end_at(&self, offset: u64) {
        self.last.get_or_init(|| offset);
    }

    fn record(&self, offset: u64) {
        self.applied.store(offset, SeqCst);
        self.is_following.store(true, SeqCst);
    }
}

pub(super) struct Stream<'a> {
    pub(super) source: &'a Source,
    pub(super) access: &'a Access,
    pub(super) modules: &'a SourceModules,
    pub(super) link: Connection,
    /// The place up to which the source is read.
    pub(super) position: StreamPosition,
    pub(super) offsets: &'a Offsets,
    /// Whether the function libraries come from this source. All of a cluster have the same.
    pub(super) has_libraries: bool,
}

impl Stream<'_> {
    /// Loads the snapshot. With `following`, applies later writes to these targets until the
    /// cut-over.
    pub(super) fn run(
        mut self,
        mut writer: Writer<'_>,
        following: Option<&Targets<'_>>,
        progress: &Progress,
        stop: &Stop,
    ) -> Result<()> {
        let selection = Selection {
            slots: &self.source.slots,
            libraries: self.has_libraries,
            modules: self.modules,
            except: None,
        };
        let version = self.source.info.get("valkey_version").and_then(|text| text.parse().ok());
        read_snapshot(&mut self.link, io::sink(), |reader| {
            load_snapshot(reader, &selection, &mut writer, (progress, stop))
        })
        .map_err(|error| error.in_snapshot_of(version))?;
        if let Some(targets) = following {
            self.follow(&mut Router::new(targets, selection, 0), &mut writer, stop)?;
        }
        writer.finish()
    }

    fn follow(&mut self, router: &mut Router<'_>, writer: &mut Writer<'_>, stop: &Stop) -> Result<()> {
        let (mut heard, mut acknowledged) = (Instant::now(), None);
        while self.offsets.last.get().is_none_or(|last| self.position.offset < *last) {
            stop.check()?;
            if !self.link.has_buffered_input() {
                writer.keep_alive()?;
                writer.flush()?;
            }
            self.offsets.record(self.position.offset);
            match self.next_command(&mut acknowledged) {
                Ok(Some((words, size))) => {
                    repeat(&words, router, writer)
                        .map_err(|error| error.within(format!("a write of {}", self.source.address)))?;
                    (self.position.offset, heard) = (self.position.offset + size, Instant::now());
                }
                Ok(None) if heard.elapsed() < PATIENCE => {}
                Ok(None) | Err(Error::Interrupted(_)) => {
                    self.reconnect(stop)?;
                    heard = Instant::now();
                }
                Err(refusal) => return Err(refusal),
            }
        }
        Ok(())
    }

    /// Returns the next command with its size; `None` if there is none for a moment.
    fn next_command(&mut self, acknowledged: &mut Option<Instant>) -> Result<Option<(Vec<Vec<u8>>, u64)>> {
        // The source sends no write before the first acknowledgement, and drops a silent replica.
        // The offset 0 never satisfies a `WAIT` there: this is no copy that could take over.
        if acknowledged.is_none_or(|at| at.elapsed() >= TICK) {
            self.link.send(&["REPLCONF", "ACK", "0"])?;
            *acknowledged = Some(Instant::now());
        }
        if !self.link.has_buffered_input() && !self.link.wait_for_input(TICK)? {
            return Ok(None);
        }
        read_command(self.link.stream()).map(Some).map_err(|error| self.link.failure(error))
    }

    /// Continues from the backlog of the source.
    fn reconnect(&mut self, stop: &Stop) -> Result<()> {
        tracing::warn!(source = self.source.address, "lost the connection to the source");
        let began = Instant::now();
        loop {
            stop.check()?;
            let continued = Connection::open(&self.source.address, self.access).and_then(|mut link| {
                introduce_replica(&mut link, false)?;
                Ok(continue_stream(&mut link, &mut self.position)?.then_some(link))
            });
            match continued {
                Ok(Some(link)) => {
                    self.link = link;
                    return Ok(());
                }
                Ok(None) => {
                    let why = "the source no longer has the writes since the connection was lost; raise its repl-backlog-size \
                               and its client-output-buffer-limit for replicas";
                    return Err(self.link.failure(Error::Interrupted(why.to_owned())));
                }
                Err(Error::Interrupted(_)) if began.elapsed() < PATIENCE => sleep(TICK),
                Err(error) => return Err(error),
            }
        }
    }
}

fn repeat(words: &[Vec<u8>], router: &mut Router<'_>, writer: &mut Writer<'_>) -> Result<()> {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let Some(name) = words.first().map(|name| name.to_ascii_uppercase()) else { return Ok(()) };
    let begin_again =
        || Error::Interrupted(format!("after {}, the import has to begin again", name.escape_ascii()));
    if matches!(name.as_slice(), b"SWAPDB" | b"RESTORE-ASKING") {
        return Err(begin_again());
    }
    match router.apply(&name, &words, writer)? {
        Routed::Done => Ok(()),
        Routed::Flush(_) => Err(begin_again()),
        Routed::Keyless => Err(Error::Refused(format!("{} has no key", name.escape_ascii()))),
    }
}
