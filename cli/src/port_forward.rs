//! Connects to a node from outside its cluster by a port-forward to its Pod, as `kubectl
//! port-forward` does.
//!
//! Opens connections only to the API server and, on 127.0.0.1, to itself.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use tokio::net::{TcpListener, TcpStream};

use ledger::resp::{Connector, plain_socket};
use valkey_cluster_core::resources::labels;

/// Returns a connector that reaches a namespace's Pods by Pod IP or stable address.
pub fn pod_connector(client: Client, namespace: &str) -> Connector {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let services: Api<Service> = Api::namespaced(client, namespace);
    std::sync::Arc::new(move |addr| {
        let (pods, services) = (pods.clone(), services.clone());
        Box::pin(async move {
            let stream = open_port_forward(&pods, &services, addr).await;
            stream.map(plain_socket).map_err(|error| std::io::Error::other(format!("{error:#}")))
        })
    })
}

/// Opens a port-forward and returns it as a socket: a pair of sockets on 127.0.0.1 with a copy task
/// in between.
async fn open_port_forward(pods: &Api<Pod>, services: &Api<Service>, addr: SocketAddr) -> Result<TcpStream> {
    let name = match pod_with_ip(pods, addr.ip()).await? {
        Some(name) => name,
        None => pod_behind_service(services, addr.ip()).await?,
    };
    let mut forwarder = pods.portforward(&name, &[addr.port()]).await.context("port-forward")?;
    let mut remote = forwarder.take_stream(addr.port()).context("the port-forward has no stream")?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let local = TcpStream::connect(listener.local_addr()?).await?;
    let (mut accepted, peer) = listener.accept().await?;
    ensure!(
        peer == local.local_addr()?,
        "another process connected to a socket that was meant for a port-forward"
    );
    local.set_nodelay(true)?;
    accepted.set_nodelay(true)?;
    tokio::spawn(async move {
        // Closing either side closes the other. If the Pod refuses the connection, the stream ends
        // without any data.
        let _ = tokio::io::copy_bidirectional(&mut accepted, &mut remote).await;
        drop(forwarder);
    });
    Ok(local)
}

/// Returns the Pod that currently has this IP address.
async fn pod_with_ip(pods: &Api<Pod>, ip: IpAddr) -> Result<Option<String>> {
    let by_ip = ListParams::default().fields(&format!("status.podIP={ip}"));
    let candidates = pods.list(&by_ip).await?.items;
    let alive = |pod: &Pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        !matches!(phase, Some("Succeeded" | "Failed"))
    };
    Ok(candidates.iter().find(|pod| alive(pod)).map(ResourceExt::name_any))
}

/// Returns the Pod that the Service with this cluster IP (a node's stable address) currently routes to.
async fn pod_behind_service(services: &Api<Service>, ip: IpAddr) -> Result<String> {
    let by_cluster_label = ListParams::default().labels(labels::CLUSTER);
    let cluster_services =
        services.list(&by_cluster_label).await.with_context(|| format!("no Pod has the address {ip}"))?;
    let service = cluster_services.iter().find(|service| cluster_ip(service) == Some(ip));
    let pod = service.and_then(|service| service.annotations().get(labels::SELECTED_POD));
    pod.cloned().with_context(|| format!("no Pod has the address {ip}"))
}

/// Returns the first cluster IP of a Service.
pub fn cluster_ip(service: &Service) -> Option<IpAddr> {
    service.spec.as_ref()?.cluster_ip.as_ref()?.parse().ok()
}
