//! Changes a node's ACL users and its replication password.

use std::collections::BTreeMap;

use super::outcome::{Done, StepError, refusal_error};
use super::{Target, ValkeyExecutor};
use crate::model::acl::{self, applied_key, encode_refusal as not_taken, rules_text};
use crate::resources::system_users::REPLICATION_USER;
use crate::util::mutex::lock;
use crate::valkey::commands;
use crate::valkey::protocol::error::ValkeyError;

impl ValkeyExecutor {
    /// Applies the ACL rules atomically, and records what the node reports back. Rejected rules are
    /// recorded too, to avoid endless retries.
    pub(super) async fn set_user(&self, on: &Target, user: &str, rules: &[String]) -> Done {
        let node = self.identified(on).await?;
        let words: Vec<&str> = rules.iter().map(String::as_str).collect();
        match commands::acl_setuser(node.as_ref(), user, &words).await {
            Ok(()) => {}
            Err(ValkeyError::Server(why)) => {
                self.remember(on, user, rules, not_taken(&why));
                return Err(StepError::Failed(format!("the node rejected user {user}: {why}")));
            }
            Err(other) => return Err(refusal_error(on, &other)),
        }
        let mut shown = commands::acl_list(node.as_ref()).await.map_err(|e| refusal_error(on, &e))?;
        let Some(line) = shown.remove(user) else {
            return Err(StepError::Failed(format!("{}: the user {user} was not created", on.pod)));
        };
        if user == REPLICATION_USER && rules.iter().any(|r| r == "on") && !acl::is_on(&line) {
            return Err(StepError::Failed(format!("{}: the user {user} is still disabled", on.pod)));
        }
        self.remember(on, user, rules, line);
        Ok(())
    }

    pub(super) async fn remove_user(&self, on: &Target, user: &str) -> Done {
        let node = self.identified(on).await?;
        commands::acl_deluser(node.as_ref(), user).await.map_err(|e| refusal_error(on, &e))
    }

    /// Sets `primaryauth`, which takes effect the next time the replica connects to its primary.
    pub(super) async fn update_replication_password(&self, on: &Target) -> Done {
        let Some(password) = &self.replication_password else {
            return Err(StepError::Stale("the replication password is not known yet".to_owned()));
        };
        let node = self.identified(on).await?;
        let settings = BTreeMap::from([("primaryauth".to_owned(), password.clone())]);
        commands::config_set(node.as_ref(), &settings).await.map_err(|e| refusal_error(on, &e))
    }

    fn remember(&self, on: &Target, user: &str, rules: &[String], shown: String) {
        let mut applied = lock(&self.applied);
        applied.insert((on.node.clone(), applied_key(user)), (rules_text(rules), shown));
    }
}
