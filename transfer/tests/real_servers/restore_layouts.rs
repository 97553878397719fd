//! Tests that a restore requests a slot layout that fits the backup, and then loads every key.

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::Consistency::Shard;
use valkey_cluster_core::model::transfer::Task;
use valkey_cluster_transfer::Error;

use crate::support::{
    BackupFolder, Cluster, assert_equal, assert_refused, back_up, call, contents, restore, valkey,
    wait_until, when_ready,
};

/// Hash tags whose slots all belong to the first of two shards.
const TENANTS: [&str; 4] = ["b", "c", "f", "g"];

/// Returns the layout that a restore requests, and asserts that it left the shards empty.
fn requested_layout(target: &Cluster, task: &Task, folder: &BackupFolder) -> Vec<Slots> {
    target.client().run("SET left-over 1");
    let result = restore(task, &folder.plain());
    let Err(Error::NeedsLayout(encoded_layout)) = result else { panic!("{result:?}") };
    assert!(target.primaries.iter().all(|primary| call(primary, "RANDOMKEY").text().is_empty()));
    encoded_layout.decode(&task.slots).unwrap()
}

/// Assigns these slots to empty primaries, as the operator would.
fn assign_slots(target: &Cluster, layout: &[Slots]) {
    target.call_all("CLUSTER RESET SOFT");
    for (primary, slots) in target.primaries.iter().zip(layout) {
        for range in slots.ranges() {
            call(primary, &format!("CLUSTER ADDSLOTSRANGE {} {}", range.first, range.last));
        }
    }
    let other = target.primaries[1].addr();
    call(&target.primaries[0], &format!("CLUSTER MEET {} {}", other.ip(), other.port()));
    wait_until("the primaries know each other", || {
        target.call_all("CLUSTER INFO").iter().all(|info| info.text().contains("cluster_size:2"))
    });
    target.wait_until_ready();
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn skewed_data_gets_new_layout() {
    for line in ["8.0", "9."] {
        let start = |shards, config| Cluster::start(&valkey(line), (shards, 0), config);
        let [source, target] = when_ready([start(1, ""), start(2, "maxmemory 32mb")]);
        let (folder, mut client) = (BackupFolder::new(), source.client());
        for (tenant, i) in TENANTS.iter().flat_map(|tenant| (0..100).map(move |i| (tenant, i))) {
            client.call(&["SET", &format!("{{{tenant}}}{i}"), &"x".repeat(100_000)]);
        }
        back_up(&source.task(), &folder.plain(), Shard).unwrap();

        let three_shard_task = Task { reshard_to: Some(3), ..target.task() };
        assert_eq!(requested_layout(&target, &three_shard_task, &folder).len(), 3);
        assign_slots(&target, &requested_layout(&target, &target.task(), &folder));
        assert_eq!(restore(&target.task(), &folder.plain()).unwrap().keys, 400);
        assert_equal(&target, &contents(&source));

        target.call_all("CONFIG SET maxmemory 16mb");
        assert_refused(restore(&target.task(), &folder.plain()), "mb, or raise spec.shards by 2");
        target.call_all("CONFIG SET maxmemory 8mb");
        assert_refused(restore(&target.task(), &folder.plain()), "more shards would not help");
    }
}
