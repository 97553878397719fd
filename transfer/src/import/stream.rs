//! Follows a source's replication stream after its snapshot, reconnecting when necessary.

use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::lost_writes::StreamPosition;

use super::lane::StreamState;
use super::replayer::Replayer;
use super::sources::Source;
use crate::error::{Error, Result};
use crate::load::Writer;
use crate::node::{Access, Connection, continue_stream, read_command, replica_handshake};

/// Interval between acknowledgements, which is also the read timeout.
const ACK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval for checking whether a paused stream may resume.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Idle timeout after which the stream reconnects. A source sends a `PING` every 10 s.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// A command's arguments and its encoded size in bytes.
type Command = (Vec<Vec<u8>>, u64);

pub(super) struct Stream<'a> {
    pub(super) source: &'a Source,
    pub(super) access: &'a Access,
    pub(super) link: Connection,
    /// The position up to which writes have been applied.
    pub(super) position: StreamPosition,
    pub(super) state: &'a StreamState,
}

impl Stream<'_> {
    /// Applies writes until the supervisor stops the stream.
    pub(super) fn follow(mut self, replayer: &mut Replayer<'_>, writer: &mut Writer<'_>) -> Result<()> {
        let (mut received_at, mut acked_at, mut pending) = (Instant::now(), None::<Instant>, None);
        while !self.state.has_ended() {
            let is_ack_due = acked_at.is_none_or(|at| at.elapsed() >= ACK_INTERVAL);
            if is_ack_due {
                acked_at = Some(Instant::now());
                // The source only starts streaming after the first acknowledgement, and drops replicas that
                // stop acknowledging. Acknowledge offset 0, so that `WAIT` never counts the import as a
                // replica: it cannot be promoted. A send error is ignored, because the next read reports
                // the lost connection.
                drop(self.link.send(&["REPLCONF", "ACK", "0"]));
            }
            if is_ack_due || !self.link.has_buffered_input() || self.state.must_pause_at(self.position.offset)
            {
                writer.keep_alive()?;
                writer.flush()?;
                self.state.note_applied(self.position.offset);
            }
            if pending.is_none() {
                match self.next_command() {
                    Ok(Some(command)) => (pending, received_at) = (Some(command), Instant::now()),
                    Ok(None) if received_at.elapsed() < IDLE_TIMEOUT => {}
                    Ok(None) | Err(Error::Interrupted(_)) => {
                        self.state.set_connected(false);
                        self.reconnect(writer)?;
                        self.state.set_connected(true);
                        (received_at, acked_at) = (Instant::now(), None);
                    }
                    Err(refusal) => return Err(refusal),
                }
            }
            // Check for a pause after the read, because the supervisor may have requested one while the
            // read was blocked.
            if self.state.must_pause_at(self.position.offset) {
                sleep(PAUSE_POLL_INTERVAL);
            } else if let Some(command) = pending.take() {
                self.apply(command, replayer, writer)?;
            }
        }
        Ok(())
    }

    fn apply(
        &mut self,
        (args, size): Command,
        replayer: &mut Replayer<'_>,
        writer: &mut Writer<'_>,
    ) -> Result<()> {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let is_application_write = replayer
            .replay(&args, writer)
            .map_err(|error| error.with_context(format!("a write from {}", self.source.address)))?;
        self.position.offset += size;
        if is_application_write {
            self.state.note_write(self.position.offset);
        }
        Ok(())
    }

    /// Returns the next command, or `None` if the read times out.
    fn next_command(&mut self) -> Result<Option<Command>> {
        if !self.link.has_buffered_input() && !self.link.wait_for_input(ACK_INTERVAL)? {
            return Ok(None);
        }
        read_command(self.link.stream()).map(Some).map_err(|error| self.link.failure(error))
    }

    /// Resumes from the source's backlog. Waits indefinitely for an unresponsive source instead of failing: the
    /// imported data may be the only remaining copy, and the user can still force a cutover to keep it.
    fn reconnect(&mut self, writer: &mut Writer<'_>) -> Result<()> {
        writer.flush()?;
        self.state.note_applied(self.position.offset);
        while !self.state.has_ended() {
            writer.keep_alive()?;
            let continued =
                if self.state.must_stay_disconnected() { None } else { Some(self.continue_link()) };
            match continued {
                Some(Ok(true)) => {
                    tracing::warn!(source = self.source.address, "resuming after a lost connection");
                    return Ok(());
                }
                Some(Ok(false)) => {
                    let why = "the source no longer has the writes made since the connection was lost; raise \
                         its repl-backlog-size and its client-output-buffer-limit for replicas";
                    return Err(self.link.failure(Error::Interrupted(why.to_owned())));
                }
                None | Some(Err(Error::Interrupted(_))) => sleep(ACK_INTERVAL),
                Some(Err(refusal)) => return Err(refusal),
            }
        }
        Ok(())
    }

    /// Reconnects, and returns whether the source accepted a partial resync.
    fn continue_link(&mut self) -> Result<bool> {
        self.link = Connection::open(&self.source.address, self.access)?;
        self.state.remember_link(&self.link);
        replica_handshake(&mut self.link, false)?;
        continue_stream(&mut self.link, &self.source.psync, &mut self.position)
    }
}
