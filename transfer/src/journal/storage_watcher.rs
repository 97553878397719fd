//! Polls the storage in the background for new backups, for the previous Pod's last segment, and for a
//! successor Pod's first segment. Requests cost money, so polling is only frequent while a change is
//! expected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::ClusterKey;

use super::environment::{BackupSummary, Environment, Event};
use crate::archive::{Archive, BackupName, Cleanup};
use crate::error::Result;

/// Interval for checking whether a poll is due.
const TICK: Duration = Duration::from_millis(50);
/// Minimum poll interval. While a change is expected, the interval is 5% of the time waited so far.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Poll interval when no change is expected.
const MAX_POLL_INTERVAL: Duration = Duration::from_mins(1);
/// Timeout for the previous Pod to store its last segment.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(20);

/// Flags with which the main loop signals the changes that it expects.
#[derive(Default)]
pub(super) struct Expectations {
    /// This Pod has stored its first segment, which tells the previous Pod to exit.
    pub(super) has_begun: AtomicBool,
    /// The journal is waiting for a new backup.
    pub(super) backup: AtomicBool,
    /// Another reader is connected to a primary. It may be the previous or the next journal Pod.
    pub(super) has_other_reader: AtomicBool,
}

pub(super) struct StorageWatcher {
    pub(super) cluster: ClusterKey,
    /// The name of this Pod's first run (series of segments). It is a prefix of its further runs, and later Pods'
    /// runs sort after those.
    pub(super) run: String,
    pub(super) environment: Arc<dyn Environment>,
    pub(super) expectations: Arc<Expectations>,
    pub(super) events: Sender<Event>,
}

/// The schedule for one kind of poll.
#[derive(Default)]
struct PollSchedule {
    last: Option<Instant>,
    expected_since: Option<Instant>,
}

impl PollSchedule {
    /// Whether to poll now. If so, records the poll. `is_expected` means that a change is expected.
    fn is_due(&mut self, is_expected: bool) -> bool {
        let now = Instant::now();
        self.expected_since = is_expected.then(|| self.expected_since.unwrap_or(now));
        let pause = self.expected_since.map_or(MAX_POLL_INTERVAL, |since| {
            ((now - since) / 20).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
        });
        let is_due = self.last.is_none_or(|last| last + pause <= now);
        if is_due {
            self.last = Some(now);
        }
        is_due
    }
}

impl StorageWatcher {
    /// Runs until the main loop has ended.
    pub(super) fn run(self) {
        let (mut backups, mut runs, mut takeover) =
            (PollSchedule::default(), PollSchedule::default(), PollSchedule::default());
        // The backup names seen in the last poll, excluding a backup in progress.
        let mut known_backups: Option<Vec<BackupName>> = None;
        let (mut begun_at, mut has_taken_over, mut has_read_catalog) = (None, false, false);
        while Arc::strong_count(&self.expectations) > 1 {
            let expects = |flag: &AtomicBool| flag.load(SeqCst);
            // Read `has_begun` first. The main loop sets it only after it has updated `has_other_reader`,
            // so this order never pairs it with that flag's initial value.
            let has_begun = expects(&self.expectations.has_begun);
            let has_other_reader = expects(&self.expectations.has_other_reader);
            if backups.is_due(expects(&self.expectations.backup) || !has_read_catalog) {
                has_read_catalog |=
                    self.attempt(|archive| self.look_for_backups(archive, &mut known_backups));
            }
            if has_begun && !has_taken_over {
                let has_waited = begun_at.get_or_insert_with(Instant::now).elapsed() > TAKEOVER_TIMEOUT;
                if (!has_other_reader || has_waited) && takeover.is_due(true) {
                    has_taken_over = self.attempt(|archive| self.take_over(archive));
                }
            }
            if runs.is_due(has_other_reader) {
                self.attempt(|archive| self.look_for_successor(archive));
            }
            std::thread::sleep(TICK);
        }
    }

    /// Runs one poll and forwards its event. Returns whether it succeeded.
    fn attempt(&self, poll: impl FnOnce(&Archive) -> Result<Option<Event>>) -> bool {
        match self.environment.archive().and_then(|archive| poll(&archive)) {
            Ok(event) => event.is_none_or(|event| self.events.send(event).is_ok()),
            Err(error) => {
                tracing::warn!(%error, "failed to inspect the storage");
                false
            }
        }
    }

    /// Reads the catalog if the backups differ from `known_backups`, and updates that list.
    fn look_for_backups(
        &self,
        archive: &Archive,
        known_backups: &mut Option<Vec<BackupName>>,
    ) -> Result<Option<Event>> {
        let names = archive.names()?;
        if known_backups.as_ref() == Some(&names) {
            return Ok(None);
        }
        let newest = names.iter().rfind(|name| name.belongs_to(&self.cluster.uid));
        let is_running = newest.is_some_and(|name| matches!(archive.manifest(&name.to_string()), Ok(None)));
        let finished_names: Vec<BackupName> =
            names.iter().filter(|name| !is_running || Some(*name) != newest).cloned().collect();
        if known_backups.as_ref() == Some(&finished_names) {
            return Ok(None);
        }
        let catalog = Cleanup::open(archive, &self.cluster).catalog()?;
        let needed = catalog.needed_segments(&self.cluster, archive.cluster_journal(&self.cluster).trims()?);
        let newest = catalog.made_by(&self.cluster).next();
        let manifest = newest.map(|backup| archive.manifest(&backup.name)).transpose()?.flatten();
        let base = manifest.and_then(|manifest| manifest.as_base());
        // Read the time ranges that can be restored from an earlier cluster's journal in this directory. They are
        // only informational, so an error must not block this cluster's journal.
        let earlier_windows = archive
            .predecessor_windows(&catalog, &self.cluster)
            .inspect_err(|error| tracing::warn!(%error, "failed to read the journal of an earlier cluster"))
            .unwrap_or_default();
        *known_backups = Some(finished_names);
        Ok(Some(Event::CatalogRead(Box::new(BackupSummary { catalog, needed, earlier_windows, base }))))
    }

    /// Reads the previous Pod's last segment header, so that this Pod can continue from it.
    fn take_over(&self, archive: &Archive) -> Result<Option<Event>> {
        let journal = archive.cluster_journal(&self.cluster);
        let mut runs = journal.runs()?;
        runs.retain(|run| *run < self.run);
        Ok(Some(Event::TookOver(journal.header_to_continue(&runs)?.map(Box::new))))
    }

    /// Returns `Superseded` once a later Pod has stored a segment.
    fn look_for_successor(&self, archive: &Archive) -> Result<Option<Event>> {
        let journal = archive.cluster_journal(&self.cluster);
        for run in journal.runs()?.iter().filter(|run| **run > self.run && !run.starts_with(&self.run)) {
            if journal.last_sequence(run)?.is_some() {
                return Ok(Some(Event::Superseded));
            }
        }
        Ok(None)
    }
}
