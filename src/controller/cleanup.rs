//! Cleans up after a deleted `ValkeyCluster`: releases its Pods, then deletes the operator's password Secret. A
//! terminating Pod waits in its preStop hook until the operator releases it by setting a marker on its node.
//!
//! The Secret has no owner reference, because garbage collection would delete it while the operator
//! still needs the passwords to release Pods. It is kept until no Pod with this `ValkeyCluster`'s UID
//! remains.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{DeleteParams, ListParams, Preconditions};
use kube::runtime::controller::{self, Action, Controller};
use kube::{Api, ResourceExt};
use tokio_util::sync::CancellationToken;

use crate::api::ValkeyCluster;
use crate::error::{Error, Result};
use crate::kubernetes::watch::SecretMeta;
use crate::model::{self, ClusterKey, Phase};
use crate::observe;
use crate::resources::{self, Credentials, labels};
use crate::state::context::{Backoff, Ctx};
use crate::state::node_access::{self, operator_access};
use crate::util::parallel;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{ConnectOptions, Tls, TransportExceptions, commands};

/// Maximum number of clusters cleaned up concurrently.
const CONCURRENCY: u16 = 8;
/// Retry delay for a process without a valid lease.
const NOT_LEADING_DELAY: Duration = Duration::from_secs(1);
/// Delay between attempts to release terminating Pods. Their hooks may not have started yet, or may
/// miss the first attempt.
const RELEASE_RETRY: Duration = Duration::from_millis(500);
/// Maximum number of nodes contacted concurrently.
const MAX_CONCURRENT_NODES: usize = 32;
/// How often to check for deletions that the watches missed. The check only reads the caches.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);

/// Runs the cleanup controller until `stop` is cancelled.
pub async fn run(ctx: Arc<Ctx>, stop: CancellationToken) {
    let triggered_objects = ctx.triggers.triggered_secrets();
    let initial_objects = stream::iter(ctx.stores.secrets.state_filter(labels::is_managed));
    Controller::for_shared_stream(initial_objects, ctx.stores.secrets.clone())
        .with_config(controller::Config::default().concurrency(CONCURRENCY))
        .reconcile_on(triggered_objects)
        .graceful_shutdown_on(stop.cancelled_owned())
        .run(
            |secret, ctx| async move { reconcile_secret(&secret, &ctx).await }.boxed(),
            |secret, error, ctx| requeue_after_failure(&secret, error, &ctx),
            Arc::clone(&ctx),
        )
        .for_each(|result| async {
            match result {
                Ok(_)
                | Err(controller::Error::ReconcilerFailed(..) | controller::Error::ObjectNotFound(_)) => {}
                Err(error) => tracing::warn!(%error, "cleanup of deleted clusters failed"),
            }
        })
        .await;
}

/// Releases the terminating Pods of the Secret's cluster if the main controller will not. Deletes the Secret once
/// the `ValkeyCluster` and all its Pods are gone.
async fn reconcile_secret(secret: &SecretMeta, ctx: &Arc<Ctx>) -> Result<Action> {
    // A managed Secret without the cluster label and UID annotation does not hold the passwords.
    let Some(cluster) = cluster_of(secret) else { return Ok(Action::await_change()) };
    let waiting_pods = pods_of_deleted_cluster(&cluster, ctx);
    if ctx.is_cluster_cached(&cluster) && waiting_pods.is_empty() {
        return Ok(Action::requeue(CHECK_INTERVAL));
    }
    if !ctx.leadership.holds_lease() {
        return Err(Error::NotLeading);
    }
    if !waiting_pods.is_empty() && !holds_passwords(secret, &cluster) {
        return Ok(Action::requeue(RELEASE_RETRY));
    }
    if !waiting_pods.is_empty() {
        // The Pods may belong to an earlier cluster with this name. This Secret still works for them, because a
        // new cluster inherits the operator's password.
        if let Some(credentials) = remaining_credentials(secret, &cluster, ctx).await? {
            let tls = tls_for_remaining_pods(&cluster, ctx).await?;
            release_pods(&waiting_pods, &credentials, tls.as_ref(), ctx).await;
        }
        return Ok(Action::requeue(RELEASE_RETRY));
    }
    // The caches may be stale, so confirm with a live read.
    let clusters = Api::<ValkeyCluster>::namespaced(ctx.clients.api.clone(), &cluster.namespace);
    let live_uid = clusters.get_metadata_opt(&cluster.name).await?.and_then(|live| live.uid());
    if live_uid.as_ref() != Some(&cluster.uid) {
        let pods = Api::<Pod>::namespaced(ctx.clients.api.clone(), &cluster.namespace);
        let by_cluster_uid =
            ListParams::default().labels(&format!("{}={}", labels::CLUSTER_UID, cluster.uid));
        // Each Pod deletion triggers another reconciliation of this Secret. Deliberately orphaned Pods
        // may remain indefinitely.
        if pods.list_metadata(&by_cluster_uid.limit(1)).await?.items.is_empty() {
            delete_secret(secret, &cluster, ctx).await?;
        }
    }
    ctx.backoff.clear(&cluster);
    Ok(Action::requeue(CHECK_INTERVAL))
}

/// Returns the terminating Pods with this cluster name that the main controller will not release,
/// because their `ValkeyCluster` is gone or is being deleted with an invalid spec.
fn pods_of_deleted_cluster(cluster: &ClusterKey, ctx: &Ctx) -> Vec<Arc<Pod>> {
    let is_terminating_member = |p: &Pod| {
        p.metadata.namespace.as_ref() == Some(&cluster.namespace)
            && p.metadata.deletion_timestamp.is_some()
            && p.labels().get(labels::CLUSTER) == Some(&cluster.name)
    };
    let has_active_owner = |p: &Pod| {
        let uid = p.labels().get(labels::CLUSTER_UID).cloned().unwrap_or_default();
        ctx.can_reconcile_until_deleted(&ClusterKey { uid, ..cluster.clone() })
    };
    ctx.stores.pods.state_filter(|p| {
        is_terminating_member(p)
            && !has_active_owner(p)
            && observe::kubernetes::observed_pod(p).is_some_and(|pod| pod.phase == Phase::Running)
    })
}

/// Reads the passwords that the remaining Pods use. Returns `None` if the Secret is gone or another cluster has
/// adopted it.
async fn remaining_credentials(
    secret: &SecretMeta,
    cluster: &ClusterKey,
    ctx: &Ctx,
) -> Result<Option<Credentials>> {
    let api = Api::<Secret>::namespaced(ctx.clients.api.clone(), &cluster.namespace);
    let Some(live) = api.get_opt(&secret.name_any()).await? else { return Ok(None) };
    if live.annotations().get(labels::CLUSTER_UID) != Some(&cluster.uid) {
        return Ok(None);
    }
    Ok(Some(Credentials::from_secret(&live).map_err(|e| anyhow::anyhow!("{e}"))?))
}

/// Returns the TLS configuration for the nodes; `None` for a cluster without TLS.
async fn tls_for_remaining_pods(cluster: &ClusterKey, ctx: &Ctx) -> Result<Option<Tls>> {
    let api = Api::<Secret>::namespaced(ctx.clients.api.clone(), &cluster.namespace);
    let Some(live) = api.get_opt(&labels::certificates_name(&cluster.name)).await? else { return Ok(None) };
    let (store, published) =
        resources::tls::secret::read_published(&live).map_err(|e| anyhow::anyhow!("{e}"))?;
    // Pass no CAs, because some of them may be meant only for verifying clients. It is enough to trust the server
    // certificates in the Secret directly, since each node presents one of them.
    Ok(node_access::tls_client(&store, &BTreeMap::new(), &published.current.leaf))
}

/// Whether this is the password Secret rather than the certificate Secret. Both are deleted once the Pods are
/// gone, but only reconciling the password Secret releases Pods.
fn holds_passwords(secret: &SecretMeta, cluster: &ClusterKey) -> bool {
    secret.name_any() == labels::secret_name(&cluster.name)
}

/// Lets the Pods' preStop hooks finish by setting a release marker on each node. The marker includes the Pod
/// UID, so it cannot release another Pod that has reused the address.
async fn release_pods(pods: &[Arc<Pod>], credentials: &Credentials, tls: Option<&Tls>, ctx: &Ctx) {
    let (plain_options, tls_options) =
        (operator_access(credentials, None), tls.map(|tls| operator_access(credentials, Some(tls.clone()))));
    let waiting_pods: Vec<_> = pods.iter().filter_map(|p| observe::kubernetes::observed_pod(p)).collect();
    let tls_options = tls_options.map(|access| {
        // A node that is switching to or from TLS may serve it on a separate port. `false` tries that port
        // last.
        let separate_port_first = waiting_pods.iter().filter_map(|p| Some((p.ip?, false))).collect();
        ConnectOptions {
            exceptions: TransportExceptions { separate_port_first, ..TransportExceptions::default() },
            ..access
        }
    });
    let mut releases: Vec<BoxFuture<'_, ()>> = Vec::with_capacity(waiting_pods.len());
    for pod in &waiting_pods {
        let Some(access) = (if pod.has_certificates { tls_options.as_ref() } else { Some(&plain_options) })
        else {
            continue;
        };
        releases.push(
            async move {
                let Some(ip) = pod.ip else { return };
                if let Err(why) = release_pod(SocketAddr::new(ip, ctx.ports.client), pod, access, ctx).await {
                    tracing::debug!(pod = %pod.name, %why, "pod not released yet");
                }
            }
            .boxed(),
        );
    }
    parallel::join_limited(releases, MAX_CONCURRENT_NODES).await;
}

async fn release_pod(
    addr: SocketAddr,
    pod: &model::Pod,
    access: &ConnectOptions,
    ctx: &Ctx,
) -> Result<(), ValkeyError> {
    let node = ctx.connector.connect(addr, access).await?;
    commands::config_set(node.as_ref(), &commands::release_setting(&pod.uid)).await
}

/// Deletes the Secret only if it is unchanged since the check, because a new cluster with the same name
/// may have adopted it.
async fn delete_secret(secret: &SecretMeta, cluster: &ClusterKey, ctx: &Ctx) -> Result<()> {
    let (uid, resource_version) = (secret.uid(), secret.resource_version());
    if uid.is_none() || resource_version.is_none() {
        return Err(Error::Incomplete("UID or resourceVersion"));
    }
    if !ctx.leadership.holds_lease() {
        return Err(Error::NotLeading);
    }
    let params = DeleteParams::default().preconditions(Preconditions { uid, resource_version });
    let api = Api::<Secret>::namespaced(ctx.clients.api.clone(), &cluster.namespace);
    match api.delete(&secret.name_any(), &params).await {
        Ok(_) => {
            tracing::info!(
                namespace = cluster.namespace,
                cluster = cluster.name,
                "cleanup of a deleted cluster completed"
            );
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn requeue_after_failure(secret: &SecretMeta, error: &Error, ctx: &Ctx) -> Action {
    if matches!(error, Error::NotLeading) {
        return Action::requeue(NOT_LEADING_DELAY);
    }
    let delay = cluster_of(secret).map_or(Backoff::MAX_DELAY, |cluster| ctx.backoff.record_failure(&cluster));
    tracing::warn!(
        namespace = secret.namespace().unwrap_or_default(), secret = secret.name_any(),
        reason = error.reason(), %error, again_in = ?delay, "cleanup of deleted clusters failed"
    );
    Action::requeue(delay)
}

fn cluster_of(secret: &SecretMeta) -> Option<ClusterKey> {
    Some(ClusterKey {
        namespace: secret.namespace()?,
        name: secret.labels().get(labels::CLUSTER)?.clone(),
        uid: secret.annotations().get(labels::CLUSTER_UID)?.clone(),
    })
}
