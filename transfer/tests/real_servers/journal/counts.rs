//! Tests that a load compares its result with the source's key counts, without false alarms.

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::{BackupChoice, Consistency, Task};

use crate::support::journal::{JournalPod, now, restore_at, with_journal};
use crate::support::{
    BackupFolder, Cluster, back_up, count, fill, fill_shard, restore, restore_backup, valkey, wait_until,
    when_ready,
};

/// The comparison of a load that adds up.
pub(super) const MATCH: Option<&str> = Some("the key counts match");

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn unreplicated_write_makes_load_incomplete() {
    let [source, target] =
        when_ready([(2, 0); 2].map(|shape| Cluster::start(&valkey("9."), shape, "cluster-databases 2")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    let mut client = source.client();
    client.call_all(&["SELECT", "1"]);
    client.run("SET a 1; SET b 1");
    pod.wait_until_stored();
    let before = now();
    pod.wait_until_stored();
    let script = "redis.set_repl(redis.REPL_NONE); redis.call('SET', KEYS[1], 1)";
    client.call(&["EVAL", script, "1", "{b}hidden"]);
    client.run("SET {b}later 1");
    pod.wait_until_stored();

    let loaded = restore(&target.task(), &folder.plain()).unwrap();
    assert_eq!((loaded.is_complete, loaded.lost_slots), (false, Slots::share(0, 2)));
    assert!(loaded.warning.unwrap().ends_with("2 keys instead of 3 in database 1"));
    assert_eq!(restore_at(&target, &folder.plain(), before).unwrap().comparison.as_deref(), MATCH);
    for (shard, is_complete) in [(0, false), (1, true)] {
        let task = with_journal(Task { slots: Slots::share(shard, 2), ..target.task() });
        let refilled = restore_backup(&task, &folder.plain(), (&BackupChoice::LatestOwn, false)).unwrap();
        assert_eq!(refilled.is_complete, is_complete, "{refilled:?}");
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn expiry_and_eviction_cause_no_alarm() {
    for line in ["8.1", "9."] {
        let cache =
            "maxmemory 20mb\nmaxmemory-policy allkeys-lru\nrepl-backlog-size 4mb\nenable-debug-command yes";
        let [source, target] = when_ready(
            [((1, 0), cache), ((2, 0), "")].map(|(shape, lines)| Cluster::start(&valkey(line), shape, lines)),
        );
        let (folder, mut client) = (BackupFolder::new(), source.client());
        fill(&source);
        // These keys stay on the source after they have expired, in the snapshot and in the journal.
        client.run("DEBUG SET-ACTIVE-EXPIRE 0");
        let mut write_expiring = |name: &str| {
            client.run(&format!("SET {name}:text 1 PX 1; SADD {name}:set a; PEXPIRE {name}:set 1"));
            if line != "8.1" {
                client.run(&format!("HSETEX {name}:hash PX 1 FIELDS 1 a 1"));
            }
        };
        write_expiring("early");
        back_up(&source.task(), &folder.plain(), Consistency::Shard).unwrap();
        assert_eq!(restore(&target.task(), &folder.plain()).unwrap().comparison.as_deref(), MATCH, "{line}");
        source.wait_for_forks();
        let pod = JournalPod::with_base_backup(&source, folder.plain());
        write_expiring("late");
        let assert_adds_up = || {
            pod.wait_until_stored();
            let loaded = restore(&target.task(), &folder.plain()).unwrap();
            assert_eq!((loaded.warning, loaded.comparison.as_deref()), (None, MATCH), "{line}");
        };
        assert_adds_up();
        client.run("DEBUG SET-ACTIVE-EXPIRE 1");
        wait_until("a key has expired", || count(&source.primaries[0], "expired_keys") > 0);
        for size in 0..8 {
            fill_shard(&source, 0, (100, 30_000 + size));
            pod.wait_until_stored();
        }
        assert!(count(&source.primaries[0], "evicted_keys") > 0);
        assert_adds_up();
    }
}
