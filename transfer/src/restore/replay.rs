//! Replays the journal's recorded writes after the snapshots have been loaded, while the shards are
//! still closed to clients.

use std::collections::BTreeSet;

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::model::transfer::journal::SlotRoute;
use valkey_cluster_core::model::transfer::{LibraryLog, TransferPhase};

use super::leg_reader::{Command, CommandSink, read_legs};
use crate::archive::{Journal, JournalScan};
use crate::error::{Error, Result};
use crate::load::{MemoryGuard, Routed, Router, Targets, Writer, log_libraries};
use crate::progress::Progress;

/// A [leg](super::leg_reader) whose snapshot is loaded.
pub(super) struct Leg<'a> {
    pub(super) route: &'a SlotRoute,
    pub(super) router: Router<'a>,
    /// The source shard's function libraries.
    pub(super) libraries: LibraryLog,
}

/// What a replay has found in the journal, apart from writes to keys.
#[derive(Default)]
pub(super) struct Replayed {
    /// The names of the commands that were skipped because they have no key.
    pub(super) keyless: BTreeSet<String>,
    /// The function libraries of all legs, which are not loaded yet.
    pub(super) libraries: LibraryLog,
    /// The slots whose import is only partly in the journal.
    pub(super) partly_imported: Slots,
}

struct Replayer<'a> {
    legs: Vec<Leg<'a>>,
    writer: Writer<'a>,
    memory: MemoryGuard,
    progress: &'a Progress,
    /// The number of segments that have been begun.
    position: u64,
    keyless: BTreeSet<String>,
}

/// Replays all legs.
pub(super) fn replay<'a>(
    (journal, scan): (&Journal<'_>, &JournalScan),
    legs: Vec<Leg<'a>>,
    targets: &'a Targets<'a>,
    progress: &'a Progress,
) -> Result<Replayed> {
    let routes: Vec<&SlotRoute> = legs.iter().map(|leg| leg.route).collect();
    if !routes.is_empty() {
        progress.begin(TransferPhase::Replaying, scan.segments());
    }
    let (writer, memory) = (Writer::new(targets, 1, true), MemoryGuard::new(targets));
    let mut replayer = Replayer { legs, writer, memory, progress, position: 1, keyless: BTreeSet::new() };
    let partly_imported = read_legs((journal, scan), routes, &mut replayer)?;
    replayer.writer.finish()?;
    let libraries = LibraryLog::merge(replayer.legs.into_iter().map(|leg| leg.libraries));
    Ok(Replayed { keyless: replayer.keyless, libraries, partly_imported })
}

impl CommandSink for Replayer<'_> {
    fn take(&mut self, &Command { leg, name, args, only_slots }: &Command<'_>) -> Result<()> {
        let Some(Leg { router, libraries, .. }) = self.legs.get_mut(leg) else { return Ok(()) };
        match name {
            b"FUNCTION" => return log_libraries(libraries, args, self.position),
            // Only `FLUSHSLOT` matters. The other subcommands coordinate migrations, whose keys are
            // added and removed by ordinary commands.
            b"CLUSTER" => {
                return router.flush(&flushed_slot(args).into_iter().collect(), None, &mut self.writer);
            }
            _ => {}
        }
        let write = router.parse(name, args);
        let keys = router.keys_of(&write)?.ok_or_else(|| router.unknown_command(name))?;
        if only_slots.zip(keys.first()).is_some_and(|(slots, key)| !slots.contains(slot_of(key))) {
            return Ok(());
        }
        match router.apply(&write, &keys, &mut self.writer)? {
            Routed::Done => {}
            Routed::Keyless => drop(self.keyless.insert(name.escape_ascii().to_string())),
            Routed::AcrossSlots => {
                let why = format!("the journal has a {} with keys in several slots", name.escape_ascii());
                return Err(Error::Refused(format!("{why}; restore an earlier pointInTime")));
            }
        }
        self.memory.check(&mut self.writer)
    }

    fn end_segments(&mut self, count: u64) -> Result<()> {
        self.position += count;
        // In this phase, the progress counts segments rather than keys.
        self.progress.add_keys(count);
        self.writer.keep_alive()
    }
}

/// Returns the slot of a `CLUSTER FLUSHSLOT`.
fn flushed_slot(args: &[&[u8]]) -> Option<u16> {
    let [_, subcommand, slot, ..] = args else { return None };
    str::from_utf8(slot).ok()?.parse().ok().filter(|_| subcommand.eq_ignore_ascii_case(b"FLUSHSLOT"))
}
