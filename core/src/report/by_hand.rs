//! Warnings about manual changes that the operator reverts.

use std::collections::BTreeMap;

use super::types::{Problem, short_list};
use crate::api::{State, StatusReason, ValkeyClusterStatus};
use crate::model::{NodeStep, Snapshot, Step, Target, acl};
use crate::plan::record::FinishedPass;
use crate::view::ClusterView;

/// Returns the warnings for manual changes reverted in this pass.
pub(super) fn undone_changes(pass: &FinishedPass<'_>, status: &ValkeyClusterStatus) -> Vec<Problem> {
    let mut warnings = removed_password_warnings(pass.snapshot, pass.succeeded());
    warnings.extend(pass.succeeded().filter_map(restored_slots_warning));
    warnings.extend(moved_slots_warning(&pass.view, status, pass.last));
    warnings
}

/// Returns a warning for each user whose manually added password was removed.
fn removed_password_warnings<'s>(s: &Snapshot, steps: impl Iterator<Item = &'s Step>) -> Vec<Problem> {
    let mut pods: BTreeMap<(&str, bool), Vec<String>> = BTreeMap::new();
    for step in steps {
        if let Step::Node(NodeStep::SetUser { on, user, rules }) = step
            && removes_manual_password(s, on, user, rules)
        {
            pods.entry((user, allows_any_password(rules))).or_default().push(on.pod.to_string());
        }
    }
    let warning = |((user, is_passwordless), pods): ((&str, bool), Vec<String>)| {
        let effect = if is_passwordless { ", which now requires no password" } else { "" };
        let message = format!(
            "{}: removed a password that is not in the spec from user {user}{effect}; set passwords in \
             spec.users",
            short_list(pods)
        );
        Problem::new(StatusReason::PasswordUndone, message)
    };
    pods.into_iter().map(warning).collect()
}

fn allows_any_password(rules: &[String]) -> bool {
    rules.iter().any(|rule| rule == "nopass")
}

/// Whether applying `rules` removes a manually added password from `user`. A removed password could also be the old
/// value of a changed Secret. So it only counts as manually added if the rules contain `nopass`, or if the operator
/// has already applied the same rules to this node.
fn removes_manual_password(s: &Snapshot, on: &Target, user: &str, rules: &[String]) -> bool {
    let acl_line =
        s.valkey.nodes.get(&on.uid).and_then(|observed| observed.reported()?.users.as_ref()?.get(user));
    let is_kept = |hash: &str| rules.iter().any(|rule| rule.strip_prefix('#') == Some(hash));
    let last_set = s.valkey.applied.get(&(on.node.clone(), acl::applied_key(user)));
    acl_line.is_some_and(|line| !acl::password_digests(line).all(is_kept))
        && (allows_any_password(rules) || last_set.is_some_and(|(set, _)| *set == acl::rules_text(rules)))
}

/// Returns a warning if the step reassigned slots to a node that had dropped them.
fn restored_slots_warning(step: &Step) -> Option<Problem> {
    let Step::Node(NodeStep::RestoreSlots { on, slots }) = step else { return None };
    let message = format!(
        "{} dropped slots {slots} without a new owner (as happens after CLUSTER DELSLOTS or CLUSTER RESET); \
         it is serving them again with its remaining keys",
        on.pod
    );
    Some(Problem::new(StatusReason::SlotsRestored, message))
}

/// Warns if slots must be moved back after being moved manually: they changed shards while the cluster
/// was Ready and its spec was unchanged.
fn moved_slots_warning(
    v: &ClusterView<'_>,
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> Option<Problem> {
    let was_settled =
        previous.state == Some(State::Ready) && previous.observed_generation == status.observed_generation;
    let is_planned = status.balance.as_ref().is_some_and(|record| record.reached_at.is_none());
    let moves_back = status.waiting.iter().any(|step| step.reason == "MovingSlots");
    if !was_settled || is_planned || !moves_back || !have_slots_changed_shards(v) {
        return None;
    }
    let key = &v.snapshot.desired.key;
    let repair = if status.balance.is_some() {
        "will be moved back to match status.balance.layout"
    } else {
        "will be redistributed evenly"
    };
    let message = format!(
        "Slots were moved manually and {repair}; to keep a different layout, first run: kubectl valkey \
         pause {} -n {}",
        key.name, key.namespace
    );
    Some(Problem::new(StatusReason::SlotsMovedByHand, message))
}

/// Whether a node reports a slot migration, or owns slots that the status assigns to another shard. `MovingSlots`
/// in `status.waiting` does not prove that slots have moved, because it also appears while primaries are
/// unresponsive.
fn have_slots_changed_shards(v: &ClusterView<'_>) -> bool {
    let listed = &v.snapshot.recorded.slots;
    v.responding().any(|(member, node)| {
        let mut others = listed.iter().filter(|(shard, _)| **shard != member.pod.shard);
        node.is_moving_slots() || others.any(|(_, slots)| slots.overlaps(node.slots()))
    })
}
