//! Checks the settings for which new clusters get safe defaults. Does no I/O.

use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::creation_defaults::choose_defaults;
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::model::failover_settings::FailoverMode;
use valkey_cluster_core::model::grace_period::grace_seconds_for;
use valkey_cluster_core::model::known_faults::oldest_image_version;
use valkey_cluster_core::model::quantity::format_bytes;
use valkey_cluster_core::model::valkey_config::CLUSTER_DATABASES;
use valkey_cluster_core::model::valkey_config::DATABASES_SINCE;

use super::{Finding, Level};

/// Warns about each setting that is weaker than a new cluster's, with the edit that ends it. `is_open_to_all` says
/// whether the network policies admit clients from anywhere.
pub(super) fn check_defaults(
    cluster: &ValkeyCluster,
    desired: &Desired,
    is_open_to_all: bool,
) -> Vec<Finding> {
    // 0.5.0 stored some of its defaults in the spec, where they look like explicit values.
    let origin = if desired.defaults.is_none() { "old default: " } else { "" };
    let finding = |Advice { problem, next, .. }| {
        Finding::new(&desired.key.name, Level::Warning, format!("{origin}{problem}")).with_next_step(next)
    };
    weak_settings(cluster, desired, is_open_to_all).into_iter().map(finding).collect()
}

/// Returns the settings that [`check_defaults`] warns about.
pub(crate) fn weak_settings(cluster: &ValkeyCluster, desired: &Desired, is_open_to_all: bool) -> Vec<Advice> {
    let all = [
        single_copy(desired),
        passwordless_users(desired),
        open_to_all_namespaces(desired).filter(|_| is_open_to_all),
        no_memory_limit(desired),
        short_grace_period(desired),
        fast_failover_with_journal(cluster, desired),
        no_borrowed_memory(cluster, desired),
        one_database(desired),
    ];
    all.into_iter().flatten().collect()
}

fn single_copy(desired: &Desired) -> Option<Advice> {
    (desired.replicas == 0).then(|| {
        Advice::new("each shard has one copy: losing a Pod loses its keys", "set spec.replicas to 1 or more")
    })
}

fn passwordless_users(desired: &Desired) -> Option<Advice> {
    let listed = desired.users.iter().filter(|(_, user)| user.is_open());
    let implicit_default = (!desired.users.contains_key("default")).then_some("default");
    let names: Vec<&str> =
        implicit_default.into_iter().chain(listed.map(|(name, _)| name.as_str())).collect();
    desired.is_open().then(|| {
        Advice::new(
            format!("no password is needed for the user {}", names.join(", ")),
            "list the user in spec.users, with a passwordSecret or with enabled: false",
        )
    })
}

fn open_to_all_namespaces(desired: &Desired) -> Option<Advice> {
    (desired.is_open() && desired.allowed_clients.is_empty()).then(|| {
        Advice::new(
            "Pods in every namespace can connect without a password",
            "set spec.networking.allowedClients; [{podSelector: {}}] admits this namespace",
        )
    })
}

fn no_memory_limit(desired: &Desired) -> Option<Advice> {
    if desired.template.memory_limit().is_some() {
        return None;
    }
    let effect = match (desired.default_maxmemory(), desired.configured_maxmemory()) {
        (Some(bytes), _) | (None, Some(bytes @ 1..)) => {
            format!("maxmemory is {}, but forks and buffers can exhaust a worker", format_bytes(bytes))
        }
        (None, _) => "the data can grow until a worker runs out of memory".to_owned(),
    };
    Some(Advice::new(format!("there is no memory limit: {effect}"), "set spec.resources.limits.memory"))
}

fn short_grace_period(desired: &Desired) -> Option<Advice> {
    let size = desired.template.memory_limit().or(desired.configured_maxmemory())?;
    let (seconds, needed) = (desired.template.grace_seconds(), grace_seconds_for(size));
    (seconds < needed && needed > grace_seconds_for(0)).then(|| {
        Advice::new(
            format!(
                "a deleted Pod has {seconds} s to hand over up to {}, which may be too short",
                format_bytes(size)
            ),
            format!("set spec.terminationGracePeriodSeconds to {needed}"),
        )
    })
}

fn fast_failover_with_journal(cluster: &ValkeyCluster, desired: &Desired) -> Option<Advice> {
    // 0.5.0 stored `mode: Fast` in any `failoverPolicy` without a mode. Such a policy has another field.
    let policy = cluster.spec.failover_policy.unwrap_or_default();
    let has_other_field = policy.fencing.is_some() || policy.give_up_shard_after_seconds.is_some();
    let is_chosen = policy.mode.is_some() && !(desired.defaults.is_none() && has_other_field);
    let would_be_safe = choose_defaults(cluster, |_| Vec::new()).safe_failover;
    (would_be_safe && !is_chosen && desired.failover.mode != FailoverMode::Safe).then(|| {
        Advice::new(
            "the cluster has a continuous backup, but its Fast failover allows a brief split brain",
            "set spec.failoverPolicy.mode to Safe",
        )
    })
}

fn no_borrowed_memory(cluster: &ValkeyCluster, desired: &Desired) -> Option<Advice> {
    desired.template.memory_limit()?;
    (desired.max_borrowed_memory.is_none() && cluster.spec.max_borrowed_memory.is_none()).then(|| {
        Advice::new(
            "Pods do not borrow memory, so full nodes throttle writes during syncs and backups",
            "set spec.maxBorrowedMemory to 100%, or to 0% to keep throttling",
        )
    })
}

fn one_database(desired: &Desired) -> Option<Advice> {
    let is_too_old =
        oldest_image_version(&desired.template.image).is_some_and(|version| version < DATABASES_SINCE);
    let is_unset = !desired.config.contains_key(CLUSTER_DATABASES);
    (desired.access.has_standalone_clients && is_unset && !is_too_old).then(|| {
        Advice::new(
            "Standalone clients have one database, so SELECT 1 fails",
            "with Valkey 9.0 or newer, set cluster-databases in spec.config to 16, or to 1 to keep that",
        )
    })
}
