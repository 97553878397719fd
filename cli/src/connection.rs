//! The Kubernetes connection. Reads `ValkeyCluster`s and turns API errors into helpful messages.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{
    ApiResource, DynamicObject, ListParams, ObjectMeta, Patch, PatchParams, PostParams, TypeMeta, WatchEvent,
    WatchParams,
};
use kube::core::Status;
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use valkey_cluster_core::api::{Salvage as _, ValkeyCluster, ValkeyClusterStatus, lenient};
use valkey_cluster_core::resources::{NamespacedObject, labels};

use crate::access::layers::{with_retries, with_timeout};
use crate::access::open_client;
use crate::failure::Failure;
use crate::kube_selection::KubeSelection;

/// Polling interval if the cluster cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of suggestions for a misspelled name.
const MAX_SUGGESTIONS: usize = 3;
/// Minimum similarity for suggesting a name, where 1 means identical.
const MIN_SIMILARITY: f64 = 0.5;

/// Kubernetes clients and the selected namespace.
#[derive(Clone)]
pub struct Connection {
    /// The default client, which retries while the API server is overloaded.
    pub client: Client,
    /// A client for requests where HTTP 429 is a meaningful answer, such as evictions.
    pub without_retries: Client,
    /// The selected namespace.
    pub namespace: String,
}

impl Connection {
    /// Connects to the selected Kubernetes cluster.
    ///
    /// # Errors
    /// If the kubeconfig cannot be used.
    pub async fn open(selection: &KubeSelection) -> Result<Self> {
        let (base_client, timeout) = (open_client(selection).await?, selection.effective_timeout());
        check_name("namespace", base_client.default_namespace())?;
        Ok(Self {
            namespace: base_client.default_namespace().to_owned(),
            client: with_timeout(with_retries(base_client.clone()), timeout),
            without_retries: with_timeout(base_client, timeout),
        })
    }

    fn api(&self) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), &self.namespace, &ApiResource::erase::<ValkeyCluster>(&()))
    }

    /// Returns the API for a kind of object in the selected namespace.
    pub fn namespaced<K: NamespacedObject>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns the Pod API for the selected namespace.
    pub fn pods(&self) -> Api<Pod> {
        self.namespaced()
    }

    /// Returns a cluster's Pods, sorted by shard and index.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn members(&self, cluster: &str) -> Result<Vec<Pod>> {
        let by_cluster = ListParams::default().labels(&format!("{}={cluster}", labels::CLUSTER));
        let mut pods =
            self.pods().list(&by_cluster).await.map_err(|e| self.explain_error(&e, "list pods"))?.items;
        pods.sort_by_key(|pod| labels::shard_and_index(&pod.name_any()));
        Ok(pods)
    }

    /// Returns the Services of a cluster.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn services(&self, cluster: &str) -> Result<Vec<Service>> {
        let by_cluster = ListParams::default().labels(&format!("{}={cluster}", labels::CLUSTER));
        let api = self.namespaced::<Service>();
        Ok(api.list(&by_cluster).await.map_err(|e| self.explain_error(&e, "list services"))?.items)
    }

    /// Returns all workers, or why they cannot be listed.
    pub(crate) async fn workers(&self) -> Known<Vec<Node>> {
        let workers = Api::<Node>::all(self.client.clone()).list(&ListParams::default()).await;
        Ok(value_or_reason(workers, "list nodes")?.items)
    }

    /// Counts a Service's ready endpoints, optionally only those that expose `port`.
    pub(crate) async fn count_ready_endpoints(
        &self,
        namespace: &str,
        service: &str,
        port: Option<i32>,
    ) -> Known<usize> {
        let slices: Api<EndpointSlice> = Api::namespaced(self.client.clone(), namespace);
        let by_service = ListParams::default().labels(&format!("kubernetes.io/service-name={service}"));
        let mut slices = value_or_reason(slices.list(&by_service).await, "list endpointslices")?.items;
        slices.retain(|slice| {
            port.is_none() || slice.ports.iter().flatten().any(|slice_port| slice_port.port == port)
        });
        let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
        Ok(endpoints
            .filter(|endpoint| endpoint.conditions.as_ref().and_then(|c| c.ready) != Some(false))
            .count())
    }

    /// Returns a cluster.
    ///
    /// # Errors
    /// If the cluster does not exist (the error suggests similar names), it belongs to another
    /// operator, or a permission is missing.
    pub async fn cluster(&self, name: &str) -> Result<ValkeyCluster> {
        check_name("ValkeyCluster", name)?;
        match self.api().get(name).await {
            Ok(object) => parse_cluster(object),
            Err(kube::Error::Api(status)) if status.is_not_found() => {
                Err(self.unknown_cluster_error(name).await)
            }
            Err(error) => Err(self.explain_error(&error, "get valkeyclusters.valkey.io")),
        }
    }

    /// Whether the API server confirms that the cluster does not exist.
    pub async fn lacks_cluster(&self, name: &str) -> bool {
        matches!(self.api().get_opt(name).await, Ok(None))
    }

    /// Dry-runs the creation of a cluster, and returns the object as the API server would store it.
    ///
    /// # Errors
    /// If the API server rejects the cluster.
    pub async fn dry_run_create(
        &self,
        metadata: ObjectMeta,
        spec: Value,
    ) -> Result<ValkeyCluster, kube::Error> {
        let types = Some(TypeMeta::resource::<ValkeyCluster>());
        let object = DynamicObject { types, metadata, data: json!({ "spec": spec }) };
        let params = PostParams { dry_run: true, field_manager: None };
        let DynamicObject { metadata, data, .. } = self.api().create(&params, &object).await?;
        Ok(ValkeyCluster::salvage(metadata, &data).0)
    }

    /// Returns the cluster as a raw, unparsed object.
    ///
    /// # Errors
    /// See [`Connection::cluster`].
    pub async fn object(&self, name: &str) -> Result<DynamicObject> {
        self.cluster(name).await?;
        Ok(self.api().get(name).await?)
    }

    /// Lists the clusters in the selected namespace or in all namespaces.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn clusters(&self, all_namespaces: bool) -> Result<Vec<ValkeyCluster>> {
        let kind = ApiResource::erase::<ValkeyCluster>(&());
        let api = if all_namespaces { Api::all_with(self.client.clone(), &kind) } else { self.api() };
        let permission = if all_namespaces {
            "list all valkeyclusters.valkey.io"
        } else {
            "list valkeyclusters.valkey.io"
        };
        let list = api.list(&ListParams::default()).await.map_err(|e| self.explain_error(&e, permission))?;
        list.items.into_iter().map(parse_cluster).collect()
    }

    /// Patches a cluster. With `dry_run` the API server only checks the change, and returns its
    /// result.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub async fn patch(
        &self,
        name: &str,
        patch: &Value,
        dry_run: bool,
    ) -> Result<ValkeyCluster, kube::Error> {
        let params =
            PatchParams { dry_run, field_manager: Some("kubectl-valkey".into()), ..PatchParams::default() };
        let DynamicObject { metadata, data, .. } =
            self.api().patch(name, &params, &Patch::Merge(patch)).await?;
        Ok(ValkeyCluster::salvage(metadata, &data).0)
    }

    /// Watches a cluster, starting from its current resource version.
    pub fn changes(&self, cluster: &ValkeyCluster) -> ClusterWatch {
        let version = cluster.resource_version().unwrap_or_default();
        ClusterWatch {
            connection: self.clone(),
            name: cluster.name_any(),
            version,
            events: None,
            is_watch_denied: false,
        }
    }

    /// Explains an API error. `permission` is the permission that the request needs.
    pub fn explain_error(&self, error: &kube::Error, permission: &str) -> anyhow::Error {
        match error {
            kube::Error::Api(status) if lacks_permission(status) => anyhow!(
                "access denied in namespace {}: requires permission to {permission} (kubectl valkey rights \
                 prints the Role)",
                self.namespace
            ),
            // A 404 without the reason `NotFound` means that the resource type itself is unknown.
            kube::Error::Api(status) if status.code == 404 && !status.is_not_found() => {
                anyhow!("the ValkeyCluster CRD is not installed: install the operator first")
            }
            _ => anyhow!(describe_error(error, permission)),
        }
    }

    /// Returns a not-found error that suggests similar names or another namespace.
    async fn unknown_cluster_error(&self, name: &str) -> anyhow::Error {
        let message = format!("there is no ValkeyCluster {name} in namespace {}", self.namespace);
        let Ok(local_clusters) = self.clusters(false).await else { return anyhow!(message) };
        let all_clusters = self.clusters(true).await.unwrap_or_default();
        let other_namespace = all_clusters
            .iter()
            .find(|cluster| cluster.name_any() == name)
            .and_then(kube::ResourceExt::namespace);
        if let Some(namespace) = other_namespace {
            return anyhow!("{message}; there is one in namespace {namespace}: add -n {namespace}");
        }
        let names: Vec<String> = local_clusters.iter().map(kube::ResourceExt::name_any).collect();
        match nearest_names(name, &names) {
            suggestions if suggestions.is_empty() => anyhow!("{message}, which has {} others", names.len()),
            suggestions => anyhow!("{message}; similar names: {}", suggestions.join(", ")),
        }
    }
}

/// Checks that a name is safe to use in a URL path.
///
/// # Errors
/// [`Failure::Usage`], which lists the allowed characters.
pub fn check_name(kind: &str, name: &str) -> Result<(), Failure> {
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
        return Err(Failure::Usage(format!(
            "\"{name}\" is not a valid {kind} name; use lowercase letters, digits and '-'"
        )));
    }
    Ok(())
}

/// Whether this is an RBAC denial: `User "app" cannot patch resource "valkeyclusters" …`. The status
/// code is not enough, because admission policies and webhooks also return 403.
pub fn lacks_permission(status: &Status) -> bool {
    let action = status.message.split_once(" cannot ").and_then(|(_, action)| action.split_once(' '));
    status.is_forbidden() && action.is_some_and(|(_, object)| object.starts_with("resource "))
}

/// Summarizes an API error, naming the missing permission if that is the cause.
pub fn describe_error(error: &kube::Error, permission: &str) -> String {
    match error {
        kube::Error::Api(status) if lacks_permission(status) => {
            format!("requires permission to {permission}")
        }
        kube::Error::Api(status) => status.message.trim().to_owned(),
        other => {
            let causes = std::iter::successors(Some(other as &dyn std::error::Error), |error| error.source());
            let cause = causes.last().map_or_default(ToString::to_string);
            format!("the API server cannot be reached: {cause}")
        }
    }
}

/// A value, or the reason why it is unknown.
pub type Known<T> = Result<T, String>;

/// Converts an API result into a [`Known`].
///
/// # Errors
/// If the request failed. The message names the missing permission or other cause.
pub fn value_or_reason<T>(result: kube::Result<T>, permission: &str) -> Known<T> {
    result.map_err(|error| describe_error(&error, permission))
}

/// Returns the names that are most similar to this one.
pub fn nearest_names<'a>(name: &str, candidates: &'a [String]) -> Vec<&'a str> {
    let mut scored: Vec<(f64, &str)> =
        candidates.iter().map(|other| (strsim::jaro_winkler(name, other), other.as_str())).collect();
    scored.retain(|(score, _)| *score >= MIN_SIMILARITY);
    scored.sort_by(|a, b| b.0.total_cmp(&a.0));
    scored.into_iter().take(MAX_SUGGESTIONS).map(|(_, name)| name).collect()
}

/// Parses a cluster object. Drops status fields that cannot be parsed, which a newer operator may have
/// written.
///
/// # Errors
/// If it belongs to another operator.
pub fn parse_cluster(object: DynamicObject) -> Result<ValkeyCluster> {
    let name = object.name_any();
    if let Some(manager) = foreign_manager(&object) {
        bail!("the ValkeyCluster {name} belongs to another operator: its status is written by {manager}");
    }
    let DynamicObject { metadata, mut data, .. } = object;
    if let Some(status) = data.get_mut("status").and_then(Value::as_object_mut) {
        status.retain(|field, value| lenient::read::<ValkeyClusterStatus>(&json!({ field: value })).is_ok());
    }
    Ok(ValkeyCluster::salvage(metadata, &data).0)
}

/// Returns the name of the other controller that writes the status, according to `managedFields`. Returns `None` if
/// this operator is among the writers, or there are none.
fn foreign_manager(object: &DynamicObject) -> Option<String> {
    let fields = object.metadata.managed_fields.as_deref().unwrap_or_default();
    let status_entries = || fields.iter().filter(|f| f.subresource.as_deref() == Some("status"));
    let managers = || status_entries().filter_map(|f| f.manager.as_deref());
    let ours = managers().any(|manager| manager == labels::OPERATOR);
    managers().next().filter(|_| !ours).map(str::to_owned)
}

/// A stream of updates to one cluster.
pub struct ClusterWatch {
    connection: Connection,
    name: String,
    version: String,
    events: Option<BoxStream<'static, kube::Result<WatchEvent<DynamicObject>>>>,
    /// Whether the watch could not be started, in which case the cluster is polled.
    is_watch_denied: bool,
}

impl ClusterWatch {
    /// Waits for the next change. Cancel-safe.
    ///
    /// # Errors
    /// If the cluster was deleted, or cannot be read any more.
    pub async fn next(&mut self) -> Result<ValkeyCluster> {
        loop {
            if self.is_watch_denied {
                tokio::time::sleep(POLL_INTERVAL).await;
                return self.connection.cluster(&self.name).await;
            }
            let Some(events) = &mut self.events else {
                let watch_params = WatchParams::default().fields(&format!("metadata.name={}", self.name));
                match self.connection.api().watch(&watch_params, &self.version).await {
                    Ok(events) => self.events = Some(events.boxed()),
                    Err(_) => self.is_watch_denied = true,
                }
                continue;
            };
            match events.try_next().await {
                Ok(Some(WatchEvent::Added(object) | WatchEvent::Modified(object))) => {
                    self.version = object.resource_version().unwrap_or_default();
                    return parse_cluster(object);
                }
                Ok(Some(WatchEvent::Deleted(_))) => bail!("the ValkeyCluster {} was deleted", self.name),
                Ok(Some(WatchEvent::Bookmark(_))) => {}
                // The watch ended, or its resource version is too old.
                Ok(Some(WatchEvent::Error(_)) | None) | Err(_) => {
                    self.events = None;
                    "0".clone_into(&mut self.version);
                }
            }
        }
    }
}
