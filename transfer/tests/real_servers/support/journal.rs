//! Runs the journal Pod as a thread, with the test acting as the operator.

use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::journal::JournalReport;
use valkey_cluster_core::model::transfer::{BackupChoice, Consistency, JournalLink, Loaded, Retention, Task};
use valkey_cluster_core::resources::system_users::{BACKUP_USER, JOURNAL_USER};
use valkey_cluster_transfer::archive::Archive;
use valkey_cluster_transfer::{Access, Environment, Progress, Result, check_rewind, record_journal};

use super::{Cluster, back_up_retaining, restore_backup, wait_until};

pub(crate) fn now() -> Moment {
    Moment(jiff::Timestamp::now().as_millisecond())
}

/// Enables the journal in a task.
pub(crate) fn with_journal(task: Task) -> Task {
    Task { journal: Some(JournalLink::default()), ..task }
}

/// Restores to a point in time.
pub(crate) fn restore_at(target: &Cluster, archive: &Archive, time: Moment) -> Result<Loaded> {
    restore_backup(&target.task(), archive, (&BackupChoice::At(time, Box::new(BackupChoice::Latest)), false))
}

/// Checks and loads a rewind to `time`, as the two Pods of a rewind do.
pub(crate) fn rewind(cluster: &Cluster, archive: &Archive, time: Moment) {
    let task = with_journal(cluster.task());
    check_rewind(&task, &Cluster::access(BACKUP_USER), archive, time, &Progress::default()).unwrap();
    let choice = BackupChoice::At(time, Box::new(BackupChoice::LatestOwn));
    assert_eq!(restore_backup(&task, archive, (&choice, false)).unwrap().warning, None);
}

struct TestEnvironment {
    archive: Mutex<Arc<Archive>>,
    /// When the Pod must exit. Setting it starts the shutdown.
    deadline: OnceLock<Instant>,
}

impl Environment for TestEnvironment {
    fn access(&self) -> Result<Access> {
        Ok(Cluster::access(JOURNAL_USER))
    }

    fn archive(&self) -> Result<Arc<Archive>> {
        Ok(Arc::clone(&self.archive.lock().unwrap()))
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline.get().copied()
    }
}

/// A simulated journal Pod. Dropping it simulates a crash, so nothing more is stored.
pub(crate) struct JournalPod {
    task: Task,
    environment: Arc<TestEnvironment>,
    progress: Arc<Progress>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl JournalPod {
    /// Starts a Pod that stores a segment every `interval` while clients write.
    pub(crate) fn start(cluster: &Cluster, archive: Archive, interval: Duration) -> Self {
        Self::from_task(cluster.task(), archive, interval)
    }

    pub(crate) fn from_task(task: Task, archive: Archive, interval: Duration) -> Self {
        let environment =
            Arc::new(TestEnvironment { archive: Mutex::new(Arc::new(archive)), deadline: OnceLock::new() });
        let (task, progress) = (with_journal(task), Arc::new(Progress::default()));
        let (thread_task, thread_environment, thread_progress) =
            (task.clone(), Arc::clone(&environment) as Arc<dyn Environment>, Arc::clone(&progress));
        let thread = std::thread::spawn(move || {
            record_journal(&thread_task, &thread_environment, interval, &thread_progress)
        });
        Self { task, environment, progress, thread: Some(thread) }
    }

    /// Starts a cluster's first journal Pod with a 1 s segment interval, and takes the base backup that it requests.
    pub(crate) fn with_base_backup(cluster: &Cluster, archive: Archive) -> Self {
        let this = Self::start(cluster, archive, Duration::from_secs(1));
        this.back_up_on_request();
        this
    }

    /// Simulates a change of the mounted Secrets.
    pub(crate) fn switch_to(&self, archive: Archive) {
        *self.environment.archive.lock().unwrap() = Arc::new(archive);
    }

    pub(crate) fn report(&self) -> JournalReport {
        self.progress.journal()
    }

    /// Waits for the journal to request a backup, takes it, and waits until the journal covers all
    /// slots.
    pub(crate) fn back_up_on_request(&self) {
        wait_until("the journal asks for a backup", || self.report().wants_backup.is_some());
        let settings = (&Retention::new(9, 0), Consistency::Shard);
        back_up_retaining(&self.task, &self.environment.archive().unwrap(), settings).unwrap();
        self.wait_until_ready();
    }

    pub(crate) fn wait_until_ready(&self) {
        wait_until("the journal covers all slots", || self.report().is_whole);
    }

    /// Waits until everything that has happened so far can be restored.
    pub(crate) fn wait_until_stored(&self) {
        let asked_at = now();
        wait_until("the journal has caught up", || {
            self.report().windows.last().is_some_and(|last| last.until > asked_at)
        });
    }

    /// Simulates deleting the Pod with a long grace period.
    pub(crate) fn terminate(&self) {
        self.environment.deadline.get_or_init(|| Instant::now() + Duration::from_mins(10));
    }

    /// Waits for the Pod to exit.
    pub(crate) fn join(mut self) -> Result<()> {
        let thread = self.thread.take().unwrap();
        wait_until("the Pod has exited", || thread.is_finished());
        thread.join().unwrap()
    }
}

impl Drop for JournalPod {
    fn drop(&mut self) {
        // Kill the Pod with an immediate deadline, unless `terminate` has already set a later one.
        let is_killed = self.environment.deadline.set(Instant::now()).is_ok();
        if let Some(thread) = self.thread.take().filter(|_| is_killed) {
            drop(thread.join());
        }
    }
}
