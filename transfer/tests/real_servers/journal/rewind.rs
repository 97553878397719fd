//! Tests that the check before a rewind (an in-place point-in-time restore) is read-only, and rejects a
//! rewind that could not be loaded or undone.

use std::fs;
use std::time::Duration;

use valkey_cluster_core::resources::system_users::BACKUP_USER;
use valkey_cluster_transfer::{Progress, check_rewind};

use super::damage::{segments_in, write_segments};
use crate::support::journal::{JournalPod, now, rewind, with_journal};
use crate::support::{BackupFolder, Cluster, assert_equal, assert_refused, contents, valkey, when_ready};

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn check_covers_both_directions() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&cluster, folder.plain());
    cluster.client().run("SETRANGE large 30000000 x");
    pod.wait_until_stored();
    let time = now();
    pod.wait_until_stored();
    cluster.client().run("FLUSHALL");
    write_segments(&cluster, 4);
    drop(pod);
    let (before, task) = (contents(&cluster), with_journal(cluster.task()));
    let check =
        |to| check_rewind(&task, &Cluster::access(BACKUP_USER), &folder.plain(), to, &Progress::default());
    check(time).unwrap();
    assert_refused(check(time.plus_ms(-3_600_000)), "rewind to a time from");

    // The 30 MB value was written after the backup, so the check must learn from the journal that it does
    // not fit.
    cluster.client().run("CONFIG SET maxmemory 20mb");
    assert_refused(check(time), "raise spec.resources.limits.memory");
    cluster.client().run("CONFIG SET maxmemory 0");

    let segments = segments_in(&folder.path());
    fs::remove_file(&segments[segments.len() - 2]).unwrap();
    assert_refused(check(time), "could not be undone");
    assert_equal(&cluster, &before);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn refuses_time_without_timestamps() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&cluster, folder.plain());
    pod.wait_until_stored();
    drop(pod);
    cluster.client().run("SET before 1");
    let time = now();
    cluster.client().run("SET after 1");
    let pod = JournalPod::start(&cluster, folder.plain(), Duration::from_secs(1));
    pod.wait_until_stored();
    let period = *pod.report().untimed.last().unwrap();
    assert!(period.from < time && time < period.until, "{period} should contain {time:?}");

    let task = with_journal(cluster.task());
    let check =
        check_rewind(&task, &Cluster::access(BACKUP_USER), &folder.plain(), time, &Progress::default());
    let (from, until) = (period.from.rfc_3339(), period.until.rfc_3339());
    assert_refused(check, &format!("{from}, which discards them, or to {until}, which keeps them"));
    drop(pod);
    for (offered, value) in [(period.from, ""), (period.until, "1")] {
        rewind(&cluster, &folder.plain(), offered);
        assert_eq!(
            ["GET before", "GET after"].map(|command| cluster.client().run(command).text()),
            [value; 2]
        );
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn load_is_not_listed_as_flush() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&cluster, folder.plain());
    cluster.client().run("SET key 1");
    pod.wait_until_stored();
    let time = now();
    pod.wait_until_stored();
    rewind(&cluster, &folder.plain(), time);
    pod.wait_until_stored();
    assert_eq!(pod.report().flushes, []);
    cluster.client().run("flushall");
    pod.wait_until_stored();
    assert_eq!(pod.report().flushes.len(), 1);
}
