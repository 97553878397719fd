//! Imports a running server or cluster into closed shards: its snapshots, and then its writes until
//! the cut-over.

mod sources;
mod stream;

use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::REPLAY_SINCE;
use valkey_cluster_core::model::transfer::{Loaded, Task, TransferPhase};

use self::sources::Sources;
use self::stream::{Offsets, Stream};
use crate::error::{Error, Result, with_attempts};
use crate::load::{Targets, Writer, summary_of};
use crate::node::{Access, Connection, SILENCE, introduce_replica, read_full_resync, request_snapshot};
use crate::parallel::{Stop, joined, map_parallel, map_until};
use crate::progress::Progress;

/// How long a source may take to fork. It may wait for another child first.
const FORKING: Duration = Duration::from_mins(10);
/// Time between two looks at whether to cut over.
const POLL: Duration = Duration::from_millis(20);
/// Time between two checks of the sources and the targets.
const CHECK: Duration = Duration::from_secs(1);

/// Replaces all keys with those of the server at `address`, which is only read. If `follows` is true
/// at the start, later writes are applied until it is false.
///
/// # Errors
/// If the nodes cannot take the data or a write, or if the import has to begin again four times.
pub fn import(
    task: &Task,
    access: &Access,
    (address, source_access): (&str, &Access),
    follows: &dyn Fn() -> bool,
    progress: &Progress,
) -> Result<Loaded> {
    with_attempts(|| {
        let (sources, targets) =
            (Sources::find(address, source_access)?, Targets::find(task, access, &task.slots)?);
        let is_following = follows();
        if let Some(old) = targets.oldest_version().filter(|own| is_following && *own < REPLAY_SINCE) {
            return Err(Error::Refused(format!(
                "Valkey {old} cannot follow a server; set spec.image to 8.1 or newer, or spec.restore.server.follow to false"
            )));
        }
        sources.check_fit(task, &targets)?;
        let links = open_links(&sources, is_following)?;
        // Not earlier: if the source is gone for good, what was imported is all that is left of it.
        targets.empty(true)?;
        progress.begin(TransferPhase::Copying, sources.keys());
        let run =
            Run { sources: &sources, targets: &targets, progress, follows: is_following.then_some(follows) };
        run.run_streams(links)?;
        let (shards, failure) = targets.loaded_shards()?;
        failure.map_or_else(|| Ok(summary_of(address.to_owned(), &shards, sources.modules.warning())), Err)
    })
}

/// Makes all sources fork.
fn open_links(sources: &Sources<'_>, is_following: bool) -> Result<Vec<(Connection, StreamPosition)>> {
    let links = map_parallel(&sources.all, sources.all.len(), |source, _| {
        let mut link = Connection::open(&source.address, sources.access)?;
        introduce_replica(&mut link, !is_following)
            .and_then(|()| request_snapshot(&mut link))
            .and_then(|()| read_full_resync(&mut link, FORKING))
            .map(|position| (link, position))
            .map_err(|error| error.within("the source does not send its data to a replica"))
    })?;
    sources.check_unchanged().map(|()| links)
}

/// One attempt.
struct Run<'a> {
    sources: &'a Sources<'a>,
    targets: &'a Targets<'a>,
    progress: &'a Progress,
    /// Whether to go on following; `None` if only the snapshots are wanted.
    follows: Option<&'a dyn Fn() -> bool>,
}

impl Run<'_> {
    fn run_streams(&self, links: Vec<(Connection, StreamPosition)>) -> Result<()> {
        let (sources, targets, progress, is_following) =
            (self.sources, self.targets, self.progress, self.follows.is_some());
        let offsets: Vec<Offsets> = links.iter().map(|_| Offsets::default()).collect();
        let (count, cancel) = (links.len(), Stop::default());
        std::thread::scope(|scope| {
            let streams = scope.spawn(|| {
                let all = links.into_iter().zip(&sources.all).zip(&offsets).enumerate();
                map_until(all, count, &cancel, |(at, (((link, position), source), offsets)), stop| {
                    let writer = Writer::new(targets, count, is_following);
                    let stream = Stream {
                        source,
                        access: sources.access,
                        modules: &sources.modules,
                        link,
                        position,
                        offsets,
                        has_libraries: at == 0,
                    };
                    stream.run(writer, is_following.then_some(targets), progress, stop)
                })
            });
            let supervised =
                self.supervise(&offsets, || streams.is_finished()).inspect_err(|_| cancel.request());
            let streamed = joined(streams);
            supervised.and(streamed.map(drop))
        })
    }

    /// Watches sources and targets until the streams end, and tells them where the cut-over is.
    fn supervise(&self, offsets: &[Offsets], has_ended: impl Fn() -> bool) -> Result<()> {
        let (mut checked, mut replied, mut is_cut) = (None::<Instant>, Instant::now(), false);
        while !has_ended() {
            let applied: Option<Vec<u64>> = offsets.iter().map(Offsets::applied).collect();
            let cuts_over = applied.is_some() && !is_cut && self.follows.is_some_and(|follows| !follows());
            if cuts_over || checked.is_none_or(|at| at.elapsed() >= CHECK) {
                checked = Some(Instant::now());
                if self.targets.reply_unchanged()? {
                    replied = Instant::now();
                } else if replied.elapsed() > SILENCE {
                    return Err(Error::Interrupted("a primary of the new cluster does not reply".to_owned()));
                }
                // A source that does not reply is a matter for its stream, which reconnects.
                if let Some((applied, written)) = applied.zip(self.sources.offsets()?) {
                    self.progress
                        .follow(written.iter().zip(applied).map(|(all, own)| all.saturating_sub(own)).sum());
                    if cuts_over {
                        tracing::info!("cutting over");
                        offsets.iter().zip(written).for_each(|(stream, last)| stream.end_at(last));
                        is_cut = true;
                    }
                }
            }
            sleep(POLL);
        }
        Ok(())
    }
}
