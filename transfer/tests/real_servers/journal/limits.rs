//! Tests that a node loads whatever a node like it has accepted, and what happens once it accepts less.

use valkey_cluster_core::model::transfer::Consistency;
use valkey_cluster_core::resources::system_users::BACKUP_USER;
use valkey_cluster_transfer::{Progress, check_rewind};

use super::confirmations::is_confirmed;
use crate::support::journal::{JournalPod, now, rewind, with_journal};
use crate::support::{
    BackupFolder, Cluster, assert_equal, assert_refused, back_up, contents, restore, valkey, when_ready,
};

/// Settings under which one value of [`LARGE`] fits, but not two.
const STORE: &str = "maxmemory 30mb\nrepl-backlog-size 1mb";
const LARGE: &str = "SETRANGE {a}report 16000000 x";

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn rewind_replays_transaction_beyond_maxmemory() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), STORE)]);
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&cluster, folder.plain());
    cluster.client().run(&format!(
        "{LARGE}; MULTI; COPY {{a}}report {{a}}new; SET {{a}}done 1; RENAME {{a}}new {{a}}report; EXEC"
    ));
    pod.wait_until_stored();
    let (time, expected) = (now(), contents(&cluster));
    pod.wait_until_stored();
    drop(pod);
    rewind(&cluster, &folder.plain(), time);
    assert_equal(&cluster, &expected);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn backup_beyond_maxmemory_fits_same_size_only() {
    let [source, target] = when_ready([(1, 0); 2].map(|shape| Cluster::start(&valkey("9."), shape, STORE)));
    let folder = BackupFolder::new();
    source.client().run(&format!("{LARGE}; MULTI; COPY {{a}}report {{a}}1; COPY {{a}}report {{a}}2; EXEC"));
    back_up(&source.task(), &folder.plain(), Consistency::Shard).unwrap();
    target.call_all("CONFIG SET maxmemory 29mb");
    assert_refused(restore(&target.task(), &folder.plain()), "maxmemory is 29 MiB");
    target.call_all("CONFIG SET maxmemory 30mb");
    assert_eq!(restore(&target.task(), &folder.plain()).unwrap().warning, None);
    assert_equal(&target, &contents(&source));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn lower_size_limit_needs_backup_and_refuses_rewind() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&cluster, folder.plain());
    cluster.client().call(&["SET", "large", &"x".repeat(2 << 20)]);
    cluster.client().run("DEL large");
    pod.wait_until_stored();
    let time = now();
    pod.wait_until_stored();

    cluster.call_all("CONFIG SET proto-max-bulk-len 1mb");
    assert!(!is_confirmed(&cluster.primaries[0], "300"));
    cluster.wait_for_forks();
    pod.back_up_on_request();
    assert!(is_confirmed(&cluster.primaries[0], "30000"));
    let (task, access) = (with_journal(cluster.task()), Cluster::access(BACKUP_USER));
    let check = check_rewind(&task, &access, &folder.plain(), time, &Progress::default());
    assert_refused(check, "set proto-max-bulk-len in spec.config to 4mb");
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn rewind_into_removed_database_is_refused() {
    let [before, after] =
        when_ready(["cluster-databases 2", ""].map(|lines| Cluster::start(&valkey("9."), (1, 0), lines)));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&before, folder.plain());
    before.client().run("SELECT 1; SET lock 1; DEL lock");
    pod.wait_until_stored();
    let time = now();
    pod.wait_until_stored();
    let (task, access) = (with_journal(after.task()), Cluster::access(BACKUP_USER));
    let check = check_rewind(&task, &access, &folder.plain(), time, &Progress::default());
    assert_refused(check, "set cluster-databases in spec.config to 2");
}
