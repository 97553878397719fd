//! Tests which backups are deleted, restored and reported as intact. A lineage is a series of backups
//! with no data loss between them. Long histories are left to the backup catalog's property test.

use std::fs;
use std::path::Path;
use std::process::Command;

use jiff::Timestamp;
use valkey_cluster_core::model::transfer::Consistency::Shard;
use valkey_cluster_core::model::transfer::{
    BackedUp, BackupChoice, HoldReason, LATEST, LineageCause, Loaded, Origin, Retention, Task,
};
use valkey_cluster_core::model::{Fingerprint, Moment};
use valkey_cluster_transfer::{Progress, Result, verify};

use crate::support::{
    BackupFolder, Cluster, KEY, assert_refused, back_up_retaining, restore_backup, valkey, when_ready,
};

/// A single-shard cluster and its backup directory.
struct Fixture {
    cluster: Cluster,
    folder: BackupFolder,
    task: Task,
    keep: Retention,
}

impl Fixture {
    fn new() -> Self {
        let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
        let mut task = cluster.task();
        task.order.at = Moment(Timestamp::now().as_millisecond());
        Self { cluster, folder: BackupFolder::new(), task, keep: Retention::new(1, 0) }
    }

    /// Takes a backup after setting the key `order`, whose value shows which backup a restore has loaded.
    fn back_up(&self, order_value: &str) -> BackedUp {
        self.cluster.wait_for_forks();
        self.cluster.client().run(&format!("SET order {order_value}"));
        back_up_retaining(&self.task, &self.folder.plain(), (&self.keep, Shard)).unwrap()
    }

    fn back_up_and_get_name(&self, order_value: &str) -> String {
        self.back_up(order_value).recent.remove(0).name
    }

    /// Restores a backup. Returns the value of the key `order` and the restore's result.
    fn restore(&self, choice: &BackupChoice) -> Result<(String, Loaded)> {
        let loaded = restore_backup(&self.task, &self.folder.plain(), (choice, true))?;
        Ok((self.cluster.client().run("GET order").text(), loaded))
    }

    /// Simulates recreating the cluster with a new UID. `cause` is why its data starts a new lineage, and
    /// `source` is the backup that it was restored from, if any.
    fn recreate(&mut self, uid: &str, cause: LineageCause, source: Option<&str>) {
        uid.clone_into(&mut self.task.cluster.uid);
        let (mark, source) = (Fingerprint::new(uid), source.map(str::to_owned));
        self.task.origin = Origin { mark, cause, source, ..Origin::default() };
    }
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to.parent().unwrap()).unwrap();
    assert!(Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn holds_pre_loss_backup_until_released() {
    let mut fixture = Fixture::new();
    let last_intact = fixture.back_up_and_get_name("paid");
    let (mark, last_good) = (Fingerprint::new("loss"), Some(last_intact.clone()));
    fixture.task.origin = Origin { mark, cause: LineageCause::ShardLost, last_good, ..Origin::default() };
    let (_, after) = (fixture.back_up("lost"), fixture.back_up("lost"));
    assert_eq!(fixture.folder.names(), [&*last_intact, &after.recent[0].name]);
    assert_eq!(
        (&after.held[0].backup.name, after.held[0].reason),
        (&last_intact, HoldReason::Before(LineageCause::ShardLost))
    );
    assert_refused(
        fixture.restore(&BackupChoice::Latest),
        &format!("{last_intact} (1 key, the last before the loss of a shard)"),
    );
    fixture.keep.released.insert(last_intact);
    assert_eq!(fixture.back_up("new").held, []);
    assert_eq!(fixture.folder.names().len(), 1);
    assert_eq!(fixture.restore(&BackupChoice::Latest).unwrap().0, "new");
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn complete_refill_does_not_block_latest() {
    let mut fixture = Fixture::new();
    let before = fixture.back_up_and_get_name("paid");
    let (mark, last_good) = (Fingerprint::new("refill"), Some(before.clone()));
    fixture.task.origin = Origin { mark, cause: LineageCause::Refilled, last_good, ..Origin::default() };
    let (_, after) = (fixture.back_up("refilled"), fixture.back_up("shipped"));
    assert_eq!(
        (&after.held[0].backup.name, after.held[0].reason),
        (&before, HoldReason::Before(LineageCause::Refilled))
    );
    assert_eq!(fixture.restore(&BackupChoice::Latest).unwrap().0, "shipped");

    let mut client = fixture.cluster.client();
    for i in 0..100 {
        client.run(&format!("SET key:{i} value"));
    }
    fixture.task.origin.last_good = Some(fixture.back_up_and_get_name("full"));
    client.run("FLUSHALL");
    fixture.task.origin.mark = Fingerprint::new("refill after a flush");
    fixture.back_up("flushed");
    assert_refused(fixture.restore(&BackupChoice::Latest), "latest is ambiguous");
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn unobserved_flush_starts_new_lineage() {
    let fixture = Fixture::new();
    let mut client = fixture.cluster.client();
    for i in 0..100 {
        client.run(&format!("SET key:{i} value"));
    }
    let last_intact = fixture.back_up_and_get_name("paid");
    client.run("FLUSHALL");
    let (_, after) = (fixture.back_up("flushed"), fixture.back_up("flushed"));
    assert_eq!(
        (&after.held[0].backup.name, after.held[0].reason),
        (&last_intact, HoldReason::Before(LineageCause::KeysVanished))
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn only_complete_latest_restore_continues_lineage() {
    let mut fixture = Fixture::new();
    fixture.keep.last = 9;
    let (old, newest) = (fixture.back_up_and_get_name("old"), fixture.back_up_and_get_name("newest"));
    fixture.recreate("bbbbbbbb", LineageCause::Restored, Some(&newest));
    assert_eq!(
        fixture.restore(&BackupChoice::LatestOwn).unwrap().0,
        "newest",
        "a cluster without its own backup should refill from its restore source"
    );
    let later = fixture.back_up_and_get_name("later");
    assert_eq!(fixture.restore(&BackupChoice::Latest).unwrap().0, "later");
    let (order_value, loaded) = fixture.restore(&BackupChoice::Named(old.clone())).unwrap();
    assert!(order_value == "old" && loaded.is_complete && loaded.warning.unwrap().contains(&later));
    for (uid, cause, source) in [
        ("cccccccc", LineageCause::Restored, Some(&*old)),
        ("dddddddd", LineageCause::RestoreIncomplete, Some(&later)),
        ("eeeeeeee", LineageCause::StartedEmpty, None),
    ] {
        fixture.recreate(uid, cause, source);
        let report = fixture.back_up("damaged");
        assert_eq!(report.held.iter().map(|held| &held.backup.name).collect::<Vec<_>>(), [&later], "{cause}");
        assert_refused(fixture.restore(&BackupChoice::Latest), &later);
        fs::remove_dir_all(fixture.folder.path().join(&report.recent[0].name)).unwrap();
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn shared_folder_makes_latest_ambiguous() {
    let mut fixture = Fixture::new();
    let (production, own) = (fixture.task.clone(), fixture.back_up_and_get_name("paid"));
    fixture.recreate("bbbbbbbb", LineageCause::Restored, Some(&own));
    "rehearsal".clone_into(&mut fixture.task.cluster.name);
    assert_refused(
        fixture.restore(&BackupChoice::Latest),
        &format!("{own} (1 key, the newest, from shop/cache)"),
    );
    assert_eq!(fixture.restore(&BackupChoice::LatestOfAny).unwrap().1.cluster.as_deref(), Some("shop/cache"));
    assert_eq!(fixture.back_up("TEST").held[0].reason, HoldReason::OtherCluster);
    fixture.task = production;
    assert_refused(fixture.restore(&BackupChoice::Latest), "from shop/rehearsal");
    let report = fixture.back_up("paid");
    assert_eq!(
        (report.held[0].reason, report.recent[1].cluster.as_deref()),
        (HoldReason::OtherCluster, Some("shop/rehearsal"))
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn reports_future_timestamp_without_deleting_backups() {
    let mut fixture = Fixture::new();
    fixture.keep = Retention::new(1, 14);
    let (_, newest) = (fixture.back_up("first"), fixture.back_up_and_get_name("second"));
    let future = format!("2999{}", &newest[4..]);
    copy_folder(&fixture.folder.path().join(&newest), &fixture.folder.path().join(&future));
    let report = fixture.back_up("third");
    assert!(
        report.findings[0].starts_with(&format!("backup {future} has a future timestamp in its name")),
        "{report:?}"
    );
    assert!(fixture.folder.names().len() == 4 && report.recent[0].name < future && report.held.is_empty());
    assert_eq!(fixture.restore(&BackupChoice::Latest).unwrap().0, "third");
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn keeps_pinned_backup_and_reports_problems() {
    let mut fixture = Fixture::new();
    let encrypted = fixture.folder.encrypted(KEY, &[]);
    let pinned =
        back_up_retaining(&fixture.task, &encrypted, (&fixture.keep, Shard)).unwrap().recent.remove(0).name;
    fixture.keep.pinned = [pinned.clone(), "20200101T000000Z-00000000".to_owned()].into();
    let (_, report) = (fixture.back_up("first"), fixture.back_up("second"));
    assert_eq!(fixture.folder.names(), [&*pinned, &report.recent[0].name]);
    assert!(
        report.findings[0].starts_with("the pinned backup 20200101T000000Z-00000000 is not in"),
        "{report:?}"
    );
    assert!(
        report.findings[1].starts_with(&format!("backup {pinned} is encrypted with a key that")),
        "{report:?}"
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn verify_detects_damage_and_refill_falls_back() {
    let mut fixture = Fixture::new();
    fixture.keep.last = 9;
    let [first, older, newest] =
        ["first", "older", "newest"].map(|order_value| fixture.back_up_and_get_name(order_value));
    let check = |name: &str| verify(&fixture.folder.plain(), name, &Progress::default());
    let file = |backup: &str, name: &str| fixture.folder.path().join(backup).join(name);
    assert_eq!(
        check(LATEST).map(|verified| (verified.name, verified.keys, verified.damage)),
        Ok((newest.clone(), 1, None))
    );
    assert_refused(check("../cache"), "has no complete backup with this name");
    fs::remove_file(file(&newest, "0/000000.zst")).unwrap();
    assert!(check(&newest).unwrap().damage.unwrap().ends_with("0/000000.zst is missing"));
    let (value, loaded) = fixture.restore(&BackupChoice::LatestOwn).unwrap();
    let warning = loaded.warning.unwrap();
    assert!(
        value == "older" && !loaded.is_complete && warning.contains(&older) && warning.contains(&newest),
        "{warning}"
    );
    for damaged in [&newest, &older] {
        fs::write(file(damaged, "manifest.json"), "{").unwrap();
    }
    assert!(check(LATEST).unwrap().damage.unwrap().contains("manifest is damaged"));
    assert_eq!(fixture.restore(&BackupChoice::LatestOwn).unwrap().0, "first");
    fs::write(file(&first, "0/000000.zst"), "other").unwrap();
    assert_refused(fixture.restore(&BackupChoice::LatestOwn), "set spec.backup.onShardLoss to StartEmpty");
}

/// The checked-in backup was written by a release that predates lineages, with the same cluster UID as these
/// tests.
#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn legacy_backup_expires_unless_data_was_lost() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kept_backups/format-1/plain");
    let mut fixture = Fixture::new();
    for (lost_at, remaining) in [(None, 1), (Some(Moment(i64::MAX)), 2)] {
        fixture.folder = BackupFolder::new();
        copy_folder(&fixtures, &fixture.folder.path());
        fixture.task.origin.lost_at = lost_at;
        let (_, report) = (fixture.back_up("first"), fixture.back_up("second"));
        assert_eq!((fixture.folder.names().len(), report.held.len()), (remaining, remaining - 1));
    }
}
