//! Runs an import in the background, with the test acting as the operator.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use testkit::valkey::Server;
use valkey_cluster_core::model::transfer::{
    self, Findings, Follow, ImportReport, KeyFilter, Loaded, Task, TransferPhase,
};
use valkey_cluster_core::resources::system_users::RESTORE_USER;
use valkey_cluster_transfer::{FollowState, ImportedServer, Progress, Result, import};

use super::{Cluster, valkey, wait_until, with_background};

/// How long the source must go without writes before the cutover. It is short, for tests that do not
/// exercise that check.
const SHORT_IDLE_TIME: Duration = Duration::from_millis(50);

/// Starts a cluster with the settings that it has during an import. `line` is a Valkey version prefix, and `shape` is
/// (shards, replicas per shard).
pub(crate) fn start_target(line: &str, shape: (u16, u16)) -> Cluster {
    let databases = if line == "9." { "cluster-databases 4" } else { "" };
    Cluster::start(&valkey(line), shape, &format!("import-mode yes\n{databases}"))
}

/// Returns a source without credentials.
pub(crate) fn source_at(server: &Server) -> ImportedServer {
    let settings = transfer::Server { address: server.addr().to_string(), ..transfer::Server::default() };
    ImportedServer { settings, ..ImportedServer::default() }
}

/// Returns a filter that excludes these patterns and selects these databases, or all databases if the
/// list is empty.
pub(crate) fn filter(excluded: &[&str], databases: &[u64]) -> KeyFilter {
    KeyFilter {
        excluded: excluded.iter().map(|pattern| (*pattern).to_owned()).collect(),
        databases: databases.iter().copied().collect(),
    }
}

/// Imports one snapshot.
pub(crate) fn import_once(task: &Task, source: &ImportedServer) -> Result<Loaded> {
    import(task, &Cluster::access(RESTORE_USER), source, None, &Progress::default())
}

/// Runs `meanwhile` once the import is following its source, and then cuts over.
pub(crate) fn follow(
    task: &Task,
    source: &ImportedServer,
    meanwhile: impl FnOnce(&Import),
) -> Result<Loaded> {
    follow_with_idle_time(task, source, SHORT_IDLE_TIME, meanwhile)
}

/// Like `follow`, but the source must go without writes for `idle` before the cutover.
pub(crate) fn follow_with_idle_time(
    task: &Task,
    source: &ImportedServer,
    idle: Duration,
    meanwhile: impl FnOnce(&Import),
) -> Result<Loaded> {
    let running =
        Import { progress: Progress::default(), follow: Mutex::new(Follow::On), has_ended: false.into() };
    let run = |keep_running: &dyn Fn() -> bool| {
        // Force the cutover if the test has panicked, so that this thread exits.
        let follow = || if keep_running() { *running.follow.lock().unwrap() } else { Follow::ForcedOff };
        let following = FollowState::new(&follow, Findings::default()).with_idle_time(idle);
        let result =
            import(task, &Cluster::access(RESTORE_USER), source, Some(&following), &running.progress);
        running.has_ended.store(true, SeqCst);
        result.inspect_err(|error| println!("{error}"))
    };
    let act_as_operator = || {
        running.wait_until_following();
        if !running.has_ended() {
            meanwhile(&running);
        }
        if *running.follow.lock().unwrap() == Follow::On {
            running.set_follow(Follow::Off);
        }
        running.wait_for_end();
    };
    with_background(run, act_as_operator).0
}

/// A running import in follow mode.
pub(crate) struct Import {
    pub(crate) progress: Progress,
    follow: Mutex<Follow>,
    has_ended: AtomicBool,
}

impl Import {
    pub(crate) fn set_follow(&self, follow: Follow) {
        *self.follow.lock().unwrap() = follow;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(SeqCst)
    }

    pub(crate) fn report(&self) -> ImportReport {
        self.progress.current().import.unwrap_or_default()
    }

    pub(crate) fn wait_until_following(&self) {
        wait_until("the import is following its source", || {
            self.has_ended() || self.progress.current().phase == TransferPhase::Following
        });
    }

    /// Requests the cutover, and waits until it is rejected with a message that contains `message`.
    #[track_caller]
    pub(crate) fn expect_refusal(&self, message: &str) {
        self.set_follow(Follow::Off);
        wait_until(message, || {
            assert!(!self.has_ended(), "the cutover should have been rejected");
            self.report().refusal.is_some_and(|why| why.contains(message))
        });
    }

    pub(crate) fn wait_for_end(&self) {
        let mut last_refusal = None;
        wait_until("the import has ended", || {
            let refusal = self.report().refusal;
            if std::mem::replace(&mut last_refusal, refusal.clone()) != refusal {
                println!("the cutover is blocked: {refusal:?}");
            }
            self.has_ended()
        });
    }
}
