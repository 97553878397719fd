//! Tests the lock recipe in `docs/build/durable-writes.md`. A slow command blocks a primary until its replica is
//! elected, and clients ask both nodes for the same locks.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use futures::future::{join_all, join3};
use ledger::resp::{Connection, Reply};
use serde_json::json;

use super::steps::{LIMIT, create_filled_cluster, wait_for_journal};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::server::Server;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a lock that WAITAOF confirms has one holder, even if a slow command gives its shard two primaries",
    run: |context| run(context).boxed_local(),
};

/// Keys in shard 0.
const LOCKS: [&str; 3] = ["{b}lock0", "{b}lock1", "{b}lock2"];
const SET: &str = "{b}set";
/// How long the primary is blocked. An election takes about 8 s.
const STALL: Duration = Duration::from_secs(30);

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let spec = json!({ "shards": 3, "replicas": 1, "failoverPolicy": { "mode": "Safe" },
        "backup": { "storage": bucket.spec, "continuous": true } });
    let cluster = create_filled_cluster(context, &namespace, spec).await?;
    wait_for_journal(&cluster).await?;
    let (access, primary) = (cluster.client_access(), cluster.primary_of(0).await?);
    let old = cluster.address(&primary).await?;
    let new = cluster.address(&cluster.replica_of(0, &primary).await?).await?;
    let mut blocker = Connection::open(&access, old, LIMIT).await?;
    let slow_command = calibrate_union(&mut blocker).await?;
    let mut early_clients = Vec::new();
    for _ in LOCKS {
        early_clients.push(Connection::open(&access, old, LIMIT).await?);
    }

    let on_old = async {
        let mut probe = Connection::open(&access, old, LIMIT).await;
        while let Ok(connection) = &mut probe
            && connection.call(&["PING"], Duration::from_secs(1)).await.is_ok()
        {}
        join_all(early_clients.iter_mut().zip(LOCKS).map(|(client, lock)| acquire(client, lock, "first")))
            .await
    };
    let on_new = async {
        eventually("the replica to be elected", STALL, async || {
            Server::at(&cluster, new).await?.call(&["SET", "{b}probe", ""]).await.map(drop)
        })
        .await?;
        let mut client = Connection::open(&access, new, LIMIT).await?;
        for lock in LOCKS {
            ensure!(acquire(&mut client, lock, "second").await, "the new primary did not grant {lock}");
        }
        Ok(())
    };
    let (_, granted_by_old, on_new) = join3(blocker.call(&slow_command, LIMIT), on_old, on_new).await;
    on_new?;
    ensure!(!granted_by_old.contains(&true), "locks with two holders: {granted_by_old:?}");
    Ok(())
}

/// The recipe. Returns whether the client holds the lock.
async fn acquire(client: &mut Connection, lock: &str, token: &str) -> bool {
    let commands: [&[&str]; 2] =
        [&["SET", lock, token, "NX", "PX", "120000"], &["WAITAOF", "0", "1", "20000"]];
    let Ok(replies) = client.pipeline(&commands, LIMIT).await else { return false };
    let [set, wait] = replies.as_slice() else { return false };
    set.text() == Some("OK") && wait.items().and_then(<[Reply]>::last).and_then(Reply::number) >= Some(1)
}

/// Fills a set, and returns a `SUNION` of it that takes about [`STALL`] on this machine.
async fn calibrate_union(client: &mut Connection) -> Result<Vec<&'static str>> {
    let members = (0..50_000).map(|number| format!("member{number}"));
    let add: Vec<String> = ["SADD".to_owned(), SET.to_owned()].into_iter().chain(members).collect();
    client.call(&add, LIMIT).await?.number().context("SADD was rejected")?;
    let union = |copies: usize| ["SUNION"].into_iter().chain(vec![SET; copies]).collect::<Vec<_>>();
    let began = Instant::now();
    client.call(&union(300), LIMIT).await?;
    Ok(union(usize::try_from(300 * STALL.as_millis() / began.elapsed().as_millis().max(1))?))
}
