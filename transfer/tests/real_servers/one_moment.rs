//! Tests that a cluster-wide snapshot never contains a write without all earlier writes.

use std::time::Duration;

use testkit::suite::is_full_suite;
use valkey_cluster_core::model::transfer::Consistency;

use crate::support::{
    BackupFolder, Cluster, back_up_pausing, restore, valkey, wait_until, when_ready, with_background,
};

/// One key for each of three shards, in shard order.
const COUNTERS: [&str; 3] = ["b", "c", "a"];

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn preserves_write_order_across_shards() {
    let [source, target] = when_ready([(3, 1), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let (folder, mut reader) = (BackupFolder::new(), target.client());
    let write = |keep_running: &dyn Fn() -> bool| {
        let mut client = source.client();
        while keep_running() {
            for (primary, counter) in client.0.iter_mut().zip(COUNTERS) {
                primary.call(&["INCR", counter]).unwrap();
            }
        }
    };
    let mut last_restored_count = 1;
    let check = |_| {
        wait_until("more writes arrive", || {
            source.client().run("GET a").text().parse().unwrap_or(0) > last_restored_count
        });
        source.wait_for_forks();
        let (_, pause) = back_up_pausing(&source.task(), &folder.plain(), Consistency::Cluster);
        restore(&target.task(), &folder.plain()).unwrap();
        let [a, b, c] = COUNTERS.map(|counter| reader.call(&["GET", counter]).text().parse::<u64>().unwrap());
        assert!(
            a >= b && b >= c && c + 1 >= a && c > last_restored_count,
            "{a}, {b}, {c} after {last_restored_count}"
        );
        last_restored_count = c;
        pause.unwrap()
    };
    let ((), mut pauses) = with_background(write, || (0..50).map(check).collect::<Vec<_>>());
    pauses.sort();
    let (median, longest) = (pauses[25], pauses[49]);
    println!("| write pause across 50 backups | median {median:.1?} | longest {longest:.1?} |");
    assert!(!is_full_suite() || median <= Duration::from_millis(50));
}
