//! Stands in for kube-proxy: forwards connections from a Service's loopback address to the Pod that it selects.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::Result;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use valkey_cluster_operator::model::tls_mode::CLIENT_PORT;

/// The routes of one namespace.
#[derive(Default)]
pub(super) struct ServiceProxy {
    /// The Pod IP behind each cluster IP.
    routes: BTreeMap<IpAddr, watch::Sender<Option<IpAddr>>>,
    listeners: JoinSet<()>,
}

impl ServiceProxy {
    /// Listens on the addresses of new Services, and updates all routes.
    pub(super) async fn sync(&mut self, services: &[Service], pods: &[Pod]) -> Result<()> {
        for spec in services.iter().filter_map(|service| service.spec.as_ref()) {
            let Some(ip) = spec.cluster_ip.as_ref().and_then(|ip| ip.parse().ok()) else { continue };
            let is_selected = |pod: &&Pod| {
                spec.selector.iter().flatten().all(|(key, value)| pod.labels().get(key) == Some(value))
            };
            let backend = pods
                .iter()
                .filter(is_selected)
                .find_map(|pod| pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok());
            if let Some(route) = self.routes.get(&ip) {
                route.send_replace(backend);
            } else {
                let (route, backend) = watch::channel(backend);
                self.listeners.spawn(forward(TcpListener::bind((ip, CLIENT_PORT)).await?, backend));
                self.routes.insert(ip, route);
            }
        }
        Ok(())
    }
}

async fn forward(listener: TcpListener, backend: watch::Receiver<Option<IpAddr>>) {
    while let Ok((mut client, _)) = listener.accept().await {
        let Some(ip) = *backend.borrow() else { continue };
        tokio::spawn(async move {
            let mut server = TcpStream::connect((ip, CLIENT_PORT)).await?;
            tokio::io::copy_bidirectional(&mut client, &mut server).await
        });
    }
}
