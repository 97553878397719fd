//! Tests that a confirmation costs the idle shards nothing, and that reusing node lists hides no change of slots.

use std::time::Duration;

use testkit::valkey::Server;
use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::resources::system_users::JOURNAL_USER;

use super::confirmations::{durable_increment, is_confirmed};
use crate::support::journal::{JournalPod, now, restore_at};
use crate::support::{
    BackupFolder, Cluster, assert_equal, call, connect, contents, restore, valkey, wait_until, when_ready,
};

fn calls(server: &Server, command: &str) -> u64 {
    connect(server.addr()).info(&["commandstats"]).unwrap().calls(command)
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn confirmations_poll_only_written_shard() {
    const CONFIRMATIONS: u64 = 300;
    let [source, target] = when_ready([(3, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    // With this interval, only the confirmations themselves can extend the recovery window.
    let pod = JournalPod::start(&source, folder.plain(), Duration::from_hours(1));
    pod.back_up_on_request();
    source.call_all("CONFIG RESETSTAT");
    assert!((0..CONFIRMATIONS).all(|_| is_confirmed(&source.primaries[0], "30000")));
    assert!(calls(&source.primaries[0], "cluster|nodes") < CONFIRMATIONS / 2);
    assert!(calls(&source.primaries[2], "info") < CONFIRMATIONS / 2);

    // The rounds that skipped a shard do not make the time of its next write uncertain.
    let (time, before) = (now(), contents(&source));
    wait_until("that time has passed", || now() > time);
    assert!(durable_increment(&mut connect(source.primaries[2].addr()), "a", "30000").is_some());
    let wait_for_window =
        |time| wait_until("the window covers the write", || pod.report().windows[0].until > time);
    wait_for_window(time);
    assert_eq!(restore_at(&target, &folder.plain(), time).unwrap().warning, None);
    assert_equal(&target, &before);

    // After an upgrade, the operator may not have granted the permission for `ROLE` yet.
    source.call_all(&format!("ACL SETUSER {JOURNAL_USER} -role"));
    let time = now();
    wait_until("that time has passed", || now() > time);
    assert!(is_confirmed(&source.primaries[0], "30000"));
    wait_for_window(time);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn confirmed_writes_follow_slot_that_moves_without_new_epoch() {
    let [source, target] = when_ready([(2, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let _pod = JournalPod::with_base_backup(&source, folder.plain());
    let new_owner = call(&source.primaries[1], "CLUSTER MYID").text();
    // From the second migration on, the target already has the highest epoch.
    for key in ["c", "f", "j"] {
        let (slot, mut old_owner) = (slot_of(key.as_bytes()), connect(source.primaries[0].addr()));
        assert!(durable_increment(&mut old_owner, key, "30000").is_some());
        call(
            &source.primaries[0],
            &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {new_owner}"),
        );
        wait_until("the slot has moved", || {
            assert!(is_confirmed(&source.primaries[0], "30000"));
            old_owner.call(&["EXISTS", key]).is_err()
        });
        assert!(is_confirmed(&source.primaries[0], "30000"));
        assert!(restore(&target.task(), &folder.plain()).unwrap().is_complete);
        assert_equal(&target, &contents(&source));
    }
}
