//! The Pods of transfers, reduced to what planning needs.

use std::net::IpAddr;

use super::import::Follow;
use super::journal::JournalReport;
use super::result::TransferResult;
use super::settings::{TransferKind, Turn, Work};
use super::task::{Task, TransferProgress};
use crate::model::ids::{PodUid, WorkerName};

/// How long the journal Pod may be unresponsive before it counts as gone, in milliseconds.
pub const SILENT_MS: u64 = 10_000;

/// The Pods of a cluster's transfers. Their names are fixed, so that each exists only once.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transfers {
    /// The Pod that makes or verifies a backup.
    pub backup: Option<TransferPod>,
    /// The Pod that loads closed shards.
    pub restore: Option<TransferPod>,
    /// The Pods of the journal, in the order of [`Turn::ALL`].
    pub journals: [Option<TransferPod>; 2],
    /// The last reply of the [active](Self::active_journal) one, while it runs.
    pub contact: Option<JournalContact>,
}

/// What the Pod of the journal has said last.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JournalContact {
    /// Its report; `None` if it has not replied to this process yet.
    pub report: Option<JournalReport>,
    /// The milliseconds for which it has been asked in vain since.
    pub silent_ms: u64,
}

impl JournalContact {
    /// Whether the Pod has replied before, and has now missed several requests.
    pub fn has_fallen_silent(&self) -> bool {
        self.report.is_some() && self.silent_ms >= SILENT_MS
    }
}

impl Transfers {
    /// Returns the Pod of this kind.
    pub fn of(&self, kind: TransferKind) -> Option<&TransferPod> {
        match kind {
            TransferKind::Backup => self.backup.as_ref(),
            TransferKind::Restore => self.restore.as_ref(),
            TransferKind::Journal(turn) => self.journals.get(turn as usize)?.as_ref(),
        }
    }

    /// Returns the Pod of the journal that is meant to stay: it has neither ended nor been deleted.
    pub fn active_journal(&self) -> Option<(Turn, &TransferPod)> {
        let mut all =
            Turn::ALL.into_iter().filter_map(|turn| Some((turn, self.of(TransferKind::Journal(turn))?)));
        all.find(|(_, pod)| !pod.terminating && pod.result().is_none())
    }

    /// Returns all Pods.
    pub fn all(&self) -> impl Iterator<Item = &TransferPod> {
        self.backup.iter().chain(&self.restore).chain(self.journals.iter().flatten())
    }

    /// Whether a backup may fork nodes and pause writers now.
    pub fn is_backing_up(&self) -> bool {
        self.backup
            .as_ref()
            .is_some_and(|pod| pod.result().is_none() && !pod.is_verification() && !pod.is_rewind_check())
    }
}

/// The Pod of a transfer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransferPod {
    /// Its UID.
    pub uid: PodUid,
    /// Its task; `None` if that cannot be read.
    pub task: Option<Task>,
    /// Whether it is told to follow the source of an import.
    pub follow: Follow,
    /// The worker that it is assigned to.
    pub worker: Option<WorkerName>,
    /// Its address.
    pub ip: Option<IpAddr>,
    /// Whether `deletionTimestamp` is set.
    pub terminating: bool,
    /// Stage of its life cycle.
    pub state: TransferState,
}

impl TransferPod {
    /// Whether it only reads a backup, and leaves the nodes alone.
    pub fn is_verification(&self) -> bool {
        self.task.as_ref().is_some_and(|task| matches!(task.work, Work::Verify { .. }))
    }

    /// Whether it checks a rewind, which does not change the nodes either.
    pub fn is_rewind_check(&self) -> bool {
        self.task.as_ref().is_some_and(|task| matches!(task.work, Work::CheckRewind { .. }))
    }

    /// Whether it was started to follow a source and to check the cutover. The Pods of earlier releases
    /// follow without checks.
    pub fn checks_cut_over(&self) -> bool {
        self.task.as_ref().is_some_and(|task| task.following.is_some())
    }

    /// Returns its result if it has ended.
    pub fn result(&self) -> Option<&TransferResult> {
        if let TransferState::Ended(result) = &self.state { Some(result) } else { None }
    }
}

/// Stage of the life cycle of a transfer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransferState {
    /// It has not started. Has what prevents that, if Kubernetes reports something.
    Pending(Option<String>),
    /// It runs. Has its last known progress.
    Running(TransferProgress),
    /// It has ended.
    Ended(TransferResult),
}
