//! Users: ensures that every node has exactly the spec's users and the operator's own, with current
//! passwords.
//!
//! Users are applied at runtime, one at a time, with a command that applies either all rules or none. A user
//! that cannot be applied therefore stays unchanged.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::acl::{
    AclList, AclRules, SystemUserHashes, expected_line, is_in_effect, is_on, password_digests,
};
use crate::model::failover_settings::FailoverMode;
use crate::model::valkey_config::SLOT_MIGRATION_SINCE;
use crate::model::{BlockReason, NodeReport, NodeStep, Plan, Proposal, Reason};
use crate::plan::analysis::journal::{has_outdated_journal, journal_settings};
use crate::plan::analysis::rewind::is_detached_replica;
use crate::plan::analysis::users::{DEFAULT_USER, UserChange, UserRules, user_problems};
use crate::plan::configuration::password_rotation::{
    fully_rotated_users, password_hash_of, rotate_passwords,
};
use crate::resources::system_users::{
    BACKUP_USER, HAND_OVER_PERMISSION, IMPORT_PERMISSIONS, JOURNAL_USER, OPERATOR_USER, REPLICATION_USER,
    RESTORE_USER, SYSTEM_USERS, transfer_permissions, user_permissions,
};
use crate::view::{ClusterView, Member};

/// The permissions that the operator needs to read the users. Nodes whose ACL file comes from an earlier
/// version of the operator lack them.
const ACL_PERMISSIONS: [&str; 2] = ["+acl|list", "+acl|deluser"];

pub(crate) fn apply_users(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for advice in user_problems(v) {
        plan.block(BlockReason::UserRefused, None, advice);
    }
    let (user_rules, rotated, mut cache) = (UserRules::new(v), fully_rotated_users(v), BTreeMap::new());
    for (member, node) in v.responding().filter(|(_, n)| !n.loading) {
        if let Some(node_users) = &node.users {
            apply_system_users(v, member, node, node_users, &rotated, &mut cache, &mut plan);
            apply_spec_users(&user_rules, member, node, node_users, &mut plan);
            let is_closed = user_rules.closed.contains(&member.pod.shard) || is_detached_replica(v, member);
            apply_transfer_users(v, member, node, node_users, is_closed, &mut plan);
        } else {
            let acl_permissions = ACL_PERMISSIONS.map(str::to_owned).to_vec();
            set_user(member, OPERATOR_USER, acl_permissions, "the operator cannot read the users", &mut plan);
        }
    }
    if let Some(accounts) = &v.snapshot.secrets.system_users {
        rotate_passwords(v, accounts, &mut plan);
    }
    plan
}

/// Caches the system users' ACL rules, which are the same for nearly all nodes.
type SystemRulesCache<'a> = BTreeMap<SystemUser<'a>, AclRules>;

fn apply_system_users<'a>(
    v: &ClusterView<'a>,
    member: &Member<'a>,
    node: &'a NodeReport,
    node_users: &'a AclList,
    rotated: &BTreeSet<&str>,
    cache: &mut SystemRulesCache<'a>,
    plan: &mut Plan,
) {
    // While the Secret lacks a password, the rules cannot be built.
    let Some(accounts) = v.snapshot.secrets.system_users.as_ref().filter(|a| !a.operator.is_empty()) else {
        return;
    };
    for user in SYSTEM_USERS {
        let desired = desired_system_user(accounts, node, node_users, user, rotated.contains(user));
        let rules = cache.entry(desired).or_insert_with_key(|desired| {
            desired.rules(v.snapshot.desired.failover.mode == FailoverMode::Safe)
        });
        if !is_in_effect(&node.id, user, node_users.get(user), rules, &v.snapshot.valkey.applied) {
            set_user(member, user, rules.words.clone(), "operator system user", plan);
        }
    }
}

/// Enables the restore user on closed shards, and the backup and journal users on open shards. A user that is no longer
/// needed is reset, which also revokes the permissions of its open connections.
fn apply_transfer_users(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    node_users: &AclList,
    is_closed: bool,
    plan: &mut Plan,
) {
    let Some(accounts) = v.snapshot.secrets.system_users.as_ref().filter(|a| !a.operator.is_empty()) else {
        return;
    };
    let has_backups = v.snapshot.desired.backup.is_some() && !is_closed;
    // If the status was erased, the cluster looks new and no shard is recorded as closed. A restore may still be
    // running, so disable none of these users. An enabled restore user keeps its node closed until the status
    // records the shard as closed again.
    let may_be_restoring = v.snapshot.desired.restore.is_some() && !v.snapshot.recorded.formation_started;
    let pods = &v.snapshot.kubernetes.transfers;
    let has_journal = has_backups && journal_settings(v.snapshot).is_some();
    // After a rotation, the previous password stays valid until the Pods that use it have exited.
    for (user, is_needed, keeps_old_password) in [
        (BACKUP_USER, has_backups, pods.backup.is_some()),
        (RESTORE_USER, is_closed, pods.restore.is_some()),
        (JOURNAL_USER, has_journal, has_outdated_journal(v.snapshot)),
    ] {
        if is_needed {
            let old_digests = node_users
                .get(user)
                .filter(|_| keeps_old_password)
                .into_iter()
                .flat_map(|acl_line| password_digests(acl_line));
            let digests: BTreeSet<&str> = old_digests.chain([accounts.transfer.as_str()]).collect();
            let permissions = transfer_permissions(user, !v.snapshot.desired.template.modules.is_empty());
            let rules = AclRules::new(login_rules(true, &Vec::from_iter(digests), permissions));
            if !is_in_effect(&node.id, user, node_users.get(user), &rules, &v.snapshot.valkey.applied) {
                set_user(member, user, rules.words, "operator system user", plan);
            }
        } else if !may_be_restoring && node_users.get(user).is_some_and(|acl_line| is_on(acl_line)) {
            set_user(member, user, vec!["reset".to_owned()], "it is no longer needed", plan);
        }
    }
}

fn apply_spec_users(
    user_rules: &UserRules<'_, '_>,
    member: &Member<'_>,
    node: &NodeReport,
    node_users: &AclList,
    plan: &mut Plan,
) {
    for user in user_rules.rules.keys() {
        match user_rules.change_on(node, node_users, user) {
            UserChange::InEffect => {}
            UserChange::Set(rules) => set_user(member, user, rules, "as specified in spec.users", plan),
            UserChange::Refused(advice) => plan.block(BlockReason::UserRefused, None, advice),
        }
    }
    // Names that start with '_' are reserved for the operator, and may belong to another operator
    // version.
    for user in
        node_users.keys().filter(|u| !u.starts_with('_') && !user_rules.rules.contains_key(u.as_str()))
    {
        if let Some(on) = member.target() {
            let step = NodeStep::RemoveUser { on, user: user.clone() };
            plan.steps.push(Proposal::new(step, Reason::Settings, "spec.users does not list it"));
        }
    }
}

fn set_user(member: &Member<'_>, user: &str, rules: Vec<String>, note: &str, plan: &mut Plan) {
    if let Some(on) = member.target() {
        let step = NodeStep::SetUser { on, user: user.to_owned(), rules };
        plan.steps.push(Proposal::new(step, Reason::Settings, note));
    }
}

/// The inputs that determine a system user's ACL rules.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SystemUser<'a> {
    user: &'static str,
    on: bool,
    /// Whether the user gets the permissions to import slots during a slot migration.
    can_import_slots: bool,
    digests: Vec<&'a str>,
}

impl SystemUser<'_> {
    fn rules(&self, is_safe: bool) -> AclRules {
        let mut rules = system_rules(self.user, self.on, self.can_import_slots, &self.digests);
        // With the `Safe` failover policy, the preStop hook must not start a failover itself.
        if is_safe && self.on {
            rules.retain(|rule| rule != HAND_OVER_PERMISSION);
        }
        AclRules::new(rules)
    }
}

/// Returns the desired state of a system user on this node: the current password, plus the node's previous
/// passwords unless the rotation is complete (`rotated`).
fn desired_system_user<'a>(
    accounts: &'a SystemUserHashes,
    node: &NodeReport,
    node_users: &'a AclList,
    user: &'static str,
    rotated: bool,
) -> SystemUser<'a> {
    let (acl_line, current_digest) =
        (node_users.get(user).map_or_default(String::as_str), password_hash_of(accounts, user));
    let mut digests: Vec<&str> = if rotated { Vec::new() } else { password_digests(acl_line).collect() };
    if !digests.contains(&current_digest.as_str()) {
        digests.push(current_digest);
    }
    // The `EnableReplication` step enables this user and grants the permissions for the node's version.
    let is_enabled = user != REPLICATION_USER || is_on(acl_line);
    let can_import_slots = user == REPLICATION_USER && is_enabled && node.version >= SLOT_MIGRATION_SINCE;
    SystemUser { user, on: is_enabled, can_import_slots, digests }
}

/// Returns a system user's ACL rules.
pub fn system_rules(user: &str, is_enabled: bool, can_import_slots: bool, digests: &[&str]) -> Vec<String> {
    login_rules(
        is_enabled,
        digests,
        user_permissions(user).chain(IMPORT_PERMISSIONS.into_iter().filter(|_| can_import_slots)),
    )
}

/// Returns the rules of a user that has exactly these passwords and permissions.
fn login_rules(
    is_enabled: bool,
    digests: &[&str],
    permissions: impl IntoIterator<Item = &'static str>,
) -> Vec<String> {
    let mut rules = vec!["reset".to_owned(), if is_enabled { "on" } else { "off" }.to_owned()];
    rules.extend(digests.iter().map(|d| format!("#{d}")));
    rules.extend(permissions.into_iter().map(str::to_owned));
    rules
}

/// Returns the users that a node reports right after loading its ACL file. Used by simulations without
/// real nodes.
pub fn initial_acl_users(accounts: &SystemUserHashes) -> AclList {
    let system_users = SYSTEM_USERS.map(|user| {
        let rules = system_rules(user, user != REPLICATION_USER, false, &[password_hash_of(accounts, user)]);
        (user.to_owned(), expected_line(&rules).unwrap_or_default())
    });
    system_users.into_iter().chain([(DEFAULT_USER.to_owned(), "on nopass ~* &* +@all".to_owned())]).collect()
}
