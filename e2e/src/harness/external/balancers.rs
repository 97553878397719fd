//! Simulates a cloud provider and external-dns. Assigns an address to each `LoadBalancer` Service and
//! publishes the host name from its annotation. kube-proxy forwards the traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Service;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use sandbox::address::LOAD_BALANCER_SUBNET;
use serde_json::json;
use tokio::task::JoinSet;

use crate::harness::external::zone::{Records, Zone};

/// The annotation from which external-dns 0.22 and later reads a Service's host name.
const HOST_NAME_ANNOTATION: &str = "external-dns.kubernetes.io/hostname";
/// Interval at which Services are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A fake load balancer controller for one namespace. It stops on drop.
pub(crate) struct Balancers {
    /// The maximum number of Services that get an address.
    quota: Arc<AtomicUsize>,
    _task: JoinSet<()>,
}

impl Balancers {
    /// Starts the controller. Each Service gets its address `delay` after it is first seen.
    pub(crate) fn start(client: &Client, namespace: &str, zone: &Zone, delay: Duration) -> Self {
        let quota = Arc::new(AtomicUsize::new(usize::MAX));
        let mut controller = Controller {
            client: client.clone(),
            namespace: namespace.to_owned(),
            zone: zone.clone(),
            delay,
            quota: Arc::clone(&quota),
            first_seen: BTreeMap::new(),
        };
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                if let Err(error) = controller.assign_addresses().await {
                    eprintln!("the fake load balancer controller failed and will retry: {error:#}");
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
        Self { quota, _task: task }
    }

    /// Limits how many Services get an address, like a cloud provider's quota.
    pub(crate) fn set_quota(&self, services: usize) {
        self.quota.store(services, Ordering::Relaxed);
    }
}

/// The state of the controller's background task.
struct Controller {
    client: Client,
    namespace: String,
    zone: Zone,
    delay: Duration,
    quota: Arc<AtomicUsize>,
    /// When each Service was first seen, keyed by UID.
    first_seen: BTreeMap<Option<String>, Instant>,
}

impl Controller {
    async fn assign_addresses(&mut self) -> Result<()> {
        // List all namespaces, because an earlier scenario's Services keep their addresses until they are deleted.
        let all = Api::<Service>::all(self.client.clone()).list(&ListParams::default()).await?.items;
        let taken: BTreeSet<Ipv4Addr> = all.iter().filter_map(address_of).collect();
        let mut free = (1..255)
            .map(|n| Ipv4Addr::from(u32::from(LOAD_BALANCER_SUBNET) + n))
            .filter(|ip| !taken.contains(ip));
        let balancers = all.iter().filter(|service| {
            let kind = service.spec.as_ref().and_then(|spec| spec.type_.as_deref());
            service.metadata.namespace.as_ref() == Some(&self.namespace) && kind == Some("LoadBalancer")
        });
        let (assigned, waiting): (Vec<_>, Vec<_>) =
            balancers.partition(|service| address_of(service).is_some());
        let mut records: Records =
            assigned.iter().filter_map(|service| dns_record(service, address_of(service)?)).collect();
        self.zone.publish(records.clone());
        let remaining_quota = self.quota.load(Ordering::Relaxed).saturating_sub(assigned.len());
        for service in waiting.into_iter().take(remaining_quota) {
            if self.first_seen.entry(service.uid()).or_insert_with(Instant::now).elapsed() < self.delay {
                continue;
            }
            let address = free.next().context("all addresses are taken")?;
            records.extend(dns_record(service, address));
            self.zone.publish(records.clone());
            let status = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": address }] } } });
            Api::<Service>::namespaced(self.client.clone(), &self.namespace)
                .patch_status(&service.name_any(), &PatchParams::default(), &Patch::Merge(status))
                .await?;
        }
        Ok(())
    }
}

/// Returns a Service's load balancer address.
pub(crate) fn address_of(service: &Service) -> Option<Ipv4Addr> {
    let ingress = service.status.as_ref()?.load_balancer.as_ref()?.ingress.as_ref()?;
    ingress.first()?.ip.as_ref()?.parse().ok()
}

/// Returns the DNS record for a Service's host name annotation, if it has one.
fn dns_record(service: &Service, address: Ipv4Addr) -> Option<(String, Vec<Ipv4Addr>)> {
    Some((service.annotations().get(HOST_NAME_ANNOTATION)?.clone(), vec![address]))
}
