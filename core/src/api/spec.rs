//! The spec of a `ValkeyCluster`: what users ask for. Plain data, no decisions.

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
use super::{DEFAULT_GRACE_SECONDS, DEFAULT_IMAGE, schema, valkey_io};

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
    doc = "A Valkey Cluster: shards of one primary and its replicas, each node a Pod that the operator owns. Data lives in memory only."
)]
#[serde(rename_all = "camelCase", remote = "Self")]
#[schemars(rename = "ValkeyClusterSpec")]
pub struct ValkeyClusterSpec {
    /// Why the spec of the object could not be read. If set, every other field has its default and
    /// no meaning. Never part of the stored object.
    #[serde(skip)]
    pub unreadable: Option<String>,

    /// The number of shards, from 1 to 1000. The 16384 hash slots are distributed over them
    /// evenly, or as `spec.balance` asks.
    ///
    /// A change is applied live. `kubectl scale` and autoscalers set this field, not
    /// `spec.replicas`.
    #[schemars(range(min = 1, max = 1000))]
    pub shards: i32,

    /// The number of replicas that each shard has besides its primary, from 0 to 5. The default is
    /// 0, with which a crash loses the keys of the Pod. With 1 or more, a replica takes over from a
    /// lost primary within milliseconds to seconds. A change is applied live.
    #[serde(default)]
    #[schemars(range(min = 0, max = 5))]
    pub replicas: i32,

    /// Another name for `spec.replicas`, which the valkey-io operator uses. Set only one of the
    /// two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "valkey_io::replicas_schema")]
    pub replicas_per_shard: Option<i32>,

    /// The image of Valkey, version 8.0 or newer. It must have `valkey-server`, `sh` and `sleep` on
    /// its path. A worker pulls it only if it does not have it yet (`IfNotPresent`). A change
    /// replaces the Pods.
    ///
    /// The entry point of the image does not run. So `valkey-bundle` loads only the modules of
    /// `spec.modules`, and `VALKEY_EXTRA_FLAGS` has no effect.
    ///
    /// The default is `docker.io/valkey/valkey:9.1.4`, unless the chart value `defaultImage` sets
    /// another. The default is stored when the cluster is created, so an upgrade of the operator
    /// does not change it.
    #[serde(default = "default_image")]
    #[schemars(length(min = 1, max = 512))]
    pub image: String,

    /// The Secrets of this namespace that hold the credentials for pulling images, as in a Pod:
    /// `[{name: registry}]`. A change replaces the Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "pull_secrets_schema")]
    pub image_pull_secrets: Vec<LocalObjectReference>,

    /// The modules that every node loads from the image, in this order, at most 16. By default there
    /// are none. A change replaces the Pods. Clients may use a new module once the cluster is Ready.
    ///
    /// If you remove a module whose keys exist, new Pods cannot copy the data. The old ones stay, and
    /// the cluster reports `ModuleMissing`. With modules, slots always move key by key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::modules::modules_schema")]
    pub modules: Vec<ModuleSpec>,

    /// Settings of Valkey by their names in `valkey.conf`, such as `maxmemory-policy: allkeys-lru`.
    /// A value is a text or a number. Put `yes` and `no` into quotes, because YAML reads them as
    /// booleans. The settings for ports, membership, persistence, users, the process and TLS belong
    /// to the operator and are refused. Settings of modules have a dot in their names, such as
    /// `json.max-document-size`, and are only applied live.
    ///
    /// A setting that a running node accepts is applied live, and it returns to its earlier value
    /// when you remove it from the spec. A change of a setting that Valkey reads only at its start
    /// replaces the Pods. Examples are `tcp-backlog`, `cluster-databases`, and `io-threads` before
    /// Valkey 9.0. Two spellings of one value, such as `100mb` and `104857600`, are no change.
    ///
    /// If Valkey rejects a setting, that setting keeps its value, the others are applied, and the
    /// cluster stays Ready. The reason `SettingRefused` shows the error and, for common
    /// misspellings, the right value (`100Mi` is `100mb` in Valkey). If no node of the image runs
    /// yet, the first Pod ends instead, and `CrashLoop` shows the last lines of its log.
    ///
    /// Five defaults differ from those of Valkey. `cluster-node-timeout` is 6000 ms, and more for
    /// large nodes and clusters; you may set 500 to 60000. `cluster-ping-interval` is 250 ms, and
    /// more for large clusters. `cluster-require-full-coverage` and `rdbcompression` are `no`, and
    /// `repl-diskless-sync-delay` is 0.
    ///
    /// The memory limit in `spec.resources` decides the defaults of `maxmemory` (65 % of the
    /// limit), `maxmemory-clients`, `repl-backlog-size` and the output buffer of replicas. A
    /// `maxmemory` above the limit is refused, and 0 means that the data has no limit.
    ///
    /// Three settings are accepted, but give way to the safety of a full sync. `repl-diskless-load`
    /// is `swapdb`, unless a module needs `on-empty-db`. Under a memory limit,
    /// `repl-diskless-sync-delay` has no effect, and `rdbcompression` is off during a copy.
    ///
    /// The setting `databases` has no effect, because a cluster uses `cluster-databases` (Valkey
    /// 9.0 and newer). The operator lowers `cluster-databases` only when the databases that would
    /// disappear are empty, and reports `SettingRefused` until then.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "deserialize_settings")]
    #[schemars(schema_with = "config_schema")]
    pub config: BTreeMap<String, String>,

    /// The users of the cluster, besides those of the operator. A change reaches the running nodes
    /// within seconds, without a new Pod. The operator removes users that are not listed.
    ///
    /// The user `default` is the exception: without an entry here, it is open to all clients. Add
    /// `{name: default, enabled: false}` once the clients have users of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::users::users_schema")]
    pub users: Vec<UserSpec>,

    /// The users in the notation of the valkey-io operator. Use either this field or `spec.users`.
    /// With this field, the user `default` is closed unless it is listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "valkey_io::acl_schema")]
    pub acl: Option<AclSpec>,

    /// The CPU and memory of the container `server`, as in a Pod. By default it has no requests and
    /// no limits. A change replaces the Pods.
    ///
    /// All data is in memory, so set `limits.memory`. It must be at least 32Mi, and a third of it
    /// is needed for replication buffers and for copies during a sync. The operator does not apply
    /// a limit that is below the data of a shard, and reports `WouldNotFit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "resources_schema")]
    pub resources: Option<ResourceRequirements>,

    /// The security context of the Pods. Each field that you give replaces the default of that
    /// field. By default `runAsNonRoot` is true, `seccompProfile` is `RuntimeDefault`, and
    /// `runAsUser`, `runAsGroup` and `fsGroup` are 999. On OpenShift, the ids are those of the
    /// namespace. A change replaces the Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_security_context: Option<PodSecurityContext>,

    /// The ServiceAccount of the Pods, which decides whether they get a token. Without this field,
    /// they use the ServiceAccount `default` and get no token. A change replaces the Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// The number of shards in which a member may be replaced at the same time, as in an upgrade, a
    /// resize or the drain of a worker. Write a number, or a percentage of the shards such as
    /// `25%`, which is rounded down to at least 1. The default is 1.
    ///
    /// A shard that lacks a copy for any other reason counts, too. Repairs never wait for this
    /// limit. A change is applied live.
    #[serde(default = "default_disrupted")]
    #[schemars(schema_with = "number_or_percent")]
    pub max_disrupted_shards: IntOrString,

    /// Any text, such as the time `2026-01-31T12:00:00Z`. When it changes, the operator replaces
    /// all Pods as in an upgrade. `kubectl valkey restart` sets this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub restarted_at: Option<String>,

    /// The PodDisruptionBudgets that the operator keeps, one per shard. You can write the mode
    /// alone instead of an object; `Managed` then means `Cluster`. A change is applied live.
    #[serde(default, deserialize_with = "valkey_io::deserialize_budget")]
    #[schemars(schema_with = "valkey_io::budget_schema")]
    pub pod_disruption_budget: DisruptionBudgetSpec,

    /// What the loss of a worker may cost: whether a failover puts speed or safety first, and whether
    /// a shard without a reachable copy is given up. A change is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_policy: Option<FailoverSpec>,

    /// Which workers may run the Pods, and how the Pods are spread. By default any worker may run
    /// them. As far as possible, the copies of a shard are then on different workers and in
    /// different zones, and Pods and primaries are spread evenly over both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<SchedulingSpec>,

    /// How nodes, clients and the operator connect to each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub networking: Option<NetworkingSpec>,
    /// More labels and annotations for the Pods. A change is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_metadata: Option<MetadataSpec>,

    /// More labels and annotations for the Service `valkey-NAME`, and for no other. A change is applied
    /// live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_metadata: Option<MetadataSpec>,

    /// An exporter of metrics in each Pod. You need it only to scrape each Pod by itself, because
    /// the operator serves the metrics of all nodes. The exporter starts before the container
    /// `server` and ends after it. A change replaces the Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exporter: Option<ExporterSpec>,

    /// Changes to the containers of the operator, and more containers. For the names `server` and
    /// `metrics-exporter`, you can set `env`, `envFrom`, `imagePullPolicy` and `securityContext`.
    /// Each field of the security context replaces that of the operator. A change replaces the
    /// Pods.
    ///
    /// Any other name adds a container, which needs an `image` and cannot have volumes. It starts
    /// before `server`, is restarted whenever it ends, and is stopped after `server`. A new Pod
    /// does not start while the image of such a container cannot be pulled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::pod_template::containers_schema")]
    pub containers: Vec<Value>,

    /// The seconds that a terminating Pod may take before it is killed. The default is 300. A Pod
    /// that is deleted or evicted keeps serving until its replacement is in sync, but at most until
    /// 15 s before the end of this period.
    ///
    /// Allow at least the time to copy the data of a node, which is 5 to 25 s for each GB. A value
    /// below 30 counts as 30, because the only copy of a key could otherwise be lost before there
    /// is another. A change replaces the Pods.
    #[serde(default = "default_grace")]
    #[schemars(range(min = 1, max = 86400))]
    pub termination_grace_period_seconds: i64,

    /// Use this for caches only. If it is true, the operator deletes ALL keys once whenever
    /// `spec.shards` changes, or a field that replaces the Pods, such as `spec.image`. It then
    /// changes all shards together, and the cluster serves meanwhile. No data is moved or copied,
    /// so the change takes little longer than new Pods need to start. The Warning event
    /// `KeysPurged` reports the deletion. The default is false.
    ///
    /// Failures, evictions and drains never delete keys, and nothing is deleted while `spec.paused`
    /// is true. The change waits while a shard has no primary, because that primary could return
    /// with old keys. `status.shape` records the change, so that it deletes only once. If the
    /// operator dies before it has written that field, it deletes the keys again.
    ///
    /// This field itself is applied live. If you set it to true during a change, it applies to the
    /// rest of that change. If you set it to false, the rest moves with its data.
    #[serde(default)]
    pub purge_keys_on_rebalance: bool,

    /// Measures the load of each shard and slot, and moves slots from busy shards to idle ones.
    /// Without this field all shards have the same number of slots, and they return to that when
    /// you remove it. A change is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<BalanceSpec>,

    /// Backups to a bucket or a volume, on a schedule and on request. A Pod with the image of the
    /// operator reads the data from replicas, so that the members stay without disks. Users and
    /// settings are not part of a backup. A change is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,

    /// Where the data of a new cluster comes from. The cluster is not Ready, and its users get
    /// `NOPERM` for every key, until all data is loaded. If you remove the field before, the
    /// cluster opens with the keys that it has.
    ///
    /// The field counts only when the cluster is created, and may stay in the manifest afterwards.
    /// It never overwrites the data of a running cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreSpec>,

    /// If this is true, the API server refuses to delete the ValkeyCluster. The default is false.
    /// It needs Kubernetes 1.30 or newer, and the ValidatingAdmissionPolicy that is installed with
    /// the operator. It does not protect against the deletion of the namespace or of the CRD.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,

    /// If this is true, the operator observes and reports, but changes nothing. The default is
    /// false. `kubectl valkey pause` and `kubectl valkey resume` set this field, and the annotation
    /// `valkey.io/pause-reconciliation: "true"` has the same effect.
    ///
    /// A pause also stops repairs. A Pod that is deleted meanwhile is not replaced, and without
    /// replicas its data is lost when it ends.
    #[serde(default)]
    pub paused: bool,
}

impl ValkeyClusterSpec {
    /// Whether a cluster with this name and spec reads the Secret `secret`. A change of that Secret
    /// then counts as a change of the spec.
    pub fn names_secret(&self, cluster: &str, secret: &str) -> bool {
        if self.backup.as_ref().is_some_and(|backup| backup.storage.names_secret(secret)) {
            return true;
        }
        let certificates = self.networking.as_ref().and_then(|n| n.tls.as_ref());
        certificates.is_some_and(|tls| {
            tls.certificates.server.secret_name == secret
                || tls.client_certificates.ca.iter().any(|ca| ca.secret_name == secret)
        }) || valkey_io::users(&self.users, self.acl.as_ref())
            .is_ok_and(|all| all.iter().any(|u| u.secret(cluster).as_deref() == Some(secret)))
    }
}

impl Default for ValkeyClusterSpec {
    /// Returns one shard without replicas, with all other fields as the API server fills them in.
    fn default() -> Self {
        Self {
            unreadable: None,
            shards: 1,
            replicas: 0,
            replicas_per_shard: None,
            image: default_image(),
            image_pull_secrets: Vec::new(),
            modules: Vec::new(),
            config: BTreeMap::new(),
            users: Vec::new(),
            acl: None,
            resources: None,
            pod_security_context: None,
            service_account_name: None,
            max_disrupted_shards: default_disrupted(),
            failover_policy: None,
            scheduling: None,
            pod_metadata: None,
            service_metadata: None,
            exporter: None,
            containers: Vec::new(),
            restarted_at: None,
            networking: None,
            pod_disruption_budget: DisruptionBudgetSpec::default(),
            termination_grace_period_seconds: default_grace(),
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
    /// Returns a cluster whose spec cannot be read, with the reason. The cluster exists, but what
    /// its spec asks for is unknown.
    pub fn unreadable(metadata: ObjectMeta, status: Option<ValkeyClusterStatus>, why: String) -> Self {
        let spec = ValkeyClusterSpec { unreadable: Some(why), ..ValkeyClusterSpec::default() };
        Self { metadata, spec, status }
    }
}

/// Reads everything that the schema accepts: an explicit null counts as the default, and a whole
/// number as text where text is expected.
impl<'de> Deserialize<'de> for ValkeyClusterSpec {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let given = Value::deserialize(from)?;
        Self::deserialize(Lenient(&given)).map_err(|unread| D::Error::custom(unread.within("spec")))
    }
}

impl Serialize for ValkeyClusterSpec {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match &self.unreadable {
            // Otherwise the defaults would overwrite the spec of the user.
            Some(why) => Err(S::Error::custom(why)),
            None => Self::serialize(self, to),
        }
    }
}

fn default_disrupted() -> IntOrString {
    IntOrString::Int(1)
}

fn number_or_percent(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-int-or-string": true })
}

/// Reads a null as an empty map. Server-side apply of an empty map over one with entries leaves a
/// null (measured with Kubernetes 1.34).
pub(super) fn null_is_empty<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// Reads settings as texts, as in valkey.conf. YAML turns yes and no into booleans.
fn deserialize_settings<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let text = |(name, value): (String, Value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(number) => Ok((name, number.to_string())),
        Value::Bool(on) => Ok((name, if on { "yes" } else { "no" }.to_owned())),
        _ => Err(D::Error::custom(format!("{name} is neither a text nor a number"))),
    };
    let given = Option::<BTreeMap<String, Value>>::deserialize(from)?.unwrap_or_default();
    given.into_iter().filter(|(_, value)| !value.is_null()).map(text).collect()
}

fn default_image() -> String {
    DEFAULT_IMAGE.to_owned()
}

fn default_grace() -> i64 {
    DEFAULT_GRACE_SECONDS
}

/// Returns the schema of the pull secrets. That of Kubernetes leaves `name` optional, which a list
/// keyed by it does not allow.
fn pull_secrets_schema(_: &mut SchemaGenerator) -> Schema {
    let secret = json_schema!({
        "type": "object",
        "description": "Reference to a Secret of this namespace.",
        "required": ["name"],
        "properties": {
            "name": {"type": "string", "minLength": 1, "maxLength": 253, "description": "The name of the Secret."}
        }
    });
    schema::named_list(16, &secret)
}

/// Returns the schema of `spec.config`. Its bounds keep the cost of the rules on this map within
/// the limit of the API server.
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

/// Returns the schema of limits and requests. Claims are missing: they need a Pod that declares
/// them, which this API does not support.
pub(super) fn resources_schema(_: &mut SchemaGenerator) -> Schema {
    let amounts = |description: Cow<'static, str>| {
        json_schema!({
            "type": "object",
            "maxProperties": 16,
            "description": description,
            "additionalProperties": {
                "x-kubernetes-int-or-string": true,
                "maxLength": 32,
                "description": "Amount, such as 500m of cpu or 1Gi of memory."
            }
        })
    };
    json_schema!({
        "type": "object",
        "properties": {
            "limits": amounts("The most that the container may use of each resource, such as `memory: 1Gi`. A container that exceeds its memory limit is killed. If that is `server`, the operator replaces the Pod.".into()),
            "requests": amounts("What the worker sets aside for the container of each resource, such as `cpu: 500m`. The requests default to the limits.".into())
        }
    })
}
