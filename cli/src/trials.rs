//! Tries what a cluster depends on, and changes nothing: an eviction as a dry run, and a write that
//! has no effect.

use anyhow::Result;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::PostParams;
use kube::core::Status;
use serde_json::{Value, json};
use valkey_cluster_core::protocol::Info;
use valkey_cluster_core::resources::labels;
use valkey_cluster_core::resources::valkey_conf::SOCKET;

use crate::connection::{Connection, describe_error, lacks_permission};
use crate::in_pod::{NoReply, Nodes, Printed};
use crate::logins::AppUser;

/// Remaining time above which a pause is not one of the operator, in milliseconds.
const FOREIGN_PAUSE_MS: u64 = valkey_cluster_core::model::pacing::LONGEST_PAUSE_MS;

/// The result of a dry run. `Why` is the API server's message, or a problem with its fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial<Why = String> {
    /// The API server would do it.
    Allowed,
    /// It would not, as it says.
    Refused(Why),
    /// It may work in spite of this.
    Doubtful(Why),
    /// It was not asked, for this reason.
    NotTried(String),
}

impl Trial {
    pub(crate) fn of<T>(result: kube::Result<T>, permission: &str) -> Self {
        match result {
            Ok(_) => Self::Allowed,
            Err(kube::Error::Api(status)) if !lacks_permission(&status) => {
                let causes = status
                    .details
                    .iter()
                    .flat_map(|details| &details.causes)
                    .map(|cause| cause.message.trim());
                let more = causes.filter(|cause| !status.message.contains(cause));
                Self::Refused([status.message.trim()].into_iter().chain(more).collect::<Vec<_>>().join(" "))
            }
            Err(error) => Self::NotTried(describe_error(&error, permission)),
        }
    }
}

pub(crate) fn dry_run() -> PostParams {
    PostParams { dry_run: true, field_manager: None }
}

/// The result of an eviction as a dry run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EvictionTrial {
    /// The API server would evict the Pod.
    Allowed,
    /// The disruption budget of the cluster itself holds it back for now, in these words.
    WaitsForOwnBudget(String),
    /// Something else prevents it, in these words.
    Refused(String),
    /// The API server was not asked, for this reason.
    NotTried(String),
}

impl EvictionTrial {
    /// Classifies the answer of the API server to the eviction of a member of this cluster.
    pub fn of(result: kube::Result<Value>, cluster: &str) -> Self {
        let waits =
            matches!(&result, Err(kube::Error::Api(status)) if is_held_by_own_budget(status, cluster));
        match Trial::of(result, "create pods/eviction") {
            Trial::Allowed => Self::Allowed,
            Trial::Refused(why) if waits => Self::WaitsForOwnBudget(why),
            Trial::Refused(why) | Trial::Doubtful(why) => Self::Refused(why),
            Trial::NotTried(why) => Self::NotTried(why),
        }
    }
}

/// Whether the budget of the cluster is a cause of the refusal. The API server has no field for the
/// name of the budget: it is a word of the message.
fn is_held_by_own_budget(status: &Status, cluster: &str) -> bool {
    let budget = labels::common_name(cluster);
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.any(|cause| {
        cause.reason == "DisruptionBudget" && cause.message.split(' ').any(|word| word == budget)
    })
}

/// Asks whether this member of a cluster could be evicted now.
pub async fn try_eviction(connection: &Connection, cluster: &str, pod: &str) -> EvictionTrial {
    let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": pod },
        "deleteOptions": { "dryRun": ["All"] } });
    let pods: Api<Pod> = Api::namespaced(connection.without_retries.clone(), &connection.namespace);
    EvictionTrial::of(pods.create_subresource("eviction", pod, &dry_run(), &eviction).await, cluster)
}

/// The result of a write to a primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteTrial {
    /// It was executed.
    Accepted,
    /// The server has refused it, in these words.
    Refused(String),
    /// The server replies to reads, and holds the write.
    Paused,
    /// The server could not be reached, for this reason.
    Silent(String),
    /// Nothing is known, for this reason.
    NotTried(String),
}

/// Reads the `INFO` of a primary, and deletes a key of this slot that does not exist.
pub async fn try_write(nodes: &Nodes, users: &[AppUser], pod: &str, slot: u16) -> (Option<Info>, WriteTrial) {
    let info = match nodes.reply(pod, &["info"]).await {
        Ok(text) if text.starts_with('#') => Info::parse(&text).ok(),
        Ok(_) if nodes.is_restricted() => {
            return (
                None,
                WriteTrial::NotTried(
                    "requires permission to get secrets, because the default user is restricted".to_owned(),
                ),
            );
        }
        other => return (None, classify_write_reply(&other)),
    };
    // The pause that guards a copy is long too, but admits writes.
    let is_paused = |info: &Info| {
        let syncs = info.full_syncs();
        info.write_state().paused_ms > FOREIGN_PAUSE_MS && !syncs.is_forked && syncs.receivers.is_empty()
    };
    let trial = if info.as_ref().is_some_and(is_paused) {
        WriteTrial::Paused
    } else {
        delete_unused_key(nodes, users, pod, slot).await
    };
    (info, trial)
}

/// Writes as the first user that may.
async fn delete_unused_key(nodes: &Nodes, users: &[AppUser], pod: &str, slot: u16) -> WriteTrial {
    for user in users {
        let (Ok(login), Some(key)) = (&user.login, user.unused_key(slot)) else { continue };
        let printed = nodes.run(pod, login, &["-s", SOCKET, "del", &key]).await;
        if let Some(trial) = classify_deletion(printed, login.user.is_some()) {
            return trial;
        }
    }
    WriteTrial::NotTried("no user with a readable password is allowed to delete a test key".to_owned())
}

/// Returns `None` if the next user should try.
fn classify_deletion(printed: Result<Printed, NoReply>, is_named_user: bool) -> Option<WriteTrial> {
    match printed {
        // The login check reports a rejected password.
        Ok(printed) if printed.errors.contains("AUTH failed") => None,
        Ok(printed) if is_named_user && printed.replies.starts_with("NOPERM") => None,
        other => Some(classify_write_reply(&other.map(|printed| printed.replies))),
    }
}

fn classify_write_reply(reply: &Result<String, NoReply>) -> WriteTrial {
    match reply.as_deref().map(|text| text.lines().next().unwrap_or_default().trim()) {
        Ok("0") => WriteTrial::Accepted,
        Ok("") => WriteTrial::Silent("its server does not accept connections".to_owned()),
        Ok(words) if words.starts_with("MOVED ") || words.starts_with("ASK ") => {
            WriteTrial::NotTried("slots have moved since the status was written".to_owned())
        }
        Ok(words) => WriteTrial::Refused(words.to_owned()),
        Err(NoReply::Denied(permission)) => WriteTrial::NotTried(permission.clone()),
        Err(why) => WriteTrial::Silent(why.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn timeout_is_not_a_pause() {
        let trial = classify_deletion(Err(NoReply::TimedOut(Duration::from_secs(5))), false);
        assert_eq!(trial, Some(WriteTrial::Silent("no reply within 5 s".to_owned())));
    }
}
