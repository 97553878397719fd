//! Tests a cluster without changing it, using a dry-run eviction and a no-op write.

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
use crate::in_pod::{CliOutput, NoReply, Nodes};
use crate::logins::AppUser;

/// If a node's write pause has more than this many milliseconds left, it is assumed that someone other than the
/// operator set it.
const FOREIGN_PAUSE_MS: u64 = valkey_cluster_core::model::pacing::LONGEST_PAUSE_MS;

/// The result of a dry run. `Why` is the API server's message, or an `Advice` (problem and fix).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckResult<Why = String> {
    /// The request would succeed.
    Allowed,
    /// The request would be rejected.
    Refused(Why),
    /// A warning: there is a potential problem, but the request may still succeed.
    Doubtful(Why),
    /// The check was skipped, for the given reason.
    Skipped(String),
}

impl CheckResult {
    /// Classifies the response to a dry run. The check counts as skipped if the API server is unreachable or the user
    /// lacks `permission`, the RBAC permission that the request needs.
    pub(crate) fn of<T>(result: kube::Result<T>, permission: &str) -> Self {
        match result {
            Ok(_) => Self::Allowed,
            Err(kube::Error::Api(status)) if !lacks_permission(&status) => {
                let causes = status
                    .details
                    .iter()
                    .flat_map(|details| &details.causes)
                    .map(|cause| cause.message.trim());
                let extra_causes = causes.filter(|cause| !status.message.contains(cause));
                Self::Refused(
                    [status.message.trim()].into_iter().chain(extra_causes).collect::<Vec<_>>().join(" "),
                )
            }
            Err(error) => Self::Skipped(describe_error(&error, permission)),
        }
    }
}

pub(crate) fn dry_run() -> PostParams {
    PostParams { dry_run: true, field_manager: None }
}

/// The result of a dry-run eviction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EvictionResult {
    /// The API server would evict the Pod.
    Allowed,
    /// The cluster's own disruption budget currently blocks the eviction. Contains the API server's
    /// message.
    WaitsForOwnBudget(String),
    /// Something else blocks the eviction. Contains the API server's message.
    Refused(String),
    /// The check was skipped, for the given reason.
    Skipped(String),
}

impl EvictionResult {
    /// Classifies the API server's response to evicting one of this cluster's Pods.
    pub fn of(result: kube::Result<Value>, cluster: &str) -> Self {
        let is_budget_blocked =
            matches!(&result, Err(kube::Error::Api(status)) if is_held_by_own_budget(status, cluster));
        match CheckResult::of(result, "create pods/eviction") {
            CheckResult::Allowed => Self::Allowed,
            CheckResult::Refused(why) if is_budget_blocked => Self::WaitsForOwnBudget(why),
            CheckResult::Refused(why) | CheckResult::Doubtful(why) => Self::Refused(why),
            CheckResult::Skipped(why) => Self::Skipped(why),
        }
    }
}

/// Whether the cluster's own disruption budget blocked the eviction. The budget's name only appears in
/// the message text.
fn is_held_by_own_budget(status: &Status, cluster: &str) -> bool {
    let budget = labels::common_name(cluster);
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.any(|cause| {
        cause.reason == "DisruptionBudget" && cause.message.split(' ').any(|word| word == budget)
    })
}

/// Checks whether this Pod could be evicted now.
pub async fn try_eviction(connection: &Connection, cluster: &str, pod: &str) -> EvictionResult {
    let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": pod },
        "deleteOptions": { "dryRun": ["All"] } });
    let pods: Api<Pod> = Api::namespaced(connection.without_retries.clone(), &connection.namespace);
    EvictionResult::of(pods.create_subresource("eviction", pod, &dry_run(), &eviction).await, cluster)
}

/// The result of a write to a primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// The write succeeded.
    Accepted,
    /// The server rejected the write with this error.
    Refused(String),
    /// The server serves reads, but writes are paused.
    Paused,
    /// The server could not be reached, for this reason.
    Unresponsive(String),
    /// The write could not be tested, for the given reason.
    Skipped(String),
}

/// Reads a primary's `INFO`, then tests writing by deleting a nonexistent key in `slot`.
pub async fn try_write(
    nodes: &Nodes,
    users: &[AppUser],
    pod: &str,
    slot: u16,
) -> (Option<Info>, WriteResult) {
    let info = match nodes.reply(pod, &["info"]).await {
        Ok(text) if text.starts_with('#') => Info::parse(&text).ok(),
        // `INFO` output starts with `#`, so this is not a valid reply. Assume that a login was needed.
        Ok(_) if nodes.is_default_user_restricted() => {
            return (
                None,
                WriteResult::Skipped(
                    "requires permission to get secrets, because the default user is restricted".to_owned(),
                ),
            );
        }
        other => return (None, classify_write_reply(&other)),
    };
    // Ignore pauses during a full sync: the operator throttles writes then by setting a long pause and lifting it
    // repeatedly, so writes still get through.
    let is_paused = |info: &Info| {
        let syncs = info.full_syncs();
        info.write_state().paused_ms > FOREIGN_PAUSE_MS && !syncs.is_forked && syncs.receivers.is_empty()
    };
    let outcome = if info.as_ref().is_some_and(is_paused) {
        WriteResult::Paused
    } else {
        delete_unused_key(nodes, users, pod, slot).await
    };
    (info, outcome)
}

/// Deletes the test key as the first user that has permission.
async fn delete_unused_key(nodes: &Nodes, users: &[AppUser], pod: &str, slot: u16) -> WriteResult {
    for user in users {
        let (Ok(login), Some(key)) = (&user.login, user.unused_key(slot)) else { continue };
        let output = nodes.run(pod, login, &["-s", SOCKET, "del", &key]).await;
        if let Some(outcome) = classify_deletion(output, login.user.is_some()) {
            return outcome;
        }
    }
    WriteResult::Skipped("no user with a readable password is allowed to delete a test key".to_owned())
}

/// Classifies the `DEL` reply. Returns `None` if the next user should be tried. `is_named_user` is whether the login
/// specified a user name.
fn classify_deletion(output: Result<CliOutput, NoReply>, is_named_user: bool) -> Option<WriteResult> {
    match output {
        // A separate check already reports rejected passwords, so just try the next user.
        Ok(output) if output.errors.contains("AUTH failed") => None,
        Ok(output) if is_named_user && output.replies.starts_with("NOPERM") => None,
        other => Some(classify_write_reply(&other.map(|output| output.replies))),
    }
}

fn classify_write_reply(reply: &Result<String, NoReply>) -> WriteResult {
    match reply.as_deref().map(|text| text.lines().next().unwrap_or_default().trim()) {
        Ok("0") => WriteResult::Accepted,
        Ok("") => WriteResult::Unresponsive("its server does not accept connections".to_owned()),
        Ok(line) if line.starts_with("MOVED ") || line.starts_with("ASK ") => {
            WriteResult::Skipped("slots have moved since the status was written".to_owned())
        }
        Ok(line) => WriteResult::Refused(line.to_owned()),
        Err(NoReply::Denied(permission)) => WriteResult::Skipped(permission.clone()),
        Err(why) => WriteResult::Unresponsive(why.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn timeout_is_not_reported_as_pause() {
        let outcome = classify_deletion(Err(NoReply::TimedOut(Duration::from_secs(5))), false);
        assert_eq!(outcome, Some(WriteResult::Unresponsive("no reply within 5 s".to_owned())));
    }
}
