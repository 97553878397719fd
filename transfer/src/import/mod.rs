//! Imports a running server or cluster into shards that are closed to clients: loads its snapshots, and
//! then replays its writes until the cutover.

mod across_slots;
mod cut_over;
mod following;
mod group_counters;
mod lane;
mod readiness;
mod replayer;
mod sample;
mod server;
mod sources;
mod stream;
mod supervisor;
mod watch;

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::REPLAY_SINCE;
use valkey_cluster_core::model::transfer::{Findings, Loaded, Task, TransferPhase};

pub use self::following::FollowState;
use self::group_counters::GroupCounters;
use self::lane::StreamState;
use self::readiness::ReadinessCounter;
use self::replayer::Replayer;
pub use self::server::ImportedServer;
use self::sources::{Source, Sources};
use self::stream::Stream;
use self::supervisor::Supervisor;
use crate::error::{Error, Result, with_retries};
use crate::load::{
    CommandKeys, KeyValidator, Router, Selection, Targets, Writer, load_snapshot, summarize_load,
};
use crate::node::{Access, Connection, read_full_resync, read_snapshot, replica_handshake, request_snapshot};
use crate::parallel::{Stop, join_thread, map_parallel, map_parallel_cancellable};
use crate::progress::Progress;

/// Timeout for a source to fork. It may have to wait for another child process first.
const FORK_TIMEOUT: Duration = Duration::from_mins(10);
/// If an attempt follows the source for this long before it is interrupted, the retry count is reset.
/// Otherwise occasional interruptions would fail an import that runs for days.
const RETRY_RESET_AFTER: Duration = Duration::from_mins(1);

/// A connection to a source that has forked, and the snapshot's replication position.
type ForkedSource = (Connection, StreamPosition);

/// Replaces the cluster's keys with a copy of the server's, without modifying the server. With
/// `following`, also replays later writes until the cutover.
///
/// # Errors
/// Fails if the nodes reject the data or a write, or if four consecutive attempts are interrupted.
pub fn import(
    task: &Task,
    access: &Access,
    server: &ImportedServer,
    following: Option<&FollowState<'_>>,
    progress: &Progress,
) -> Result<Loaded> {
    loop {
        // `None` restarts the import with a fresh retry budget.
        let loaded = with_retries(|| match (attempt(task, access, server, following, progress), following) {
            (Err(Error::Interrupted(why)), Some(following)) => {
                progress.begin(TransferPhase::Preparing, 0);
                if following.note_restart(&why, progress) >= RETRY_RESET_AFTER {
                    tracing::warn!(why, "interrupted, starting again");
                    return Ok(None);
                }
                Err(Error::Interrupted(why))
            }
            (result, _) => result.map(Some),
        });
        if let Some(loaded) = loaded.map_err(KeyValidator::with_remedy)? {
            return Ok(loaded);
        }
    }
}

/// Runs the import once, starting from new snapshots.
fn attempt(
    task: &Task,
    access: &Access,
    server: &ImportedServer,
    following: Option<&FollowState<'_>>,
    progress: &Progress,
) -> Result<Loaded> {
    let (sources, targets) = (Sources::find(server)?, Targets::find(task, access, &task.slots)?);
    let version = targets.oldest_version();
    if following.is_some() && version < REPLAY_SINCE {
        return Err(Error::Refused(format!(
            "Valkey {version} cannot follow a server; set spec.image to 8.1 or newer, or spec.restore.server.follow to false"
        )));
    }
    // Follow mode supports only one database. Spec validation enforces this only while `spec.restore.server.follow`
    // is true. The import keeps following after that field is set to false, until the cutover, so check again here.
    if following.is_some() && sources.filter.databases.len() > 1 {
        let why = "an import that has followed its source supports only one database; list one in \
             spec.restore.sourceDatabases, or recreate the cluster without follow";
        return Err(Error::Refused(why.to_owned()));
    }
    sources.check_fit(task, &targets)?;
    let links = open_links(&sources, following.is_some())?;
    // Flush the targets only after the sources have forked. If a source is permanently lost, the data from an
    // earlier attempt is the only remaining copy.
    targets.flush_all(true)?;
    progress
        .begin(TransferPhase::Copying, sources.all.iter().map(|source| sources.keys_in(&source.info)).sum());
    let (validator, stop) = (KeyValidator::new(sources.filter, &sources.modules), Stop::default());
    let stream_states: Vec<StreamState> = links.iter().map(|_| StreamState::new()).collect();
    let supervisor = Supervisor {
        sources: &sources,
        targets: &targets,
        validator: &validator,
        stream_states: &stream_states,
        progress,
    };
    let findings = following.map(|following| &following.findings);
    let outcome = std::thread::scope(|scope| {
        let streams = scope.spawn(|| {
            let inputs = links.into_iter().zip(&sources.all).zip(&stream_states);
            map_parallel_cancellable(
                inputs,
                stream_states.len(),
                &stop,
                |((link, source), stream_state), stop| {
                    run_stream(supervisor, (source, stream_state, link), findings, stop)
                },
            )
        });
        let outcome = match following {
            Some(following) => supervisor.follow(following, || streams.is_finished() || stop.is_requested()),
            None => supervisor.wait_for_snapshots(|| streams.is_finished()).map(|()| None),
        };
        if outcome.is_err() {
            stop.request();
        }
        stream_states.iter().for_each(StreamState::end);
        let stream_result = join_thread(streams);
        outcome.and_then(|outcome| stream_result.map(|_| outcome))
    })?;
    validator.check()?;
    let (shards, failure) = targets.loaded_shards()?;
    if let Some(failure) = failure {
        return Err(failure);
    }
    let mut loaded = summarize_load(server.settings.address.clone(), &shards, sources.modules.warning());
    let outcome = outcome.unwrap_or_default();
    (loaded.excluded_keys, loaded.comparison) = (validator.excluded_keys(), outcome.comparison);
    if let Some(failed_check) = outcome.failed_check {
        loaded.mark_incomplete(&format!("the cutover was forced despite a failed check: {failed_check}"));
    }
    Ok(loaded)
}

/// Requests a full sync from every source.
fn open_links(sources: &Sources<'_>, is_following: bool) -> Result<Vec<ForkedSource>> {
    let links = map_parallel(&sources.all, sources.all.len(), |source, _| {
        let mut link = Connection::open(&source.address, sources.access)?;
        let position = replica_handshake(&mut link, !is_following)
            .and_then(|()| request_snapshot(&mut link, &source.psync))
            .and_then(|()| read_full_resync(&mut link, FORK_TIMEOUT));
        match position {
            Ok(position) => Ok((link, position)),
            Err(error) if error.is_refusal() => Err(Error::Refused(format!(
                "the source does not allow replication ({error}); allow PSYNC and REPLCONF, or export RDB \
                 files and load them with spec.restore.rdb"
            ))),
            Err(error) => Err(error),
        }
    })?;
    sources.check_unchanged().map(|_| links)
}

/// Loads one source's snapshot. In follow mode (`findings` is `Some`), it then replays the source's writes
/// until the stream is stopped.
fn run_stream(
    Supervisor { sources, targets, validator, progress, .. }: Supervisor<'_>,
    (source, stream_state, (mut link, position)): (&Source, &StreamState, ForkedSource),
    findings: Option<&Mutex<Findings>>,
    stop: &Stop,
) -> Result<()> {
    stream_state.remember_link(&link);
    let selection = Selection {
        slots: &source.slots,
        // All primaries have the same function libraries, so only load them from the owner of slot 0.
        libraries: source.slots.contains(0),
        modules: &sources.modules,
        protected_keys: None,
        validator: Some(validator),
    };
    let mut writer = Writer::new(targets, sources.all.len(), findings.is_some());
    let version = source.info.get("valkey_version").and_then(|text| text.parse().ok());
    read_snapshot(&mut link, io::sink(), |reader| {
        load_snapshot(reader, &selection, &mut writer, (progress, stop)).map(drop)
    })
    .map_err(|error| error.with_version_hint(version))?;
    let Some(findings) = findings else { return writer.finish() };
    // If some keys cannot be loaded, do not follow the source, but do not fail here either. The supervisor
    // fails the import once it has collected such keys from all sources.
    if validator.check().is_err() {
        stream_state.note_applied(position.offset);
        return Ok(());
    }
    let mut replayer = Replayer {
        router: Router::new(targets, selection, 0),
        source_commands: CommandKeys::new(&source.address, sources.access),
        readiness: ReadinessCounter::new(findings),
        groups: GroupCounters::default(),
        is_cutting_over: &stream_state.is_cutting_over,
        has_relative_times: source.info.version()?.major < 7,
    };
    Stream { source, access: sources.access, link, position, state: stream_state }
        .follow(&mut replayer, &mut writer)?;
    stop.check()?;
    replayer.groups.repair_counters(&mut writer)?;
    writer.finish()
}
