//! The `ValkeyCluster` spec.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{LocalObjectReference, PodSecurityContext, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::backup::BackupSpec;
use super::balance::BalanceSpec;
pub use super::disruption_budget::{DisruptionBudgetMode, DisruptionBudgetSpec};
use super::embedded;
use super::failover::FailoverSpec;
use super::lenient::Lenient;
use super::modules::ModuleSpec;
use super::networking::NetworkingSpec;
use super::pod_template::{ExporterSpec, MetadataSpec};
use super::restore::RestoreSpec;
use super::scheduling::SchedulingSpec;
use super::status::ValkeyClusterStatus;
use super::users::UserSpec;
use super::valkey_io::AclSpec;
use super::{DEFAULT_IMAGE, schema, valkey_io};

/// Desired state of the cluster. The operator works towards it and reports in status.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "valkey.io",
    version = "v1alpha1",
    kind = "ValkeyCluster",
    plural = "valkeyclusters",
    singular = "valkeycluster",
    shortname = "vkc",
    namespaced,
    status = "ValkeyClusterStatus",
    derive = "PartialEq",
    doc = "A Valkey Cluster made up of shards, each with one primary and its replicas. Every node runs in an \
        operator-managed Pod. Data is kept in memory only."
)]
#[serde(rename_all = "camelCase", remote = "Self")]
#[schemars(rename = "ValkeyClusterSpec")]
pub struct ValkeyClusterSpec {
    /// Why the spec could not be parsed. If set, all other fields are placeholders. Never stored.
    #[serde(skip)]
    pub unreadable: Option<String>,

    /// Number of shards. The 16384 hash slots are distributed evenly, or according to
    /// `spec.balance`. `kubectl scale` and autoscalers set this field, not `spec.replicas`. Applied
    /// live.
    #[schemars(range(min = 1, max = 1000))]
    pub shards: i32,

    /// Replicas per shard, not counting the primary. One takes over within milliseconds to seconds.
    /// With 0, a crash loses the Pod's keys. New clusters default to 1. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 5))]
    pub replicas: Option<i32>,

    /// Alias for `spec.replicas`. Set only one of the two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "valkey_io::replicas_schema")]
    pub replicas_per_shard: Option<i32>,

    /// Valkey image, version 8.0 or newer. Triggers a rolling update.
    ///
    /// The image must have `valkey-server`, `sh` and `sleep` on its path. The pull policy is
    /// `IfNotPresent`. The entrypoint is not run, so `valkey-bundle` loads only `spec.modules` and
    /// `VALKEY_EXTRA_FLAGS` is ignored.
    ///
    /// Defaults to `docker.io/valkey/valkey:9.1.5` or the `defaultImage` chart value. The default
    /// is stored at creation, so operator upgrades do not change it.
    #[serde(default = "default_image")]
    #[schemars(length(min = 1, max = 512))]
    pub image: String,

    /// Registry credentials, such as `[{name: registry}]`. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "pull_secrets_schema")]
    pub image_pull_secrets: Vec<LocalObjectReference>,

    /// Modules that every node loads, in order. Triggers a rolling update.
    ///
    /// Clients can use a new module once the cluster is Ready. If you remove a module that still
    /// has keys, new Pods cannot sync: the old ones keep running and the cluster reports
    /// `ModuleMissing`. With modules, slots always migrate key by key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::modules::modules_schema")]
    pub modules: Vec<ModuleSpec>,

    /// `valkey.conf` settings, such as `maxmemory-policy: allkeys-lru`. Applied live where
    /// possible.
    ///
    /// Names are lower case. Values are numbers or single lines of up to 1024 characters. Quote
    /// `yes` and `no`, which YAML reads as booleans. Port, membership, persistence, user, process
    /// and TLS settings are rejected. Module settings, such as `json.max-document-size`, are only
    /// applied live.
    ///
    /// Removing a setting reverts it. Settings that Valkey reads only at startup, such as
    /// `io-threads` before 9.0, trigger a rolling update. Equivalent values (`100mb`, `104857600`)
    /// do not count as a change.
    ///
    /// If Valkey rejects a setting, it keeps its previous value, the others are applied, and the
    /// cluster stays Ready and reports `SettingRefused`. If no node is running the image yet, the
    /// first Pod exits with `CrashLoop` instead.
    ///
    /// Six defaults differ from Valkey's. `cluster-node-timeout` (500 to 60000) is 6000 ms, or
    /// more for large nodes and clusters. `cluster-ping-interval` is shortened during changes and
    /// faults. `cluster-require-full-coverage`, `crash-memcheck-enabled` and `rdbcompression` are
    /// `no`, and `repl-diskless-sync-delay` is 0.
    ///
    /// The memory limit determines the defaults for `maxmemory` (65% of the limit),
    /// `maxmemory-clients`, `repl-backlog-size` and the replica output buffer. `maxmemory` cannot
    /// exceed the limit; 0 means unlimited. A cluster that is created without a limit gets a
    /// `maxmemory` that fits its workers.
    ///
    /// Four settings are overridden to keep full syncs safe. `repl-diskless-load` is `swapdb`
    /// unless a module requires `on-empty-db`; other values are rejected.
    /// `dual-channel-replication-enabled` is `no`. With a memory limit,
    /// `repl-diskless-sync-delay` is ignored and `rdbcompression` is off during a sync.
    ///
    /// `databases` is ignored; use `cluster-databases` (Valkey 9.0 or newer), which defaults to 16 in
    /// a cluster that is created for `Standalone` clients. Lowering it reports `SettingRefused`
    /// until the databases being removed are empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "deserialize_settings")]
    #[schemars(schema_with = "config_schema")]
    pub config: BTreeMap<String, String>,

    /// ACL users, in addition to the operator's own. Applied live.
    ///
    /// Unlisted users are removed. The `default` user is disabled if the cluster was created with
    /// users. Otherwise it is open to all clients unless you list it: add
    /// `{name: default, enabled: false}` once clients have their own users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::users::users_schema")]
    pub users: Vec<UserSpec>,

    /// Alternative to `spec.users`; use only one of the two. With this field, the `default` user is
    /// disabled unless listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "valkey_io::acl_schema")]
    pub acl: Option<AclSpec>,

    /// CPU and memory for the `server` container. Pods are resized in place where possible. Less
    /// memory triggers a rolling update.
    ///
    /// The `server` container has no defaults. It keeps all data in memory, so set `limits.memory`
    /// (at least 32Mi). A third of that is needed for replication buffers and full syncs. A limit
    /// too small for a shard's data is blocked with `WouldNotFit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "resources_schema")]
    pub resources: Option<ResourceRequirements>,

    /// How much memory a Pod may borrow while it forks, so that writes are not throttled: a
    /// percentage of its limit or a quantity. New clusters default to `100%`, which is enough. Requires
    /// Kubernetes 1.34 or newer. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::memory_loan::schema")]
    pub max_borrowed_memory: Option<String>,

    /// Overrides the defaults field by field: `runAsNonRoot`, the `RuntimeDefault` seccomp profile,
    /// and 999 for `runAsUser`, `runAsGroup` and `fsGroup` (the namespace's IDs on OpenShift).
    /// Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::PodSecurityContext>")]
    pub pod_security_context: Option<PodSecurityContext>,

    /// The Pods' ServiceAccount, which determines whether they get a token. If unset, they use
    /// `default` without a token. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// How many shards (default 1) may have a member replaced at the same time. A percentage such
    /// as `25%` is rounded down, to at least 1. Shards already missing a copy count too. Repairs
    /// ignore the limit. Applied live.
    #[serde(default = "default_max_disrupted")]
    #[schemars(schema_with = "number_or_percent")]
    pub max_disrupted_shards: IntOrString,

    /// How many shards get a new `spec.image` (default: all). The others keep their image, even
    /// through repairs and drains. Raise or remove it to continue the update. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1000))]
    pub canary_shards: Option<i32>,

    /// Any change to this value triggers a rolling restart. Set by `kubectl valkey restart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub restarted_at: Option<String>,

    /// Per-shard PodDisruptionBudgets. Also accepts the mode as a string, where `Managed` means
    /// `Cluster`. Applied live.
    #[serde(default, deserialize_with = "valkey_io::deserialize_budget")]
    #[schemars(schema_with = "valkey_io::budget_schema")]
    pub pod_disruption_budget: DisruptionBudgetSpec,

    /// Trade-off between availability and data safety when a worker node is lost. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_policy: Option<FailoverSpec>,

    /// Pod placement. By default, a shard's copies are kept on separate workers and zones where
    /// possible, and Pods and primaries are spread evenly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<SchedulingSpec>,

    /// TLS, addressing, network policies and external access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub networking: Option<NetworkingSpec>,
    /// Extra Pod labels and annotations. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_metadata: Option<MetadataSpec>,

    /// Extra labels and annotations for the `valkey-NAME` Service only. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_metadata: Option<MetadataSpec>,

    /// Metrics sidecar. Only needed to scrape Pods individually, since the operator serves all node
    /// metrics. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exporter: Option<ExporterSpec>,

    /// Sidecars, and overrides for the built-in containers. Triggers a rolling update.
    ///
    /// For `server` and an enabled `metrics-exporter`, you can set `env`, `envFrom`,
    /// `imagePullPolicy` and individual `securityContext` fields. `POD_IP`, `POD_NAME` and
    /// `POD_UID` are reserved in `server`.
    ///
    /// Any other name adds a sidecar, which requires an `image` and cannot mount volumes. Sidecars,
    /// including the exporter, start before `server`, always restart and stop after it. A Pod
    /// cannot start until their images are pulled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::pod_template::containers_schema")]
    pub containers: Vec<Value>,

    /// Time before a terminating Pod is killed. It keeps serving until its replacement is in sync or
    /// 15 s remain. The default is 300, and in new clusters at least 25 s per GB of memory. Values
    /// below 30 count as 30. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86400))]
    pub termination_grace_period_seconds: Option<i64>,

    /// For caches only: deletes ALL keys whenever `spec.shards` changes or a rolling update is
    /// triggered. Applied live.
    ///
    /// With no data to move, all shards change in parallel while the cluster keeps serving. A
    /// `KeysPurged` event reports the deletion. Toggling the field during a change affects the rest
    /// of that change.
    ///
    /// Failures, evictions, drains and in-place resizes never trigger a purge. It waits while the
    /// cluster is paused or a shard has no primary. Keys are deleted once per change, unless the
    /// operator crashes before updating `status.shape`.
    #[serde(default)]
    pub purge_keys_on_rebalance: bool,

    /// Moves slots from busy shards to idle ones. If unset or removed, slots are distributed
    /// evenly. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<BalanceSpec>,

    /// Scheduled and on-demand backups, which a separate Pod reads from replicas. Users and
    /// settings are not included. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,

    /// Initial data for a new cluster. Only takes effect at creation. If it stays in the manifest,
    /// a recreated cluster loads it again, which can mean stale data with `server`, `rdb`,
    /// `pointInTime` or a fixed backup name.
    ///
    /// Set exactly one of `backup`, `rdb` and `server`. Until the data is loaded, the cluster is
    /// not Ready and users get `NOPERM`. Removing the field early opens the cluster with the keys
    /// loaded so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreSpec>,

    /// Rejects deletion of the ValkeyCluster, but not of its namespace or the CRD. Requires
    /// Kubernetes 1.30 or newer and the operator's ValidatingAdmissionPolicy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,

    /// Suspends all changes, including repairs; the status is still updated. A deleted Pod is not
    /// replaced, so without replicas its data is lost. Equivalent to the
    /// `valkey.io/pause-reconciliation: "true"` annotation.
    #[serde(default)]
    pub paused: bool,
}

impl ValkeyClusterSpec {
    /// Whether the spec references the Secret `secret`. A change to that Secret is treated like a spec change.
    /// `cluster` is the cluster's name, which determines the default name of the users' Secret.
    pub fn names_secret(&self, cluster: &str, secret: &str) -> bool {
        if self.backup.as_ref().is_some_and(|backup| backup.storage.names_secret(secret)) {
            return true;
        }
        let tls_spec = self.networking.as_ref().and_then(|n| n.tls.as_ref());
        tls_spec.is_some_and(|tls| {
            tls.certificates.server.secret_name == secret
                || tls.client_certificates.ca.iter().any(|ca| ca.secret_name == secret)
        }) || valkey_io::users(&self.users, self.acl.as_ref())
            .is_ok_and(|users| users.iter().any(|u| u.secret(cluster).as_deref() == Some(secret)))
    }
}

impl Default for ValkeyClusterSpec {
    /// Returns a spec with one shard, and the defaults for all other fields.
    fn default() -> Self {
        Self {
            unreadable: None,
            shards: 1,
            replicas: None,
            replicas_per_shard: None,
            image: default_image(),
            image_pull_secrets: Vec::new(),
            modules: Vec::new(),
            config: BTreeMap::new(),
            users: Vec::new(),
            acl: None,
            resources: None,
            max_borrowed_memory: None,
            pod_security_context: None,
            service_account_name: None,
            max_disrupted_shards: default_max_disrupted(),
            canary_shards: None,
            failover_policy: None,
            scheduling: None,
            pod_metadata: None,
            service_metadata: None,
            exporter: None,
            containers: Vec::new(),
            restarted_at: None,
            networking: None,
            pod_disruption_budget: DisruptionBudgetSpec::default(),
            termination_grace_period_seconds: None,
            purge_keys_on_rebalance: false,
            balance: None,
            backup: None,
            restore: None,
            deletion_protection: None,
            paused: false,
        }
    }
}

impl ValkeyCluster {
    /// Returns a placeholder for a cluster whose spec failed to parse with the error `why`. The cluster
    /// exists, but its desired state is unknown.
    pub fn unreadable(metadata: ObjectMeta, status: Option<ValkeyClusterStatus>, why: String) -> Self {
        let spec = ValkeyClusterSpec { unreadable: Some(why), ..ValkeyClusterSpec::default() };
        Self { metadata, spec, status }
    }
}

/// Accepts everything that the schema does: an explicit null means the default, and an integer is
/// accepted in place of a string.
impl<'de> Deserialize<'de> for ValkeyClusterSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Value::deserialize(deserializer)?;
        Self::deserialize(Lenient(&raw)).map_err(|error| D::Error::custom(error.within("spec")))
    }
}

impl Serialize for ValkeyClusterSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.unreadable {
            // Serializing the placeholder would overwrite the user's spec with defaults.
            Some(why) => Err(S::Error::custom(why)),
            None => Self::serialize(self, serializer),
        }
    }
}

fn default_max_disrupted() -> IntOrString {
    IntOrString::Int(1)
}

fn number_or_percent(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-int-or-string": true })
}

/// Deserializes null as an empty map. The API server stores a null when server-side apply replaces a non-empty
/// map with an empty one (observed on Kubernetes 1.34).
pub(super) fn null_is_empty<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Deserializes setting values as `valkey.conf` strings. YAML parses `yes` and `no` as booleans, so
/// they are converted back.
fn deserialize_settings<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let text = |(name, value): (String, Value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(number) => Ok((name, number.to_string())),
        Value::Bool(on) => Ok((name, if on { "yes" } else { "no" }.to_owned())),
        _ => Err(D::Error::custom(format!("{name} must be a string or a number"))),
    };
    let raw = Option::<BTreeMap<String, Value>>::deserialize(deserializer)?.unwrap_or_default();
    raw.into_iter().filter(|(_, value)| !value.is_null()).map(text).collect()
}

fn default_image() -> String {
    DEFAULT_IMAGE.to_owned()
}

/// Returns the schema of `imagePullSecrets`. The upstream schema makes `name` optional, which is not
/// allowed for a list map key.
fn pull_secrets_schema(_: &mut SchemaGenerator) -> Schema {
    let secret = json_schema!({
        "type": "object",
        "description": "Reference to a Secret in the same namespace.",
        "required": ["name"],
        "properties": {
            "name": {"type": "string", "minLength": 1, "maxLength": 253, "description": "The name of the Secret."}
        }
    });
    schema::named_list(16, &secret)
}

/// Returns the schema of `spec.config`. Its size limits keep the validation rules within the API
/// server's CEL cost budget.
fn config_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "nullable": true,
        "maxProperties": 100,
        "additionalProperties": {
            "x-kubernetes-int-or-string": true,
            "maxLength": 1024,
            "pattern": r"^[^\x00-\x1f\x7f]*$",
            "description": "Value of the setting, as in valkey.conf: one line of text, or a number."
        }
    })
}

/// Returns the schema for resource limits and requests. `claims` is omitted because it requires
/// Pod-level resource claims, which this API does not support.
pub(super) fn resources_schema(_: &mut SchemaGenerator) -> Schema {
    let quantities = |description: Cow<'static, str>| {
        json_schema!({
            "type": "object",
            "maxProperties": 16,
            "description": description,
            "additionalProperties": {
                "x-kubernetes-int-or-string": true,
                "maxLength": 32,
                "description": "A quantity, such as 500m for cpu or 1Gi for memory."
            }
        })
    };
    json_schema!({
        "type": "object",
        "properties": {
            "limits": quantities("Resource limits, such as `memory: 1Gi`. A container that exceeds its memory \
                limit is OOMKilled. If this happens to `server`, the operator replaces the Pod.".into()),
            "requests": quantities("Resources reserved for the container, such as `cpu: 500m`. Requests default \
                to the limits.".into())
        }
    })
}
