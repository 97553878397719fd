//! Checks which addresses a cluster announces to clients and whether they are reachable.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Service;
use kube::Api;
use ledger::resp::SlotMap;

use super::changes::LIMIT;
use crate::harness::context::TestContext;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::eventually;

/// Returns the hosts in `CLUSTER SLOTS` once all nodes agree and list every member.
pub(super) async fn announced_hosts(cluster: &Cluster) -> Result<BTreeSet<String>> {
    eventually("all nodes to list every member", LIMIT, async || {
        let (pods, mut lists) = (cluster.addresses().await?, BTreeSet::new());
        for address in pods.values() {
            let slots = Server::at(cluster, *address).await?.call(&["CLUSTER", "SLOTS"]).await?;
            let map = SlotMap::read(&slots, "").map_err(anyhow::Error::msg)?;
            let nodes = map.ranges().flat_map(|range| range.replicas.iter().chain([&range.primary]));
            lists.insert(nodes.map(|node| node.host.clone()).collect::<BTreeSet<String>>());
        }
        ensure!(
            lists.len() == 1 && lists.iter().all(|list| list.len() == pods.len()),
            "the nodes list {lists:?}"
        );
        lists.pop_first().context("there is no Pod")
    })
    .await
}

/// Waits for the nodes to agree, and checks that they announce exactly `hosts`.
pub(super) async fn ensure_announces(cluster: &Cluster, hosts: &BTreeSet<String>, when: &str) -> Result<()> {
    let announced = announced_hosts(cluster).await?;
    ensure!(announced == *hosts, "{when}, the cluster announces {announced:?} instead of {hosts:?}");
    Ok(())
}

/// Waits until each address routes to a node in a healthy cluster.
pub(super) async fn wait_until_all_route(cluster: &Cluster, hosts: &BTreeSet<String>) -> Result<()> {
    for host in hosts {
        let address = SocketAddr::new(host.parse()?, CLIENT_PORT);
        eventually(&format!("{address} to route to a node"), LIMIT, async || {
            let info = Server::at(cluster, address).await?.call(&["CLUSTER", "INFO"]).await?;
            ensure!(
                info.text().is_some_and(|text| text.contains("cluster_state:ok")),
                "CLUSTER INFO returned {info:?}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Returns the cluster IP of a Service, with the client port.
pub(super) async fn service_address(
    context: &TestContext,
    cluster: &Cluster,
    name: &str,
) -> Result<SocketAddr> {
    let service = Api::<Service>::namespaced(context.client.clone(), &cluster.namespace).get(name).await?;
    let ip =
        service.spec.and_then(|spec| spec.cluster_ip).with_context(|| format!("{name} has no address"))?;
    Ok(SocketAddr::new(ip.parse()?, CLIENT_PORT))
}
