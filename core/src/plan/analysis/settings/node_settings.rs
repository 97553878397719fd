//! One node's resolved settings, and whether each is in effect, must be set at runtime, or cannot be set.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::model::modules::is_module_setting;
use crate::model::valkey_config::{
    CLUSTER_DATABASES, DATABASES, MAXMEMORY, check_start_value, is_in_effect, is_live, is_live_on,
    is_reported_immutable, stored_refusal,
};
use crate::model::{Advice, NodeReport, harmful_settings, quantity, setting_values};
use crate::plan::algorithms::setting_spelling::corrected_spelling;
use crate::resources::{start_settings, valkey_conf};
use crate::view::{ClusterView, Member};

/// Where a value comes from. The operator's own values are set in groups, and all others one by one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    /// The node's original value, from its Pod's annotations.
    Saved,
    /// The operator's value for timeouts and failovers.
    Cluster,
    /// The operator's value to keep the node diskless and within its memory limit.
    Memory,
    /// The operator's value for loading a closed shard. The load waits for it.
    Restore,
    /// The operator's value for whether a replica serves reads.
    Reads,
    /// The named field or operation asks for it. The original value is saved first, and returns afterwards.
    Requested(&'static str),
}

/// A value that a node should have.
pub(crate) struct Setting {
    pub key: String,
    pub value: String,
    pub source: Source,
}

/// The action needed to apply a setting to a node.
pub(crate) enum SettingChange {
    /// There is nothing to set at runtime: the setting is in effect, or only takes effect when a node starts.
    InEffect,
    /// The setting must be set to this value.
    Set(String),
    /// The setting is rejected for this reason until the user corrects it. The node keeps its current
    /// value.
    Refused(Advice),
}

/// The values that one node should have.
pub(crate) struct NodeSettings<'v> {
    pub v: &'v ClusterView<'v>,
    pub member: &'v Member<'v>,
    pub node: &'v NodeReport,
    /// The values that no later layer has replaced, in the order of their layers.
    pub all: Vec<Setting>,
    /// Whether the node timeout is so low that it only suits an empty node.
    pub has_low_timeout: bool,
}

impl NodeSettings<'_> {
    /// Replaces what the layers below say about these keys.
    pub(super) fn set(
        &mut self,
        source: Source,
        values: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        for (key, value) in values {
            let key = key.to_string();
            self.all.retain(|below| below.key != key);
            self.all.push(Setting { key, value: value.to_string(), source });
        }
    }

    pub(super) fn set_if(&mut self, applies: bool, source: Source, values: &[(&str, &str)]) {
        if applies {
            self.set(source, values.iter().copied());
        }
    }

    /// Adds values that are sent as well as those from other sources.
    pub(super) fn add(
        &mut self,
        source: Source,
        values: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        for (key, value) in values {
            let key = key.to_string();
            self.all.retain(|below| below.key != key || below.source != source);
            self.all.push(Setting { key, value: value.to_string(), source });
        }
    }

    /// Leaves these keys as they are on the node, whatever the layers below say.
    pub(super) fn leave_if(&mut self, applies: bool, keys: &[&str]) {
        if applies {
            self.all.retain(|below| !keys.contains(&below.key.as_str()));
        }
    }

    /// Returns the values from these sources that must be sent to the node.
    pub(crate) fn values_to_set(&self, sources: &[Source]) -> BTreeMap<String, String> {
        let group = self.all.iter().filter(|setting| sources.contains(&setting.source));
        group.filter_map(|setting| Some((setting.key.clone(), self.value_to_set(setting)?))).collect()
    }

    /// Returns the value to send to the node, unless it is in effect or rejected.
    pub(crate) fn value_to_set(&self, setting: &Setting) -> Option<String> {
        match self.change(setting) {
            SettingChange::Set(value) => Some(value),
            SettingChange::InEffect | SettingChange::Refused(_) => None,
        }
    }

    /// Returns what it takes to apply one setting to the node.
    pub(crate) fn change(&self, Setting { key, value, source }: &Setting) -> SettingChange {
        match source {
            Source::Requested(_) => requested_change(self, key, value),
            // Only the `Cluster` settings are chosen by version. A node may lack any other.
            _ if *source != Source::Cluster && !self.node.config.contains_key(key) => SettingChange::InEffect,
            _ if is_in_effect(self.node, key, value, &self.v.snapshot.valkey.applied) => {
                SettingChange::InEffect
            }
            _ => SettingChange::Set(value.clone()),
        }
    }
}

/// Returns what it takes to apply a value that may be invalid, or that the node may not know.
fn requested_change(settings: &NodeSettings<'_>, key: &str, value: &str) -> SettingChange {
    let NodeSettings { v, member, node, .. } = *settings;
    let value = setting_values::without_quotes(value);
    if let Some(message) = harmful_settings::harm(&v.snapshot.desired, key, value) {
        return SettingChange::Refused(message);
    }
    let is_set_at_startup = is_in_startup_file(v, key);
    let Some(reported) = node.config.get(key) else {
        let comes_with_module = is_module_setting(key) && v.snapshot.is_outdated(member.pod);
        return if is_set_at_startup || comes_with_module || key == DATABASES {
            SettingChange::InEffect
        } else {
            let problem = format!("Valkey {} has no setting {key:?}", node.version);
            SettingChange::Refused(Advice::new(problem, "correct or remove it"))
        };
    };
    if !is_live_on(key, node.version) || (is_live(key) && is_set_at_startup) {
        let invalid = check_start_value(key, value).err();
        return invalid.map_or(SettingChange::InEffect, |error| {
            SettingChange::Refused(format!("{key} {value:?} is not valid: {error}").into())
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
    let next = match corrected_spelling(value, reported, message, lower_memory_limit(v, member)) {
        _ if is_module_setting(key) && is_reported_immutable(node, key, &v.snapshot.valkey.applied) => {
            "pass it to the module through args in spec.modules".to_owned()
        }
        Some(corrected) => format!("use {corrected}"),
        None => "correct it".to_owned(),
    };
    let problem = format!("Valkey {} rejects {key} {value:?}: {error_text}", node.version);
    SettingChange::Refused(Advice::new(problem, next))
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
pub(super) fn lower_memory_limit(v: &ClusterView<'_>, member: &Member<'_>) -> Option<u64> {
    [member.pod.memory_limit, valkey_conf::memory_limit(&v.snapshot.desired)].into_iter().flatten().min()
}

/// Returns why this `maxmemory` is rejected: a value above the memory limit would get the node
/// `OOMKilled`. Unlimited (0) is accepted as a deliberate choice.
fn maxmemory_refusal(v: &ClusterView<'_>, member: &Member<'_>, key: &str, value: &str) -> Option<Advice> {
    let limit = lower_memory_limit(v, member).filter(|_| key == MAXMEMORY)?;
    let requested_bytes =
        setting_values::parse_bytes(value).filter(|requested_bytes| *requested_bytes > limit)?;
    let problem = format!(
        "maxmemory {value} ({requested_bytes} bytes) exceeds the container's memory limit, {} ({limit} bytes)",
        quantity::format_binary(limit)
    );
    Some(Advice::new(
        problem,
        "lower it, raise spec.resources.limits.memory, or omit it to use 65% of the limit",
    ))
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
