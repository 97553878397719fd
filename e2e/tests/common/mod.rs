//! Helpers for tests against real Valkey processes: fetching versions, serializing tests and sending
//! commands.

#![allow(dead_code, reason = "each test binary uses only some helpers")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

mod formation;
pub(crate) mod processes;
pub(crate) mod shape;

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use ledger::resp::{Access, Connection, Reply};
use sandbox::build_cache::Cache;
use sandbox::progress::Progress;
use sandbox::valkey_releases::{ValkeyRoot, valkey_roots};
use tokio::sync::{Mutex, MutexGuard};

use self::processes::Processes;
use self::shape::ClusterShape;

/// Three shards with a replica each.
pub(crate) const THREE_SHARDS: ClusterShape = ClusterShape { shards: 3, replicas: 1 };

/// Timeout for replies whose latency is not under test.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Serializes tests. Tests in one binary run in parallel by default, but timings are only valid on an
/// idle machine.
static TEST_LOCK: Mutex<()> = Mutex::const_new(());

/// Waits for the binary's other tests to release the lock, and blocks them until the guard is dropped.
pub(crate) async fn run_alone() -> MutexGuard<'static, ()> {
    TEST_LOCK.lock().await
}

/// Returns every Valkey version, downloading any that are not cached.
pub(crate) fn all_versions() -> &'static [ValkeyRoot] {
    static ROOTS: OnceLock<Vec<ValkeyRoot>> = OnceLock::new();
    ROOTS.get_or_init(|| valkey_roots(&Cache::open().unwrap(), &Progress::hidden()).unwrap())
}

/// Returns the newest version.
pub(crate) fn newest_version() -> &'static ValkeyRoot {
    all_versions().last().unwrap()
}

/// Starts a formed cluster of the newest version.
pub(crate) async fn formed_cluster(shape: ClusterShape) -> Processes {
    Processes::cluster(newest_version(), shape, "").await
}

/// Sends one command to one node; an error reply fails the test.
pub(crate) async fn call_node(addr: SocketAddr, command: &[&str]) -> Reply {
    let mut connection = Connection::open(&Access::default(), addr, REPLY_TIMEOUT).await.unwrap();
    let reply = connection.call(command, REPLY_TIMEOUT).await.unwrap();
    assert_eq!(reply.error(), None, "{addr}: {}", command.join(" "));
    reply
}

/// Sums the counters in a write checker key, reading directly from the given node even if it is a
/// replica.
pub(crate) async fn counter_sum(addr: SocketAddr, key: &str) -> u64 {
    let mut connection = Connection::open(&Access::default(), addr, REPLY_TIMEOUT).await.unwrap();
    let replies = connection.pipeline(&[&["READONLY"], &["HVALS", key]], REPLY_TIMEOUT).await.unwrap();
    let values = replies[1].items().unwrap_or_else(|| panic!("{addr}: HVALS {key}: {:?}", replies[1]));
    values.iter().map(|value| u64::try_from(value.number().unwrap()).unwrap()).sum()
}

/// Waits until `condition` returns true, for 30 s at most.
pub(crate) async fn wait_until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
    while !condition().await {
        assert!(tokio::time::Instant::now() < deadline, "timed out after 30 s: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
