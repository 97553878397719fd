//! Tests on real servers that a slot is not opened (set to `MIGRATING` and `IMPORTING`) if its migration cannot
//! finish. Server 0 is the source, and server 1 is the target.

use std::time::Duration;

use testkit::valkey::server_binaries;

use crate::execute::valkey::tests::TestCluster;
use crate::model::{NodeStep, Outcome};
use crate::valkey::{ConnectOptions, Connector, FredConnector};

/// Runs the step that migrates slots 3299 to 3301 five times, and expects the last run to fail with
/// `expected_message`. Checks that of these slots, only 3300 remains on the source, and that it is not open.
async fn assert_slot_stays_closed(env: &TestCluster, expected_message: &str) {
    let step = NodeStep::MigrateSlotsByKey {
        on: env.target(0),
        to: env.target(1),
        slots: "3299-3301".parse().unwrap(),
    };
    let mut outcome = Outcome::Done;
    for _ in 0..5 {
        outcome = env.executor.run(&step).await;
    }
    assert!(
        matches!(&outcome, Outcome::Failed(why) if why.message.contains(expected_message)),
        "{outcome:?}"
    );
    let nodes = env.wait_until("no slot is open", |n| n.iter().all(|n| n.open_slots.is_empty())).await;
    assert_eq!([3299, 3300, 3301].map(|slot| nodes[1].slots().contains(slot)), [true, false, true]);
    assert_eq!((nodes[0].keys, nodes[1].keys), (2, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn unmovable_slot_stays_closed_on_real_servers() {
    for program in server_binaries() {
        let (mut env, _) = TestCluster::formed(&program, &[]).await;
        let access = ConnectOptions::default();
        let source = FredConnector.connect(env.servers[0].addr(), &access).await.unwrap();
        let target = FredConnector.connect(env.servers[1].addr(), &access).await.unwrap();
        // The hash tag is in slot 3300.
        source.call(&["SET", "{b}small", "x"]).await.unwrap();
        source.call(&["SETRANGE", "{b}large", "12000000", "x"]).await.unwrap();

        env.executor.large_key_limit = Duration::from_millis(100);
        assert_slot_stays_closed(&env, "{b}large").await;

        env.executor.large_key_limit = Duration::MAX;
        target.call(&["CONFIG", "SET", "cluster-node-timeout", "5000", "maxmemory", "11mb"]).await.unwrap();
        source.call(&["CONFIG", "SET", "cluster-node-timeout", "5000"]).await.unwrap();
        assert_slot_stays_closed(&env, "Raise spec.resources.limits.memory").await;

        target.call(&["CONFIG", "SET", "maxmemory", "200mb"]).await.unwrap();
        let step = NodeStep::MigrateSlotsByKey {
            on: env.target(0),
            to: env.target(1),
            slots: "3300".parse().unwrap(),
        };
        for _ in 0..5 {
            env.run_ok(step.clone()).await;
        }
        env.wait_until("the slot has moved", |n| n[1].slots().contains(3300) && n[1].keys == 2).await;
    }
}
