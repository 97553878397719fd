//! Simulates the lifecycle of journal Pods, which run on workers. A deleted Pod keeps recording until
//! its successor starts on the same storage or its grace period ends.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::transfer::journal::Recorder;
use valkey_cluster_operator::model::transfer::{
    JournalContact, JournalTurn, TransferKind, TransferPod, TransferProgress, TransferResult, TransferState,
};
use valkey_cluster_operator::model::{PodUid, WorkerName};

use crate::sim::state::transfers::JournalProcess;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// The grace period of a journal Pod, in milliseconds.
const GRACE_MS: i64 = 60_000;

impl World {
    /// Begins the grace period of a running journal Pod. Returns `false` for any other Pod.
    pub(super) fn terminate_journal(&mut self, kind: TransferKind, uid: &PodUid) -> bool {
        let Some(pod) = self.transfers.pod_mut(kind).as_mut().filter(|pod| pod.uid == *uid) else {
            return false;
        };
        if !matches!((kind, &pod.state), (TransferKind::Journal(_), TransferState::Running(_))) {
            return false;
        }
        pod.terminating = true;
        self.transfers.journal.grace_ends.entry(uid.clone()).or_insert(self.now + ticks(GRACE_MS));
        true
    }

    /// Runs the scheduler and the kubelets for the journal Pods.
    pub(super) fn run_journal_pods(&mut self) {
        let (pods, workers) = (&self.transfers.pods, &self.kube.workers);
        self.transfers.journal.processes.retain(|uid, process| {
            !workers[&process.worker].powered_off
                && pods.all().any(|pod| pod.uid == *uid && pod.result().is_none())
        });
        if self.kube.unreachable {
            return;
        }
        for kind in JournalTurn::ALL.map(TransferKind::Journal) {
            let Some(mut pod) = self.transfers.pod_mut(kind).take() else { continue };
            if pod.worker.is_none() {
                pod.worker = self.worker_for_journal(&pod);
            }
            let has_kubelet =
                pod.worker.as_ref().is_some_and(|w| self.kube.workers[w].offline_since.is_none());
            let journal = &self.transfers.journal;
            let is_running = journal.processes.contains_key(&pod.uid);
            match pod.state {
                _ if !has_kubelet => {}
                _ if pod.terminating && (!is_running || journal.grace_ends[&pod.uid] <= self.now) => {
                    self.transfers.next_change_at.remove(&kind);
                    self.wake();
                    continue;
                }
                TransferState::Pending(_) if self.transfers.next_change_at[&kind] <= self.now => {
                    self.start_journal(&mut pod);
                }
                TransferState::Running(_) if !is_running => {
                    pod.state =
                        TransferState::Ended(TransferResult::Failed("its worker restarted".to_owned()));
                }
                _ => {}
            }
            *self.transfers.pod_mut(kind) = Some(pod);
        }
    }

    /// Chooses a worker for a journal Pod. Like the real scheduler, it may choose a worker that is down or
    /// partitioned but not yet marked `NotReady`.
    fn worker_for_journal(&self, pod: &TransferPod) -> Option<WorkerName> {
        let preferred = self.transfers.journal.preferred_worker.as_ref();
        let schedulable =
            self.kube.workers.iter().filter(|(_, worker)| worker.is_schedulable()).map(|(name, _)| name);
        let avoided_workers = &pod.task.as_ref()?.order.avoided_workers;
        schedulable.min_by_key(|name| (avoided_workers.contains(*name), Some(*name) != preferred)).cloned()
    }

    /// Starts a journal Pod's process. Its predecessor on the same storage exits immediately, so the two
    /// never overlap, and the new process reads the writes since the last segment from the primaries'
    /// replication backlogs.
    fn start_journal(&mut self, pod: &mut TransferPod) {
        let task = pod.task.as_ref().expect("the Pod should have a task");
        let storage = task.work.storage().expect("a journal task should have storage");
        let last_header = self.transfers.folder(storage).segments.last().map(|segment| &segment.header);
        let mut recorder = Recorder::after(last_header, self.moment());
        recorder.end_takeover(last_header);
        let process = JournalProcess {
            worker: pod.worker.clone().expect("the Pod should be scheduled"),
            started_at: self.moment(),
            storage: storage.clone(),
            key: self.transfers.key,
            oldest_key: self.transfers.oldest_key,
            storage_id: task.journal.as_ref().expect("the task should be a journal task").storage.clone(),
            report: None,
            recorder,
            chunks: BTreeMap::new(),
            linked: BTreeSet::new(),
        };
        let processes = &mut self.transfers.journal.processes;
        processes.retain(|_, former| former.storage.path != storage.path);
        processes.insert(pod.uid.clone(), process);
        pod.state = TransferState::Running(TransferProgress::default());
    }

    /// Simulates the operator polling the active journal Pod for its report.
    pub(super) fn poll_journal_pod(&mut self) {
        let previous = self.transfers.pods.contact.take().unwrap_or_default();
        let Some((_, pod)) = self.transfers.pods.active_journal() else { return };
        if !matches!(pod.state, TransferState::Running(_)) {
            return;
        }
        // Two operators can both believe that they lead. Use the one that reached the API server last.
        let leaders = self.processes.iter().filter(|process| !process.is_standby);
        let leader = leaders.max_by_key(|process| process.api_contact_at).unwrap_or(&self.processes[0]);
        self.transfers.pods.contact = Some(match self.transfers.journal.processes.get(&pod.uid) {
            // Only dropped packets block the poll: a firewall that rejects connections does so only on
            // Valkey's ports.
            Some(process) if !self.gets_no_response_from(leader, &process.worker) => {
                JournalContact { report: process.report.clone(), silent_ms: 0 }
            }
            _ => JournalContact { silent_ms: previous.silent_ms + TICK_MS.unsigned_abs(), ..previous },
        });
    }
}
