//! Reads certificates from the Secret referenced in the spec and from the Secret that the operator
//! publishes for the nodes.
//!
//! The caller skips refreshes while a slot owner is missing, so that a forced failover does not wait for the
//! API server. If a read fails, the last known certificates are used, so that other work is not blocked.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{Api, ResourceExt};

use super::failed_reads::failed_read;
use crate::model::certificates::AuthoritySource;
use crate::model::{
    Certificates, Desired, FailedRead, Moment, NodeReport, Observed, Phase, Pod, PodName, PodUid, TlsMode,
};
use crate::resources::labels;
use crate::resources::tls::certificates::{self};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::state::node_access::{NodeTransport, REVALIDATE_INTERVAL_MS, SourceSecret};
use crate::valkey::TransportExceptions;

/// Whether the cluster uses TLS or its spec enables it.
fn involves_tls(desired: &Desired, pods: &BTreeMap<PodName, Pod>) -> bool {
    desired.template.tls.is_some() || pods.values().any(|p| p.has_certificates)
}

/// Returns the nodes that may not be reachable over TLS on the standard port. While a cluster switches to or
/// from TLS, a node may serve TLS on a separate port; `on_separate_port` says whether each was last seen doing
/// so.
///
/// A Pod created without certificates only supports plaintext. The operator learns this from the API
/// server rather than by probing, so that a network attacker cannot trick it into sending its password
/// in plaintext to a Pod that has certificates.
pub(crate) fn transport_exceptions(
    desired: &Desired,
    pods: &BTreeMap<PodName, Pod>,
    on_separate_port: &BTreeMap<PodUid, bool>,
) -> TransportExceptions {
    let is_switching = desired.template.tls.is_none() || pods.values().any(|p| !p.has_certificates);
    let running = || pods.values().filter(|p| p.phase == Phase::Running);
    let tls_ips: BTreeSet<IpAddr> = running().filter(|p| p.has_certificates).filter_map(|p| p.ip).collect();
    let plain_ips =
        running().filter(|p| !p.has_certificates).filter_map(|p| p.ip).filter(|ip| !tls_ips.contains(ip));
    // `Some(true)` to try the separate port first, `Some(false)` to try it last, `None` to never try it.
    let prefers_separate_port = |p: &Pod| match on_separate_port.get(&p.uid) {
        // Skip the separate TLS port if the node replied on the standard port and no TLS switch is in
        // progress.
        Some(false) if !is_switching => None,
        was_on_separate_port => Some(is_switching || was_on_separate_port == Some(&true)),
    };
    TransportExceptions {
        plain_text: plain_ips.collect(),
        separate_port_first: running()
            .filter(|p| p.has_certificates)
            .filter_map(|p| Some((p.ip?, prefers_separate_port(p)?)))
            .collect(),
    }
}

/// Records whether each member serves TLS on the standard port or on the separate port used during a TLS
/// switch, for the next observation.
pub fn record_transport(
    pods: &BTreeMap<PodName, Pod>,
    nodes: &BTreeMap<PodUid, Observed<NodeReport>>,
    memory: &mut ClusterMemory,
) {
    let on_separate_port = &mut memory.credentials.certificates.on_separate_port;
    on_separate_port.retain(|uid, _| nodes.contains_key(uid));
    for pod in pods.values().filter(|p| p.has_certificates) {
        if let Some(node) = nodes.get(&pod.uid).and_then(Observed::reported) {
            on_separate_port.insert(pod.uid.clone(), TlsMode::of(node) != Some(TlsMode::Tls));
        }
    }
}

/// Determines how to connect to the nodes, reading the Secrets only if that is not known yet.
pub async fn ensure_transport(
    ctx: &Ctx,
    desired: &Desired,
    pods: &BTreeMap<PodName, Pod>,
    now: Moment,
    memory: &mut ClusterMemory,
) {
    if !involves_tls(desired, pods) {
        let tls_state = &mut memory.credentials.certificates;
        (tls_state.transport, tls_state.exceptions) = (NodeTransport::Plain, TransportExceptions::default());
        tls_state.read_error = None;
        return;
    }
    if !matches!(memory.credentials.certificates.transport, NodeTransport::Tls(_)) {
        read_node_secret(ctx, desired, memory).await;
        read_spec_certificates(ctx, desired, now, memory).await;
        memory.credentials.certificates.update_transport(pods);
    }
    let tls_state = &mut memory.credentials.certificates;
    tls_state.exceptions = transport_exceptions(desired, pods, &tls_state.on_separate_port);
}

/// Reads the certificates again if they may have changed.
pub async fn refresh_certificates(
    ctx: &Ctx,
    desired: &Desired,
    pods: &BTreeMap<PodName, Pod>,
    now: Moment,
    memory: &mut ClusterMemory,
) {
    if !involves_tls(desired, pods) {
        return;
    }
    let name = labels::certificates_name(&desired.key.name);
    let cached_version = ctx.secret_meta(&desired.key.namespace, &name).and_then(|s| s.resource_version());
    let tls_state = &memory.credentials.certificates;
    if cached_version.as_deref() != tls_state.version() || tls_state.read_error.is_some() {
        read_node_secret(ctx, desired, memory).await;
    }
    read_spec_certificates(ctx, desired, now, memory).await;
    memory.credentials.certificates.update_transport(pods);
}

/// Returns the certificate state for the planner, or `None` for a cluster without TLS.
pub fn known_certificates(
    desired: &Desired,
    pods: &BTreeMap<PodName, Pod>,
    memory: &ClusterMemory,
) -> Option<Certificates> {
    let host_domain = labels::host_domain(desired);
    let tls_state = &memory.credentials.certificates;
    let certificates = involves_tls(desired, pods).then(|| tls_state.observed(host_domain.as_deref()))?;
    Some(match &desired.access.external {
        Some(external) => tls_state.with_external_names(certificates, &external.domain),
        None => certificates,
    })
}

/// Reads the Secret that the operator publishes for the nodes.
async fn read_node_secret(ctx: &Ctx, desired: &Desired, memory: &mut ClusterMemory) {
    let api: Api<Secret> = Api::namespaced(ctx.clients.api.clone(), &desired.key.namespace);
    let name = labels::certificates_name(&desired.key.name);
    let live = api.get_opt(&name).await;
    let tls_state = &mut memory.credentials.certificates;
    tls_state.read_error = None;
    match live {
        Ok(Some(secret)) => tls_state.store_node_secret(&secret, &desired.key),
        // The Secret is gone, but the nodes still have its certificates loaded.
        Ok(None) => {
            if let Some(read) = &mut tls_state.node_secret {
                read.version = None;
            }
        }
        Err(error) => {
            tracing::warn!(%error, "failed to read the published certificates");
            let read = failed_read(ctx, &format!("Secret {name}"), error);
            if tls_state.node_secret.is_none() {
                tls_state.read_error = Some(FailedRead { is_essential: true, ..read });
            }
        }
    }
}

/// Reads the certificates that the spec references, which are the source of those published for the nodes.
async fn read_spec_certificates(ctx: &Ctx, desired: &Desired, now: Moment, memory: &mut ClusterMemory) {
    let Some(name) = desired.template.tls.as_ref().and_then(|t| t.secret.clone()) else {
        memory.credentials.certificates.source = None;
        return;
    };
    if let Err(error) = try_read_spec_certificates(ctx, desired, name, now, memory).await {
        tracing::warn!(%error, "failed to read the certificates of the spec");
        let failure = failed_read(ctx, "a certificate in spec.networking.tls", error);
        memory
            .credentials
            .certificates
            .source
            .get_or_insert_with(|| SourceSecret::unreadable(failure.message));
    }
}

async fn try_read_spec_certificates(
    ctx: &Ctx,
    desired: &Desired,
    name: String,
    now: Moment,
    memory: &mut ClusterMemory,
) -> kube::Result<()> {
    // Read again if the watch on Secret metadata shows a new version, and otherwise periodically. The periodic
    // read picks up changes to client CAs in ConfigMaps, which are not watched.
    let cached_version =
        |name: &str| ctx.secret_meta(&desired.key.namespace, name).and_then(|s| s.resource_version());
    let authorities = &desired.template.client_certificates.authorities;
    let client_ca_versions =
        (authorities.clone(), authorities.iter().map(|ca| cached_version(&ca.name)).collect());
    let host_domain = labels::host_domain(desired);
    let is_fresh = |s: &SourceSecret| {
        let is_unchanged =
            s.name == name && s.version == cached_version(&name) && s.clients == client_ca_versions;
        is_unchanged && s.host_domain == host_domain && now.since(s.at) < REVALIDATE_INTERVAL_MS
    };
    if memory.credentials.certificates.source.as_ref().is_some_and(is_fresh) {
        return Ok(());
    }
    let api: Api<Secret> = Api::namespaced(ctx.clients.api.clone(), &desired.key.namespace);
    let live = api.get_opt(&name).await?;
    let version = live.as_ref().and_then(ResourceExt::resource_version);
    // The certificate must cover the nodes' hostnames, unless the one already published does not cover them
    // either.
    let required_domain =
        host_domain.as_deref().filter(|domain| memory.credentials.certificates.requires_names(domain));
    let mut contents = match live {
        Some(secret) => certificates::read_desired_certificates(&secret, required_domain, now),
        None => Err(format!(
            "there is no Secret {name} in this namespace: {}",
            certificates::missing_secret_advice(&desired.key.namespace)
        )),
    };
    let mut client_only_cas = BTreeSet::new();
    for source in authorities {
        let text = read_client_authorities(ctx, desired, source).await?;
        let added = contents
            .as_mut()
            .map_err(|why| why.clone())
            .and_then(|(store, trust)| certificates::add_client_authorities((store, trust), source, &text?));
        match added {
            Ok(added) => client_only_cas.extend(added),
            Err(why) => contents = Err(why),
        }
    }
    memory.credentials.certificates.source = Some(SourceSecret {
        at: now,
        name,
        version,
        host_domain,
        contents,
        clients: client_ca_versions,
        client_only_cas,
    });
    Ok(())
}

/// Reads additional client CAs. The inner error is a user-facing message.
async fn read_client_authorities(
    ctx: &Ctx,
    desired: &Desired,
    source: &AuthoritySource,
) -> kube::Result<Result<String, String>> {
    let (client, namespace) = (ctx.clients.api.clone(), &desired.key.namespace);
    let (kind, text) = if source.is_config_map {
        let live = Api::<ConfigMap>::namespaced(client, namespace).get_opt(&source.name).await?;
        ("ConfigMap", live.and_then(|map| map.data?.remove(&source.key)))
    } else {
        let live = Api::<Secret>::namespaced(client, namespace).get_opt(&source.name).await?;
        let bytes = live.and_then(|secret| secret.data?.remove(&source.key));
        ("Secret", bytes.map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned()))
    };
    Ok(text.ok_or_else(|| {
        format!(
            "there is no {kind} {} with the key {} in this namespace: create it, or fix \
             spec.networking.tls.clientAuth.ca",
            source.name, source.key
        )
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Revision, Shard, TlsSettings};
    use crate::resources::effective_spec::without_unusable_tls;

    fn pod(name: &str, ip: &str, encrypted: bool) -> (PodName, Pod) {
        let pod = Pod {
            ip: ip.parse().ok(),
            phase: Phase::Running,
            has_certificates: encrypted,
            ..Pod::new(PodName::new(name), PodUid::new(name), (Shard(0), 0), Revision::new("r"))
        };
        (pod.name.clone(), pod)
    }

    fn desired_with_tls(tls: bool) -> Desired {
        let mut desired = Desired::default();
        desired.template.tls =
            tls.then_some(TlsSettings { secret: None, client_auth: crate::model::ClientAuth::Optional });
        desired
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn plaintext_only_for_pods_without_certificates() {
        let pods = BTreeMap::from([
            pod("a", "10.0.0.1", false),
            pod("b", "10.0.0.2", true),
            // If two Pods share an address, the Pod with certificates takes precedence.
            pod("c", "10.0.0.2", false),
        ]);
        let exceptions = transport_exceptions(&desired_with_tls(true), &pods, &BTreeMap::new());
        assert_eq!(exceptions.plain_text, BTreeSet::from([ip("10.0.0.1")]));
        assert_eq!(exceptions.separate_port_first, BTreeMap::from([(ip("10.0.0.2"), true)]));
    }

    #[test]
    fn settled_node_uses_single_port() {
        let pods = BTreeMap::from([
            pod("a", "10.0.0.1", true),
            pod("b", "10.0.0.2", true),
            pod("c", "10.0.0.3", true),
        ]);
        let on_separate_port = BTreeMap::from([(PodUid::new("a"), false), (PodUid::new("b"), true)]);
        let exceptions = transport_exceptions(&desired_with_tls(true), &pods, &on_separate_port);
        // The third node's port is unknown, as after an operator restart.
        assert_eq!(
            exceptions.separate_port_first,
            BTreeMap::from([(ip("10.0.0.2"), true), (ip("10.0.0.3"), false)])
        );
        let exceptions = transport_exceptions(&desired_with_tls(false), &pods, &on_separate_port);
        assert_eq!(
            exceptions.separate_port_first.len(),
            3,
            "all nodes should try both ports while TLS is being disabled"
        );
    }

    #[test]
    fn stays_plaintext_until_certificate_is_usable() {
        let pods = BTreeMap::from([pod("a", "10.0.0.1", false)]);
        let mut memory = ClusterMemory::default();
        assert_eq!(
            without_unusable_tls(desired_with_tls(true), &pods, false).template.tls,
            None,
            "TLS should stay off until the certificate is read"
        );
        assert!(
            without_unusable_tls(desired_with_tls(true), &BTreeMap::new(), false).template.tls.is_some(),
            "a new cluster should wait for its certificate"
        );
        let tls_state = &mut memory.credentials.certificates;
        tls_state.update_transport(&pods);
        assert!(matches!(tls_state.transport, NodeTransport::Plain), "the nodes should stay reachable");
        let encrypted = BTreeMap::from([pod("a", "10.0.0.1", true)]);
        for pods in [BTreeMap::new(), encrypted] {
            tls_state.update_transport(&pods);
            assert!(
                matches!(tls_state.transport, NodeTransport::Unknown),
                "should not fall back to plaintext: {pods:?}"
            );
        }
    }

    #[test]
    fn never_falls_back_from_tls() {
        let pods = BTreeMap::from([pod("a", "10.0.0.1", true)]);
        assert!(without_unusable_tls(desired_with_tls(true), &pods, false).template.tls.is_some());
    }
}
