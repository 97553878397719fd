//! A non-cluster client uses a single-shard cluster through the primary Service. A demoted primary
//! closes connections that would otherwise get `MOVED` or stop receiving messages. With
//! `clientMode: Standalone`, a client that reconnects promptly gets no error reply, and none of its attempts stalls.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{FutureExt, TryStreamExt as _};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher::{self, Event, watcher};
use ledger::resp::{Connection, Fault};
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

const SERVICE: &str = "valkey-demo-primary";
/// A port that a user adds to the Service, and that must survive a planned failover.
const ADDED_PORT: i32 = 9121;
/// The longest time that a planned failover may leave a standalone client without a reply. One lost `SYN` exceeds it.
const MAX_GAP: Duration = Duration::from_secs(1);
/// The time between two attempts of a client that reconnects promptly.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(10);

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("connects to Services")?;
    let cluster = context.cluster(json!({ "shards": 1, "replicas": 1 })).await?;
    wait_until_settled(&cluster).await?;
    let service = service_address(context, &cluster, SERVICE).await?;

    let mut writer = increment_counter(&cluster, service, 1).await?;
    let mut subscriber = Server::primary(&cluster, 0).await?;
    subscriber.call(&["SSUBSCRIBE", "news"]).await?;
    run_planned_failover(context, &cluster).await?;
    ensure_closed(&mut writer, "a client of the Service").await?;
    ensure_closed(&mut subscriber, "a sharded subscriber").await?;
    increment_counter(&cluster, service, 2).await?;

    patch(&cluster, json!({ "replicas": 0, "networking": { "clientMode": "Standalone" } })).await?;
    wait_until_settled(&cluster).await?;
    let hosts = announced_hosts(&cluster).await?;
    let services: Api<Service> = Api::namespaced(context.client.clone(), &cluster.namespace);
    let added_port = json!({ "spec": { "ports": [{ "name": "added", "port": ADDED_PORT }] } });
    services.patch(SERVICE, &PatchParams::default(), &Patch::Strategic(added_port)).await?;
    tokio::select! {
        restart = Change::Restart.make(context, &cluster) => drop(restart?),
        Err(error) = keep_writing(&cluster, service, context.bound(MAX_GAP)) => return Err(error),
        Err(error) = watch_endpoints(context, &cluster) => return Err(error),
    }
    ensure_announces(&cluster, &hosts, "after a restart without replicas").await?;
    let ports = services.get(SERVICE).await?.spec.and_then(|spec| spec.ports).unwrap_or_default();
    ensure!(ports.iter().any(|port| port.port == ADDED_PORT), "the added port is gone: {ports:?}");
    increment_counter(&cluster, service, 3).await.map(drop)
}

/// Increments a counter, and reconnects promptly when that fails. Fails on an authentication error or any other error
/// reply, a lost write, or a gap above `max_gap`.
async fn keep_writing(cluster: &Cluster, service: SocketAddr, max_gap: Duration) -> Result<Infallible> {
    let (mut connection, mut count, mut written_at) = (None, 0, Instant::now());
    loop {
        let attempt = async {
            let mut open = match connection.take() {
                Some(open) => open,
                None => Connection::open(&cluster.client_access(), service, max_gap).await?,
            };
            Ok((open.call(&["INCR", "writes"], max_gap).await?, open))
        };
        let outcome = attempt.await;
        ensure!(written_at.elapsed() < max_gap, "a write took {:.1?}: {outcome:?}", written_at.elapsed());
        match outcome {
            Ok((reply, open)) => {
                let next = reply.number().filter(|next| *next > count);
                count = next.with_context(|| format!("the reply after {count} writes is {reply:?}"))?;
                (connection, written_at) = (Some(open), Instant::now());
            }
            Err(denial @ Fault::Denied(_)) => bail!(denial),
            Err(_) => {}
        }
        tokio::time::sleep(ATTEMPT_INTERVAL).await;
    }
}

/// Fails once the Service has no usable endpoint. kube-proxy would then lose some `SYN` packets instead of refusing
/// them.
async fn watch_endpoints(context: &TestContext, cluster: &Cluster) -> Result<Infallible> {
    let slices: Api<EndpointSlice> = Api::namespaced(context.client.clone(), &cluster.namespace);
    let selection = watcher::Config::default().labels(&format!("kubernetes.io/service-name={SERVICE}"));
    let mut events = std::pin::pin!(watcher(slices, selection));
    while let Some(event) = events.try_next().await? {
        match event {
            Event::Apply(slice) | Event::InitApply(slice) => {
                let mut conditions = slice.endpoints.iter().filter_map(|e| e.conditions.as_ref());
                let is_usable = conditions.any(|c| c.ready == Some(true) || c.serving == Some(true));
                ensure!(is_usable, "{SERVICE} has no usable endpoint: {:?}", slice.endpoints);
            }
            Event::Delete(_) => bail!("{SERVICE} has lost an EndpointSlice"),
            Event::Init | Event::InitDone => {}
        }
    }
    bail!("the watch has ended")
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
