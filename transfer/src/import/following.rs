//! What an import that follows its source keeps across its attempts.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::{Findings, Follow, ImportReport};

use crate::parallel::locked;
use crate::progress::Progress;

/// How long a source has to be without a write before the cutover. A writer that pauses for longer is not noticed.
const IDLE: Duration = Duration::from_secs(5);

/// The request to follow a source until the cutover.
pub struct Following<'a> {
    /// Returns whether the import is to go on.
    pub(super) follow: &'a dyn Fn() -> Follow,
    /// How long the source has to be without a write before the cutover.
    pub(super) idle: Duration,
    pub(super) findings: Mutex<Findings>,
    last_restart: Mutex<Option<String>>,
    /// When the present attempt had all snapshots.
    since: Mutex<Option<Instant>>,
}

impl<'a> Following<'a> {
    /// Goes on with the findings of an earlier Pod.
    pub fn new(follow: &'a dyn Fn() -> Follow, findings: Findings) -> Self {
        Self {
            follow,
            idle: IDLE,
            findings: Mutex::new(findings),
            last_restart: Mutex::new(None),
            since: Mutex::new(None),
        }
    }

    /// Changes how long the source has to be without a write before the cutover.
    #[must_use]
    pub fn with_idle_time(self, idle: Duration) -> Self {
        Self { idle, ..self }
    }

    /// Notes that the present attempt has all snapshots.
    pub(super) fn note_copied(&self) {
        locked(&self.since).get_or_insert_with(Instant::now);
    }

    /// Notes why an attempt has ended, and returns for how long it has followed.
    pub(super) fn note_restart(&self, why: &str, progress: &Progress) -> Duration {
        *locked(&self.last_restart) = Some(why.to_owned());
        if progress.current().import.is_some() {
            self.report(progress, None, None);
        }
        locked(&self.since).take().map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) fn report(
        &self,
        progress: &Progress,
        source_problem: Option<String>,
        refusal: Option<String>,
    ) {
        let (findings, last_restart) = (locked(&self.findings).clone(), locked(&self.last_restart).clone());
        progress.show_import(ImportReport { findings, source_problem, refusal, last_restart });
    }
}
