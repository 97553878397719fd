//! Simulates backups, restores, imports, refills and the journal. Each is a Pod that gets a task from the
//! operator, runs for a while, and ends with a result.

mod confirmations;
mod data;
mod folder;
mod import;
mod journal;
mod journal_pods;
mod point_in_time;
mod requests;
mod rewind;
mod streams;

use valkey_cluster_operator::api::transfer_status::BackupStatus;
use valkey_cluster_operator::model::PodUid;
use valkey_cluster_operator::model::transfer::{
    JournalTurn, Task, TransferKind, TransferPod, TransferProgress, TransferResult, TransferState, Work,
};

use crate::sim::world::World;

/// Ticks that a transfer Pod takes to start.
const STARTUP_TICKS: i64 = 5;

/// Ticks for which a transfer Pod runs. It reads or writes all its data in the final tick.
const RUN_TICKS: i64 = 15;

/// Ticks that the first backup takes after the storage path changes. This simulates a large data set.
const SLOW_BACKUP_TICKS: i64 = 300;

/// The error of a transfer during a storage outage.
const STORAGE_DOWN: &str = "the storage is unreachable";

const KINDS: [TransferKind; 4] = [
    TransferKind::Backup,
    TransferKind::Restore,
    TransferKind::Journal(JournalTurn::A),
    TransferKind::Journal(JournalTurn::B),
];

impl World {
    /// Creates the Pod for a task. Returns an error if the step's preconditions no longer hold.
    pub(crate) fn start_transfer(&mut self, task: &Task) -> Result<(), String> {
        let kind = task.work.kind();
        // While `status.restore` is set, the shards being loaded are closed to clients.
        let has_closed_shards = self.resource.status.as_ref().is_some_and(|status| status.restore.is_some());
        if kind == TransferKind::Restore && !has_closed_shards {
            return Err("the shards are open".to_owned());
        }
        if self.transfers.pods.of(kind).is_some() {
            return Err(format!("the {kind} Pod already exists"));
        }
        self.transfers.created += 1;
        *self.transfers.pod_mut(kind) = Some(TransferPod {
            uid: PodUid::new(format!("t{}", self.transfers.created)),
            task: Some(task.clone()),
            follow: self.initial_follow_mode(task),
            worker: None,
            ip: None,
            terminating: false,
            state: TransferState::Pending(None),
        });
        self.transfers.next_change_at.insert(kind, self.now + STARTUP_TICKS);
        Ok(())
    }

    /// Deletes the Pod with this UID, if it exists. A running journal Pod gets its grace period unless
    /// `at_once` is set.
    pub(crate) fn stop_transfer(&mut self, kind: TransferKind, uid: &PodUid, at_once: bool) {
        if !at_once && self.terminate_journal(kind, uid) {
            return;
        }
        if self.transfers.pod_mut(kind).take_if(|pod| pod.uid == *uid).is_some() {
            self.transfers.next_change_at.remove(&kind);
        }
    }

    /// Advances the Pods by one tick.
    pub(crate) fn run_transfers(&mut self) {
        self.run_journal_pods();
        self.run_journal();
        for kind in KINDS {
            let Some(pod) = self.transfers.pods.of(kind) else { continue };
            if matches!(kind, TransferKind::Journal(_)) {
                if !matches!(pod.state, TransferState::Running(_)) {
                    self.checks.rounds.busy_at = self.now;
                }
                continue;
            }
            // A running transfer changes the status even if the planner is idle, so the cluster does not
            // count as settled.
            self.checks.rounds.busy_at = self.now;
            if self
                .transfers
                .next_change_at
                .get(&kind)
                .is_none_or(|next_change_at| *next_change_at > self.now)
            {
                continue;
            }
            if kind == TransferKind::Restore && self.keep_import_following() {
                continue;
            }
            let Some(pod) = self.transfers.pods.of(kind) else { continue };
            if let (TransferState::Running(_), Some(task)) = (&pod.state, pod.task.clone()) {
                let result = match &task.work {
                    _ if self.transfers.is_storage_down => Err(STORAGE_DOWN.to_owned()),
                    Work::Backup { keep, .. } => self.back_up(&task, keep),
                    Work::Verify { name, .. } => {
                        self.verify_backup(&task, name).map(TransferResult::Verified)
                    }
                    Work::CheckRewind { to, .. } => Ok(self.check_rewind(*to)),
                    Work::Restore { choice, may_be_missing, .. } => {
                        self.restore(&task, choice, *may_be_missing)
                    }
                    Work::LoadFiles(_) | Work::Import(_) => self.load_external_data(&task),
                    Work::Journal { .. } => unreachable!("journal Pods are handled above"),
                };
                self.end_transfer(kind, result.unwrap_or_else(TransferResult::Failed));
            } else if let Some(pod) = self.transfers.pod_mut(kind) {
                pod.state = TransferState::Running(TransferProgress::default());
                let is_slow = kind == TransferKind::Backup
                    && self.transfers.storage_moves > 0
                    && self.transfers.folder(&self.storage()).data.is_empty();
                self.transfers
                    .next_change_at
                    .insert(kind, self.now + if is_slow { SLOW_BACKUP_TICKS } else { RUN_TICKS });
            }
        }
    }

    /// Finishes the Pod of this kind with `result`, unless it is missing or has already finished.
    fn end_transfer(&mut self, kind: TransferKind, result: TransferResult) {
        if self.transfers.next_change_at.remove(&kind).is_none() {
            return;
        }
        self.note(&format!("the {kind} Pod ends: {result:?}"));
        if let Some(pod) = self.transfers.pod_mut(kind) {
            pod.state = TransferState::Ended(result);
        }
        self.wake();
    }

    /// Whether the storage path has changed and a backup is running or a transfer Pod is terminating. The
    /// change is then still in progress, even if the operator is idle.
    pub(crate) fn is_storage_moving(&self) -> bool {
        let pods = &self.transfers.pods;
        self.transfers.storage_moves > 0 && (pods.is_backing_up() || pods.all().any(|pod| pod.terminating))
    }

    /// Whether the operator has found the newest backup damaged. Its replacement follows after a backoff.
    pub(crate) fn is_newest_backup_damaged(&self) -> bool {
        self.resource.status.iter().flat_map(|status| &status.backup).any(BackupStatus::is_newest_damaged)
    }

    fn has_verified(&self, request: &str) -> bool {
        let last = self.resource.status.as_ref().and_then(|status| status.last_verification.as_ref());
        last.is_some_and(|last| last.request == request)
    }

    /// Returns an error if a settled cluster has an unfinished restore, verification or rewind, or a
    /// broken journal.
    pub(crate) fn unfinished_restore(&self) -> Option<String> {
        let why = if self.transfers.is_restore_pending {
            "the backup was never loaded"
        } else if self.transfers.verification.as_ref().is_some_and(|request| !self.has_verified(request)) {
            "the backup was never verified"
        } else if self.is_newest_backup_damaged() {
            "the damaged backup was never replaced"
        } else if self.has_unfinished_rewind() {
            "the rewind has not ended with a backup"
        } else if self.transfers.pods.restore.is_some() {
            "the Pod of the restore is left"
        } else if self.valkey.nodes.values().any(|node| node.owns_slots() && node.is_closed()) {
            "a shard is closed to users"
        } else {
            self.journal_violation()?
        };
        Some(why.to_owned())
    }
}
