//! Builds an update to a shard's [in-sync set](crate::model::in_sync), along with the node settings that enforce it.

use std::collections::BTreeMap;

use crate::model::failover_settings::FailoverMode;
use crate::model::fence::WriteCondition;
use crate::model::in_sync::InSyncSet;
use crate::model::step::SetChange;
use crate::model::transfer::journal::{CONFIRMATION_POLICY, ConfirmationPolicy};
use crate::model::{Fingerprint, NodeReport, Shard, Slots, Snapshot};
use crate::plan::analysis::descent::slots_to_vouch_for;
use crate::view::ClusterView;

/// Returns the change that makes `to` the shard's in-sync set, or `None` if the status and the nodes' settings
/// already match it. `storage` identifies the backup storage whose journal may confirm writes.
pub(crate) fn in_sync_change_to(
    v: &ClusterView<'_>,
    shard: Shard,
    to: Option<InSyncSet>,
    storage: &Fingerprint,
) -> Option<SetChange> {
    let s = v.snapshot;
    let from = s.recorded.in_sync.get(&shard);
    let old_and_new: Vec<&InSyncSet> = from.into_iter().chain(&to).collect();
    let vouched = match (old_and_new.first(), v.primary(shard)) {
        (Some(set), Some((_, primary))) => Some(slots_to_vouch_for(v, set, primary)),
        _ => None,
    };
    let mut change = SetChange {
        primary: v.primary(shard).and_then(|(member, _)| member.target()),
        ..SetChange::default()
    };
    for member in v.members(shard) {
        let Some((node, on)) = member.node().zip(member.target()) else { continue };
        let is_member_of =
            |set: Option<&InSyncSet>| set.is_some_and(|set| set.members.contains_key(&node.id));
        if let Some(set) = to.as_ref().filter(|set| !set.members.contains_key(&node.id)) {
            // Other nodes outside the set keep their settings: they may be deposed primaries.
            if set.excluded.contains_key(&node.id) && node.slots().is_empty() {
                let fence = fence_settings(s, node, &old_and_new);
                if from != Some(set) || fence.iter().any(|(key, value)| node.config.get(key) != Some(value)) {
                    change.settings_before_write.push((on, fence));
                }
            }
            continue;
        }
        // `strict` satisfies both the old and the new set, and is applied before the new set is recorded.
        // `desired` only satisfies the new set, and is applied afterwards.
        let (strict, desired) = (
            settings_for(s, node, &old_and_new, storage, vouched.as_ref()),
            settings_for(s, node, &Vec::from_iter(&to), storage, vouched.as_ref()),
        );
        if strict.iter().any(|(key, value)| node.config.get(key) != Some(value))
            || (from != to.as_ref() && !strict.is_empty())
        {
            change.settings_before_write.push((on.clone(), strict.clone()));
        }
        if !is_member_of(from)
            && is_member_of(to.as_ref())
            && change.primary.as_ref().is_some_and(|primary| *primary != on)
        {
            change.joining.push(on.clone());
        }
        if desired != strict {
            change.settings_after_write.push((on, desired));
        }
    }
    if from == to.as_ref() && change.settings_before_write.is_empty() {
        return None;
    }
    Some(SetChange { from: from.cloned(), to, ..change })
}

/// Returns the node settings that satisfy all the given sets: how many replicas the node needs to accept writes,
/// and which replicas must have a write before the backup journal confirms it. If confirmed writes were lost and
/// the loss is resolved, the node is allowed to lack them (`waived`). That permission is taken only from the
/// first set, which is the one in effect when the settings are applied. Without `vouched`, the node keeps the
/// slots that it has.
fn settings_for(
    s: &Snapshot,
    node: &NodeReport,
    sets: &[&InSyncSet],
    storage: &Fingerprint,
    vouched: Option<&Slots>,
) -> BTreeMap<String, String> {
    let mut settings = fence_settings(s, node, sets);
    if s.desired.has_journal() && !sets.is_empty() {
        let others = sets.iter().flat_map(|set| &set.members).filter(|(id, _)| **id != node.id);
        let policy = ConfirmationPolicy {
            in_sync: others.map(|(_, member)| member.ip).collect(),
            storage: storage.clone(),
            waived: sets.first().and_then(|set| set.resolved_loss_branch()).cloned(),
            slots: vouched.cloned().or_else(|| ConfirmationPolicy::in_settings(&node.config)?.slots),
        };
        settings.insert(CONFIRMATION_POLICY.to_owned(), policy.to_setting());
    } else if ConfirmationPolicy::in_settings(&node.config).is_some()
        && !s.desired.config.contains_key(CONFIRMATION_POLICY)
    {
        settings.insert(CONFIRMATION_POLICY.to_owned(), String::new());
    }
    settings
}

/// Returns the settings for the strictest fence that these sets record for the node.
fn fence_settings(s: &Snapshot, node: &NodeReport, sets: &[&InSyncSet]) -> BTreeMap<String, String> {
    if s.desired.failover.mode != FailoverMode::Safe {
        return BTreeMap::new();
    }
    let baseline = WriteCondition::from_spec(&s.desired);
    let fence = sets.iter().map(|set| set.fence_of(&node.id)).max().unwrap_or(0);
    if fence > 0 { baseline.tripped(fence.into()) } else { baseline }.settings()
}
