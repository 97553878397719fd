//! Changes a node's ACL users and its replication password.

use std::collections::BTreeMap;

use super::outcome::{NodeResult, StepError, refusal_error};
use super::{Target, ValkeyExecutor, set_config};
use crate::model::acl::{self, applied_key, rules_text};
use crate::resources::system_users::REPLICATION_USER;
use crate::util::mutex::lock;
use crate::valkey::commands;
use crate::valkey::protocol::error::ValkeyError;

impl ValkeyExecutor {
    /// Applies the ACL rules atomically, and records what the node reports back. Rejected rules are
    /// recorded too, to avoid endless retries.
    pub(super) async fn set_user(&self, target: &Target, user: &str, rules: &[String]) -> NodeResult {
        let node = self.connect_verified(target).await?;
        let rule_args: Vec<&str> = rules.iter().map(String::as_str).collect();
        match commands::acl_setuser(node.as_ref(), user, &rule_args).await {
            Ok(()) => {}
            Err(ValkeyError::Server(why)) => {
                self.record_applied_user(target, user, rules, Err(why.clone()));
                return Err(StepError::Failed(format!("the node rejected user {user}: {why}")));
            }
            Err(other) => return Err(refusal_error(target, &other)),
        }
        let mut acl_users = commands::acl_list(node.as_ref()).await.map_err(|e| refusal_error(target, &e))?;
        let Some(line) = acl_users.remove(user) else {
            return Err(StepError::Failed(format!("{}: the user {user} was not created", target.pod)));
        };
        if user == REPLICATION_USER && rules.iter().any(|r| r == "on") && !acl::is_on(&line) {
            return Err(StepError::Failed(format!("{}: the user {user} is still disabled", target.pod)));
        }
        self.record_applied_user(target, user, rules, Ok(line));
        Ok(())
    }

    pub(super) async fn remove_user(&self, target: &Target, user: &str) -> NodeResult {
        let node = self.connect_verified(target).await?;
        commands::acl_deluser(node.as_ref(), user).await.map_err(|e| refusal_error(target, &e))
    }

    /// Sets `primaryauth`, which takes effect the next time the replica connects to its primary.
    pub(super) async fn update_replication_password(&self, target: &Target) -> NodeResult {
        let Some(password) = &self.replication_password else {
            return Err(StepError::Stale("the replication password is not known yet".to_owned()));
        };
        let node = self.connect_verified(target).await?;
        let settings = BTreeMap::from([("primaryauth".to_owned(), password.clone())]);
        set_config(target, node.as_ref(), &settings).await
    }

    fn record_applied_user(
        &self,
        target: &Target,
        user: &str,
        rules: &[String],
        reported_rules: Result<String, String>,
    ) {
        let mut applied = lock(&self.applied);
        applied.insert((target.node.clone(), applied_key(user)), (rules_text(rules), reported_rules));
    }
}
