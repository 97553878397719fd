//! Compares the spec's settings with a node's: which are in effect, which must be set at runtime, and why the
//! rest cannot be set.

use std::collections::BTreeMap;

use super::closed_shards::{closed_shards, desired_load, restore_user_enabled};
use super::forks;
use super::journal::journal_settings;
use super::shard_memory::{
    backlog_would_evict, default_maxmemory, largest_backlog, maxmemory_without_limit, smallest_limit,
};
use crate::model::fence::is_fence_setting;
use crate::model::memory_budget::MemoryBudget;
use crate::model::memory_pressure::defrag::defrag_settings;
use crate::model::memory_pressure::lowered_maxmemory::recorded_maxmemory;
use crate::model::modules::is_module_setting;
use crate::model::quantity;
use crate::model::transfer::journal::CONFIRMATION_POLICY;
use crate::model::transfer::{BackupChoice, RestoreReason, Work};
use crate::model::valkey_config::{
    BACKLOG, CLUSTER_DATABASES, COMPRESSION, DATABASES, DUAL_CHANNEL, GUARD_MARKER_SETTING, IMPORT_MODE,
    LOAD_WITHOUT_SWAPDB, MAXMEMORY, MAXMEMORY_RECORD, POSTPONE_SYNCS, SERVE_STALE_DATA, SYNC_DELAY,
    SYNC_LOAD, WITHOUT_FILES, check_start_value, is_in_effect, is_live, is_live_on, is_marked_by_guard,
    is_reported_immutable, stored_refusal,
};
use crate::model::{NodeReport, harmful_settings, setting_values};
use crate::plan::algorithms::setting_spelling::corrected_spelling;
use crate::resources::{start_settings, valkey_conf};
use crate::view::{ClusterView, Member};

/// The action needed to apply a setting from the spec to a node.
pub(crate) enum SettingChange {
    /// There is nothing to set at runtime: the setting is in effect, or only takes effect when a node starts.
    InEffect,
    /// The setting must be set to this value.
    Set(String),
    /// The setting is rejected for this reason until the user corrects it. The node keeps its current
    /// value.
    Refused(String),
}

/// Returns what it takes to apply one setting from the spec to this node.
pub(crate) fn setting_change(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    key: &str,
    value: &str,
) -> SettingChange {
    let value = setting_values::without_quotes(value);
    if let Some(message) = harmful_settings::harm_message(&v.snapshot.desired, key, value) {
        return SettingChange::Refused(message);
    }
    let is_set_at_startup = is_in_startup_file(v, key);
    let Some(reported) = node.config.get(key) else {
        let comes_with_module = is_module_setting(key) && v.snapshot.is_outdated(member.pod);
        return if is_set_at_startup || comes_with_module || key == DATABASES {
            SettingChange::InEffect
        } else {
            SettingChange::Refused(format!(
                "Valkey {} has no setting {key:?}; correct or remove it",
                node.version
            ))
        };
    };
    if !is_live_on(key, node.version) || (is_live(key) && is_set_at_startup) {
        let invalid = check_start_value(key, value).err();
        return invalid.map_or(SettingChange::InEffect, |error| {
            SettingChange::Refused(format!("{key} {value:?} is not valid: {error}"))
        });
    }
    if let Some(message) = maxmemory_refusal(v, member, key, value) {
        return SettingChange::Refused(message);
    }
    if is_in_effect(node, key, value, &v.snapshot.valkey.applied) {
        return SettingChange::InEffect;
    }
    let Some(message) = stored_refusal(node, key, value, &v.snapshot.valkey.applied) else {
        return SettingChange::Set(value.to_owned());
    };
    let error_text: String =
        message.chars().take(MAX_ERROR_CHARACTERS).map(|c| if c.is_control() { ' ' } else { c }).collect();
    let advice = match corrected_spelling(value, reported, message, lower_memory_limit(v, member)) {
        _ if is_module_setting(key) && is_reported_immutable(node, key, &v.snapshot.valkey.applied) => {
            "pass it to the module through args in spec.modules".to_owned()
        }
        Some(corrected) => format!("use {corrected}"),
        None => "correct it".to_owned(),
    };
    SettingChange::Refused(format!("Valkey {} rejects {key} {value:?}: {error_text}; {advice}", node.version))
}

/// The maximum number of characters quoted from a Valkey error message.
const MAX_ERROR_CHARACTERS: usize = 400;

/// Whether the setting is in the configuration file that nodes start with.
fn is_in_startup_file(v: &ClusterView<'_>, key: &str) -> bool {
    let template = &v.snapshot.desired.template;
    template
        .startup_config
        .as_ref()
        .map_or_else(|| !is_live(key), |startup_config| startup_config.contains_key(key))
}

/// Returns the lower of the member's current and desired memory limits.
fn lower_memory_limit(v: &ClusterView<'_>, member: &Member<'_>) -> Option<u64> {
    [member.pod.memory_limit, valkey_conf::memory_limit(&v.snapshot.desired)].into_iter().flatten().min()
}

/// Returns why this `maxmemory` is rejected: a value above the memory limit would get the node
/// `OOMKilled`. Unlimited (0) is accepted as a deliberate choice.
fn maxmemory_refusal(v: &ClusterView<'_>, member: &Member<'_>, key: &str, value: &str) -> Option<String> {
    let limit = lower_memory_limit(v, member).filter(|_| key == MAXMEMORY)?;
    let requested_bytes =
        setting_values::parse_bytes(value).filter(|requested_bytes| *requested_bytes > limit)?;
    Some(format!(
        "maxmemory {value} ({requested_bytes} bytes) exceeds the container's memory limit, {} ({limit} bytes); lower \
         it, raise spec.resources.limits.memory, or omit it to use 65% of the limit",
        quantity::format_binary(limit)
    ))
}

/// Whether the member is a replica that has no keys yet. It must reject reads, because it would report
/// existing keys as missing.
fn lacks_data(member: &Member<'_>) -> bool {
    member.link().is_some_and(|(_, link)| !link.in_sync()) && member.node().is_some_and(|node| node.keys == 0)
}

/// Returns the value for [`SERVE_STALE_DATA`]: `no` before a replica's first sync, and the default
/// afterwards. Returns `None` to leave the setting to the spec.
pub(crate) fn stale_data_setting(v: &ClusterView<'_>, member: &Member<'_>) -> Option<&'static str> {
    if lacks_data(member) {
        return Some("no");
    }
    let has_data = member.link().is_none_or(|(_, link)| link.in_sync());
    (has_data && !v.snapshot.desired.config.contains_key(SERVE_STALE_DATA)).then_some("yes")
}

/// Returns the settings that keep a node diskless and within its memory limit, except those that the
/// spec overrides.
pub(crate) fn memory_settings(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
) -> BTreeMap<String, String> {
    let desired = &v.snapshot.desired;
    let mut values: BTreeMap<_, _> =
        WITHOUT_FILES.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    values.insert(DUAL_CHANNEL.to_owned(), "no".to_owned());
    if !node.modules.support_async_load() {
        values.insert(SYNC_LOAD.to_owned(), LOAD_WITHOUT_SWAPDB.to_owned());
    }
    if let Some(mut budget) = forks::member_budget(member, desired) {
        budget.backlog = budget.backlog.min(largest_backlog(v, member.pod.shard));
        values.extend(budget.buffer_settings(&desired.config));
        let defrag = defrag_settings(budget.limit).filter(|(key, _)| !desired.config.contains_key(*key));
        values.extend(defrag.map(|(key, value)| (key.to_owned(), value.to_string())));
        if maxmemory_follows_limit(v, member, node, budget.limit) && !has_lowered_maxmemory(member) {
            values.insert(MAXMEMORY.to_owned(), default_maxmemory(v, member, budget.limit).to_string());
        }
        if backlog_would_evict(node, budget.backlog, values.get(MAXMEMORY)) {
            values.remove(BACKLOG);
        }
    }
    values.extend(maxmemory_without_limit(v, member).map(|bytes| (MAXMEMORY.to_owned(), bytes.to_string())));
    let is_gated = forks::are_syncs_gated(v, member);
    let delay = if is_gated { POSTPONE_SYNCS.to_owned() } else { forks::sync_delay_s(v, node).to_string() };
    for (key, value) in [(SYNC_DELAY, delay), (COMPRESSION, "no".to_owned())] {
        if !desired.config.contains_key(key) || is_overridden(v, member, key) {
            values.insert(key.to_owned(), value);
        }
    }
    // A fork guard controls the sync delay while it runs. It marks its write pauses in `GUARD_MARKER_SETTING`, so any
    // other value of that setting is reset.
    if forks::running_guard(v, member).is_some() {
        values.remove(SYNC_DELAY);
    } else if is_gated && !is_marked_by_guard(&node.config) {
        values.insert(GUARD_MARKER_SETTING.to_owned(), "0".to_owned());
    }
    values
}

/// Returns the settings that depend on whether the member is closed to clients while its data loads, except
/// those that the spec overrides.
///
/// A closed member's `maxmemory` also includes its budget for client buffers. Otherwise the backup of a node
/// that was full would not fit alongside the restore's buffers.
pub(crate) fn restore_settings(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    is_closed: bool,
) -> BTreeMap<String, String> {
    let (desired, recorded) = (&v.snapshot.desired, &v.snapshot.recorded);
    let mut values = BTreeMap::new();
    if recorded.restore.is_some() || recorded.was_restored || restore_user_enabled(node).is_some() {
        let is_importing = is_closed
            && recorded.restore.as_ref().is_some_and(|record| record.reason == RestoreReason::Create)
            && desired.restore.as_ref().is_some_and(|restore| matches!(restore.work, Work::Import(_)));
        // A restore Pod enables import mode itself if it finds a journal to replay.
        if is_importing || !is_closed {
            values.insert(IMPORT_MODE.to_owned(), if is_importing { "yes" } else { "no" }.to_owned());
        }
    }
    if let Some(budget) = forks::member_budget(member, desired)
        && is_closed
        && maxmemory_follows_limit(v, member, node, budget.limit)
    {
        let default_budget = MemoryBudget::new(budget.limit, &BTreeMap::new());
        values
            .insert(MAXMEMORY.to_owned(), (default_budget.data + default_budget.client_buffers).to_string());
    }
    let with_buffers =
        maxmemory_without_limit(v, member).filter(|_| is_closed).map(|bytes| bytes + bytes / 8);
    values.extend(with_buffers.map(|bytes| (MAXMEMORY.to_owned(), bytes.to_string())));
    values.retain(|key, _| !desired.config.contains_key(key));
    let raised = maxmemory_for_replay(v, member).filter(|_| is_closed);
    values.extend(raised.map(|bytes| (MAXMEMORY.to_owned(), bytes.to_string())));
    if let Some(current) = node.config.get(MAXMEMORY).filter(|_| is_being_restored(v, member)) {
        values.insert(MAXMEMORY.to_owned(), current.clone());
    }
    values
}

/// Whether a restore Pod is loading this primary. The Pod then controls `maxmemory`, which it lifts where it knows that
/// the data fits.
fn is_being_restored(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let pod = v.snapshot.kubernetes.transfers.restore.as_ref().filter(|pod| pod.result().is_none());
    let task = pod.and_then(|pod| pod.task.as_ref()).filter(|task| matches!(task.work, Work::Restore { .. }));
    task.zip(member.node()).is_some_and(|(task, node)| node.slots().overlaps(&task.slots))
        && closed_shards(v).contains(&member.pod.shard)
}

/// Returns a raised `maxmemory` for a closed member if the spec sets `maxmemory` and a journal may be
/// replayed. Nodes do not evict during a replay, so a full cache needs extra room for the replay
/// buffers.
fn maxmemory_for_replay(v: &ClusterView<'_>, member: &Member<'_>) -> Option<u64> {
    let s = v.snapshot;
    let configured =
        setting_values::parse_bytes(setting_values::without_quotes(s.desired.config.get(MAXMEMORY)?))?;
    let restores_time = matches!(desired_load(v)?.work, Work::Restore { choice: BackupChoice::At(..), .. });
    let may_replay = restores_time || journal_settings(s).is_some();
    if configured == 0 || !may_replay || !closed_shards(v).contains(&member.pod.shard) {
        return None;
    }
    Some(match forks::member_budget(member, &s.desired) {
        Some(budget) => (budget.data + budget.client_buffers).min(budget.limit),
        None => configured.saturating_add(configured / 8),
    })
}

/// Whether the operator ignores the spec's value for this key on the member. It does so to keep a full sync
/// from killing the node or never finishing, to prevent wrong replies, and to fence the node.
pub(crate) fn is_overridden(v: &ClusterView<'_>, member: &Member<'_>, key: &str) -> bool {
    match key {
        SYNC_LOAD | DUAL_CHANNEL => true,
        CONFIRMATION_POLICY => v.snapshot.desired.has_journal(),
        MAXMEMORY => {
            maxmemory_for_replay(v, member).is_some()
                || is_being_restored(v, member)
                || waits_for_smaller_member(v, member)
                || awaits_larger_limit(v, member)
                || has_lowered_maxmemory(member)
        }
        MAXMEMORY_RECORD => has_lowered_maxmemory(member),
        SERVE_STALE_DATA => lacks_data(member),
        SYNC_DELAY | GUARD_MARKER_SETTING => forks::are_syncs_gated(v, member),
        COMPRESSION => forks::running_guard(v, member).is_some(),
        _ => is_fence_setting(&v.snapshot.desired, key),
    }
}

/// Whether the spec's `maxmemory` is meant for a memory limit that the member is about to get in place.
fn awaits_larger_limit(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    v.snapshot.is_resizing(member.pod)
        && member.pod.memory_limit < valkey_conf::memory_limit(&v.snapshot.desired)
}

/// Whether the operator has yet to lower the member's `maxmemory`.
pub(crate) fn awaits_lower_maxmemory(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some(node) = member.node() else { return false };
    let is_closed = closed_shards(v).contains(&member.pod.shard);
    let from_spec = || {
        let value =
            v.snapshot.desired.config.get(MAXMEMORY).filter(|_| !is_overridden(v, member, MAXMEMORY))?;
        match setting_change(v, member, node, MAXMEMORY, value) {
            SettingChange::Set(value) => Some(value),
            SettingChange::InEffect | SettingChange::Refused(_) => None,
        }
    };
    let next = restore_settings(v, member, node, is_closed)
        .remove(MAXMEMORY)
        .or_else(|| memory_settings(v, member, node).remove(MAXMEMORY))
        .or_else(from_spec);
    let bytes = |value: Option<&String>| setting_values::parse_bytes(value?);
    bytes(next.as_ref()).zip(bytes(node.config.get(MAXMEMORY))).is_some_and(|(next, current)| next < current)
}

/// Whether the member's `maxmemory` is lowered because of memory pressure. Other changes wait until it is restored.
pub(crate) fn has_lowered_maxmemory(member: &Member<'_>) -> bool {
    member.node().is_some_and(|node| recorded_maxmemory(&node.config).is_some())
}

/// Whether `maxmemory` is derived from the memory limit: the spec sets none, or the spec's value exceeds the memory
/// limit of another member of the shard. If the spec's value is rejected, the current value is kept unless it is
/// unlimited, or above `limit` or that of another member.
fn maxmemory_follows_limit(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport, limit: u64) -> bool {
    let Some(requested) =
        v.snapshot.desired.config.get(MAXMEMORY).map(|value| setting_values::without_quotes(value))
    else {
        return true;
    };
    let is_accepted = setting_values::parse_bytes(requested).is_some()
        && maxmemory_refusal(v, member, MAXMEMORY, requested).is_none();
    let current = node.config.get(MAXMEMORY).and_then(|current| setting_values::parse_bytes(current));
    let smallest = smallest_limit(v, member.pod.shard).map_or(limit, |smallest| smallest.min(limit));
    waits_for_smaller_member(v, member)
        || (!is_accepted && !current.is_some_and(|current| (1..=smallest).contains(&current)))
}

/// Whether the spec's `maxmemory` fits this member but exceeds another shard member's memory limit.
fn waits_for_smaller_member(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some(requested) = v.snapshot.desired.config.get(MAXMEMORY) else { return false };
    let Some(requested) = setting_values::parse_bytes(setting_values::without_quotes(requested)) else {
        return false;
    };
    lower_memory_limit(v, member).is_some_and(|own_limit| requested <= own_limit)
        && smallest_limit(v, member.pod.shard).is_some_and(|smallest| requested > smallest)
}

/// Returns why the cluster keeps more databases than the spec asks for.
pub(crate) fn databases_in_use(v: &ClusterView<'_>) -> Option<String> {
    let desired_count = start_settings::desired_databases(&v.snapshot.desired);
    let retained_count = v.snapshot.desired.template.startup_config.as_ref()?.get(CLUSTER_DATABASES)?;
    let in_use = || v.responding().filter_map(|(m, n)| Some((n.memory?.databases, m.pod.shard)));
    let (databases, shard) =
        in_use().max_by_key(|(databases, shard)| (*databases, std::cmp::Reverse(*shard)))?;
    (databases > desired_count && retained_count.parse::<u32>().is_ok_and(|n| n > desired_count)).then(|| {
        format!(
            "{CLUSTER_DATABASES} {desired_count} would lose keys: shard {shard} has keys in database {}; the value \
             stays at {retained_count} until you delete them or set it to {databases} or more",
            databases - 1
        )
    })
}
