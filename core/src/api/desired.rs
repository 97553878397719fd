//! Converts the custom resource into [`Desired`] and reports what admission cannot check.
//!
//! Also rejects invalid objects that were stored under an older, less strict schema.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::config_keys::{self, Owner};
use super::external::desired_external;
use super::modules::desired_modules;
use super::networking::{
    AddressesSpec, ClientModeSpec, EndpointTypeSpec, MIN_REACHABLE_SECONDS_LIMIT, NetworkingSpec,
    STANDALONE_CLIENTS, TlsSpec, desired_egress,
};
use super::spec::{DisruptionBudgetMode, ValkeyClusterSpec};
use super::users::{DEFAULT as DEFAULT_USER, UserSpec};
use super::{
    backup, balance, failover, memory_loan, pod_template, restore, scheduling, tool_defaults, users,
    valkey_io,
};
use crate::api::annotations;
use crate::model::acl::User;
use crate::model::addresses::external::Access;
use crate::model::ambient_mesh::DATAPLANE_MODE;
use crate::model::failover_settings::FailoverMode;
use crate::model::fence::SAFE_NODE_TIMEOUT_MS;
use crate::model::known_faults::oldest_image_version;
use crate::model::memory_loan::LoanLimit;
use crate::model::node_timeout::min_node_timeout_ms;
use crate::model::setting_names::with_canonical_names;
use crate::model::valkey_config::{CLUSTER_DATABASES, DATABASES_SINCE};
use crate::model::{ClusterKey, CreationDefaults, Desired, SpecSource, Template, TlsSettings};

/// Allowed range of `cluster-node-timeout`, in milliseconds. Below it, a brief overload looks like a
/// crash. Above it, the shards on a lost worker are unavailable for minutes.
pub const NODE_TIMEOUT_MS: std::ops::RangeInclusive<u32> = 500..=60_000;

/// Error message for a spec that sets both `canaryShards` and `purgeKeysOnRebalance`.
pub(super) const CANARY_WITHOUT_PURGE: &str = "canaryShards cannot be combined with purgeKeysOnRebalance, which would delete the keys of all shards; remove \
     one of them";

/// Validates and converts a spec, and fills in omitted fields from `recorded`.
///
/// # Errors
/// Returns a user-facing message if the spec is invalid.
pub fn desired_with(
    metadata: &ObjectMeta,
    spec: &ValkeyClusterSpec,
    recorded: Option<CreationDefaults>,
) -> Result<Desired, String> {
    if let Some(why) = &spec.unreadable {
        return Err(format!("{why}; correct it"));
    }
    let key = cluster_key(metadata)?;
    let defaults = recorded.unwrap_or_default();
    let no_annotations = BTreeMap::new();
    let annotations = metadata.annotations.as_ref().unwrap_or(&no_annotations);
    let networking = spec.networking.clone().unwrap_or_default();
    let paused_by_annotation = valkey_io::is_paused(annotations);
    let replicas = valkey_io::replicas(spec.replicas, spec.replicas_per_shard)?;
    let replicas = in_range("replicas", replicas.unwrap_or(defaults.replicas.into()), 0, 5)?;
    let (users, is_default_user_implied) = desired_users(&key.name, spec, defaults.disable_default_user)?;
    let is_loan_default = defaults.borrow_memory && spec.max_borrowed_memory.is_none();
    let loan_limit = memory_loan::loan_limit(spec.max_borrowed_memory.as_deref())?;
    let backup = spec.backup.as_ref().map(|input| backup::desired_backup(input, &key)).transpose()?;
    let restore = spec.restore.as_ref().map(|input| restore::desired_restore(input, backup.as_ref(), &key));
    let restore = restore.transpose()?.or_else(|| restore::implied_restore(backup.as_ref()));
    let desired = Desired {
        key,
        generation: metadata.generation.unwrap_or_default(),
        source: SpecSource::Current,
        has_earlier_template: false,
        defaults: recorded,
        shards: in_range("shards", spec.shards, 1, 1000)?,
        replicas,
        template: desired_template(spec, &networking, replicas, recorded)?,
        max_disrupted_shards: max_disrupted(&spec.max_disrupted_shards, spec.shards)?,
        canary_shards: canary_shards(spec)?,
        max_borrowed_memory: if is_loan_default { Some(LoanLimit::Percent(100)) } else { loan_limit },
        is_loan_default,
        budget: spec.pod_disruption_budget.mode == DisruptionBudgetMode::Cluster,
        config: desired_config(spec, defaults.databases),
        purge: spec.purge_keys_on_rebalance,
        users,
        is_default_user_implied,
        host_names: host_names(&networking),
        access: desired_access(&networking, spec.shards)?,
        allowed_clients: networking.allowed_clients,
        egress: desired_egress(networking.egress),
        rotation: annotations.get(annotations::ROTATE).cloned(),
        failover: failover::desired_failover(
            spec.failover_policy.unwrap_or_default(),
            &spec.config,
            defaults.safe_failover,
        )?,
        balance: spec.balance.map(balance::desired_balance),
        backup,
        restore,
        paused: spec.paused || paused_by_annotation,
        paused_by_annotation,
        deleting: metadata.deletion_timestamp.is_some(),
        ..Desired::default()
    };
    check_config(&desired)?;
    Ok(restore::with_guards(desired, spec.restore.as_ref()))
}

fn desired_template(
    spec: &ValkeyClusterSpec,
    networking: &NetworkingSpec,
    replicas: u16,
    recorded: Option<CreationDefaults>,
) -> Result<Template, String> {
    let defaults = recorded.unwrap_or_default();
    let tls_spec = networking.tls.as_ref();
    let mut pod_metadata = pod_template::desired_metadata(spec.pod_metadata.as_ref());
    pod_metadata
        .annotations
        .extend(recorded.map(|record| (annotations::DEFAULTS.to_owned(), record.encode())));
    Ok(Template {
        image: spec.image.clone(),
        modules: desired_modules(&spec.modules, networking.external.is_some())?,
        image_pull_secrets: spec.image_pull_secrets.clone(),
        resources: spec.resources.clone().unwrap_or_default(),
        pod_security_context: spec.pod_security_context.clone().unwrap_or_default(),
        termination_grace_period_seconds: spec
            .termination_grace_period_seconds
            .unwrap_or(defaults.termination_grace_period_seconds),
        grace_follows_limit: recorded.is_some() && spec.termination_grace_period_seconds.is_none(),
        restarted_at: spec.restarted_at.clone(),
        tls: tls_spec.map(tls_settings),
        client_certificates: tls_spec
            .map(|tls| valkey_io::client_certificates(tls.client_auth, &tls.client_certificates))
            .transpose()?
            .unwrap_or_default(),
        service_account: spec.service_account_name.clone(),
        scheduling: scheduling::desired_scheduling(spec.scheduling.clone().unwrap_or_default())?,
        exporter: pod_template::desired_exporter(spec.exporter.as_ref())?,
        containers: pod_template::read_containers(&spec.containers)?,
        has_dataplane_mode: pod_metadata.labels.contains_key(DATAPLANE_MODE),
        metadata: tool_defaults::with_defaults(pod_metadata, replicas),
        service: pod_template::desired_metadata(spec.service_metadata.as_ref()),
        startup_config: None,
    })
}

fn cluster_key(metadata: &ObjectMeta) -> Result<ClusterKey, String> {
    let missing = |what| format!("the ValkeyCluster has no {what}: it was not read from an API server");
    let key = ClusterKey {
        namespace: metadata.namespace.clone().ok_or_else(|| missing("namespace"))?,
        name: metadata.name.clone().or_else(|| metadata.generate_name.clone()).unwrap_or_default(),
        uid: metadata.uid.clone().ok_or_else(|| missing("UID"))?,
    };
    if key.name.len() > super::MAX_NAME || key.name.contains('.') {
        return Err(format!(
            "the name {} cannot be used in hostnames: create the cluster with a name of at most {} letters, \
             digits and '-'",
            key.name,
            super::MAX_NAME
        ));
    }
    Ok(key)
}

/// Converts the listed users. Also returns whether a disabled `default` user was added, which `spec.acl` always
/// implies, as in the valkey-io operator.
fn desired_users(
    cluster: &str,
    spec: &ValkeyClusterSpec,
    disables_default: bool,
) -> Result<(BTreeMap<String, User>, bool), String> {
    let mut listed = valkey_io::users(&spec.users, spec.acl.as_ref())?.into_owned();
    let is_implied =
        (disables_default || spec.acl.is_some()) && listed.iter().all(|user| user.name != DEFAULT_USER);
    listed.extend(is_implied.then(|| UserSpec { enabled: false, ..UserSpec::named(DEFAULT_USER) }));
    Ok((users::desired_users(cluster, &listed)?, is_implied))
}

/// Converts `spec.config`, and adds the default number of databases if the image's tag shows that it knows the setting.
/// An older server would exit at startup.
fn desired_config(spec: &ValkeyClusterSpec, databases: u16) -> BTreeMap<String, String> {
    let mut config = with_canonical_names(spec.config.clone());
    if databases > 1 && oldest_image_version(&spec.image).is_some_and(|version| version >= DATABASES_SINCE) {
        config.entry(CLUSTER_DATABASES.to_owned()).or_insert_with(|| databases.to_string());
    }
    config
}

fn tls_settings(input: &TlsSpec) -> TlsSettings {
    TlsSettings {
        secret: Some(input.certificates.server.secret_name.clone()),
        client_auth: input.client_auth,
    }
}

/// Returns the DNS domain for the nodes' hostnames, such as `cluster.local`; `None` if nodes announce IP addresses.
fn host_names(input: &NetworkingSpec) -> Option<String> {
    let uses_hostnames =
        input.discovery.unwrap_or_default().preferred_endpoint_type == EndpointTypeSpec::Hostname;
    uses_hostnames.then(|| cluster_domain(input))
}

fn cluster_domain(input: &NetworkingSpec) -> String {
    input.cluster_domain.clone().unwrap_or_else(|| super::DEFAULT_CLUSTER_DOMAIN.to_owned())
}

/// Converts the parts of `spec.networking` that determine how clients reach the nodes.
fn desired_access(input: &NetworkingSpec, shards: i32) -> Result<Access, String> {
    let convert = |external| desired_external(external, input.tls.is_some(), host_names(input).is_some());
    let seconds = input.min_reachable_seconds.unwrap_or(1);
    let seconds = in_range("networking.minReachableSeconds", seconds, 0, MIN_REACHABLE_SECONDS_LIMIT)?;
    let has_primary_service = shards == 1 && input.addresses != Some(AddressesSpec::Pod);
    let has_standalone_clients = input.client_mode == Some(ClientModeSpec::Standalone);
    if has_standalone_clients && !has_primary_service {
        return Err(format!("spec.{}", STANDALONE_CLIENTS.1));
    }
    Ok(Access {
        addresses: input.addresses,
        has_primary_service,
        has_standalone_clients,
        min_reachable_ms: i64::from(seconds) * 1000,
        external: input.external.as_ref().map(convert).transpose()?,
        has_node_services: input.per_node_services.is_some(),
        cluster_domain: cluster_domain(input),
    })
}

fn in_range(field: &str, value: i32, min: u16, maximum: u16) -> Result<u16, String> {
    u16::try_from(value)
        .ok()
        .filter(|v| (min..=maximum).contains(v))
        .ok_or_else(|| format!("spec.{field} is {value}: set it to a number from {min} to {maximum}"))
}

fn canary_shards(spec: &ValkeyClusterSpec) -> Result<Option<u16>, String> {
    let Some(count) = spec.canary_shards else { return Ok(None) };
    if spec.purge_keys_on_rebalance {
        return Err(format!("spec.{CANARY_WITHOUT_PURGE}"));
    }
    in_range("canaryShards", count, 0, 1000).map(Some)
}

/// Converts a number of shards, or a percentage of them (rounded down), to a count of at least 1.
fn max_disrupted(input: &IntOrString, shards: i32) -> Result<u16, String> {
    let parse_percent =
        |text: &str| text.strip_suffix('%')?.parse::<i32>().ok().filter(|p| (1..=100).contains(p));
    let count = match input {
        IntOrString::Int(n) => Some(*n).filter(|n| *n >= 1),
        IntOrString::String(text) => parse_percent(text)
            .map(|p| (shards * p / 100).max(1))
            .or_else(|| text.parse().ok().filter(|n: &i32| *n >= 1)),
    };
    count.map(|n| u16::try_from(n).unwrap_or(u16::MAX)).ok_or_else(|| {
        "spec.maxDisruptedShards must be a positive number or a percentage from 1% to 100%".to_owned()
    })
}

/// Rejects operator-managed or malformed entries in `spec.config`, and a `cluster-node-timeout` that is out of range
/// or too short for the `Safe` failover policy.
fn check_config(desired: &Desired) -> Result<(), String> {
    for (key, value) in &desired.config {
        if let Owner::Managed(class) = config_keys::owner(key) {
            return Err(format!(
                "spec.config.{key} is one of the operator's {class} settings: remove it from spec.config"
            ));
        }
        let is_valid_name = key.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if value.chars().any(char::is_control) || !is_valid_name {
            return Err(format!(
                "spec.config.{key} must have a valid setting name and one line of text as its \
                value"
            ));
        }
    }
    match desired.config.get("cluster-node-timeout") {
        Some(text) if !text.parse().is_ok_and(|ms: u32| NODE_TIMEOUT_MS.contains(&ms)) => Err(format!(
            "spec.config.cluster-node-timeout is {text:?}: set it to a number of milliseconds from {} to {}, \
             or omit it",
            NODE_TIMEOUT_MS.start(),
            NODE_TIMEOUT_MS.end()
        )),
        Some(_)
            if desired.failover.mode == FailoverMode::Safe
                && min_node_timeout_ms(desired) < SAFE_NODE_TIMEOUT_MS =>
        {
            Err(format!("spec.{}", failover::SAFE_NODE_TIMEOUT.1))
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ValkeyClusterSpec;
    use crate::api::{ValkeyCluster, desired};

    fn stored_cluster(spec: ValkeyClusterSpec) -> ValkeyCluster {
        let mut cr = ValkeyCluster::new("c", spec);
        cr.metadata.namespace = Some("ns".into());
        cr.metadata.uid = Some("u-1".into());
        cr.metadata.generation = Some(3);
        cr
    }

    #[test]
    fn converts_spec_to_desired_state() {
        let d = desired(&stored_cluster(ValkeyClusterSpec {
            shards: 3,
            replicas: Some(1),
            ..Default::default()
        }))
        .unwrap();
        assert_eq!((d.shards, d.replicas, d.generation, d.members()), (3, 1, 3, 6));
        assert_eq!(d.template.image, crate::api::DEFAULT_IMAGE);
        assert_eq!(d.template.termination_grace_period_seconds, crate::api::DEFAULT_GRACE_SECONDS);
        assert!(!d.paused && !d.deleting);
    }

    #[test]
    fn percentage_rounds_down_with_minimum_one() {
        let limit =
            |text: &str, shards| max_disrupted(&IntOrString::String(text.to_owned()), shards).unwrap();
        assert_eq!((limit("25%", 6), limit("50%", 6), limit("100%", 6), limit("1%", 6)), (1, 3, 6, 1));
        assert_eq!((max_disrupted(&IntOrString::Int(4), 6), limit("4", 6)), (Ok(4), 4));
    }

    #[test]
    fn rejects_invalid_stored_specs() {
        let with_setting = |key: &str, value: &str| ValkeyClusterSpec {
            config: [(key.to_owned(), value.to_owned())].into(),
            ..Default::default()
        };
        let with_max_disrupted = |max: &str| ValkeyClusterSpec {
            max_disrupted_shards: IntOrString::String(max.to_owned()),
            ..Default::default()
        };
        let error = |spec| desired(&stored_cluster(spec)).unwrap_err();
        for (error, expected) in [
            (error(with_max_disrupted("0%")), "spec.maxDisruptedShards must be a positive number"),
            (error(with_max_disrupted("some")), "spec.maxDisruptedShards must be a positive number"),
            (
                error(ValkeyClusterSpec { shards: 0, ..Default::default() }),
                "set it to a number from 1 to 1000",
            ),
            (error(ValkeyClusterSpec { replicas: Some(-1), ..Default::default() }), "spec.replicas is -1"),
            (error(with_setting("port", "1")), "remove it from spec.config"),
            (error(with_setting("maxmemory", "1\nport 2")), "one line of text"),
            (error(with_setting("cluster-node-timeout", "5")), "milliseconds from 500 to 60000"),
        ] {
            assert!(error.contains(expected), "{error}");
        }
        let unstored_error = desired(&ValkeyCluster::new("c", ValkeyClusterSpec::default())).unwrap_err();
        assert!(unstored_error.contains("not read from an API server"), "{unstored_error}");
    }
}
