//! Tries what a cluster depends on, and changes nothing: a new Pod and an eviction as dry runs, and
//! a write that has no effect.

use anyhow::Result;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::PostParams;
use kube::{Api, ResourceExt as _};
use ledger::resp::tag_for;
use serde_json::{Value, json};
use valkey_cluster_core::api::StatusReason;
use valkey_cluster_core::model::{Desired, PlacementConstraints, Shard};
use valkey_cluster_core::protocol::Info;
use valkey_cluster_core::resources::{self, PodIds, PodPlan, labels};

use crate::connection::{Connection, lacks_right, sentence};
use crate::in_pod::{NoReply, Nodes};

/// Index of a member that no cluster has.
const UNUSED_INDEX: u16 = u16::MAX;
/// Remaining time above which a pause is not one of the operator, in milliseconds.
const FOREIGN_PAUSE_MS: u64 = valkey_cluster_core::model::pacing::LONGEST_PAUSE_MS;

/// The result of a dry run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial {
    /// The API server would do it.
    Allowed,
    /// It would not, as it says.
    Refused(String),
    /// It was not asked, for this reason.
    NotTried(String),
}

impl Trial {
    fn of<T>(result: kube::Result<T>, right: &str) -> Self {
        match result {
            Ok(_) => Self::Allowed,
            Err(kube::Error::Api(status)) if !lacks_right(&status) => {
                let causes = status
                    .details
                    .iter()
                    .flat_map(|details| &details.causes)
                    .map(|cause| cause.message.trim());
                let more = causes.filter(|cause| !status.message.contains(cause));
                Self::Refused([status.message.trim()].into_iter().chain(more).collect::<Vec<_>>().join(" "))
            }
            Err(error) => Self::NotTried(sentence(&error, right)),
        }
    }
}

fn dry_run() -> PostParams {
    PostParams { dry_run: true, field_manager: None }
}

/// Asks whether quotas, policies and webhooks admit one more Pod of this spec.
pub async fn new_pod(connection: &Connection, desired: &Desired) -> Trial {
    let namespace =
        Api::<Namespace>::all(connection.client.clone()).get_metadata(&connection.namespace).await;
    let plan = PodPlan {
        name: labels::pod_name(&desired.key.name, Shard(0), UNUSED_INDEX),
        shard: Shard(0),
        index: UNUSED_INDEX,
        worker: None,
        worker_hostname: None,
        demands: PlacementConstraints::default(),
        ids: namespace.map(|namespace| PodIds::in_namespace(namespace.annotations())).unwrap_or_default(),
        failures: 0,
    };
    let mut pod = resources::pod(desired, &resources::revision(desired), &plan);
    // An owner would need a further right, and a new cluster has no UID.
    pod.metadata.owner_references = None;
    Trial::of(connection.pods().create(&dry_run(), &pod).await, "create pods")
}

/// Asks whether this Pod could be evicted now.
pub async fn eviction(connection: &Connection, pod: &str) -> Trial {
    let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": pod },
        "deleteOptions": { "dryRun": ["All"] } });
    let pods: Api<Pod> = Api::namespaced(connection.without_retries.clone(), &connection.namespace);
    let result: kube::Result<Value> = pods.create_subresource("eviction", pod, &dry_run(), &eviction).await;
    Trial::of(result, "create pods/eviction")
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

impl WriteTrial {
    /// Returns the reason of the status for these words of a server, if there is one.
    pub fn reason(words: &str) -> Option<StatusReason> {
        let known = [
            ("NOREPLICAS", StatusReason::TooFewReplicas),
            ("MISCONF", StatusReason::PersistenceFailed),
            ("ERR max number of clients", StatusReason::TooManyClients),
            ("BUSY", StatusReason::NodeBusy),
            ("NOAUTH", StatusReason::PasswordUndone),
            ("CLUSTERDOWN The cluster is down", StatusReason::NodeClusterDown),
        ];
        known.into_iter().find(|(start, _)| words.starts_with(start)).map(|(_, reason)| reason)
    }
}

/// Reads the `INFO` of a primary, and deletes a key of this slot that does not exist.
pub async fn write(nodes: &Nodes, pod: &str, slot: u16) -> (Option<Info>, WriteTrial) {
    let info = match nodes.reply(pod, &["info"]).await {
        Ok(text) if text.starts_with('#') => Info::parse(&text).ok(),
        Ok(_) if nodes.is_restricted() => {
            return (
                None,
                WriteTrial::NotTried("needs get secrets, since the user default is restricted".to_owned()),
            );
        }
        other => return (None, judged(&other)),
    };
    let trial = if info.as_ref().is_some_and(|info| info.write_state().paused_ms > FOREIGN_PAUSE_MS) {
        WriteTrial::Paused
    } else if nodes.is_restricted() {
        WriteTrial::NotTried(
            "the user default is restricted; kubectl valkey probe can write as another one".to_owned(),
        )
    } else {
        match nodes.reply(pod, &["del", &format!("kubectl-valkey:check:{{{}}}", tag_for(slot))]).await {
            Err(NoReply::InTime) => WriteTrial::Paused,
            other => judged(&other),
        }
    };
    (info, trial)
}

fn judged(reply: &Result<String, NoReply>) -> WriteTrial {
    match reply.as_deref().map(|text| text.lines().next().unwrap_or_default().trim()) {
        Ok("0") => WriteTrial::Accepted,
        Ok("") => WriteTrial::Silent("its server does not accept connections".to_owned()),
        Ok(words) if words.starts_with("MOVED ") || words.starts_with("ASK ") => {
            WriteTrial::NotTried("slots have moved since the status was written".to_owned())
        }
        Ok(words) => WriteTrial::Refused(words.to_owned()),
        Err(NoReply::Denied(right)) => WriteTrial::NotTried(right.clone()),
        Err(why) => WriteTrial::Silent(why.to_string()),
    }
}
