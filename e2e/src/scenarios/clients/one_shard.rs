//! A non-cluster client uses a single-shard cluster through the primary Service. A demoted primary
//! closes connections that would otherwise get `MOVED` or stop receiving messages.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;

use super::changes::{Change, LIMIT, patch, wait_until_settled};
use super::topology::{announced_hosts, ensure_announces, service_address};
use crate::harness::context::TestContext;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::rollout::pod_template::run_planned_failover;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a Service tracks a single shard's primary, and a demoted primary closes its connections",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("connects to Services")?;
    let cluster = context.cluster(json!({ "shards": 1, "replicas": 1 })).await?;
    wait_until_settled(&cluster).await?;
    let service = service_address(context, &cluster, "valkey-demo-primary").await?;

    let mut writer = increment_counter(&cluster, service, 1).await?;
    let mut subscriber = Server::primary(&cluster, 0).await?;
    subscriber.call(&["SSUBSCRIBE", "news"]).await?;
    run_planned_failover(context, &cluster).await?;
    ensure_closed(&mut writer, "a client of the Service").await?;
    ensure_closed(&mut subscriber, "a sharded subscriber").await?;
    increment_counter(&cluster, service, 2).await?;

    patch(&cluster, json!({ "replicas": 0 })).await?;
    wait_until_settled(&cluster).await?;
    let hosts = announced_hosts(&cluster).await?;
    Change::Restart.make(context, &cluster).await?;
    ensure_announces(&cluster, &hosts, "after a restart without replicas").await?;
    increment_counter(&cluster, service, 3).await.map(drop)
}

/// Reconnects until the Service routes to the primary, then increments a counter and checks that it
/// equals `expected`.
async fn increment_counter(cluster: &Cluster, service: SocketAddr, expected: u64) -> Result<Server> {
    let (server, value) = eventually("the Service to route to the primary", LIMIT, async || {
        let mut server = Server::at(cluster, service).await?;
        let value = server.number(&["INCR", "counter"]).await?;
        Ok((server, value))
    })
    .await?;
    ensure!(value == expected, "the counter is {value} instead of {expected}");
    Ok(server)
}

async fn ensure_closed(connection: &mut Server, client: &str) -> Result<()> {
    eventually(&format!("the connection of {client} to be closed"), LIMIT, async || {
        let reply = connection.attempt(&["PING"]).await;
        ensure!(reply.is_err(), "the connection is still open: {reply:?}");
        Ok(())
    })
    .await
}
