//! Tests that writes confirmed by `WAITAOF` survive, and that the journal reader never counts as a
//! replica or slows clients down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use testkit::valkey::Server;
use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::journal::{CONFIRMATION_POLICY, ConfirmationPolicy};
use valkey_cluster_core::model::transfer::{BackupChoice, Task};
use valkey_cluster_transfer::archive::Archive;
use valkey_cluster_transfer::{Connection, Error, Value};

use crate::support::journal::{JournalPod, now, restore_at, with_journal};
use crate::support::{
    BackupFolder, Cluster, assert_equal, assert_refused, call, connect, contents, count, restore,
    restore_backup, valkey, wait_until, when_ready, with_background,
};

/// A segment interval longer than any test, so that only `WAITAOF` makes the journal store a write.
const LONG_INTERVAL: Duration = Duration::from_hours(1);

/// Increments a counter, and returns its value if the journal confirms the write within `limit_ms`.
pub(super) fn durable_increment(node: &mut Connection, key: &str, limit_ms: &str) -> Option<i64> {
    let Value::Number(value) = node.call(&["INCR", key]).ok()? else { return None };
    let confirmed = node.call(&["WAITAOF", "0", "1", limit_ms]).ok()?;
    (confirmed.items()[1] == Value::Number(1)).then_some(value)
}

/// Writes to the first shard's primary, and returns whether the journal confirms it within `limit_ms`.
pub(super) fn is_confirmed(primary: &Server, limit_ms: &str) -> bool {
    durable_increment(&mut connect(primary.addr()), "{b}count", limit_ms).is_some()
}

/// Sets the conditions under which the journal may confirm the node's writes, as the operator would.
pub(super) fn set_policy(node: &Server, policy: &ConfirmationPolicy) {
    connect(node.addr()).call(&["CONFIG", "SET", CONFIRMATION_POLICY, &policy.to_setting()]).unwrap();
}

/// Lets the journal confirm the first shard's writes only once its replica has them.
pub(super) fn require_replica(cluster: &Cluster) {
    let in_sync = [cluster.replicas[0].addr().ip()].into();
    set_policy(&cluster.primaries[0], &ConfirmationPolicy { in_sync, ..ConfirmationPolicy::default() });
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn confirmed_writes_survive_total_loss() {
    let [mut source, target] =
        when_ready([(2, 1), (3, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::start(&source, folder.plain(), LONG_INTERVAL);
    wait_until("the journal has started", || pod.report().has_begun);
    assert!(!is_confirmed(&source.primaries[0], "300"), "confirmation should require a backup");
    pod.back_up_on_request();
    let (mut node, confirmed_count) = (connect(source.primaries[0].addr()), AtomicUsize::new(0));
    let write = |_: &dyn Fn() -> bool| {
        std::iter::from_fn(|| durable_increment(&mut node, "{b}count", "30000"))
            .inspect(|_| {
                confirmed_count.fetch_add(1, SeqCst);
            })
            .last()
    };
    let (confirmed, ()) = with_background(write, || {
        wait_until("writes are confirmed", || confirmed_count.load(SeqCst) > 50);
        drop(pod);
        source.primaries.iter_mut().chain(&mut source.replicas).for_each(Server::kill);
    });
    restore(&target.task(), &folder.plain()).unwrap();
    assert!(target.client().run("GET {b}count").text().parse().ok() >= confirmed);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn failover_discards_unreplicated_unconfirmed_write() {
    let [mut source, target] =
        when_ready([(1, 1), (1, 0)].map(|shape| Cluster::start(&valkey("8.1"), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, Archive { memory_limit: 1 << 30, ..folder.plain() });
    call(&source.primaries[0], &format!("CONFIG SET {CONFIRMATION_POLICY} "));
    assert!(!is_confirmed(&source.primaries[0], "300"), "confirmation should require a policy");
    require_replica(&source);
    assert!(is_confirmed(&source.primaries[0], "30000"));
    source.replicas[0].signal("STOP");
    // Overflow the socket buffers, so that the replica never receives the whole write.
    source.client().run(&format!("SET {{b}}lost {}", "x".repeat(48 << 20)));
    assert!(!is_confirmed(&source.primaries[0], "300"));
    pod.wait_until_stored();
    source.primaries[0].kill();
    source.replicas[0].signal("CONT");
    call(&source.replicas[0], "CLUSTER FAILOVER TAKEOVER");
    std::mem::swap(&mut source.primaries[0], &mut source.replicas[0]);
    wait_until("a write to the new primary is confirmed", || {
        durable_increment(&mut connect(source.primaries[0].addr()), "{b}after", "300").is_some()
    });
    assert_eq!(source.client().run("GET {b}count").text(), "2");
    assert_eq!(pod.report().wants_backup, None);
    restore(&target.task(), &folder.plain()).unwrap();
    assert_equal(&target, &contents(&source));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn reader_never_counts_as_replica() {
    let [mut source] = when_ready([Cluster::start(&valkey("9."), (1, 1), "shutdown-timeout 600")]);
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    assert_eq!(source.client().run("INCR a; WAIT 2 200"), Value::Number(1));
    source.replicas[0].kill();
    source.call_all("CONFIG SET min-replicas-to-write 1");
    let is_refused = || {
        connect(source.primaries[0].addr())
            .call(&["INCR", "a"])
            .is_err_and(|e| e.to_string().contains("NOREPLICAS"))
    };
    wait_until("writes are refused", is_refused);
    wait_until("the reason is reported", || {
        pod.report().problem.is_some_and(|why| why.contains("has too few replicas"))
    });
    assert!(is_refused() && count(&source.primaries[0], "connected_slaves") == 0);
    source.call_all("CONFIG SET min-replicas-to-write 0");
    pod.wait_until_stored();
    assert_eq!(pod.report().windows.len(), 1);
    source.primaries[0].signal("TERM");
    wait_until("the server has exited", || source.primaries[0].poll_exit().is_some());
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn storage_outage_leaves_gap_until_next_backup() {
    let small_backlog = "repl-backlog-size 1mb";
    let [source, target] =
        when_ready([(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, small_backlog)));
    let (folder, is_down) = (BackupFolder::new(), Arc::new(AtomicBool::new(false)));
    let outage_flag = Arc::clone(&is_down);
    let storage = folder.with_hook(move |_| {
        if outage_flag.load(SeqCst) { Err(Error::Unreachable("storage outage".into())) } else { Ok(()) }
    });
    let pod = JournalPod::with_base_backup(&source, storage);
    source.client().run("SET {b}early 1");
    pod.wait_until_stored();
    let (early, before) = (now(), contents(&source));
    pod.wait_until_stored();
    is_down.store(true, SeqCst);
    assert!(!is_confirmed(&source.primaries[0], "300"));
    let value = "v".repeat(100_000);
    // Write until the journal reader is disconnected, and then overflow the backlog so that it cannot resume.
    while count(&source.primaries[0], "connected_slaves") > 0 {
        source.client().call(&["SET", "{b}large", &value]);
    }
    for _ in 0..20 {
        source.client().call(&["SET", "{b}large", &value]);
    }
    let time_in_gap = now();
    wait_until("the reason is reported", || pod.report().problem.as_deref() == Some("storage outage"));
    is_down.store(false, SeqCst);
    wait_until("the gap is reported", || {
        pod.report().wants_backup.as_deref() == Some("the journal has a gap")
    });
    let incomplete = restore(&target.task(), &folder.plain()).unwrap();
    assert!(!incomplete.is_complete && incomplete.warning.unwrap().contains("has a gap"));
    assert!(!is_confirmed(&source.primaries[0], "300"), "writes after a gap should stay unconfirmed");

    pod.back_up_on_request();
    assert!(is_confirmed(&source.primaries[0], "30000"));
    pod.wait_until_stored();
    let windows = pod.report().windows;
    assert_eq!(windows.len(), 2);
    assert_refused(restore_at(&target, &folder.plain(), time_in_gap), &windows[0].to_string());
    restore_at(&target, &folder.plain(), early).unwrap();
    assert_equal(&target, &before);
    assert!(restore(&target.task(), &folder.plain()).unwrap().is_complete);
    assert_equal(&target, &contents(&source));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn resumes_after_pod_replacement_or_crash() {
    let [source, target] = when_ready(
        [(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "repl-backlog-size 16kb")),
    );
    let folder = BackupFolder::new();
    let first = JournalPod::start(&source, folder.plain(), LONG_INTERVAL);
    first.back_up_on_request();
    let value = "v".repeat(1000);
    (0..500).for_each(|_| drop(source.client().call(&["APPEND", "{b}text", &value])));
    first.terminate();
    let second = JournalPod::start(&source, folder.plain(), LONG_INTERVAL);
    first.join().unwrap();
    second.wait_until_ready();
    assert!(is_confirmed(&source.primaries[0], "30000"));
    drop(second);
    source.client().run("INCR {b}meanwhile");
    let third = JournalPod::start(&source, folder.plain(), LONG_INTERVAL);
    third.wait_until_ready();
    assert!(is_confirmed(&source.primaries[0], "30000"));
    assert_eq!(third.report().windows.len(), 1);
    assert!(restore(&target.task(), &folder.plain()).unwrap().is_complete);
    assert_equal(&target, &contents(&source));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn refills_lost_shard_while_recording_others() {
    let [mut source, target] =
        when_ready([(2, 0), (2, 0)].map(|shape| Cluster::start(&valkey("8.1"), shape, "")));
    let folder = BackupFolder::new();
    let _pod = JournalPod::with_base_backup(&source, folder.plain());
    assert!(is_confirmed(&source.primaries[0], "30000"));
    source.primaries[0].kill();
    assert!(durable_increment(&mut connect(source.primaries[1].addr()), "{a}count", "30000").is_some());
    let task = with_journal(Task { slots: Slots::share(0, 2), ..target.task() });
    let loaded = restore_backup(&task, &folder.plain(), (&BackupChoice::LatestOwn, true)).unwrap();
    assert_eq!((loaded.keys, loaded.warning), (1, None));
}
