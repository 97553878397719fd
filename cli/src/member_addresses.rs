//! Finds the Pod behind a host name that a node announces. Only the DNS server of the cluster knows
//! such a name, but it begins with the name of the Pod. The announced port may be that of a gateway
//! or Service, so it is not used.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use ledger::AddressMap;
use tokio::sync::{mpsc, watch};
use valkey_cluster_core::model::tls_mode::CLIENT_PORT;

use crate::connection::Connection;

/// The least time between two lists of the Pods. It adds to a gap if a new Pod has just become a
/// primary.
const PAUSE: Duration = Duration::from_millis(100);

/// Returns the addresses for what the nodes of a cluster announce. The Pods are listed again only
/// while host names are asked for, and until the map is dropped.
pub fn member_addresses(connection: &Connection, cluster: &str, members: &[Pod]) -> AddressMap {
    let (publish, known) = watch::channel(addresses_by_name(members));
    let (ask, mut asked) = mpsc::channel(1);
    let (connection, cluster) = (connection.clone(), cluster.to_owned());
    tokio::spawn(async move {
        while asked.recv().await.is_some() {
            if let Ok(members) = connection.members(&cluster).await {
                publish.send_replace(addresses_by_name(&members));
            }
            tokio::time::sleep(PAUSE).await;
        }
    });
    Arc::new(move |endpoint| {
        let of_pod = || {
            // Fails if a list is due already.
            let _ = ask.try_send(());
            known.borrow().get(endpoint.host.split('.').next()?).copied()
        };
        Some(SocketAddr::new(endpoint.host.parse().ok().or_else(of_pod)?, CLIENT_PORT))
    })
}

/// Returns the first address of a Pod, which its node announces.
pub fn pod_address(pod: &Pod) -> Option<IpAddr> {
    pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()
}

fn addresses_by_name(pods: &[Pod]) -> BTreeMap<String, IpAddr> {
    pods.iter().filter_map(|pod| Some((pod.name_any(), pod_address(pod)?))).collect()
}
