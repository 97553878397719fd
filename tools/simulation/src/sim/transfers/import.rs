//! Simulates importing from a server and loading RDB files. Both use the newest backup's data as their
//! source.

use valkey_cluster_operator::model::PodUid;
use valkey_cluster_operator::model::transfer::{
    Follow, ImportReport, Task, TransferPhase, TransferProgress, TransferResult, TransferState,
};

use crate::sim::world::World;

impl World {
    /// Returns the initial value of a transfer Pod's follow annotation, which says whether an import keeps
    /// replicating from its source after the initial load. It is `Off` for tasks that do not follow a source.
    pub(super) fn initial_follow_mode(&self, task: &Task) -> Follow {
        let restore = self.resource.desired.restore.as_ref().filter(|_| task.following.is_some());
        restore.map_or(Follow::Off, |restore| restore.follow)
    }

    /// Updates the import Pod's follow annotation. Fails if the Pod has been replaced.
    pub(crate) fn set_import_follow_mode(&mut self, uid: &PodUid, follow: Follow) -> Result<(), String> {
        let pod = self.transfers.pods.restore.as_mut().filter(|pod| pod.uid == *uid);
        pod.ok_or("the Pod of the import is another one")?.follow = follow;
        Ok(())
    }

    /// Makes a running import report that it is still replicating from its source. Returns `false` if no
    /// import is running, or if it may now finish.
    pub(super) fn keep_import_following(&mut self) -> bool {
        let has_writers = self.transfers.source_has_writers;
        let Some(pod) = &mut self.transfers.pods.restore else { return false };
        let (TransferState::Running(progress), Some(findings)) =
            (&mut pod.state, pod.task.as_ref().and_then(|task| task.following.clone()))
        else {
            return false;
        };
        let cutover_refusal = match pod.follow {
            Follow::On => None,
            Follow::Off if has_writers => Some("the source is still being written to".to_owned()),
            Follow::Off | Follow::ForcedOff => return false,
        };
        let import = Some(ImportReport { findings, refusal: cutover_refusal, ..ImportReport::default() });
        let reported = TransferProgress {
            phase: TransferPhase::Following,
            lag_bytes: Some(0),
            import,
            ..TransferProgress::default()
        };
        if std::mem::replace(progress, reported.clone()) != reported {
            self.wake();
        }
        true
    }

    /// Loads the source's data. Finishing while the source still has writers is a violation, because
    /// their later writes would be lost.
    pub(super) fn load_external_data(&mut self, task: &Task) -> Result<TransferResult, String> {
        let result = self.restore(task, &self.user_backup_choice(), false)?;
        if self.transfers.source_has_writers && matches!(result, TransferResult::Loaded(_)) {
            self.checks
                .record_violation(self.now, "an import ends while its source is being written to".to_owned());
        }
        Ok(result)
    }
}
