//! The case of a NAT that forgets the operator's open connections to the API server.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Service;
use kube::Api;
use serde_json::json;
use valkey_cluster_operator::model::addresses::external::ServiceTarget;
use valkey_cluster_operator::resources::addresses::services::service_name;

use super::pair::Pair;
use super::writer::{Route, Writer, Writes};
use crate::harness::fault_guard::{kill_server, silence_api_connections};
use crate::harness::operator::operator_install::operator_pods;
use crate::harness::valkey_cluster::CLIENT_PORT;
use crate::scenarios::full_nodes::trial::CaseRun;

/// The target for the gap in the writes. It includes up to 6 s to notice the silence.
const MAX_WRITE_GAP: Duration = Duration::from_secs(15);
/// Timeout for a new replica. A watch that is only ended by its read timeout takes 75 s.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(50);

pub(super) async fn crash_is_repaired(trial: &CaseRun<'_>) -> Result<()> {
    let context = trial.context;
    let pair = Pair::create(trial, json!({ "failoverPolicy": { "mode": "Safe" } })).await?;
    let route =
        Route { worker: &pair.replica.worker, address: primary_service(trial, &pair).await?, slot: 0 };
    let writer = Writer::start(pair.sandbox, &pair.cluster, route, Writes::Acknowledged).await?;
    let operators = operator_pods(&context.client).await?;
    let _silences =
        operators.iter().map(|pod| silence_api_connections(pair.sandbox, pod)).collect::<Result<Vec<_>>>()?;
    let began = Instant::now();
    kill_server(context, &pair.cluster, &pair.primary.pod).await?;
    pair.wait_for_new_primary().await?;
    pair.cluster.wait_healthy(1, 1, REPAIR_TIMEOUT).await?;
    let took = began.elapsed();
    writer.wait_for_steady_writes(Duration::ZERO, trial.limit).await?;
    let gap = writer.longest_gap_since(began);
    trial.record_measurement(format_args!("write gap {gap:.1?}, new replica after {took:.1?}"));
    ensure!(gap < context.bound(MAX_WRITE_GAP), "writes stalled for {gap:?}");
    trial.wait_until_healthy(&pair.cluster).await
}

async fn primary_service(trial: &CaseRun<'_>, pair: &Pair<'_>) -> Result<SocketAddr> {
    let services = Api::<Service>::namespaced(trial.context.client.clone(), &trial.namespace);
    let service = services.get(&service_name(&pair.cluster.name, ServiceTarget::Primary)).await?;
    let ip = service.spec.and_then(|spec| spec.cluster_ip).context("the primary Service has no address")?;
    Ok(SocketAddr::new(ip.parse()?, CLIENT_PORT))
}
