//! Simulates the nodes' ACL users and the passwords in the Secret. The operator cannot manage a node
//! that accepts none of its passwords.

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::acl::{
    AclList, Passwords, User, applied_key, expected_line, password_digests, rules_text,
};
use valkey_cluster_operator::model::addresses::refusal::refused_users;
use valkey_cluster_operator::model::valkey_config::SLOT_MIGRATION_SINCE;
use valkey_cluster_operator::plan::configuration::users;
use valkey_cluster_operator::resources::system_users::{OPERATOR_USER, REPLICATION_USER};

use crate::sim::state::operator::AppliedSettings;
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl Node {
    /// Whether the node accepts a replica with this password.
    pub(crate) fn accepts_replica_password(&self, password: &str) -> bool {
        self.users.get(REPLICATION_USER).is_some_and(|line| password_digests(line).any(|p| p == password))
    }

    /// Enables the replication user, with the permissions that the version supports.
    pub(crate) fn enable_replication(&mut self) {
        self.replication_enabled = true;
        let line = self.users.get(REPLICATION_USER).cloned().unwrap_or_default();
        let digests: Vec<&str> = password_digests(&line).collect();
        let rules =
            users::system_rules(REPLICATION_USER, true, self.version >= SLOT_MIGRATION_SINCE, &digests);
        self.users.insert(
            REPLICATION_USER.to_owned(),
            expected_line(&rules).expect("system rules should be valid"),
        );
    }
}

impl World {
    /// Sets a user in the spec, or removes it if `rule` is `None`. A user named `generated` gets a generated
    /// password, and any other has none. The rule is not validated, so the server may reject it.
    pub(crate) fn set_spec_user(&mut self, name: &str, rule: Option<&str>) {
        let desired = &mut self.resource.desired;
        match rule {
            Some(rule) => {
                let rules = vec![rule.to_owned()];
                let passwords = match name {
                    "generated" => Passwords::Generated { secret: "valkey-c-generated".to_owned() },
                    _ => Passwords::Any,
                };
                let user = User { enabled: true, passwords, rules, databases: None };
                desired.users.insert(name.to_owned(), user);
            }
            None => drop(desired.users.remove(name)),
        }
    }

    /// `ACL SETUSER`. Records the requested rules and the outcome in `applied`. The rule "+nonsense" stands
    /// for any rule that the server rejects.
    pub(crate) fn set_user(
        &mut self,
        on: &NodeId,
        user: &str,
        rules: &[String],
        applied: &mut AppliedSettings,
    ) -> Result<(), String> {
        let key = (on.clone(), applied_key(user));
        if rules.iter().any(|r| r == "+nonsense") {
            applied.insert(key, (rules_text(rules), Err("unknown command".to_owned())));
            return Err("unknown command".to_owned());
        }
        // Drop `clearselectors`, because simulated users have no selectors. If `expected_line` cannot
        // predict the `ACL LIST` line, because a rule revokes an earlier one, list the rules verbatim.
        let plain: Vec<String> = rules.iter().filter(|rule| *rule != "clearselectors").cloned().collect();
        let line = expected_line(&plain).unwrap_or_else(|| plain[1..].join(" "));
        applied.insert(key, (rules_text(rules), Ok(line.clone())));
        self.valkey.get_mut(on).users.insert(user.to_owned(), line);
        Ok(())
    }

    /// Returns an error if the operator cannot log in to a node any more.
    pub(crate) fn locked_out(&self) -> Option<String> {
        let with_pods: Vec<&NodeId> = self.kube.pods.values().filter_map(|o| o.process.as_ref()).collect();
        let mut nodes = self.valkey.nodes.values().filter(|n| with_pods.contains(&&n.id));
        nodes
            .find(|n| !self.system_secret.can_log_in(&n.users))
            .map(|n| format!("{} takes no password of the operator", n.id))
    }

    /// Returns an error if the users of a node differ from the spec, or if the node accepts or uses
    /// an old password.
    pub(crate) fn user_mismatch(&self, node: &Node) -> Option<String> {
        let password_hashes = self.system_secret.password_hashes();
        let has_only_password = |user: &str, password: &String| {
            node.users.get(user).is_some_and(|line| password_digests(line).eq([password.as_str()]))
        };
        if password_hashes.former || !has_only_password(OPERATOR_USER, &password_hashes.operator) {
            return Some(format!("{} takes a former password", node.id));
        }
        if node.primary_password != password_hashes.replication
            || !has_only_password(REPLICATION_USER, &password_hashes.replication)
        {
            return Some(format!("{} replicates with a former password", node.id));
        }
        if refused_users(&node.users).next().is_some() {
            return Some(format!("{} still refuses clients", node.id));
        }
        // The names of the operator's own users start with `_`.
        let names = |users: &AclList| -> Vec<String> {
            users.keys().filter(|n| !n.starts_with('_') && *n != "default").cloned().collect()
        };
        let desired_users = &self.resource.desired.users;
        let has_invalid_rule =
            |name: &String| desired_users.get(name).is_some_and(|u| u.rules.iter().any(|r| r == "+nonsense"));
        let missing = desired_users.keys().find(|n| !node.users.contains_key(*n) && !has_invalid_rule(n));
        let extra = names(&node.users).into_iter().find(|n| !desired_users.contains_key(n));
        missing.cloned().or(extra).map(|name| format!("{} has not the users of the spec: {name}", node.id))
    }
}
