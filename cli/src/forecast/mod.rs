//! Forecasts the impact of a spec change, using the operator's own calculations. Does no I/O.

mod addresses;
pub mod change;
pub mod defaults;
mod failover;
pub mod fields;
mod forks;
mod journal;
mod lag;
pub mod manifest;
pub mod obstacles;
mod pods;
mod restore;
pub mod rewind;
pub mod slots;
mod verification;
mod wrong_types;

use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use valkey_cluster_core::api::working_spec::in_effect;
use valkey_cluster_core::api::{OperationKind, ValkeyCluster, ValkeyClusterSpec, desired};
use valkey_cluster_core::model::modules::SEARCH;
use valkey_cluster_core::model::valkey_config::SLOT_MIGRATION_SINCE;
use valkey_cluster_core::model::{Desired, Version, known_faults};
use valkey_cluster_core::plan::algorithms::headroom::Shortage;
use valkey_cluster_core::resources::valkey_conf::memory_limit;

use crate::advice::{memory_request_advice, spec_advice, unchecked_gateway_note, undeclared_default_advice};
use crate::layouts::is_rebalancing;
use crate::network_policies::spec_allowed_clients;
use crate::render::text::format_bytes;
use defaults::effective_defaults;
use pods::pod_changes;
use slots::{Measurements, forecast_slots};

/// Warning for a cluster without replicas.
const NO_REPLICAS_WARNING: &str = "without replicas, losing a Pod loses its keys";

/// The expected impact of a change.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Forecast {
    /// Changed fields that are applied without replacing Pods.
    pub live: Vec<String>,
    /// Changed fields that replace Pods.
    pub replacing: Vec<String>,
    /// Pods that are replaced by new ones.
    pub replaced: usize,
    /// Pods that are resized in place.
    #[serde(default)]
    pub resized: usize,
    /// Pods that are neither added nor removed, including those that are replaced.
    pub kept: usize,
    /// Additional Pods.
    pub added: usize,
    /// Pods that are removed.
    pub removed: usize,
    /// Number of shards that may be updated concurrently.
    pub at_once: u16,
    /// Slots that move to another shard.
    pub slots: u16,
    /// Bytes to move and total bytes; `None` if the sizes are unknown.
    pub bytes: Option<(u64, u64)>,
    /// Whether all keys are deleted.
    pub drops_keys: bool,
    /// Why the operator would not carry out the change.
    pub refused: Vec<String>,
    /// Other warnings and side effects.
    pub notes: Vec<String>,
    /// Unchecked conditions that could still make the change fail.
    #[serde(default)]
    pub unchecked: Vec<String>,
    /// The effective values of fields that the spec leaves to the creation defaults.
    #[serde(default)]
    pub defaults: Vec<String>,
    /// Whether the cluster does not exist yet.
    #[serde(default)]
    pub creates: bool,
}

impl Forecast {
    /// Turns the in-place resizes into the rolling update that the operator falls back to.
    pub fn fall_back_to_rolling_update(&mut self, why: &str) {
        self.replaced += std::mem::take(&mut self.resized);
        self.replacing.extend(self.live.extract_if(.., |field| field.starts_with("resources.")));
        self.notes.push(format!("the Pods cannot be resized in place: {why}"));
    }
}

/// Forecasts the creation of a cluster.
pub fn forecast_creation(new: &ValkeyCluster) -> Forecast {
    let after = match desired(new) {
        Ok(after) => after,
        Err(why) => return Forecast { refused: vec![why], ..Forecast::default() },
    };
    let restore = restore::for_creation(&after);
    Forecast {
        creates: true,
        defaults: effective_defaults(&new.spec, &after),
        added: after.members(),
        refused: obstacles::spec_obstacles(&after),
        notes: known_bug_warning(&after)
            .into_iter()
            .chain((after.replicas == 0).then(|| NO_REPLICAS_WARNING.to_owned()))
            .chain(addresses::for_creation(&after))
            .chain(failover::notes(None, &after))
            .chain(journal::notes(None, &after))
            .chain(verification::note(None, &after))
            .chain(restore.note)
            .chain(restore::guard_notes(&after))
            .chain(advice_notes(&after))
            .collect(),
        unchecked: unchecked_aspects(None, &after, true).into_iter().chain(restore.unchecked).collect(),
        ..Forecast::default()
    }
}

/// Forecasts the change from `old` to `new`. `running_version` is the nodes' Valkey version, which determines
/// the settings that can change without a restart.
pub fn forecast_change(
    old: &ValkeyCluster,
    new: &ValkeyCluster,
    measured: &Measurements,
    running_version: Option<Version>,
) -> Forecast {
    let old = &*in_effect(old);
    let (before, after) = match (desired(old), desired(new)) {
        (Ok(before), Ok(after)) => (before, after),
        (_, Err(why)) | (Err(why), _) => return Forecast { refused: vec![why], ..Forecast::default() },
    };
    let pods = pods::undone_resize(old, &after, measured)
        .unwrap_or_else(|| pod_changes(old, &before, &after, measured, running_version));
    let replaces_pods = pods.replaced > 0;
    let (live, replacing) = changed_fields(old, new, |desired| {
        // `desired` has only one field changed. A new image alone may replace no Pods, because the old
        // `spec.canaryShards` holds it back, so treat it as replacing Pods whenever the whole change does.
        let single_change = pod_changes(old, &before, desired, measured, running_version);
        replaces_pods
            && (single_change.replaced + single_change.resized > 0
                || desired.template.image != before.template.image)
    });
    let common = |a: usize, b: usize| a.min(b);
    let kept = common(before.shards.into(), after.shards.into()) * common(before.copies(), after.copies());
    let formed = old.status.as_ref().is_some_and(|status| status.formed);
    let drops_keys = after.purge && formed && (replaces_pods || before.shards != after.shards);
    let slots = forecast_slots(old, (&before, &after), measured, drops_keys);
    let unchecked = unchecked_aspects(Some(&before), &after, replaces_pods || after.members() > kept);
    let restore = restore::for_change(old, (&before, &after));
    let by_key = slots::key_by_key_note(&after, running_version).filter(|_| slots.count > 0 && !drops_keys);
    let forks_for_slots = slots.count > 0
        && by_key.is_none()
        && running_version.is_none_or(|version| version >= SLOT_MIGRATION_SINCE);
    let forks = !drops_keys && (replaces_pods || after.replicas > before.replicas || forks_for_slots);
    Forecast {
        live,
        replacing,
        replaced: pods.replaced,
        resized: pods.resized,
        kept,
        added: after.members() - kept,
        removed: before.members() - kept,
        at_once: if drops_keys { after.shards } else { after.max_disrupted_shards },
        slots: slots.count,
        refused: slots
            .shortage
            .map(describe_shortage)
            .into_iter()
            .chain(obstacles::spec_obstacles(&after))
            .collect(),
        notes: slots
            .notes
            .into_iter()
            .chain(by_key)
            .chain(lag::delay_note(old).filter(|_| replaces_pods || slots.count > 0))
            .chain(pods.notes)
            .chain(forks::throttling_note(&before, &after, &measured.sizes).filter(|_| forks))
            .chain(restore.note)
            .chain(rewind::for_change(old, new))
            .chain(verification::note(Some(&before), &after))
            .chain(change_notes(old, &before, &after))
            .chain(search_module_note(&after).filter(|_| replaces_pods || after.members() > kept))
            .chain(advice_notes(&after))
            .collect(),
        unchecked: slots.unchecked.into_iter().chain(restore.unchecked).chain(unchecked).collect(),
        creates: false,
        defaults: effective_defaults(&new.spec, &after),
        bytes: slots.bytes.filter(|_| !restore.has_empty_shards && slots::may_move_slots(old, new)),
        drops_keys,
    }
}

/// Whether the change creates Pods that sync from a primary with a memory limit.
pub fn may_throttle_writes(old: &ValkeyCluster, new: &ValkeyCluster) -> bool {
    let forecast = forecast_change(old, new, &Measurements::default(), None);
    forecast.replaced + forecast.added > 0 && desired(old).is_ok_and(|before| memory_limit(&before).is_some())
}

/// Lists what cannot be checked without applying the change.
fn unchecked_aspects(before: Option<&Desired>, after: &Desired, creates_pods: bool) -> Vec<String> {
    let differs = |same: fn(&Desired, &Desired) -> bool| before.is_none_or(|before| !same(before, after));
    let aspects = [
        (differs(|a, b| a.template.image == b.template.image), "whether the image can be pulled"),
        (
            differs(|a, b| a.config == b.config) && !after.config.is_empty(),
            "whether Valkey accepts the values in spec.config",
        ),
        (
            differs(|a, b| a.users == b.users) && !after.users.is_empty(),
            "whether Valkey accepts the users' ACL rules",
        ),
        (
            before.is_some_and(|before| lowers_memory_limit(before, after)) && !after.purge,
            "whether the data fits the new memory limit; if not, the Pods keep their current one",
        ),
        (creates_pods, "whether the workers have capacity for all new Pods"),
    ];
    let gateway = unchecked_gateway_note(after, spec_allowed_clients(after))
        .filter(|_| differs(|a, b| a.access == b.access && a.allowed_clients == b.allowed_clients));
    aspects
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, aspect)| aspect.to_owned())
        .chain(gateway)
        .collect()
}

fn lowers_memory_limit(before: &Desired, after: &Desired) -> bool {
    memory_limit(after).is_some_and(|new| memory_limit(before).is_none_or(|old| new < old))
}

fn advice_notes(desired: &Desired) -> impl Iterator<Item = String> {
    spec_advice(desired, spec_allowed_clients(desired))
        .into_iter()
        .chain(memory_request_advice(desired))
        .chain(undeclared_default_advice(desired))
        .map(|advice| advice.to_string())
}

/// Warns that the valkey-search module suspends writes during a new Pod's full sync (see `AtForkPrepare` in the
/// module's source).
fn search_module_note(desired: &Desired) -> Option<String> {
    desired.template.modules.iter().any(|module| module.path.contains(SEARCH)).then(|| {
        "valkey-search suspends writes to indexed keys during each full sync, by default for up to 60 s"
            .to_owned()
    })
}

/// Warns about known bugs in the Valkey version named by the image tag.
fn known_bug_warning(desired: &Desired) -> Option<String> {
    let version = known_faults::parse_image_version(&desired.template.image)?;
    known_faults::running_version_warning(version, |key| desired.config.get(key).map(String::as_str))
        .map(|warning| warning.advice.to_string())
}

/// Returns the changed fields: those that are applied live, and those that replace Pods. Each field is classified by
/// calling `replaces_pods` on the old spec with only that field changed.
fn changed_fields(
    old: &ValkeyCluster,
    new: &ValkeyCluster,
    replaces_pods: impl Fn(&Desired) -> bool,
) -> (Vec<String>, Vec<String>) {
    let json = |cluster: &ValkeyCluster| serde_json::to_value(&cluster.spec).unwrap_or_default();
    let (old_spec, new_spec) = (json(old), json(new));
    let replaces = |path: &[String]| {
        let mut partial_spec = old_spec.clone();
        change::set_value_at(&mut partial_spec, path, change::value_at(&new_spec, path).cloned());
        let spec = serde_json::from_value::<ValkeyClusterSpec>(partial_spec);
        let single_change = spec.map(|spec| ValkeyCluster { spec, ..old.clone() });
        single_change.ok().and_then(|cluster| desired(&cluster).ok()).is_some_and(|d| replaces_pods(&d))
    };
    let (replacing, live): (Vec<_>, Vec<_>) =
        change::differing_paths(&old_spec, &new_spec).into_iter().partition(|path| replaces(path));
    let names = |paths: Vec<Vec<String>>| paths.iter().map(|path| path.join(".")).collect();
    (names(live), names(replacing))
}

/// Formats the operator's `WouldNotFit` message for a shard that cannot hold its incoming data.
fn describe_shortage(Shortage { shard, needed, free }: Shortage) -> String {
    let (free, needed) = (format_bytes(free), format_bytes(needed));
    format!("WouldNotFit: shard {shard} has {free} of free memory and needs {needed}")
}

/// Warns that shards whose copies differ are left alone until the user has chosen one.
fn differing_copies_note(cluster: &ValkeyCluster) -> Option<String> {
    let undecided = cluster.status.as_ref()?.copies.differing.iter().filter(|replica| replica.keep.is_none());
    let pods: Vec<&str> = undecided.map(|replica| replica.pod.as_str()).collect();
    (!pods.is_empty()).then(|| {
        format!(
            "shards whose copies differ ({}) keep their Pods and slots until you choose a copy: see kubectl valkey status",
            pods.join(", ")
        )
    })
}

fn change_notes(old: &ValkeyCluster, before: &Desired, after: &Desired) -> Vec<String> {
    let mut notes = Vec::new();
    let versions = [before, after].map(|desired| known_faults::parse_image_version(&desired.template.image));
    if let [Some(from), Some(to)] = versions {
        notes.extend(known_faults::upgrade_faults_between(from, to).map(|fault| fault.warning.to_owned()));
        notes.extend(known_bug_warning(after).filter(|_| from != to));
        if to < from {
            notes.push("an older version cannot read data that only the newer one supports".to_owned());
        }
    }
    if before.template.tls.is_some() != after.template.tls.is_some() {
        notes.push("all nodes switch between plain text and TLS together: clients must reconnect".to_owned());
    }
    notes.extend(addresses::for_change(old, before, after));
    notes.extend(failover::notes(Some(before), after));
    notes.extend(journal::notes(Some(before), after));
    notes.extend(external_access_note(before, after));
    if after.replicas == 0 && before.replicas > 0 {
        notes.push(NO_REPLICAS_WARNING.to_owned());
    }
    if before.budget && !after.budget {
        notes.push("without PodDisruptionBudgets, a drain can evict the last copy of a shard".to_owned());
    }
    if after.paused {
        notes.push("the cluster is paused: nothing changes until spec.paused is false".to_owned());
    }
    notes.extend(differing_copies_note(old));
    if is_rebalancing(old) {
        notes.push("spec.balance is currently moving slots, so these numbers may change".to_owned());
    } else if is_changing(old) {
        notes.push("another change is in progress: these numbers assume it has finished".to_owned());
    }
    notes
}

/// Describes how changing the external hostnames or ports affects clients.
fn external_access_note(before: &Desired, after: &Desired) -> Option<String> {
    let exposure = |desired: &Desired| desired.access.external.as_ref().map(|e| (e.mode, e.domain.clone()));
    let new_exposure = exposure(after);
    (exposure(before) != new_exposure).then(|| match new_exposure {
        Some((_, domain)) => {
            format!("all clients, including those inside Kubernetes, must be able to reach *.{domain}")
        }
        None => "external clients lose access".to_owned(),
    })
}

/// Formats the timestamp for `spec.restartedAt` and one-shot request annotations.
pub fn request_timestamp(now: Timestamp) -> String {
    Timestamp::from_second(now.as_second()).unwrap_or(now).to_string()
}

/// Whether a change is in progress. Backups do not count, since they neither change the cluster nor
/// block other work.
pub fn is_changing(cluster: &ValkeyCluster) -> bool {
    let operation = cluster.status.as_ref().and_then(|status| status.operation.as_ref());
    operation.is_some_and(|operation| operation.kind != OperationKind::BackingUp)
}

/// Returns a copy of the object with this spec.
///
/// # Errors
/// If a field has the wrong type. The error gives its path and the expected type.
pub fn with_spec(cluster: &ValkeyCluster, spec: &Value) -> Result<ValkeyCluster, String> {
    let spec = Deserialize::deserialize(spec)
        .map_err(|error| wrong_types::explain_unreadable(spec).unwrap_or_else(|| error.to_string()))?;
    Ok(ValkeyCluster { spec, ..cluster.clone() })
}
