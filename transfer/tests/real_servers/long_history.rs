//! Tests that a backup's cleanup follows its snapshot, and does not grow with the history of the directory.

use std::fs;
use std::sync::{Arc, Mutex};

use jiff::{Timestamp, ToSpan as _};
use valkey_cluster_core::model::transfer::{Consistency, JournalLink, Retention, Task};
use valkey_cluster_transfer::Error;

use crate::journal::damage::write_segments;
use crate::support::bucket::Bucket;
use crate::support::journal::{JournalPod, now, restore_at, with_journal};
use crate::support::{
    BackupFolder, Cluster, assert_equal, back_up_retaining, contents, valkey, wait_until, when_ready,
};

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn deleted_directories_cost_no_requests() {
    let [source] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let bucket = Bucket::start(|_| None);
    let hours = (1..=720).map(|hour| Timestamp::now() - hour.hours());
    bucket.add_delete_markers(
        hours.map(|time| format!("shop/cache/{}-0123abcd/manifest.json", time.strftime("%Y%m%dT%H%M%SZ"))),
    );
    bucket.add_delete_markers(
        (1..100).map(|run| format!("shop/cache/journal/0123abcd/{run:08}-00/00000000/0.seg")),
    );
    drop(JournalPod::with_base_backup(&source, bucket.archive()));
    for _ in 0..3 {
        source.wait_for_forks();
        let (requests, _) = bucket.traffic_of(|| {
            let settings = (&Retention::new(1, 0), Consistency::Shard);
            let report =
                back_up_retaining(&with_journal(source.task()), &bucket.archive(), settings).unwrap();
            assert_eq!((report.recent.len(), report.warning), (1, None));
        });
        assert!(requests < 50, "{requests} requests");
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn thinning_extra_backups_keeps_recovery_window() {
    let [source, target] = when_ready([(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    let task =
        Task { journal: Some(JournalLink { is_extra: true, ..JournalLink::default() }), ..source.task() };
    let back_up = || {
        source.wait_for_forks();
        let report = back_up_retaining(&task, &folder.plain(), (&Retention::new(2, 14), Consistency::Shard));
        report.unwrap().recent.into_iter().map(|backup| backup.name).collect::<Vec<_>>()
    };
    let mut states = Vec::new();
    for _ in 0..4 {
        write_segments(&source, 1);
        states.push((now(), contents(&source)));
        back_up();
    }
    // The next backup is not redundant, because an earlier one may no longer fit.
    source.client().run("CONFIG SET maxmemory 1gb");
    wait_until("the journal needs a backup", || pod.report().wants_backup.is_some());
    let needed = back_up().remove(0);
    let [_, _, kept] = [(); 3].map(|()| back_up());
    assert!(kept.len() == 4 && kept.contains(&needed), "{kept:?}");
    for (time, expected) in &states {
        restore_at(&target, &folder.plain(), *time).unwrap();
        assert_equal(&target, expected);
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn leftovers_are_deleted_after_snapshot_even_if_it_fails() {
    const LEFTOVER: &str = "20200101T000000Z-0123abcd";
    let [source] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    for is_full in [false, true] {
        let (folder, requests) = (BackupFolder::new(), Arc::new(Mutex::new(Vec::new())));
        fs::create_dir_all(folder.path().join(LEFTOVER)).unwrap();
        let log = Arc::clone(&requests);
        let archive = folder.with_hook(move |request| {
            log.lock().unwrap().push(request.to_owned());
            if is_full && request.starts_with("put") {
                Err(Error::Refused("no space".to_owned()))
            } else {
                Ok(())
            }
        });
        source.wait_for_forks();
        let result = back_up_retaining(&source.task(), &archive, (&Retention::new(1, 0), Consistency::Shard));
        assert_eq!(result.is_err(), is_full);
        let position =
            |text: &str| requests.lock().unwrap().iter().position(|request| request.contains(text)).unwrap();
        assert!(position(".zst") < position(LEFTOVER) && !folder.path().join(LEFTOVER).exists());
    }
}
