//! The users in the spec: which ACL rules each should have, and which nodes are missing them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::closed_shards::{closed_shards, restore_user_enabled};
use super::generated_secrets;
use super::user_databases::{database_rules, unenforceable_limits};
use crate::model::acl::{
    AclList, AclRules, Digest, Passwords, User, is_in_effect, is_open, password_digests, rules_from_line,
    stored_refusal,
};
use crate::model::addresses::external::OpenUserHold;
use crate::model::{Advice, NodeReport, Shard};
use crate::resources::addresses::external::requires_certificates;
use crate::view::{ClusterView, Member};

/// The user for clients that authenticate without a username.
pub(crate) const DEFAULT_USER: &str = "default";

/// Rules that deny the commands that write data to disk.
const DENY_FILE_WRITES: [&str; 3] = ["-save", "-bgsave", "-bgrewriteaof"];

/// Rules that deny all keys, as well as the commands that delete keys without naming them. Key access is
/// revoked immediately, even for open connections, scripts and blocked clients (measured on Valkey 8.0.1 to
/// 9.1.2).
const DENY_KEY_ACCESS: [&str; 5] = ["resetkeys", "clearselectors", "-flushall", "-flushdb", "-swapdb"];

/// Rules that also deny listing and counting keys, which would expose a partly completed rewind.
const DENY_KEY_LISTING: [&str; 4] = ["-scan", "-keys", "-randomkey", "-dbsize"];

/// The ACL rules for the users in the spec and for the `default` user.
pub struct UserRules<'v, 'a> {
    v: &'v ClusterView<'a>,
    /// The rules by username; `None` while a user's passwords are missing, or while it would allow unauthenticated
    /// access to a cluster that is exposed outside Kubernetes.
    pub(crate) rules: BTreeMap<&'v str, Option<AclRules>>,
    /// The same rules plus [`DENY_FILE_WRITES`], for nodes that can write files.
    rules_denying_files: BTreeMap<&'v str, Option<AclRules>>,
    /// The closed shards, where these users have no key access.
    pub(crate) closed: BTreeSet<Shard>,
}

/// The action needed to apply a user from the spec to a node.
pub(crate) enum UserChange {
    InEffect,
    Set(Vec<String>),
    Refused(Advice),
}

impl<'v, 'a> UserRules<'v, 'a> {
    /// Builds the rules from the current spec.
    pub fn new(v: &'v ClusterView<'a>) -> Self {
        let users = v
            .snapshot
            .desired
            .users
            .keys()
            .map(String::as_str)
            .chain([DEFAULT_USER])
            .chain(existing_users_to_keep(v));
        let rules: BTreeMap<_, _> =
            users.map(|user| (user, desired_rules(v, user).map(AclRules::new))).collect();
        let deny_file_commands = |rules: &AclRules| with_more_rules(rules, &DENY_FILE_WRITES);
        let rules_denying_files =
            rules.iter().map(|(user, rules)| (*user, rules.as_ref().map(deny_file_commands))).collect();
        Self { v, rules, rules_denying_files, closed: closed_shards(v) }
    }

    /// Whether users are denied key access on this node: its shard is closed, or the restore user is
    /// still enabled.
    pub(crate) fn is_closed(&self, node: &NodeReport) -> bool {
        let is_in_closed_shard =
            || self.v.by_id(&node.id).is_some_and(|m| self.closed.contains(&m.pod.shard));
        self.v.snapshot.is_closed_for_rewind()
            || restore_user_enabled(node) == Some(true)
            || (!self.closed.is_empty() && is_in_closed_shard())
    }

    /// Returns `rules`, plus the rules that deny key access if the node is closed.
    fn rules_on_node<'r>(&self, node: &NodeReport, rules: &'r AclRules) -> Cow<'r, AclRules> {
        if self.v.snapshot.is_closed_for_rewind() {
            Cow::Owned(with_more_rules(rules, &[&DENY_KEY_ACCESS[..], &DENY_KEY_LISTING].concat()))
        } else if self.is_closed(node) {
            Cow::Owned(with_more_rules(rules, &DENY_KEY_ACCESS))
        } else {
            Cow::Borrowed(rules)
        }
    }

    /// Whether every valid user has been applied to the node.
    pub(crate) fn has_all_users(&self, node: &NodeReport) -> bool {
        let needs_update =
            |node_users, user: &str| matches!(self.change_on(node, node_users, user), UserChange::Set(_));
        node.users
            .as_ref()
            .is_some_and(|node_users| !self.rules.keys().any(|user| needs_update(node_users, user)))
    }

    /// Whether each client user on the node has the rules from the spec. A user that was added manually, or
    /// whose rules cannot be applied, may still have access to keys.
    pub(crate) fn has_only_desired_users(&self, node: &NodeReport) -> bool {
        let Some(node_users) = &node.users else { return false };
        node_users.keys().filter(|user| !user.starts_with('_')).all(|user| {
            self.rules.get(user.as_str()).is_some_and(Option::is_some)
                && matches!(self.change_on(node, node_users, user), UserChange::InEffect)
        })
    }

    /// Returns what it takes to give `user` its desired rules on this node.
    pub(crate) fn change_on(&self, node: &NodeReport, node_users: &AclList, user: &str) -> UserChange {
        // The node's users were disabled to reject clients during a planned failover. Setting this user would
        // re-enable it too early.
        if node.refuses_clients() && !self.is_closed(node) {
            return UserChange::InEffect;
        }
        let acl_line = node_users.get(user);
        let rules_by_user = if node.can_write_files() { &self.rules_denying_files } else { &self.rules };
        let Some(Some(rules)) = rules_by_user.get(user) else {
            return self.copy_from_existing_member(node, acl_line, user);
        };
        let extra_rules = database_rules(&self.v.snapshot.desired, node, user);
        let limited = (!extra_rules.is_empty()).then(|| with_more_rules(rules, &extra_rules));
        let rules = &*self.rules_on_node(node, limited.as_ref().unwrap_or(rules));
        let applied = &self.v.snapshot.valkey.applied;
        if is_in_effect(&node.id, user, acl_line, rules, applied) {
            return UserChange::InEffect;
        }
        match stored_refusal(&node.id, user, rules, applied) {
            None => UserChange::Set(rules.words.clone()),
            Some(why) => match self.copy_from_existing_member(node, acl_line, user) {
                UserChange::Set(rules) => UserChange::Set(rules),
                UserChange::InEffect | UserChange::Refused(_) => UserChange::Refused(Advice::new(
                    format!("spec.users: Valkey {} rejects {user}: {why}", node.version),
                    "correct it (the user stays unchanged)",
                )),
            },
        }
    }

    /// Falls back to the existing members' rules for a user that cannot be applied. In-service members
    /// keep their current rules, and new members get a copy.
    fn copy_from_existing_member(
        &self,
        node: &NodeReport,
        current_acl: Option<&String>,
        user: &str,
    ) -> UserChange {
        if current_acl.is_some() && self.v.by_id(&node.id).is_some_and(Member::is_in_service) {
            return UserChange::InEffect;
        }
        let holders = self.v.responding().filter_map(|(m, n)| Some((m, n, n.users.as_ref()?.get(user)?)));
        // In an exposed cluster, do not copy a user without a password unless the node requires client
        // certificates.
        let requires_password =
            self.v.snapshot.desired.open_user_hold.is_some() && !requires_certificates(node);
        let donor = holders
            .filter(|(.., acl_line)| !requires_password || !is_open(acl_line))
            .filter(|(_, n, _)| !self.is_closed(n) && !n.refuses_clients())
            .min_by_key(|(m, n, _)| (!m.is_in_service(), n.keys == 0, m.pod.created, &m.pod.name));
        match donor.map(|(.., acl_line)| self.rules_on_node(node, &rules_from_line(acl_line)).into_owned()) {
            Some(rules)
                if !is_in_effect(&node.id, user, current_acl, &rules, &self.v.snapshot.valkey.applied) =>
            {
                UserChange::Set(rules.words)
            }
            Some(_) | None => UserChange::InEffect,
        }
    }
}

/// Returns the password-protected users on the nodes, if they must be kept. That is the case while the spec would
/// allow unauthenticated access from outside Kubernetes. The operator does not apply such users, so without the
/// existing ones no client could log in.
fn existing_users_to_keep<'a>(v: &ClusterView<'a>) -> BTreeSet<&'a str> {
    let desired = &v.snapshot.desired;
    if desired.open_user_hold != Some(OpenUserHold::SpecIsOpen) || desired.access.external.is_none() {
        return BTreeSet::new();
    }
    let node_users =
        v.responding().filter(|(m, _)| m.is_in_service()).flat_map(|(_, n)| n.users.iter().flatten());
    node_users
        .filter(|(user, acl_line)| !user.starts_with('_') && !is_open(acl_line))
        .map(|(user, _)| user.as_str())
        .collect()
}

fn with_more_rules(rules: &AclRules, extra_rules: &[impl AsRef<str>]) -> AclRules {
    AclRules::new(
        rules.words.iter().cloned().chain(extra_rules.iter().map(|rule| rule.as_ref().to_owned())).collect(),
    )
}

/// Whether the member accepts the same clients as the others, so it may get slots or become primary. A member
/// in service still qualifies while a user is being changed.
pub(crate) fn admits_clients(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    member.is_in_service() || member.node().is_some_and(|node| UserRules::new(v).has_all_users(node))
}

/// Returns the ACL rules for a user in the spec, or `None` while its passwords are missing or it would allow
/// unauthenticated access to an exposed cluster.
pub(crate) fn desired_rules(v: &ClusterView<'_>, user: &str) -> Option<Vec<String>> {
    if v.snapshot.desired.open_user_hold.is_some()
        && v.snapshot.desired.users.get(user).is_none_or(User::is_open)
    {
        return None;
    }
    let Some(spec) = v.snapshot.desired.users.get(user) else {
        return Some(["reset", "on", "nopass", "~*", "&*", "+@all"].map(str::to_owned).to_vec());
    };
    let digests: &[Digest] = match &spec.passwords {
        Passwords::None | Passwords::Any => &[],
        Passwords::In { .. } | Passwords::Generated { .. } => {
            match v.snapshot.secrets.user_passwords.get(user) {
                Some(Ok(digests)) => digests,
                Some(Err(_)) | None => &passwords_before_rewind(v, user)?,
            }
        }
    };
    Some(user_acl_rules(spec, digests))
}

/// Returns the passwords of a user that a rewind has locked out. The user must regain key access even
/// if its Secret is gone.
fn passwords_before_rewind(v: &ClusterView<'_>, user: &str) -> Option<Vec<Digest>> {
    v.snapshot.rewind()?;
    let mut acl_lines = v.responding().filter_map(|(_, node)| node.users.as_ref()?.get(user));
    let closed_acl =
        acl_lines.find(|acl_line| DENY_KEY_LISTING.iter().all(|rule| acl_line.contains(rule)))?;
    Some(password_digests(closed_acl).map(str::to_owned).collect())
}

/// Returns the rules for a user with these passwords.
pub fn user_acl_rules(spec: &User, digests: &[Digest]) -> Vec<String> {
    let mut rules = vec!["reset".to_owned(), if spec.enabled { "on" } else { "off" }.to_owned()];
    rules.extend((spec.passwords == Passwords::Any).then(|| "nopass".to_owned()));
    rules.extend(digests.iter().map(|d| format!("#{d}")));
    rules.extend(spec.rules.iter().cloned());
    rules
}

/// Returns a problem for each user whose passwords are missing or whose database restriction cannot be
/// enforced.
pub(crate) fn user_problems(v: &ClusterView<'_>) -> Vec<Advice> {
    let errors = v.snapshot.secrets.user_passwords.values().filter_map(|p| p.as_ref().err());
    errors.cloned().chain(generated_secrets::problems(v)).chain(unenforceable_limits(v)).collect()
}

/// The state of `spec.users`, as reported in the status.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UsersState {
    /// The reasons why users cannot be applied.
    pub refused: BTreeSet<Advice>,
    /// The number of nodes with a missing or outdated user.
    pub outdated_nodes: usize,
}

/// Checks whether `spec.users` has been applied to every responsive node.
pub fn users_state(v: &ClusterView<'_>) -> UsersState {
    let user_rules = UserRules::new(v);
    let mut state = UsersState { refused: user_problems(v).into_iter().collect(), outdated_nodes: 0 };
    for (_, node) in v.responding() {
        let Some(node_users) = &node.users else { continue };
        let mut needs_update = false;
        for user in user_rules.rules.keys() {
            match user_rules.change_on(node, node_users, user) {
                UserChange::InEffect => {}
                UserChange::Set(_) => needs_update = true,
                UserChange::Refused(why) => drop(state.refused.insert(why)),
            }
        }
        state.outdated_nodes += usize::from(needs_update);
    }
    state
}
