//! Test helpers: clusters, test data, and storage with fault injection.

pub(crate) mod bucket;
mod cluster;
mod data;
mod folder;
pub(crate) mod import;
pub(crate) mod journal;

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use valkey_cluster_transfer::Result;

pub(crate) use cluster::{Client, Cluster, call, connect, count, redis, save_rdb, valkey, when_ready};
pub(crate) use data::{
    assert_equal, contents, contents_at, fill, fill_large, fill_shard, fill_valkey_9, random_bytes, tag_of,
};
pub(crate) use folder::{
    BackupFolder, KEY, PodMounts, back_up, back_up_pausing, back_up_retaining, on_volume, restore,
    restore_backup,
};

/// Timeout for every wait, generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

#[track_caller]
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TIMEOUT, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(result: Result<T>, message: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(message), "error should contain {message:?}: {error}");
}

/// Runs `background` on a thread until `foreground` returns or panics. `background` must poll the
/// callback that it is given, and stop when that returns `false`.
pub(crate) fn with_background<B: Send, F>(
    background: impl FnOnce(&dyn Fn() -> bool) -> B + Send,
    foreground: impl FnOnce() -> F,
) -> (B, F) {
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(false, SeqCst);
        }
    }
    let keep_running = AtomicBool::new(true);
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| background(&|| keep_running.load(SeqCst)));
        let stop_guard = StopOnDrop(&keep_running);
        let result = foreground();
        drop(stop_guard);
        (thread.join().unwrap(), result)
    })
}
