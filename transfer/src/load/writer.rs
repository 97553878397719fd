//! Sends commands to the primaries in batches, and reads every reply.

use std::time::{Duration, Instant};

use valkey_cluster_core::protocol::rdb::quoted_key;

use super::targets::{Target, Targets, missing_database, wait_for_replicas};
use crate::error::{Error, Result};
use crate::error_reply::ErrorReply;
use crate::node::{Connection, Value, read_command, write_command};
use crate::parallel::locked;

/// Total batch size across all primaries, in bytes.
const TOTAL_BATCH_BYTES: usize = 4 << 20;
/// The smallest batch size for one primary, in bytes. The node processes a batch while the next is being sent.
const MIN_BATCH_BYTES: usize = 8 << 10;
/// Bounds for the largest batch size, in bytes. Larger batches save context switches, but need room on the node.
const MAX_BATCH_BYTES: (u64, u64) = (128 << 10, 512 << 10);
/// Within those bounds, this many batches fit between two waits for the replicas.
const BATCHES_PER_WAIT: u64 = 16;
/// Maximum number of bytes sent to a primary before waiting for its replicas to catch up. Nodes with a
/// memory limit may get a lower bound.
const MAX_UNREPLICATED_BYTES: u64 = 64 << 20;
/// Size in bytes at which a command may block a node long enough to miss pings.
const LARGE_COMMAND_BYTES: usize = 16 << 20;
/// Size in bytes from which the streams take turns to send a command to the same primary.
const ONE_AT_A_TIME_BYTES: usize = 1 << 20;
/// Interval between keepalive commands.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// One stream's connections to the primaries.
///
/// If a primary fails over, it receives no more commands while the others continue (see
/// [`Targets::loaded_shards`]). Any other rejection is an error.
pub(crate) struct Writer<'a> {
    pub(super) targets: &'a Targets<'a>,
    /// One connection per target, in the order of `targets.all`. Each is opened on first use.
    pipes: Vec<Option<Pipeline>>,
    limits: Limits,
    is_import_source: bool,
    last_keepalive: Instant,
    /// The index of the target of the last command with a key.
    last_index: usize,
}

/// Per-connection limits, in bytes.
#[derive(Clone, Copy)]
struct Limits {
    batch: usize,
    /// The most to send before waiting for the replicas, so that their output buffers never overflow.
    unreplicated_bytes: u64,
}

impl<'a> Writer<'a> {
    /// Creates one of `streams` concurrent writers. With `is_import_source`, its connections use
    /// `CLIENT IMPORT-SOURCE`, which lets them access expired keys.
    pub(crate) fn new(targets: &'a Targets<'a>, streams: usize, is_import_source: bool) -> Self {
        let max_lag_bytes = targets
            .memory
            .map_or(MAX_UNREPLICATED_BYTES, |memory| (memory.replica_buffer / 2).min(MAX_UNREPLICATED_BYTES));
        let unreplicated_bytes = max_lag_bytes / streams.max(1) as u64;
        let max_batch = (unreplicated_bytes / BATCHES_PER_WAIT).clamp(MAX_BATCH_BYTES.0, MAX_BATCH_BYTES.1);
        let batch = (TOTAL_BATCH_BYTES / targets.all.len().max(1))
            .clamp(MIN_BATCH_BYTES, usize::try_from(max_batch).unwrap_or(usize::MAX));
        let limits = Limits { batch, unreplicated_bytes };
        let pipes = targets.all.iter().map(|_| None).collect();
        Self { targets, pipes, limits, is_import_source, last_keepalive: Instant::now(), last_index: 0 }
    }

    /// Sends a command to the primary of a slot, or queues it.
    pub(crate) fn send(&mut self, slot: u16, database: u64, args: &[impl AsRef<[u8]>]) -> Result<()> {
        self.keep_alive()?;
        let index = self.targets.owner_of(slot).unwrap_or(usize::MAX);
        self.last_index = index;
        let target = self.targets.all.get(index).filter(|_| size_of_all(args) >= ONE_AT_A_TIME_BYTES);
        let _turn = target.map(|target| locked(&target.large_value_turn));
        self.with_pipe(index, |pipe| pipe.select(database).and_then(|()| pipe.send(args)))
    }

    /// Returns the index of the target that [`Self::send`] last used, and the total bytes sent to it.
    pub(super) fn last_target(&self) -> Option<(usize, u64)> {
        Some((self.last_index, self.pipes.get(self.last_index)?.as_ref()?.total_bytes))
    }

    /// Flushes the queue for a slot's primary, sends a command, and returns its reply.
    pub(crate) fn call(&mut self, slot: u16, database: u64, args: &[impl AsRef<[u8]>]) -> Result<Value> {
        let (index, mut reply) = (self.targets.owner_of(slot).unwrap_or(usize::MAX), None);
        self.with_pipe(index, |pipe| {
            pipe.select(database)?;
            reply = Some(pipe.call(args)?);
            Ok(())
        })?;
        reply.ok_or_else(|| Error::Interrupted("a primary of the new cluster has failed".to_owned()))
    }

    /// Sends a command without keys to all primaries, or queues it.
    pub(crate) fn send_to_all(&mut self, args: &[impl AsRef<[u8]>]) -> Result<()> {
        (0..self.pipes.len()).try_for_each(|index| self.with_pipe(index, |pipe| pipe.send(args)))
    }

    /// Periodically sends a command on every connection, because a node with `timeout` set closes idle
    /// connections. Long idle periods are normal: snapshots are ordered by slot, and a source may have
    /// no writes for hours.
    pub(crate) fn keep_alive(&mut self) -> Result<()> {
        if self.last_keepalive.elapsed() < KEEP_ALIVE_INTERVAL {
            return Ok(());
        }
        self.last_keepalive = Instant::now();
        self.with_open_pipes(|pipe| {
            pipe.send(&["SELECT", &pipe.database.to_string()])?;
            pipe.send_batch()
        })
    }

    /// Sends the queued commands and reads all replies.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.with_open_pipes(Pipeline::send_batch)?;
        self.with_open_pipes(Pipeline::read_replies)
    }

    /// Flushes, and waits until the replicas have all commands.
    pub(crate) fn finish(mut self) -> Result<()> {
        self.sync_with_replicas()
    }

    /// Like [`Self::finish`], but keeps the connections.
    pub(super) fn sync_with_replicas(&mut self) -> Result<()> {
        self.flush()?;
        self.with_open_pipes(Pipeline::sync_with_replicas)
    }

    fn with_open_pipes(&mut self, work: impl Fn(&mut Pipeline) -> Result<()>) -> Result<()> {
        for index in 0..self.pipes.len() {
            if self.pipes.get(index).is_some_and(Option::is_some) {
                self.with_pipe(index, &work)?;
            }
        }
        Ok(())
    }

    /// Runs `work` on a target's connection, as [`Self::with_target`] does.
    fn with_pipe(&mut self, index: usize, work: impl FnOnce(&mut Pipeline) -> Result<()>) -> Result<()> {
        self.with_target(index, |writer, target| match writer.pipes.get_mut(index) {
            Some(Some(pipe)) => work(pipe),
            Some(pipe) => {
                let new = Pipeline::open(target, writer.targets, writer.limits, writer.is_import_source)?;
                work(pipe.insert(new))
            }
            None => Ok(()),
        })
    }

    /// Runs `work` for a target, unless that target was interrupted. A new interruption is recorded on the
    /// target, and only returned as an error once all targets are interrupted.
    pub(super) fn with_target(
        &mut self,
        index: usize,
        work: impl FnOnce(&mut Self, &Target) -> Result<()>,
    ) -> Result<()> {
        let Some(target) = self.targets.all.get(index) else {
            return Err(Error::Refused("a key does not belong to any closed shard".to_owned()));
        };
        if target.interruption.get().is_some() {
            return Ok(());
        }
        let result = work(self, target);
        let Err(Error::Interrupted(why)) = result else { return result };
        target.interruption.get_or_init(|| why);
        let is_any_left = self.targets.all.iter().any(|target| target.interruption.get().is_none());
        if is_any_left {
            Ok(())
        } else {
            Err(Error::Interrupted(target.interruption.get().cloned().unwrap_or_default()))
        }
    }
}

/// RESP-encoded commands.
#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    commands: usize,
}

/// The connection to one primary.
struct Pipeline {
    node: Connection,
    limits: Limits,
    database: u64,
    queued: Batch,
    /// The batch that is awaiting replies. It is kept so that an error can name its key.
    sent: Batch,
    /// Bytes sent since the last wait for the replicas.
    unreplicated_bytes: u64,
    /// Bytes of all arguments so far, whether sent or queued.
    total_bytes: u64,
    /// The last large command, reported as a possible cause if the primary fails over.
    last_large_command: Option<String>,
}

impl Pipeline {
    fn open(target: &Target, targets: &Targets<'_>, limits: Limits, is_import_source: bool) -> Result<Self> {
        let mut node = Connection::open(&target.shard.primary, targets.access)?;
        // A large value may exceed `maxmemory-clients`.
        node.call(&["CLIENT", "NO-EVICT", "ON"])?;
        if is_import_source {
            node.call(&["CLIENT", "IMPORT-SOURCE", "ON"])?;
        }
        Ok(Self {
            node,
            limits,
            database: 0,
            queued: Batch::default(),
            sent: Batch::default(),
            unreplicated_bytes: 0,
            total_bytes: 0,
            last_large_command: None,
        })
    }

    fn select(&mut self, database: u64) -> Result<()> {
        if std::mem::replace(&mut self.database, database) == database {
            return Ok(());
        }
        // Send `SELECT` on its own, so that no key lands in the previous database if it is rejected.
        self.send_batch()?;
        self.read_replies()?;
        self.node.send(&["SELECT", &database.to_string()])?;
        match self.node.receive()? {
            Value::Error(message) if message.starts_with("ERR ") => Err(missing_database(database)),
            Value::Error(message) => Err(self.node.refusal(&message)),
            _ => Ok(()),
        }
    }

    fn send(&mut self, args: &[impl AsRef<[u8]>]) -> Result<()> {
        let size = size_of_all(args);
        self.total_bytes += size as u64;
        if size >= LARGE_COMMAND_BYTES {
            self.last_large_command = Some(describe_command(args));
        }
        if size > self.limits.batch {
            self.call(args)?;
        } else {
            write_command(&mut self.queued.bytes, args)?;
            self.queued.commands += 1;
            if self.queued.bytes.len() >= self.limits.batch {
                self.send_batch()?;
            }
        }
        self.sync_with_replicas_if_due()
    }

    fn sync_with_replicas_if_due(&mut self) -> Result<()> {
        if self.unreplicated_bytes >= self.limits.unreplicated_bytes {
            self.sync_with_replicas()
        } else {
            Ok(())
        }
    }

    /// Flushes the queue, then sends a command without copying it into a batch, and waits for its reply.
    fn call(&mut self, args: &[impl AsRef<[u8]>]) -> Result<Value> {
        self.send_batch()?;
        self.read_replies()?;
        let reply = self.node.call(args).map_err(|error| self.with_command_and_remedy(error, args))?;
        self.unreplicated_bytes += size_of_all(args) as u64;
        self.sync_with_replicas_if_due()?;
        Ok(reply)
    }

    /// Sends the queued batch, and then reads the previous batch's replies.
    fn send_batch(&mut self) -> Result<()> {
        if self.queued.commands > 0 {
            self.node.send_bytes(&self.queued.bytes)?;
            self.unreplicated_bytes += self.queued.bytes.len() as u64;
            self.read_replies()?;
            std::mem::swap(&mut self.queued, &mut self.sent);
        }
        Ok(())
    }

    fn read_replies(&mut self) -> Result<()> {
        for index in 0..std::mem::take(&mut self.sent.commands) {
            if self.node.skip_buffered_ok() {
                continue;
            }
            if let Value::Error(message) = self.node.receive()? {
                let mut bytes = self.sent.bytes.as_slice();
                let command =
                    std::iter::from_fn(|| read_command(&mut bytes).ok()).nth(index).unwrap_or_default().0;
                return Err(self.with_command_and_remedy(self.node.refusal(&message), &command));
            }
        }
        self.sent.bytes.clear();
        Ok(())
    }

    /// Sends the queued commands, and waits until the replicas have acknowledged them.
    fn sync_with_replicas(&mut self) -> Result<()> {
        self.send_batch()?;
        self.read_replies()?;
        self.unreplicated_bytes = 0;
        wait_for_replicas(&mut self.node).map_err(|error| self.with_command_and_remedy(error, &["WAIT"]))
    }

    /// Adds the command and a remedy to an error.
    fn with_command_and_remedy(&self, error: Error, args: &[impl AsRef<[u8]>]) -> Error {
        match (error.with_context(describe_command(args)), &self.last_large_command) {
            (Error::Rejected { reply: ErrorReply::OutOfMemory, message: why, .. }, _) => {
                // Do not suggest more shards. Some slots need more memory than estimated, and a new layout,
                // based on the same estimate, might still put them on one shard.
                Error::Refused(format!(
                    "{why}; raise spec.resources.limits.memory, and maxmemory if spec.config sets it"
                ))
            }
            (Error::Rejected { reply: ErrorReply::UnknownDatabase, message: why, .. }, _) => Error::Refused(
                format!("{why}; use Valkey 9.0 or newer, and raise cluster-databases in spec.config"),
            ),
            (Error::Rejected { reply: ErrorReply::ExistingKey, .. }, _) => Error::Refused(format!(
                "the key {} is in more than one file or database; load only one of them, or list the key in \
                 spec.restore.excludeKeys",
                quoted_key(args.get(1).map_or(&[], AsRef::as_ref))
            )),
            (Error::Interrupted(why), Some(last_large_command)) => Error::Interrupted(format!(
                "{why}; if loading the large value of {last_large_command} always exceeds the node timeout, raise \
                 cluster-node-timeout in spec.config"
            )),
            (error, _) => error,
        }
    }
}

fn size_of_all(args: &[impl AsRef<[u8]>]) -> usize {
    args.iter().map(|arg| arg.as_ref().len()).sum()
}

/// Returns the name of a command and its first argument, which is nearly always its key.
fn describe_command(args: &[impl AsRef<[u8]>]) -> String {
    let name = args.first().map_or_default(|name| name.as_ref().escape_ascii().to_string());
    args.get(1).map_or(name.clone(), |key| format!("{name} {}", quoted_key(key.as_ref())))
}
