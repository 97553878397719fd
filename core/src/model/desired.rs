//! The cluster that a validated spec requests. The planner follows the
//! [`EffectiveSpec`](super::EffectiveSpec) that is derived from it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s_openapi::api::core::v1::{
    Affinity, Container, LocalObjectReference, PodSecurityContext, ResourceRequirements, SecurityContext,
    Toleration, TopologySpreadConstraint,
};
use k8s_openapi::api::networking::v1::{NetworkPolicyEgressRule, NetworkPolicyPeer};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::acl::User;
use super::addresses::external::Access;
use super::balance::BalanceSettings;
use super::certificates::ClientCertificates;
use super::creation_defaults::CreationDefaults;
use super::failover_settings::{FailoverMode, FailoverSettings};
use super::grace_period::grace_seconds_for;
use super::ids::{ClusterKey, Shard, Zone};
use super::memory_loan::LoanLimit;
use super::modules::Module;
use super::quantity::parse_whole_units;
use super::setting_names::MAXMEMORY;
use super::setting_values::{parse_bytes, without_quotes};
use super::spec_source::SpecSource;
use super::transfer::{BackupChoice, BackupSettings, RestoreSettings, Work};

/// The desired cluster. Built from the custom resource by `api::desired`; constructed directly only in
/// tests.
#[derive(Clone, PartialEq, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Desired {
    /// Namespace, name and UID of the custom resource.
    pub key: ClusterKey,
    /// `metadata.generation` of the custom resource.
    pub generation: i64,
    /// Whether this is the current spec or a fallback.
    pub source: SpecSource,
    /// Whether the status has an earlier Pod template that a repair could fall back to.
    pub has_earlier_template: bool,
    /// The defaults that filled in the fields below; `None` if the cluster was formed without any.
    pub defaults: Option<CreationDefaults>,
    /// Number of shards, at least 1.
    pub shards: u16,
    /// Replicas per shard. With 0, losing a primary loses its data.
    pub replicas: u16,
    /// How many shards may have a member missing or being replaced at once during planned changes; at least 1.
    pub max_disrupted_shards: u16,
    /// How many shards may get a new image; `None` means all.
    pub canary_shards: Option<u16>,
    /// How much memory a Pod may borrow for a fork; `None` means none.
    pub max_borrowed_memory: Option<LoanLimit>,
    /// Whether `max_borrowed_memory` comes from `defaults` rather than the spec.
    pub is_loan_default: bool,
    /// Whether each shard gets a `PodDisruptionBudget`.
    pub budget: bool,
    /// The Pod template.
    pub template: Template,
    /// `spec.config`, with [aliases](super::setting_names) renamed. Names and values were validated at admission.
    pub config: BTreeMap<String, String>,
    /// `spec.purgeKeysOnRebalance`: whether to delete all keys once before the shard count or Pod
    /// revision changes.
    pub purge: bool,
    /// `spec.users`, by name.
    pub users: BTreeMap<String, User>,
    /// Whether `users` has a disabled `default` user that the spec does not list.
    pub is_default_user_implied: bool,
    /// Peers that may connect as clients. If empty, `default_clients` applies.
    pub allowed_clients: Vec<NetworkPolicyPeer>,
    /// The operator-wide default for `allowed_clients`. If it is an empty list, only other network policies can admit
    /// clients.
    pub default_clients: Option<Vec<NetworkPolicyPeer>>,
    /// Whether a cluster that admits only its own namespace has yet to be seen to require a login on every node.
    pub is_login_pending: bool,
    /// Where the operator connects from.
    pub operator: OperatorLocation,
    /// `spec.networking.egress`; `None` if the network policies do not cover egress.
    pub egress: Option<Egress>,
    /// The Kubernetes cluster's DNS domain if clients connect by hostname; `None` if they use IP
    /// addresses.
    pub host_names: Option<String>,
    /// External access and per-node Services.
    pub access: Access,
    /// Value of the annotation that requests new passwords for the system users. A different value
    /// is a new request.
    pub rotation: Option<String>,
    /// `spec.failoverPolicy`.
    pub failover: FailoverSettings,
    /// `spec.balance`.
    pub balance: Option<BalanceSettings>,
    /// `spec.backup`.
    pub backup: Option<BackupSettings>,
    /// `spec.restore` or its default. It only applies to a new cluster.
    pub restore: Option<RestoreSettings>,
    /// Whether reconciliation is paused, by `spec.paused` or by annotation.
    pub paused: bool,
    /// Whether the annotation `valkey.io/pause-reconciliation` is `true`.
    pub paused_by_annotation: bool,
    /// Whether the custom resource is being deleted, in which case nothing new is created.
    pub deleting: bool,
}

/// Where the operator's connections to a cluster come from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum OperatorLocation {
    /// Only the operator itself knows.
    #[default]
    Unknown,
    /// A Pod in this namespace.
    Namespace(String),
    /// These addresses outside Kubernetes.
    Outside(BTreeSet<IpAddr>),
}

/// Allowed egress, in addition to other members and DNS.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Egress {
    /// Rules for the members.
    pub members: Vec<NetworkPolicyEgressRule>,
    /// Rules for backup and restore Pods.
    pub transfers: Vec<NetworkPolicyEgressRule>,
}

/// The parts of the spec that define a Pod.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Template {
    /// The `server` container's image.
    pub image: String,
    /// Modules that a node loads, in this order.
    pub modules: Vec<Module>,
    /// Secrets for pulling the images.
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// The `server` container's requests and limits.
    pub resources: ResourceRequirements,
    /// Fields of the spec that override the Pod's default security context.
    pub pod_security_context: PodSecurityContext,
    /// The shortest termination grace period, in seconds. See [`Self::grace_seconds`].
    pub termination_grace_period_seconds: i64,
    /// Whether the grace period grows with the memory limit.
    pub grace_follows_limit: bool,
    /// Workers that the Pods may run on, and the priority of the Pods.
    pub scheduling: Scheduling,
    /// `spec.restartedAt`: a different value replaces all Pods.
    pub restarted_at: Option<String>,
    /// The metrics exporter, if there is one.
    pub exporter: Option<Exporter>,
    /// Overrides of the operator's containers, and additional containers.
    pub containers: Vec<Container>,
    /// Pod labels and annotations from the spec, plus defaults for third-party tools. Changing them
    /// does not replace Pods.
    pub metadata: Metadata,
    /// Whether the spec sets Istio's data plane mode label explicitly instead of relying on the
    /// default.
    pub has_dataplane_mode: bool,
    /// Labels and annotations of the Service.
    pub service: Metadata,
    /// TLS settings; `None` means plain text.
    pub tls: Option<TlsSettings>,
    /// Client certificate authentication and additional client CAs. Applied without replacing Pods.
    pub client_certificates: ClientCertificates,
    /// `ServiceAccount` of the Pods; `None` means `default`, without a token.
    pub service_account: Option<String>,
    /// The startup settings to write to `valkey.conf`, derived from `spec.config` and the running nodes. `None`
    /// means the settings in `spec.config` that are known to require a restart.
    pub startup_config: Option<BTreeMap<String, String>>,
}

impl Template {
    /// Returns the memory limit of the `server` container in bytes, if the spec sets one.
    pub fn memory_limit(&self) -> Option<u64> {
        parse_whole_units(&self.resources.limits.as_ref()?.get("memory")?.0).filter(|bytes| *bytes > 0)
    }

    /// Returns the termination grace period, in seconds.
    pub fn grace_seconds(&self) -> i64 {
        self.grace_seconds_with(self.memory_limit())
    }

    /// Returns the grace period in seconds that a Pod with this memory limit (in bytes) gets.
    pub fn grace_seconds_with(&self, limit: Option<u64>) -> i64 {
        let for_limit = limit.filter(|_| self.grace_follows_limit).map_or(0, grace_seconds_for);
        self.termination_grace_period_seconds.max(for_limit)
    }
}

/// TLS settings. They apply to clients, replication and the cluster bus.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    /// Secret with `tls.crt`, `tls.key` and `ca.crt`, in the namespace of the cluster. `None` if
    /// TLS was removed from the spec while the nodes still use it; they then keep their
    /// certificates.
    pub secret: Option<String>,
    /// Whether clients have to present a certificate.
    pub client_auth: ClientAuth,
}

/// Whether clients present a certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// A certificate is optional; one that is presented must be valid.
    #[default]
    Optional,
    /// A valid certificate is required (mutual TLS).
    Required,
    /// No certificate is requested.
    Disabled,
}

/// The metrics exporter sidecar.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Exporter {
    /// Image of the container.
    pub image: String,
    /// Whether the spec omits the image, so the operator's own image may be used. That image is not
    /// part of the revision, so operator upgrades do not replace Pods.
    pub is_default_image: bool,
    /// Arguments of the container.
    pub args: Vec<String>,
    /// Requests and limits of the container.
    pub resources: ResourceRequirements,
    /// Fields of the spec that override the container's default security context.
    pub security_context: Option<SecurityContext>,
}

/// Labels and annotations that the spec adds to an object.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Annotations.
    pub annotations: BTreeMap<String, String>,
}

/// Where members may run, and how they are spread.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Scheduling {
    /// Labels that a worker must have.
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the Pods tolerate.
    pub tolerations: Vec<Toleration>,
    /// The affinity from the spec. The operator adds its own preferences.
    pub affinity: Option<Affinity>,
    /// The topology spread constraints from the spec.
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// Priority class of the Pods.
    pub priority_class_name: Option<String>,
    /// How members are spread over workers.
    pub node: Spread,
    /// How members are spread over zones.
    pub zone: Spread,
    /// The zones for shard 0's copies, in order and repeated as needed. Each subsequent shard starts
    /// one zone later. An empty list allows any zone.
    pub pinned: Vec<Zone>,
}

impl Scheduling {
    /// Whether the copies of a shard must be on different workers or in different zones.
    pub fn is_strict(&self) -> bool {
        [self.node.shard, self.zone.shard].contains(&SpreadMode::Required)
    }

    /// Returns the pinned zone of each of the shard's members, in Pod order for a new cluster:
    /// `valkey-NAME-SHARD-INDEX` gets entry SHARD + INDEX of `pinned`, wrapping around. Empty if no zones are
    /// pinned.
    pub fn zones_of(&self, shard: Shard, copies: usize) -> Vec<&Zone> {
        let from = usize::from(shard.0) % self.pinned.len().max(1);
        self.pinned.iter().cycle().skip(from).take(copies).collect()
    }
}

/// How strictly members are spread over workers, or over zones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Spread {
    /// Spread of the copies of one shard.
    pub shard: SpreadMode,
    /// Spread of the primaries of all shards.
    pub primaries: SpreadMode,
    /// Spread of all members of the cluster.
    pub pods: SpreadMode,
}

/// How strictly the rule is enforced. Defaults to `Preferred` (best effort).
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpreadMode {
    /// No spread.
    Disabled,
    /// As evenly as possible.
    #[default]
    Preferred,
    /// A Pod stays Pending rather than run in the wrong place.
    Required,
}

impl Desired {
    /// Whether `spec.config` enables I/O threads.
    pub fn has_io_threads(&self) -> bool {
        self.config.get("io-threads").is_some_and(|threads| threads.trim_matches('"') != "1")
    }

    /// Whether any user can log in without a password. This includes the `default` user if the spec omits it.
    pub fn has_open_user(&self) -> bool {
        !self.users.contains_key("default") || self.users.values().any(User::is_open)
    }

    /// Whether a client needs neither a password nor a certificate.
    pub fn is_open(&self) -> bool {
        let tls = self.template.tls.as_ref();
        self.has_open_user() && tls.is_none_or(|tls| tls.client_auth != ClientAuth::Required)
    }

    /// Whether a client can run commands without logging in, as the `default` user.
    pub fn admits_anonymous_clients(&self) -> bool {
        self.is_open() && self.users.get("default").is_none_or(|user| user.enabled && user.is_open())
    }

    /// Whether the cluster admits anonymous clients only because the spec does not list the `default` user.
    pub fn is_anonymous_by_default(&self) -> bool {
        self.admits_anonymous_clients() && !self.users.contains_key("default")
    }

    /// Whether the creation defaults restrict clients to the cluster's namespace. They do while no password is needed,
    /// unless the spec or the operator names the clients. An exposed cluster never accepts clients without a login.
    pub fn admits_only_own_namespace(&self) -> bool {
        let needs_no_login = self.is_login_pending || (self.is_open() && self.access.external.is_none());
        self.defaults.is_some_and(|defaults| defaults.own_namespace_only)
            && needs_no_login
            && self.allowed_clients.is_empty()
            && self.default_clients.is_none()
    }

    /// Returns `maxmemory` from `spec.config` in bytes. 0 means unlimited or unreadable.
    pub fn configured_maxmemory(&self) -> Option<u64> {
        self.config.get(MAXMEMORY).map(|value| parse_bytes(without_quotes(value)).unwrap_or(0))
    }

    /// Returns the `maxmemory` in bytes for Pods without a memory limit, unless the spec has its own.
    pub fn default_maxmemory(&self) -> Option<u64> {
        Some(self.defaults?.maxmemory).filter(|bytes| *bytes > 0 && !self.config.contains_key(MAXMEMORY))
    }

    /// Returns the message for a paused cluster, which names the annotation or field that paused it.
    pub fn pause_message(&self) -> &'static str {
        if self.paused_by_annotation {
            "Reconciliation is paused (annotation valkey.io/pause-reconciliation is true)"
        } else {
            "Reconciliation is paused (spec.paused is true)"
        }
    }

    /// Number of copies of each shard: the primary and its replicas.
    pub fn copies(&self) -> usize {
        1 + usize::from(self.replicas)
    }

    /// Number of members of the whole cluster.
    pub fn members(&self) -> usize {
        usize::from(self.shards) * self.copies()
    }

    /// Returns the desired shards in ascending order.
    pub fn shards(&self) -> impl Iterator<Item = Shard> + use<> {
        (0..self.shards).map(Shard)
    }

    /// Whether the status records which members may be promoted, as `Safe` failover and continuous backup require.
    pub fn records_in_sync_sets(&self) -> bool {
        self.failover.mode == FailoverMode::Safe || self.has_journal()
    }

    /// Whether writes are continuously backed up to a journal (`spec.backup.continuous`).
    pub fn has_journal(&self) -> bool {
        self.backup.as_ref().is_some_and(|backup| backup.journal_interval_ms.is_some())
    }

    /// Whether a lost shard is loaded from a backup.
    pub fn refills_lost_shards(&self) -> bool {
        self.backup.as_ref().is_some_and(|backup| backup.refills)
    }

    /// Whether a cluster that is created again from this spec restores a backup from the path that it backs up to.
    pub fn restores_from_own_path(&self) -> bool {
        let (Some(restore), Some(backup)) = (&self.restore, &self.backup) else { return false };
        let Work::Restore { storage, .. } = &restore.work else { return false };
        storage.to_string() == backup.storage.to_string()
    }

    /// Whether that backup is its own latest one.
    pub fn restores_itself(&self) -> bool {
        let work = self.restore.as_ref().map(|restore| &restore.work);
        matches!(work, Some(Work::Restore { choice: BackupChoice::Latest | BackupChoice::Predecessor, .. }))
            && self.restores_from_own_path()
    }

    /// Whether the spec includes this shard.
    pub fn wants(&self, shard: Shard) -> bool {
        shard.0 < self.shards
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pins_zone_by_shard_and_index() {
        let pinned = ["c", "a", "b"].map(Zone::new).to_vec();
        let scheduling = Scheduling { pinned, ..Scheduling::default() };
        let zones = |shard| scheduling.zones_of(Shard(shard), 2).iter().map(ToString::to_string).collect();
        let all: [Vec<String>; 4] = [0, 1, 2, 3].map(zones);
        assert_eq!(all, [["c", "a"], ["a", "b"], ["b", "c"], ["c", "a"]]);
    }
}
