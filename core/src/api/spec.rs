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

pub use super::disruption_budget::{DisruptionBudgetMode, DisruptionBudgetSpec};
use super::lenient::Lenient;
use super::networking::NetworkingSpec;
use super::pod_template::{ExporterSpec, MetadataSpec};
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

    /// Number of shards, 1 to 1000. The 16384 hash slots are distributed evenly over them. With 3
    /// or more shards, the remaining primaries can elect a replacement for a lost primary by
    /// themselves.
    #[schemars(range(min = 1, max = 1000))]
    pub shards: i32,

    /// Replicas of each shard besides its primary, 0 to 5. Default 0. With 0, the loss of a Pod is
    /// the loss of its data. With 1 or more, a replica takes over from a lost primary within
    /// milliseconds to seconds.
    #[serde(default)]
    #[schemars(range(min = 0, max = 5))]
    pub replicas: i32,

    /// The same as replicas, which is then left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "valkey_io::replicas_schema")]
    pub replicas_per_shard: Option<i32>,

    /// Valkey image, 8.0 or newer, with `valkey-server`, `sh` and `sleep` on its path. Default
    /// docker.io/valkey/valkey:9.1.4. Pulled only if the worker does not have it yet
    /// (IfNotPresent).
    #[serde(default = "default_image")]
    #[schemars(length(min = 1, max = 512))]
    pub image: String,

    /// Secrets of this namespace with the credentials for pulling images, as in a Pod, at most 16.
    /// Default none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "pull_secrets")]
    pub image_pull_secrets: Vec<LocalObjectReference>,

    /// Valkey settings by name, as in valkey.conf, at most 100. Values are texts or numbers; write
    /// yes and no in quotes, because YAML reads them as booleans.
    ///
    /// Settings that a running node can change are changed live. Other settings replace the Pods. A
    /// setting that nodes refuse keeps its value, and the status names it with the error of the
    /// nodes (reason SettingRefused). Settings that the operator manages (ports, membership,
    /// persistence, users, TLS) are refused by name.
    ///
    /// Defaults that differ from those of Valkey: cluster-node-timeout 2000 ms, more for large
    /// nodes and clusters (500 to 60000 allowed), cluster-require-full-coverage no, rdbcompression
    /// no, and repl-diskless-sync-delay 0. The memory limit of the container decides maxmemory (65
    /// %), maxmemory-clients, repl-backlog-size and the output buffer of replicas. A maxmemory
    /// above that limit is refused; 0 means no limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "settings")]
    #[schemars(schema_with = "config")]
    pub config: BTreeMap<String, String>,

    /// Users of the cluster besides those of the operator, at most 64. Applied to running nodes
    /// within seconds, without replacing a Pod. Users that are not listed are removed. The user
    /// default is open to all unless it is listed: set its enabled to false once the clients have
    /// users of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::users::list")]
    pub users: Vec<UserSpec>,

    /// Users in the notation of the valkey-io operator, instead of those in users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "valkey_io::acl_schema")]
    pub acl: Option<AclSpec>,

    /// CPU and memory of the `server` container. Default none. All data is in memory: set
    /// limits.memory, at least 32Mi, and leave a third of it for replication buffers and for copies
    /// during a sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "resources")]
    pub resources: Option<ResourceRequirements>,

    /// Security context of the Pods, as in a Pod. Each field given here replaces the default of
    /// that field: runAsNonRoot true, runAsUser, runAsGroup and fsGroup 999 (on OpenShift the ids
    /// of the namespace), seccompProfile RuntimeDefault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_security_context: Option<PodSecurityContext>,

    /// ServiceAccount of the Pods, which decides whether they get a token. Default: the one named
    /// default, without a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// Number of shards that may have a member replaced at the same time (upgrade, resize, drain of
    /// a worker): a number from 1 on, or a percentage of the shards such as 25% (rounded down, at
    /// least 1). Default 1. A shard that lacks a copy for any other reason counts, too. Repairs are
    /// never delayed.
    #[serde(default = "default_disrupted")]
    #[schemars(schema_with = "number_or_percent")]
    pub max_disrupted_shards: IntOrString,

    /// Any text of at most 64 characters, best a time such as 2026-01-31T12:00:00Z. When it
    /// changes, all Pods are replaced one after another, as in an upgrade. Default none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub restarted_at: Option<String>,

    /// PodDisruptionBudget that the operator maintains for the cluster.
    #[serde(default, deserialize_with = "valkey_io::budget")]
    #[schemars(schema_with = "valkey_io::budget_schema")]
    pub pod_disruption_budget: DisruptionBudgetSpec,

    /// Allowed workers, and how the Pods are spread. Default: any worker, with the copies of a
    /// shard on different workers and zones, and Pods and primaries spread evenly over both, as far
    /// as possible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<SchedulingSpec>,

    /// How nodes, clients and the operator connect to each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub networking: Option<NetworkingSpec>,
    /// Additional labels and annotations of the Pods. Changed live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_metadata: Option<MetadataSpec>,

    /// Additional labels and annotations of the Service. Changed live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_metadata: Option<MetadataSpec>,

    /// Metrics exporter in each Pod. Default none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exporter: Option<ExporterSpec>,

    /// Containers by name, at most 8. For `server` and `metrics-exporter`, env, envFrom,
    /// imagePullPolicy and securityContext can be changed. Any other name adds a container: it
    /// starts before `server`, is restarted whenever it ends, and is stopped after `server`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "super::pod_template::containers")]
    pub containers: Vec<Value>,

    /// Seconds that a terminating Pod may take before it is killed, 1 to 86400. Default 300. A Pod
    /// that is deleted or evicted serves until a synced copy has taken its place, at most until 15
    /// s before the end of this period. Allow at least the time for copying the data of a node
    /// (5 to 25 s for each GB). Less than 30 counts as 30: otherwise the only copy of a key could
    /// be lost before there is another.
    #[serde(default = "default_grace")]
    #[schemars(range(min = 1, max = 86400))]
    pub termination_grace_period_seconds: i64,

    /// For caches only. If true, ALL keys are dropped once whenever the number of shards changes,
    /// or anything that Pods are made from (image, resources and so on). The change then takes
    /// little longer than starting new Pods, because no data is moved or copied, and the cluster
    /// serves all the time. A Warning event KeysPurged reports it. Failures, evictions and drains
    /// never drop keys. Default false.
    #[serde(default)]
    pub purge_keys_on_rebalance: bool,

    /// If true, the operator observes and reports but changes nothing. Default false.
    #[serde(default)]
    pub paused: bool,
}

impl ValkeyClusterSpec {
    /// Whether a cluster with this name and spec reads the Secret `secret`. A change of that Secret
    /// then counts as a change of the spec.
    pub fn names_secret(&self, cluster: &str, secret: &str) -> bool {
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
            config: BTreeMap::new(),
            users: Vec::new(),
            acl: None,
            resources: None,
            pod_security_context: None,
            service_account_name: None,
            max_disrupted_shards: default_disrupted(),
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
fn settings<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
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
fn pull_secrets(_: &mut SchemaGenerator) -> Schema {
    let secret = json_schema!({
        "type": "object",
        "description": "Reference to a Secret of this namespace.",
        "required": ["name"],
        "properties": {
            "name": {"type": "string", "minLength": 1, "maxLength": 253, "description": "Name of the Secret."}
        }
    });
    schema::named_list(16, &secret)
}

/// Returns the schema of `spec.config`. Its bounds keep the cost of the rules on this map within
/// the limit of the API server.
fn config(_: &mut SchemaGenerator) -> Schema {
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
pub(super) fn resources(_: &mut SchemaGenerator) -> Schema {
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
            "limits": amounts("Most that the container may use, by resource. A node over its memory limit is killed and replaced.".into()),
            "requests": amounts("What is set aside for the container on its worker, by resource. Default: the limits.".into())
        }
    })
}
