//! Resolves the hostnames that nodes announce without using cluster DNS, which is unavailable from outside. A
//! hostname's first label names either a Pod or the Service that gives a node its stable IP address. The announced port
//! is ignored, because it may belong to a gateway or Service.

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

/// Minimum interval between Pod list requests. A new primary's hostname resolves only after the next request, so this
/// delay can lengthen the write gap that `probe` measures.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// Returns a map from announced endpoints to socket addresses. Hostname lookups trigger a background
/// refresh of the Pods and Services, until the map is dropped.
///
/// # Errors
/// If the initial list request fails.
pub async fn member_addresses(connection: &Connection, cluster: &ValkeyCluster) -> Result<AddressMap> {
    let has_stable_addresses =
        cluster.status.as_ref().and_then(|status| status.addresses) == Some(AddressesSpec::Service);
    let (connection, cluster) = (connection.clone(), cluster.name_any());
    let (publish, latest) =
        watch::channel(read_addresses(&connection, &cluster, has_stable_addresses).await?);
    let (refresh, mut refresh_requests) = mpsc::channel(1);
    tokio::spawn(async move {
        while refresh_requests.recv().await.is_some() {
            if let Ok(addresses) = read_addresses(&connection, &cluster, has_stable_addresses).await {
                publish.send_replace(addresses);
            }
            tokio::time::sleep(MIN_REFRESH_INTERVAL).await;
        }
    });
    Ok(Arc::new(move |endpoint| {
        let by_name = || {
            // Fails if a refresh is already pending.
            let _ = refresh.try_send(());
            latest.borrow().get(endpoint.host.split('.').next()?).copied()
        };
        Some(SocketAddr::new(endpoint.host.parse().ok().or_else(by_name)?, CLIENT_PORT))
    }))
}

/// Returns a Pod's primary IP address, which the operator also connects to.
pub fn pod_address(pod: &Pod) -> Option<IpAddr> {
    pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()
}

/// Returns the IP addresses of the Pods and Services, by name. Services are always listed, in case stable addresses are
/// enabled while the command runs, but a failure to list them is only an error if `has_stable_addresses` is set.
async fn read_addresses(
    connection: &Connection,
    cluster: &str,
    has_stable_addresses: bool,
) -> Result<BTreeMap<String, IpAddr>> {
    let (pods, services) = tokio::join!(connection.members(cluster), connection.services(cluster));
    let services = if has_stable_addresses { services? } else { services.unwrap_or_default() };
    Ok(addresses_by_name(&pods?, &services))
}

/// Maps each hostname's first label to its IP address.
fn addresses_by_name(pods: &[Pod], services: &[Service]) -> BTreeMap<String, IpAddr> {
    let mut addresses = BTreeMap::new();
    for pod in pods {
        let names = pod.spec.iter().filter_map(|spec| spec.hostname.clone()).chain([pod.name_any()]);
        addresses.extend(names.filter_map(|name| Some((name, pod_address(pod)?))));
    }
    let stable = services.iter().filter(|service| service.annotations().contains_key(labels::SELECTED_POD));
    addresses.extend(stable.filter_map(|service| Some((service.name_any(), cluster_ip(service)?))));
    addresses
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn stable_address_overrides_pod_name() {
        let pod =
            |name, ip| from_value(json!({"metadata": {"name": name}, "status": {"podIP": ip}})).unwrap();
        let service = json!({
            "metadata": {"name": "valkey-c-0-0", "annotations": {labels::SELECTED_POD: "valkey-c-0-2"}},
            "spec": {"clusterIP": "10.96.0.1"},
        });
        let pods = [pod("valkey-c-0-0", "10.0.0.1"), pod("valkey-c-0-2", "10.0.0.2")];
        let addresses = addresses_by_name(&pods, &[from_value(service).unwrap()]);
        assert_eq!(addresses["valkey-c-0-0"].to_string(), "10.96.0.1");
        assert_eq!(addresses["valkey-c-0-2"].to_string(), "10.0.0.2");
    }
}
