//! Finds the address behind a host name that a node announces. Only the DNS server of the cluster
//! knows such a name, but it begins with the name of a stable address, or else of the Pod. The
//! announced port may be that of a gateway or Service, so it is not used.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;
use ledger::AddressMap;
use tokio::sync::{mpsc, watch};
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::networking::AddressesSpec;
use valkey_cluster_core::model::tls_mode::CLIENT_PORT;
use valkey_cluster_core::resources::labels;

use crate::connection::Connection;
use crate::port_forward::cluster_ip;

/// The least time between two lists of the Pods. It adds to a gap if a new Pod has just become a
/// primary.
const PAUSE: Duration = Duration::from_millis(100);

/// Returns the addresses for what the nodes of a cluster announce. The Pods and Services are listed
/// again only while host names are asked for, and until the map is dropped.
///
/// # Errors
/// If they cannot be listed now.
pub async fn member_addresses(connection: &Connection, cluster: &ValkeyCluster) -> Result<AddressMap> {
    let is_stable =
        cluster.status.as_ref().and_then(|status| status.addresses) == Some(AddressesSpec::Service);
    let (connection, cluster) = (connection.clone(), cluster.name_any());
    let (publish, known) = watch::channel(read_addresses(&connection, &cluster, is_stable).await?);
    let (ask, mut asked) = mpsc::channel(1);
    tokio::spawn(async move {
        while asked.recv().await.is_some() {
            if let Ok(addresses) = read_addresses(&connection, &cluster, is_stable).await {
                publish.send_replace(addresses);
            }
            tokio::time::sleep(PAUSE).await;
        }
    });
    Ok(Arc::new(move |endpoint| {
        let by_name = || {
            // Fails if a list is due already.
            let _ = ask.try_send(());
            known.borrow().get(endpoint.host.split('.').next()?).copied()
        };
        Some(SocketAddr::new(endpoint.host.parse().ok().or_else(by_name)?, CLIENT_PORT))
    }))
}

/// Returns the first address of a Pod, at which its node listens for the operator.
pub fn pod_address(pod: &Pod) -> Option<IpAddr> {
    pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()
}

/// Lists the Pods and the Services. Only a cluster with stable addresses needs the permission for
/// the Services; any other may be switched to them meanwhile.
async fn read_addresses(
    connection: &Connection,
    cluster: &str,
    is_stable: bool,
) -> Result<BTreeMap<String, IpAddr>> {
    let (pods, services) = tokio::join!(connection.members(cluster), connection.services(cluster));
    let services = if is_stable { services? } else { services.unwrap_or_default() };
    Ok(addresses_by_name(&pods?, &services))
}

/// Returns the address for the first label of each host name.
fn addresses_by_name(pods: &[Pod], services: &[Service]) -> BTreeMap<String, IpAddr> {
    let mut all = BTreeMap::new();
    for pod in pods {
        let names = pod.spec.iter().filter_map(|spec| spec.hostname.clone()).chain([pod.name_any()]);
        all.extend(names.filter_map(|name| Some((name, pod_address(pod)?))));
    }
    let stable = services.iter().filter(|service| service.annotations().contains_key(labels::LEADS_TO));
    all.extend(stable.filter_map(|service| Some((service.name_any(), cluster_ip(service)?))));
    all
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_name_of_a_stable_address_goes_before_that_of_a_pod() {
        let pod =
            |name, ip| from_value(json!({"metadata": {"name": name}, "status": {"podIP": ip}})).unwrap();
        let service = json!({
            "metadata": {"name": "valkey-c-0-0", "annotations": {labels::LEADS_TO: "valkey-c-0-2"}},
            "spec": {"clusterIP": "10.96.0.1"},
        });
        let pods = [pod("valkey-c-0-0", "10.0.0.1"), pod("valkey-c-0-2", "10.0.0.2")];
        let all = addresses_by_name(&pods, &[from_value(service).unwrap()]);
        assert_eq!(all["valkey-c-0-0"].to_string(), "10.96.0.1");
        assert_eq!(all["valkey-c-0-2"].to_string(), "10.0.0.2");
    }
}
