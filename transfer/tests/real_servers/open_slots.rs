//! Tests that a backup contains all keys in a partially migrated slot.

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::{Consistency, Task};

use crate::support::{
    BackupFolder, Cluster, back_up, back_up_pausing, call, restore, valkey, wait_until, when_ready,
};

/// The slot of the hash tag `{b}`. It belongs to the first of two shards.
const SLOT: u16 = 3300;

/// Starts migrating the slot to the second shard, with one key on each side and one key on both.
pub(crate) fn open_slot(cluster: &Cluster) {
    let [source, target] = [0, 1].map(|shard| &cluster.primaries[shard]);
    let [from, to] = [source, target].map(|primary| call(primary, "CLUSTER MYID").text());
    cluster.client().run("SET {b}stays source; SET {b}both source");
    call(target, &format!("CLUSTER SETSLOT {SLOT} IMPORTING {from}"));
    call(source, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {to}"));
    let mut client = cluster.client().0.remove(1);
    for key in ["{b}moved", "{b}both"] {
        client.call(&["ASKING"]).unwrap();
        client.call(&["SET", key, "target"]).unwrap();
    }
}

#[track_caller]
fn assert_slot_is_complete(cluster: &Cluster) {
    let values =
        ["stays", "both", "moved"].map(|key| cluster.client().run(&format!("GET {{b}}{key}")).text());
    assert_eq!(values, ["source", "source", "target"]);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn restores_keys_from_source_and_target() {
    let [source, target] =
        when_ready([(2, 1), (2, 0)].map(|shape| Cluster::start(&valkey("8.1"), shape, "")));
    let folder = BackupFolder::new();
    open_slot(&source);
    let (_, pause) = back_up_pausing(&source.task(), &folder.plain(), Consistency::Shard);
    assert!(pause.is_some(), "expected a cluster-wide snapshot");
    for slots in [Slots::all(), Slots::share(0, 2)] {
        target.call_all("FLUSHALL");
        restore(&Task { slots, ..target.task() }, &folder.plain()).unwrap();
        assert_slot_is_complete(&target);
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn backs_up_target_without_slots() {
    let [source, target] = when_ready([(2, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    source.call_all("CONFIG SET cluster-allow-replica-migration no");
    source.call_all("CLUSTER DELSLOTSRANGE 8192 16383");
    call(&source.primaries[0], "CLUSTER ADDSLOTSRANGE 8192 16383");
    let is_served = |info: &str| info.contains("cluster_state:ok") && info.contains("cluster_size:1");
    wait_until("one shard has all slots", || {
        source.call_all("CLUSTER INFO").iter().all(|info| is_served(&info.text()))
    });
    open_slot(&source);
    let folder = BackupFolder::new();
    back_up(&source.task(), &folder.plain(), Consistency::Shard).unwrap();
    restore(&target.task(), &folder.plain()).unwrap();
    assert_slot_is_complete(&target);
}
