//! Tests which backups are deleted, restored and reported as intact. The catalog's property test covers
//! long histories.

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
    Cluster, Folder, KEY, assert_refused, back_up_keeping, clusters, restore_choosing, valkey,
};

/// A single-shard cluster and its backup directory.
struct Shop {
    cluster: Cluster,
    folder: Folder,
    task: Task,
    keep: Retention,
}

impl Shop {
    fn new() -> Self {
        let [cluster] = clusters([Cluster::start(&valkey("9."), (1, 0), "")]);
        let mut task = cluster.task();
        task.order.at = Moment(Timestamp::now().as_millisecond());
        Self { cluster, folder: Folder::new(), task, keep: Retention::new(1, 0) }
    }

    /// Sets the key `order` and takes a backup.
    fn back_up(&self, order: &str) -> BackedUp {
        self.cluster.wait_for_forks();
        self.cluster.client().run(&format!("SET order {order}"));
        back_up_keeping(&self.task, &self.folder.plain(), (&self.keep, Shard)).unwrap()
    }

    fn name_of_backup(&self, order: &str) -> String {
        self.back_up(order).recent.remove(0).name
    }

    /// Restores a backup. Returns the value of the key `order` and the restore's result.
    fn restore(&self, choice: &BackupChoice) -> Result<(String, Loaded)> {
        let loaded = restore_choosing(&self.task, &self.folder.plain(), (choice, true))?;
        Ok((self.cluster.client().run("GET order").text(), loaded))
    }

    /// Simulates recreating the cluster with this origin.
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
fn the_backup_before_a_loss_stays_and_stops_latest_until_it_is_released() {
    let mut shop = Shop::new();
    let good = shop.name_of_backup("paid");
    let (mark, last_good) = (Fingerprint::new("loss"), Some(good.clone()));
    shop.task.origin = Origin { mark, cause: LineageCause::ShardLost, last_good, ..Origin::default() };
    let (_, after) = (shop.back_up("lost"), shop.back_up("lost"));
    assert_eq!(shop.folder.names(), [&*good, &after.recent[0].name]);
    assert_eq!(
        (&after.held[0].backup.name, after.held[0].reason),
        (&good, HoldReason::Before(LineageCause::ShardLost))
    );
    assert_refused(
        shop.restore(&BackupChoice::Latest),
        &format!("{good} (1 keys, the last before the loss of a shard)"),
    );
    shop.keep.released.insert(good);
    assert_eq!(shop.back_up("new").held, []);
    assert_eq!(shop.folder.names().len(), 1);
    assert_eq!(shop.restore(&BackupChoice::Latest).unwrap().0, "new");
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn a_flush_that_the_operator_does_not_know_of_begins_a_lineage() {
    let shop = Shop::new();
    let mut client = shop.cluster.client();
    for at in 0..100 {
        client.run(&format!("SET key:{at} value"));
    }
    let good = shop.name_of_backup("paid");
    client.run("FLUSHALL");
    let (_, after) = (shop.back_up("flushed"), shop.back_up("flushed"));
    assert_eq!(
        (&after.held[0].backup.name, after.held[0].reason),
        (&good, HoldReason::Before(LineageCause::KeysVanished))
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn only_a_complete_restore_of_the_newest_backup_continues_its_lineage() {
    let mut shop = Shop::new();
    shop.keep.last = 9;
    let (old, newest) = (shop.name_of_backup("old"), shop.name_of_backup("newest"));
    shop.recreate("bbbbbbbb", LineageCause::Restored, Some(&newest));
    assert_eq!(
        shop.restore(&BackupChoice::LatestOwn).unwrap().0,
        "newest",
        "a refill before its first backup"
    );
    let later = shop.name_of_backup("later");
    assert_eq!(shop.restore(&BackupChoice::Latest).unwrap().0, "later");
    let (order, loaded) = shop.restore(&BackupChoice::Named(old.clone())).unwrap();
    assert!(order == "old" && loaded.is_complete && loaded.warning.unwrap().contains(&later));
    for (uid, cause, source) in [
        ("cccccccc", LineageCause::Restored, Some(&*old)),
        ("dddddddd", LineageCause::RestoreIncomplete, Some(&later)),
        ("eeeeeeee", LineageCause::StartedEmpty, None),
    ] {
        shop.recreate(uid, cause, source);
        let made = shop.back_up("damaged");
        assert_eq!(made.held.iter().map(|held| &held.backup.name).collect::<Vec<_>>(), [&later], "{cause}");
        assert_refused(shop.restore(&BackupChoice::Latest), &later);
        fs::remove_dir_all(shop.folder.path().join(&made.recent[0].name)).unwrap();
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn two_clusters_in_one_folder_notice_each_other_and_latest_takes_neither() {
    let mut shop = Shop::new();
    let (production, own) = (shop.task.clone(), shop.name_of_backup("paid"));
    shop.recreate("bbbbbbbb", LineageCause::Restored, Some(&own));
    "rehearsal".clone_into(&mut shop.task.cluster.name);
    assert_refused(
        shop.restore(&BackupChoice::Latest),
        &format!("{own} (1 keys, the newest, from shop/cache)"),
    );
    assert_eq!(shop.restore(&BackupChoice::LatestOfAny).unwrap().1.cluster.as_deref(), Some("shop/cache"));
    assert_eq!(shop.back_up("TEST").held[0].reason, HoldReason::OtherCluster);
    shop.task = production;
    assert_refused(shop.restore(&BackupChoice::Latest), "from shop/rehearsal");
    let made = shop.back_up("paid");
    assert_eq!(
        (made.held[0].reason, made.recent[1].cluster.as_deref()),
        (HoldReason::OtherCluster, Some("shop/rehearsal"))
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn a_name_from_the_future_is_reported_and_deletes_nothing() {
    let mut shop = Shop::new();
    shop.keep = Retention::new(1, 14);
    let (_, newest) = (shop.back_up("first"), shop.name_of_backup("second"));
    let future = format!("2999{}", &newest[4..]);
    copy_folder(&shop.folder.path().join(&newest), &shop.folder.path().join(&future));
    let made = shop.back_up("third");
    assert!(
        made.findings[0].starts_with(&format!("backup {future} has a future timestamp in its name")),
        "{made:?}"
    );
    assert!(shop.folder.names().len() == 4 && made.recent[0].name < future && made.held.is_empty());
    assert_eq!(shop.restore(&BackupChoice::Latest).unwrap().0, "third");
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn a_pinned_backup_stays_and_what_is_wrong_in_the_folder_is_reported() {
    let mut shop = Shop::new();
    let encrypted = shop.folder.encrypted(KEY, &[]);
    let pinned = back_up_keeping(&shop.task, &encrypted, (&shop.keep, Shard)).unwrap().recent.remove(0).name;
    shop.keep.pinned = [pinned.clone(), "20200101T000000Z-00000000".to_owned()].into();
    let (_, made) = (shop.back_up("first"), shop.back_up("second"));
    assert_eq!(shop.folder.names(), [&*pinned, &made.recent[0].name]);
    assert!(
        made.findings[0].starts_with("the pinned backup 20200101T000000Z-00000000 is not in"),
        "{made:?}"
    );
    assert!(
        made.findings[1].starts_with(&format!("backup {pinned} is encrypted with a key that")),
        "{made:?}"
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn verify_finds_a_damage_and_a_refill_then_takes_an_older_backup() {
    let mut shop = Shop::new();
    shop.keep.last = 9;
    let [first, older, newest] = ["first", "older", "newest"].map(|order| shop.name_of_backup(order));
    let check = |name: &str| verify(&shop.folder.plain(), name, &Progress::default());
    let file = |backup: &str, name: &str| shop.folder.path().join(backup).join(name);
    assert_eq!(
        check(LATEST).map(|verified| (verified.name, verified.keys, verified.damage)),
        Ok((newest.clone(), 1, None))
    );
    assert_refused(check("../cache"), "has no complete backup with this name");
    fs::remove_file(file(&newest, "0/000000.zst")).unwrap();
    assert!(check(&newest).unwrap().damage.unwrap().ends_with("0/000000.zst is missing"));
    let (value, loaded) = shop.restore(&BackupChoice::LatestOwn).unwrap();
    let warning = loaded.warning.unwrap();
    assert!(
        value == "older" && !loaded.is_complete && warning.contains(&older) && warning.contains(&newest),
        "{warning}"
    );
    for damaged in [&newest, &older] {
        fs::write(file(damaged, "manifest.json"), "{").unwrap();
    }
    assert!(check(LATEST).unwrap().damage.unwrap().contains("manifest is damaged"));
    assert_eq!(shop.restore(&BackupChoice::LatestOwn).unwrap().0, "first");
    fs::write(file(&first, "0/000000.zst"), "other").unwrap();
    assert_refused(shop.restore(&BackupChoice::LatestOwn), "set spec.backup.onShardLoss to StartEmpty");
}

/// The fixture was written by a release that predates lineages, with the same cluster UID as these
/// tests.
#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn a_backup_without_a_lineage_expires_as_usual_unless_a_loss_has_followed() {
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kept_backups/format-1/plain");
    let mut shop = Shop::new();
    for (lost_at, remaining) in [(None, 1), (Some(Moment(i64::MAX)), 2)] {
        shop.folder = Folder::new();
        copy_folder(&kept, &shop.folder.path());
        shop.task.origin.lost_at = lost_at;
        let (_, made) = (shop.back_up("first"), shop.back_up("second"));
        assert_eq!((shop.folder.names().len(), made.held.len()), (remaining, remaining - 1));
    }
}
