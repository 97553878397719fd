//! Transfer Pods, reduced to what planning needs.

use std::net::IpAddr;

use super::import::Follow;
use super::journal::JournalReport;
use super::result::TransferResult;
use super::settings::{JournalTurn, TransferKind, Work};
use super::task::{Task, TransferProgress};
use crate::model::ids::{PodUid, WorkerName};

/// How long the journal Pod may be unresponsive before it counts as gone, in milliseconds.
pub const JOURNAL_TIMEOUT_MS: u64 = 10_000;

/// A cluster's transfer Pods. They have fixed names, which prevents duplicates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transfers {
    /// The Pod that makes or verifies a backup, or checks whether the cluster can be rewound to an earlier time.
    pub backup: Option<TransferPod>,
    /// The Pod that restores or imports data into shards that are closed to clients.
    pub restore: Option<TransferPod>,
    /// The journal Pods, in [`JournalTurn::ALL`] order.
    pub journals: [Option<TransferPod>; 2],
    /// The last reply from the [active](Self::active_journal) journal Pod, while it is running.
    pub contact: Option<JournalContact>,
}

/// The journal Pod's last reply.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JournalContact {
    /// The report; `None` if the Pod has not replied to this operator process yet.
    pub report: Option<JournalReport>,
    /// How long requests have gone unanswered since the last reply, in milliseconds.
    pub silent_ms: u64,
}

impl JournalContact {
    /// Whether the Pod has replied before, and has now missed several requests.
    pub fn has_stopped_responding(&self) -> bool {
        self.report.is_some() && self.silent_ms >= JOURNAL_TIMEOUT_MS
    }

    /// Whether the Pod has missed several requests, and has never replied to this operator process.
    pub fn has_never_responded(&self) -> bool {
        self.report.is_none() && self.silent_ms >= JOURNAL_TIMEOUT_MS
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

    /// Returns the journal Pod that has not exited and is not terminating.
    pub fn active_journal(&self) -> Option<(JournalTurn, &TransferPod)> {
        let mut all = JournalTurn::ALL
            .into_iter()
            .filter_map(|turn| Some((turn, self.of(TransferKind::Journal(turn))?)));
        all.find(|(_, pod)| !pod.terminating && pod.result().is_none())
    }

    /// Returns all Pods.
    pub fn all(&self) -> impl Iterator<Item = &TransferPod> {
        self.backup.iter().chain(&self.restore).chain(self.journals.iter().flatten())
    }

    /// Whether a backup is running that may fork nodes and pause writes.
    pub fn is_backing_up(&self) -> bool {
        self.backup
            .as_ref()
            .is_some_and(|pod| pod.result().is_none() && !pod.is_verification() && !pod.is_rewind_check())
    }
}

/// A transfer Pod.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransferPod {
    /// The Pod UID.
    pub uid: PodUid,
    /// The Pod's task; `None` if it cannot be parsed.
    pub task: Option<Task>,
    /// Whether the Pod has been told to keep following its import source.
    pub follow: Follow,
    /// The worker that the Pod is scheduled on.
    pub worker: Option<WorkerName>,
    /// The Pod IP.
    pub ip: Option<IpAddr>,
    /// Whether `deletionTimestamp` is set.
    pub terminating: bool,
    /// The lifecycle state.
    pub state: TransferState,
}

impl TransferPod {
    /// Whether the Pod only verifies a backup, without touching the nodes.
    pub fn is_verification(&self) -> bool {
        self.task.as_ref().is_some_and(|task| matches!(task.work, Work::Verify { .. }))
    }

    /// Whether the Pod only checks that the cluster can be rewound to an earlier time, without changing the nodes.
    pub fn is_rewind_check(&self) -> bool {
        self.task.as_ref().is_some_and(|task| matches!(task.work, Work::CheckRewind { .. }))
    }

    /// Whether the Pod runs an import that follows its source and checks the data at cutover.
    pub fn checks_cut_over(&self) -> bool {
        self.task.as_ref().is_some_and(|task| task.following.is_some())
    }

    /// Returns the result if the Pod has finished.
    pub fn result(&self) -> Option<&TransferResult> {
        if let TransferState::Ended(result) = &self.state { Some(result) } else { None }
    }
}

/// A transfer's lifecycle state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransferState {
    /// Not started yet. Contains the reason, if Kubernetes reports one.
    Pending(Option<String>),
    /// Running, with the last known progress.
    Running(TransferProgress),
    /// Finished, with the result.
    Ended(TransferResult),
}
