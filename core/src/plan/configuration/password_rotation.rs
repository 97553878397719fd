//! Rotates the passwords of the operator's own users, as part of the users rule.
//!
//! A new password is added to all nodes before it is used, and the previous one is removed only when it is no
//! longer in use. Progress is read from the nodes, so a rotation resumes after any interruption.

use std::collections::BTreeSet;

use crate::model::acl::{Digest, SystemUserHashes, password_digests};
use crate::model::{ApiStep, NodeReport, NodeStep, Observed, Phase, Plan, Proposal, Reason, Stage};
use crate::resources::system_users::{EXPORTER_USER, OPERATOR_USER, REPLICATION_USER, SYSTEM_USERS};
use crate::view::ClusterView;

/// Rotates the passwords of the operator's own users:
///
/// - generates new passwords on request;
/// - lets replicas use them once every node accepts them;
/// - drops the operator's previous password once no node accepts it.
pub(super) fn rotate_passwords(v: &ClusterView<'_>, accounts: &SystemUserHashes, plan: &mut Plan) {
    if let Some(why) = &accounts.renew {
        plan.steps.push(Proposal::new(ApiStep::RotatePasswords, Reason::Settings, why.clone()));
    }
    if accounts.operator.is_empty() {
        return;
    }
    let replication = &accounts.replication;
    if all_nodes_reply(v) && v.responding().all(|(_, n)| accepts_password(n, REPLICATION_USER, replication)) {
        for (member, _) in v.responding().filter(|(_, n)| !uses_password(n, replication)) {
            if let Some(on) = member.target() {
                let note = "every node accepts the new replication password";
                plan.steps.push(Proposal::new(
                    NodeStep::UpdateReplicationPassword { on },
                    Reason::Settings,
                    note,
                ));
            }
        }
    }
    // Nothing is left to do unless the Secret still holds the operator's previous password.
    if !accounts.former {
        return;
    }
    let has_only_current = |n: &NodeReport| {
        let acl_line = n.users.as_ref().and_then(|u| u.get(OPERATOR_USER));
        acl_line.is_some_and(|acl_line| password_digests(acl_line).eq([accounts.operator.as_str()]))
    };
    // Keep the previous password while any Pod is pending or missing. The watch can lag, so that Pod may
    // already have started with an ACL file that has only the previous password.
    let starting = v.all_members().find(|m| m.pod.phase == Phase::Pending);
    let running_count = |shard| v.members(shard).iter().filter(|m| m.pod.phase == Phase::Running).count();
    let all_running =
        v.snapshot.desired.shards().all(|shard| running_count(shard) >= v.snapshot.desired.copies());
    if all_running
        && starting.is_none()
        && all_nodes_reply(v)
        && v.responding().all(|(_, n)| has_only_current(n))
    {
        let note = "no node accepts the operator's previous password any more";
        plan.steps.push(Proposal::new(ApiStep::DropPreviousPassword, Reason::Settings, note));
    } else {
        let unreachable: BTreeSet<&str> = v
            .all_members()
            .filter(|m| m.pod.phase == Phase::Running && m.node().is_none())
            .map(|m| m.pod.name.as_str())
            .collect();
        if let Some(first) = unreachable.first() {
            let message = format!("Password rotation is waiting for {first}, which is not responding");
            plan.wait(None, Stage::Agreeing, message);
        } else if let Some(member) = starting {
            let message =
                format!("Password rotation is waiting for {}, which has not started", member.pod.name);
            plan.wait(None, Stage::Agreeing, message);
        }
    }
}

/// Returns the system users whose current password every node accepts, and whose previous passwords are no
/// longer in use.
pub(super) fn fully_rotated_users<'a>(v: &ClusterView<'_>) -> BTreeSet<&'a str> {
    let Some(accounts) = &v.snapshot.secrets.system_users else { return BTreeSet::new() };
    let is_old_password_unused = |user: &str| match user {
        REPLICATION_USER => v.responding().all(|(_, n)| uses_password(n, &accounts.replication)),
        EXPORTER_USER => {
            v.all_members().all(|m| !m.pod.has_exporter || m.pod.created > accounts.exporter_since)
        }
        _ => true,
    };
    let is_accepted_everywhere =
        |user: &str| v.responding().all(|(_, n)| accepts_password(n, user, password_hash_of(accounts, user)));
    let checkable_users = SYSTEM_USERS.into_iter().filter(|_| all_nodes_reply(v));
    checkable_users.filter(|user| is_accepted_everywhere(user) && is_old_password_unused(user)).collect()
}

pub(super) fn password_hash_of<'a>(accounts: &'a SystemUserHashes, user: &str) -> &'a Digest {
    match user {
        OPERATOR_USER => &accounts.operator,
        REPLICATION_USER => &accounts.replication,
        _ => &accounts.exporter,
    }
}

/// Whether every running member responds, and no node is still responding without a Pod. A node without a Pod would
/// not get a new password.
fn all_nodes_reply(v: &ClusterView<'_>) -> bool {
    v.snapshot.valkey.podless_nodes.values().all(|g| g.reported().is_none())
        && v.all_members()
            .all(|m| m.pod.phase != Phase::Running || matches!(m.observed, Observed::Reported(_)))
}

fn accepts_password(node: &NodeReport, user: &str, password: &Digest) -> bool {
    let acl_line = node.users.as_ref().and_then(|u| u.get(user));
    acl_line.is_some_and(|acl_line| password_digests(acl_line).any(|p| p == password))
}

/// Whether the node logs in to its primary with this password.
fn uses_password(node: &NodeReport, password: &Digest) -> bool {
    node.primary_password.as_ref().is_none_or(|p| p == password)
}
