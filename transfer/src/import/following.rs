//! State that an import keeps across retries in follow mode, in which it replays the source's writes
//! until the cutover.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::{Findings, Follow, ImportReport};

use crate::parallel::locked;
use crate::progress::Progress;

/// How long a source must go without writes before the cutover. A writer that merely pauses for longer is
/// mistaken for one that has stopped.
const DEFAULT_IDLE_TIME: Duration = Duration::from_secs(5);

/// Settings and state for following a source until the cutover.
pub struct FollowState<'a> {
    /// Returns whether to keep following or to cut over.
    pub(super) follow: &'a dyn Fn() -> Follow,
    /// How long the source must go without writes before the cutover.
    pub(super) idle_time: Duration,
    /// What the import has learned about the source: its replica count, and the writes that a cluster rejects.
    pub(super) findings: Mutex<Findings>,
    /// Why the import last had to start again from new snapshots.
    last_restart: Mutex<Option<String>>,
    /// When the current attempt finished loading all snapshots.
    copied_at: Mutex<Option<Instant>>,
}

impl<'a> FollowState<'a> {
    /// Creates the state, carrying over what the previous Pod learned about the source (`findings`).
    pub fn new(follow: &'a dyn Fn() -> Follow, findings: Findings) -> Self {
        Self {
            follow,
            idle_time: DEFAULT_IDLE_TIME,
            findings: Mutex::new(findings),
            last_restart: Mutex::new(None),
            copied_at: Mutex::new(None),
        }
    }

    /// Sets how long the source must go without writes before the cutover.
    #[must_use]
    pub fn with_idle_time(self, idle_time: Duration) -> Self {
        Self { idle_time, ..self }
    }

    /// Records that the current attempt has loaded all snapshots.
    pub(super) fn note_copied(&self) {
        locked(&self.copied_at).get_or_insert_with(Instant::now);
    }

    /// Records why an attempt ended, and returns how long it had been following.
    pub(super) fn note_restart(&self, why: &str, progress: &Progress) -> Duration {
        *locked(&self.last_restart) = Some(why.to_owned());
        if progress.current().import.is_some() {
            self.report(progress, None, None);
        }
        locked(&self.copied_at).take().map_or(Duration::ZERO, |copied_at| copied_at.elapsed())
    }

    /// Publishes the import's state to `progress`. `refusal` is why a requested cutover was rejected.
    pub(super) fn report(
        &self,
        progress: &Progress,
        source_problem: Option<String>,
        refusal: Option<String>,
    ) {
        let (findings, last_restart) = (locked(&self.findings).clone(), locked(&self.last_restart).clone());
        progress.set_import_report(ImportReport { findings, source_problem, refusal, last_restart });
    }
}
