//! Decides which settings of `spec.config` are in `valkey.conf`, based on what the running nodes
//! report. Pure.
//!
//! These settings are part of the revision of a Pod: a change replaces every Pod. A setting is
//! therefore in the file only if it has to be:
//!
//! - A setting that a node can change while it runs is set live, even if earlier versions read it
//!   only at start.
//! - A setting that nodes of this image do not know is left out, because every new Pod would end at
//!   once.
//! - A setting that the operator does not know is added when a node replies that it reads it only
//!   at start.
//! - A setting of a module is left out, because a node without the module would not start.
//!
//! Meanwhile the settings in the file stay there. The running Pods were made with them, so an
//! operator that has just started computes the same revision.

use std::collections::BTreeMap;

use super::{pod_revision, valkey_conf};
use crate::model::acl::AppliedValues;
use crate::model::modules::is_module_setting;
use crate::model::valkey_config::{
    CLUSTER_DATABASES, DATABASES, THREADS_DO_READS, check_start_value, is_live, is_live_on, is_read_once,
};
use crate::model::{Desired, NodeReport, Observed, Phase, Pod, PodName, PodUid};

/// The Pods of a cluster, the reports of their nodes, and the replies of the nodes to changes of
/// settings.
#[derive(Clone, Copy)]
pub struct Running<'a> {
    /// Pods by name.
    pub pods: &'a BTreeMap<PodName, Pod>,
    /// Reports of the nodes, by UID of the Pod.
    pub nodes: &'a BTreeMap<PodUid, Observed<NodeReport>>,
    /// Settings that were set or refused.
    pub applied: &'a AppliedValues,
}

/// Returns the desired state with the settings that the file must have. `file` is the current text
/// of `valkey.conf`; none before the first one.
#[must_use]
pub fn with_start_settings(mut desired: Desired, file: Option<&str>, running: Running<'_>) -> Desired {
    // Without the file, the revision of the Pods shows which settings it had.
    if file.is_none() && running.pods().any(|p| p.revision == pod_revision(&desired)) {
        return desired;
    }
    let in_file = file.map(valkey_conf::spec_settings_in).unwrap_or_default();
    let mut at_start: BTreeMap<String, String> = desired
        .config
        .iter()
        .filter(|(key, _)| !is_module_setting(key))
        .filter_map(|(key, value)| running.setting_in_file(&desired, &in_file, key, value))
        .collect();
    // This setting has no effect in a cluster, so no Pod is replaced for it.
    if running.pods().next().is_some() && file.is_some() {
        at_start.remove(DATABASES);
        at_start.extend(in_file.get(DATABASES).map(|kept| (DATABASES.to_owned(), kept.clone())));
    }
    if let Some(least) = running.databases_in_use(&desired) {
        at_start.insert(CLUSTER_DATABASES.to_owned(), least);
    }
    desired.template.at_start = Some(at_start);
    desired
}

/// Returns the number of databases that the spec requests.
pub fn wanted_databases(desired: &Desired) -> u32 {
    desired.config.get(CLUSTER_DATABASES).and_then(|n| n.parse().ok()).unwrap_or(1)
}

impl<'a> Running<'a> {
    /// Returns the Pods whose nodes run.
    fn pods(self) -> impl Iterator<Item = &'a Pod> {
        self.pods.values().filter(|p| p.phase == Phase::Running)
    }

    fn node(self, pod: &Pod) -> Option<&'a NodeReport> {
        self.nodes.get(&pod.uid).and_then(Observed::reported).filter(|n| !n.config.is_empty())
    }

    /// Returns the setting as the file must have it; none if it must not be there.
    fn setting_in_file(
        self,
        desired: &Desired,
        in_file: &BTreeMap<String, String>,
        key: &str,
        value: &str,
    ) -> Option<(String, String)> {
        let kept = in_file.get(key).map(String::as_str);
        let nodes = || self.pods().filter_map(|p| self.node(p));
        if is_live(key) && kept.is_none() && !nodes().any(|n| is_read_once(n, key, self.applied)) {
            return None;
        }
        // During a canary, Pods of every running image start from this file.
        let alike =
            || self.pods().filter(|p| p.image == desired.template.image || desired.canary_shards.is_some());
        let answers: Vec<&NodeReport> = alike().filter_map(|p| self.node(p)).collect();
        let is_known = if answers.is_empty() {
            kept.is_some() || alike().next().is_none()
        } else {
            // Nodes from 8.1 on accept this setting in their file and do not report it.
            let is_unshown = key == THREADS_DO_READS && kept.is_some();
            let knowing = answers.iter().filter(|n| n.config.contains_key(key)).count();
            let needed = if desired.canary_shards.is_some() { answers.len() } else { 1 };
            is_unshown || knowing >= needed
        };
        let is_live_now =
            !is_live(key) && alike().next().is_some() && nodes().all(|n| is_live_on(key, n.version));
        let value = if is_live_now || check_start_value(key, value).is_err() { kept? } else { value };
        is_known.then(|| (key.to_owned(), value.to_owned()))
    }

    /// Returns the current number of databases if there are keys that the requested number would
    /// exclude. A node ends when it has to copy such keys.
    fn databases_in_use(self, desired: &Desired) -> Option<String> {
        let nodes = || self.pods().filter_map(|p| self.node(p));
        let in_use = nodes().filter_map(|n| Some(n.memory?.databases)).max()?;
        let now = nodes().filter_map(|n| n.config.get(CLUSTER_DATABASES)?.parse::<u32>().ok()).max()?;
        let wanted = wanted_databases(desired);
        (in_use > wanted && now > wanted).then(|| now.to_string())
    }
}

#[cfg(test)]
mod tests;
