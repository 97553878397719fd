//! Tests that a node failure interrupts a migration, and that the next attempt completes it. Servers 0 and 1
//! are the source and target primaries, and 2 and 3 are their replicas.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use testkit::valkey::server_binaries;

use crate::execute::valkey::tests::TestCluster;
use crate::model::{NodeStep, Outcome, Slots};
use crate::valkey::{ConnectOptions, Connector, FredConnector};

/// One of these slots holds the keys with the hash tag `{b}`. The others are empty.
const SLOTS: &str = "3250-3399";
const KEY_COUNT: u64 = 1200;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn interrupt_ends_replica_wait_on_real_servers() {
    for program in server_binaries() {
        let (mut cluster, _) = TestCluster::formed(&program, &[]).await;
        let source =
            FredConnector.connect(cluster.servers[0].addr(), &ConnectOptions::default()).await.unwrap();
        let names: Vec<String> = (0..KEY_COUNT).map(|n| format!("{{b}}{n}")).collect();
        let writes: Vec<Vec<&str>> = names.iter().map(|name| vec!["SET", name, "x"]).collect();
        assert!(source.call_many(&writes).await.iter().all(Result::is_ok));
        let slots: Slots = SLOTS.parse().unwrap();
        let step = NodeStep::MigrateSlotsByKey {
            on: cluster.target(0),
            to: cluster.target(1),
            slots: slots.clone(),
        };
        let is_replica_lost = Arc::new(AtomicBool::new(false));
        let interrupt_flag = Arc::clone(&is_replica_lost);
        cluster.executor.interrupt = Arc::new(move || interrupt_flag.load(Ordering::Relaxed));

        // Freeze the source's replica. `CLUSTER SETSLOT` waits for it, so the source blocks while opening a
        // slot. Without the interrupt, the step would fail when that wait times out.
        cluster.servers[2].signal("STOP");
        // Report the replica as lost once the source has a blocked client (flag `b`), which is the `SETSLOT`.
        let lose_replica = async {
            while !source.call(&["CLIENT", "LIST"]).await.unwrap().text().unwrap().contains(" flags=b ") {}
            is_replica_lost.store(true, Ordering::Relaxed);
        };
        let outcome = tokio::select! {
            outcome = cluster.executor.run(&step) => outcome,
            () = async { lose_replica.await; std::future::pending::<()>().await } => unreachable!(),
        };
        cluster.servers[2].signal("CONT");
        // On a slow machine, the step's time budget may run out before it opens a slot.
        let was_waiting = is_replica_lost.swap(false, Ordering::Relaxed);
        let was_interrupted = matches!(&outcome, Outcome::Stale(why) if why.contains("was lost"));
        assert!(was_interrupted || !was_waiting, "{outcome:?}");

        for _ in 0..100 {
            if !slots.is_subset(cluster.wait_until("all nodes respond", |n| n.len() == 4).await[1].slots()) {
                cluster.executor.run(&step).await;
            }
        }
        cluster
            .wait_until("slots and keys have moved", |n| {
                n.len() == 4
                    && slots.is_subset(n[1].slots())
                    && n.iter().map(|node| node.keys).eq([0, KEY_COUNT, 0, KEY_COUNT])
                    && n.iter().all(|node| node.open_slots.is_empty())
            })
            .await;
    }
}
