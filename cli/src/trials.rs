//! Tries what a cluster depends on, and changes nothing: a new Pod and an eviction as dry runs, and
//! a write that has no effect.

use anyhow::Result;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::PostParams;
use kube::core::Status;
use kube::{Api, ResourceExt as _};
use ledger::resp::tag_for;
use serde_json::{Value, json};
use valkey_cluster_core::model::{Desired, PlacementConstraints, Shard};
use valkey_cluster_core::protocol::Info;
use valkey_cluster_core::resources::{self, PodIds, PodPlan, labels};

use crate::connection::{Connection, describe_error, lacks_right};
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
            Err(error) => Self::NotTried(describe_error(&error, right)),
        }
    }
}

fn dry_run() -> PostParams {
    PostParams { dry_run: true, field_manager: None }
}

/// Asks whether quotas, policies and webhooks admit one more Pod of this spec.
pub async fn try_new_pod(connection: &Connection, desired: &Desired) -> Trial {
    let plan = PodPlan {
        name: labels::pod_name(&desired.key.name, Shard(0), UNUSED_INDEX),
        shard: Shard(0),
        index: UNUSED_INDEX,
        worker: None,
        worker_hostname: None,
        constraints: PlacementConstraints::default(),
        ids: pod_ids(connection).await,
        failures: 0,
    };
    try_to_create(connection, resources::build_pod(desired, &resources::pod_revision(desired), &plan)).await
}

/// Returns the user and group of Pods in the namespace, or the defaults if it cannot be read.
pub(crate) async fn pod_ids(connection: &Connection) -> PodIds {
    let namespace =
        Api::<Namespace>::all(connection.client.clone()).get_metadata(&connection.namespace).await;
    namespace.map(|namespace| PodIds::in_namespace(namespace.annotations())).unwrap_or_default()
}

/// Asks whether this Pod would be admitted.
pub(crate) async fn try_to_create(connection: &Connection, mut pod: Pod) -> Trial {
    // An owner would need a further right, and a new cluster has no UID.
    pod.metadata.owner_references = None;
    Trial::of(connection.pods().create(&dry_run(), &pod).await, "create pods")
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
            Trial::Refused(why) => Self::Refused(why),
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
pub async fn try_write(nodes: &Nodes, pod: &str, slot: u16) -> (Option<Info>, WriteTrial) {
    let info = match nodes.reply(pod, &["info"]).await {
        Ok(text) if text.starts_with('#') => Info::parse(&text).ok(),
        Ok(_) if nodes.is_restricted() => {
            return (
                None,
                WriteTrial::NotTried("needs get secrets, since the user default is restricted".to_owned()),
            );
        }
        other => return (None, classify_write_reply(&other)),
    };
    // The pause that guards a copy is long too, but admits writes.
    let is_paused = |info: &Info| {
        let syncs = info.full_syncs();
        info.write_state().paused_ms > FOREIGN_PAUSE_MS && !syncs.is_forked && syncs.waiting.is_empty()
    };
    let trial = if info.as_ref().is_some_and(is_paused) {
        WriteTrial::Paused
    } else if nodes.is_restricted() {
        WriteTrial::NotTried(
            "the user default is restricted; kubectl valkey probe can write as another one".to_owned(),
        )
    } else {
        match nodes.reply(pod, &["del", &format!("kubectl-valkey:check:{{{}}}", tag_for(slot))]).await {
            Err(NoReply::TimedOut) => WriteTrial::Paused,
            other => classify_write_reply(&other),
        }
    };
    (info, trial)
}

fn classify_write_reply(reply: &Result<String, NoReply>) -> WriteTrial {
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
