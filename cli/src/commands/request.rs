//! Commands that request a change through a spec field or an annotation, and wait for it to complete.

use std::collections::BTreeSet;

use anyhow::Result;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::ListParams;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::annotations::{GONE, HAND_OVER, PAUSE, ROTATE, ROTATE_GENERATED};
use valkey_cluster_core::api::status::{GoneState, HandOver, HandOverState};

use super::follow::{follow_until, has_condition, is_status_current, print_timeout};
use crate::args::{RequestArguments, Wait};
use crate::connection::{Connection, lacks_permission};
use crate::failure::Failure;
use crate::forecast::{is_changing, request_timestamp};
use crate::terminal::print_note;

/// Reason of the event emitted once all nodes use the new passwords.
const ROTATION_DONE_REASON: &str = "PasswordsSettled";
/// Polling interval for events.
const EVENT_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

/// Applies a merge patch to the cluster.
pub(super) async fn patch_cluster(connection: &Connection, name: &str, patch: Value) -> Result<()> {
    connection.cluster(name).await?;
    match connection.patch(name, &patch, false).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if !lacks_permission(&status) => {
            Err(Failure::Refused(status.message.trim().to_owned()).into())
        }
        Err(error) => Err(connection.explain_error(&error, "patch valkeyclusters.valkey.io")),
    }
}

/// Fails if the cluster is paused, because the request would not run until it is resumed.
pub(super) fn refuse_if_paused(cluster: &ValkeyCluster) -> Result<()> {
    if !cluster.spec.paused && cluster.annotations().get(PAUSE).is_none_or(|value| value != "true") {
        return Ok(());
    }
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let why = format!("{name} is paused; first run: kubectl valkey resume {name} -n {namespace}");
    Err(Failure::Refused(why).into())
}

pub(super) fn annotation_patch(key: &str, value: Option<&str>) -> Value {
    json!({ "metadata": { "annotations": { key: value } } })
}

/// Returns the patch that pauses or resumes a cluster. Resuming also removes the pause annotation.
pub fn pause_patch(paused: bool) -> Value {
    let annotations = if paused { json!({}) } else { json!({ PAUSE: null }) };
    json!({ "metadata": { "annotations": annotations }, "spec": { "paused": paused } })
}

/// Pauses or resumes a cluster.
///
/// # Errors
/// If the cluster cannot be changed.
pub async fn set_paused(connection: &Connection, args: &RequestArguments, paused: bool) -> Result<bool> {
    patch_cluster(connection, &args.name, pause_patch(paused)).await?;
    let check_done = |cluster: &ValkeyCluster| {
        (is_status_current(cluster) && has_condition(cluster, "Paused") == paused).then_some(true)
    };
    let waiting_for = if paused { "the operator to pause" } else { "the operator to resume" };
    follow_request(connection, &args.name, waiting_for, args.wait, check_done).await
}

/// Replaces all Pods.
///
/// # Errors
/// If the cluster cannot be changed.
pub async fn restart_pods(connection: &Connection, args: &RequestArguments) -> Result<bool> {
    patch_cluster(
        connection,
        &args.name,
        json!({ "spec": { "restartedAt": request_timestamp(Timestamp::now()) } }),
    )
    .await?;
    let check_done =
        |cluster: &ValkeyCluster| (has_condition(cluster, "Ready") && !is_changing(cluster)).then_some(true);
    follow_request(connection, &args.name, "all Pods to be replaced", args.wait, check_done).await
}

async fn follow_request(
    connection: &Connection,
    name: &str,
    waiting_for: &str,
    wait: Wait,
    check_done: impl FnMut(&ValkeyCluster) -> Option<bool>,
) -> Result<bool> {
    if wait.no_wait {
        return Ok(true);
    }
    follow_until(connection, name, waiting_for, Some(wait.timeout), check_done).await
}

/// Rotates the passwords in the generated Secrets.
///
/// # Errors
/// If the cluster has no generated Secrets, is paused or cannot be patched.
pub async fn rotate_generated_passwords(connection: &Connection, args: &RequestArguments) -> Result<bool> {
    let cluster = connection.cluster(&args.name).await?;
    if cluster.status.as_ref().is_none_or(|status| status.generated_secrets.is_empty()) {
        let why = format!("{} has no generated Secrets: set passwordSecret.generate for a user", args.name);
        return Err(Failure::Refused(why).into());
    }
    refuse_if_paused(&cluster)?;
    let request = format!("{:.6}", Timestamp::now());
    patch_cluster(connection, &args.name, annotation_patch(ROTATE_GENERATED, Some(&request))).await?;
    let check_done = |cluster: &ValkeyCluster| {
        cluster.status.as_ref()?.generated_secrets.values().all(|last| *last == request).then_some(true)
    };
    let is_done = follow_request(connection, &args.name, "the new passwords", args.wait, check_done).await?;
    if is_done && !args.wait.no_wait {
        print_note(
            "restart the applications, and then remove the key previous-password from each generated Secret",
        );
    }
    Ok(is_done)
}

/// Rotates the system users' passwords. Waits for an event, because the status does not report this rotation.
///
/// # Errors
/// If the cluster cannot be changed, or its events cannot be read.
pub async fn rotate_passwords(connection: &Connection, args: &RequestArguments) -> Result<bool> {
    let before = rotation_event_versions(connection, &args.name).await;
    patch_cluster(
        connection,
        &args.name,
        annotation_patch(ROTATE, Some(&request_timestamp(Timestamp::now()))),
    )
    .await?;
    if args.wait.no_wait {
        return Ok(true);
    }
    let before = before?;
    let deadline = Instant::now() + args.wait.timeout;
    while Instant::now() < deadline {
        // Old events expire, so a shorter list does not mean that a rotation has completed.
        if !rotation_event_versions(connection, &args.name).await?.is_subset(&before) {
            print_note("all nodes use the new passwords");
            return Ok(true);
        }
        sleep(EVENT_POLL_INTERVAL).await;
    }
    print_timeout(connection, &args.name, "all nodes to use the new passwords");
    Ok(false)
}

/// Returns the resource versions of the events that report a completed rotation. Each rotation adds a new one.
async fn rotation_event_versions(connection: &Connection, name: &str) -> Result<BTreeSet<Option<String>>> {
    let events = connection.namespaced::<Event>();
    let params =
        ListParams::default().fields(&format!("involvedObject.name={name},reason={ROTATION_DONE_REASON}"));
    let list = events.list(&params).await.map_err(|error| connection.explain_error(&error, "list events"))?;
    Ok(list.items.iter().map(kube::ResourceExt::resource_version).collect())
}

/// Returns the planned failover recorded in the status.
fn requested_hand_over(cluster: &ValkeyCluster) -> Option<&HandOver> {
    cluster.status.as_ref()?.hand_over.as_ref()
}

/// Whether the annotation or the status still holds an earlier request for this target. The operator
/// ignores an identical request until the earlier one is cleared.
pub fn is_repeated_request(cluster: &ValkeyCluster, target: &str) -> bool {
    let annotated = cluster.annotations().get(HAND_OVER).is_some_and(|value| value == target);
    annotated || requested_hand_over(cluster).is_some_and(|hand_over| hand_over.request == target)
}

/// Requests a planned failover.
///
/// # Errors
/// If the cluster cannot be changed.
pub async fn request_failover(
    connection: &Connection,
    name: &str,
    target: &str,
    keep: bool,
    wait: Wait,
) -> Result<bool> {
    let cluster = connection.cluster(name).await?;
    if cluster.spec.shards > 1 {
        print_note(
            "the operator rebalances primaries across workers afterwards, so other shards may change primary \
             too",
        );
    }
    if is_repeated_request(&cluster, target) {
        patch_cluster(connection, name, annotation_patch(HAND_OVER, None)).await?;
        let is_cleared = |cluster: &ValkeyCluster| requested_hand_over(cluster).is_none().then_some(true);
        if !follow_until(connection, name, "the previous request to clear", Some(wait.timeout), is_cleared)
            .await?
        {
            return Ok(false);
        }
    }
    patch_cluster(connection, name, annotation_patch(HAND_OVER, Some(target))).await?;
    let check_done = |cluster: &ValkeyCluster| {
        let hand_over = requested_hand_over(cluster).filter(|hand_over| hand_over.request == target)?;
        match hand_over.state {
            HandOverState::Pending => None,
            HandOverState::Done => Some(true),
            HandOverState::Refused => Some(false),
        }
    };
    let succeeded = follow_request(connection, name, "the failover to complete", wait, check_done).await?;
    if !keep && !wait.no_wait {
        patch_cluster(connection, name, annotation_patch(HAND_OVER, None)).await?;
    }
    Ok(succeeded)
}

/// Declares nodes dead, keeping earlier declarations. Withdraws any declaration that the operator
/// rejects.
///
/// # Errors
/// If the cluster cannot be changed.
pub async fn declare_nodes_dead(
    connection: &Connection,
    name: &str,
    nodes: &[String],
    wait: Wait,
) -> Result<bool> {
    let cluster = connection.cluster(name).await?;
    let old_annotation = cluster.annotations().get(GONE).cloned().unwrap_or_default();
    let mut dead_ids: Vec<&str> =
        old_annotation.split(',').map(str::trim).filter(|id| !id.is_empty()).collect();
    dead_ids.extend(nodes.iter().map(String::as_str).filter(|id| !old_annotation.contains(id)));
    patch_cluster(connection, name, annotation_patch(GONE, Some(&dead_ids.join(",")))).await?;
    let check_done = |cluster: &ValkeyCluster| {
        let declarations = &cluster.status.as_ref()?.gone;
        let states: Option<Vec<GoneState>> =
            nodes.iter().map(|id| Some(declarations.iter().find(|node| node.node == *id)?.state)).collect();
        Some(states?.iter().all(|state| *state == GoneState::Believed))
    };
    let is_accepted =
        follow_request(connection, name, "the operator to check the nodes", wait, check_done).await?;
    if !is_accepted {
        let verdicts = connection.cluster(name).await?.status.map_or_default(|status| status.gone);
        let is_refused =
            |id: &str| verdicts.iter().any(|node| node.node == id && node.state != GoneState::Believed);
        dead_ids.retain(|id| !is_refused(id));
        patch_cluster(
            connection,
            name,
            annotation_patch(GONE, Some(dead_ids.join(",")).filter(|ids| !ids.is_empty()).as_deref()),
        )
        .await?;
    }
    Ok(is_accepted)
}
