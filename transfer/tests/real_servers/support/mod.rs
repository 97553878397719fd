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

pub(crate) use cluster::{Client, Cluster, call, clusters, connect, count, redis, saved, valkey};
pub(crate) use data::{assert_equal, contents, contents_at, fill, fill_newer, fill_parts};
pub(crate) use folder::{
    Folder, KEY, Secrets, back_up, back_up_keeping, back_up_pausing, on_volume, restore, restore_choosing,
};

/// Timeout for every wait, generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

#[track_caller]
pub(crate) fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < TIMEOUT, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(result: Result<T>, words: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(words), "error should contain {words:?}: {error}");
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
