//! `rewind`: takes a running cluster back to an earlier time. Shows what would be discarded, asks for
//! confirmation, and waits for completion.

use std::io::IsTerminal as _;

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::annotations::REWIND;
use valkey_cluster_core::api::rewind_status::{RewindState, RewindStatus};
use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::RewindRequest;

use super::follow::{follow_until, has_condition};
use super::request::{annotation_patch, patch_cluster, refuse_if_paused};
use crate::args::RewindArguments;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::forecast::rewind::describe_discarded;
use crate::operator::OperatorState;
use crate::render::rewind::last_rewind_status;
use crate::terminal::{print_note, print_sentence};

/// Runs the command.
///
/// # Errors
/// If the rewind is refused or not confirmed, or the cluster cannot be changed.
pub async fn run(connection: &Connection, arguments: &RewindArguments) -> Result<bool> {
    let (name, wait) = (&arguments.cluster.name, arguments.cluster.wait);
    let cluster = connection.cluster(name).await?;
    refuse_if_paused(&cluster)?;
    // Refuse if no operator is active: the request would stay pending, and could rewind the cluster much later.
    if let Some(why) = OperatorState::read(connection).await.inactivity_reason(Timestamp::now()) {
        return Err(Failure::Refused(format!("no operator is active: {why}")).into());
    }
    for sentence in describe_discarded(&cluster, arguments.to, Timestamp::now()).map_err(Failure::Refused)? {
        print_sentence(&sentence);
    }
    if !arguments.yes {
        ask_for_confirmation(name)?;
    }
    let request = RewindRequest {
        uid: cluster.uid().unwrap_or_default(),
        number: last_rewind_status(&cluster).map_or(1, |last| last.number + 1),
        to: Moment(arguments.to.as_millisecond()),
    };
    patch_cluster(connection, name, annotation_patch(REWIND, Some(&request.to_string()))).await?;
    if wait.no_wait {
        return Ok(true);
    }
    let (mut final_status, mut last_restore) = (None, None);
    let check_done = |cluster: &ValkeyCluster| {
        final_status = finished_rewind(cluster, &request).cloned();
        last_restore = cluster.status.as_ref().and_then(|status| status.last_restore.clone());
        final_status.as_ref().map(|_| true)
    };
    follow_until(connection, name, "the rewind, which continues", Some(wait.timeout), check_done).await?;
    let Some(final_status) = final_status else { return Ok(false) };
    if final_status.number != request.number || final_status.to != request.to.rfc_3339() {
        return Err(
            Failure::Refused(format!("someone else requested a rewind to {}", final_status.to)).into()
        );
    }
    patch_cluster(connection, name, annotation_patch(REWIND, None)).await?;
    if final_status.phase == RewindState::Refused {
        return Err(Failure::Refused(format!("no data was changed: {}", final_status.message)).into());
    }
    if let Some(why) = last_restore.filter(|restore| !restore.complete).and_then(|restore| restore.warning) {
        print_sentence(&format!("The rewind is incomplete: {why}"));
        return Ok(false);
    }
    Ok(true)
}

/// Returns the rewind status once the request is rejected or superseded, or the rewound cluster is
/// serving again.
fn finished_rewind<'a>(cluster: &'a ValkeyCluster, request: &RewindRequest) -> Option<&'a RewindStatus> {
    let rewind = last_rewind_status(cluster).filter(|rewind| rewind.number >= request.number)?;
    // An unrelated problem may keep the cluster from becoming Ready. So also accept a backup taken after the rewind
    // as proof that it is serving. The operator clears `refill_to` once that backup exists.
    let is_serving = has_condition(cluster, "Ready") || rewind.refill_to.is_none();
    let has_ended = rewind.phase == RewindState::Refused || (rewind.phase == RewindState::Done && is_serving);
    (has_ended || rewind.number > request.number).then_some(rewind)
}

fn ask_for_confirmation(name: &str) -> Result<()> {
    if !std::io::stdin().is_terminal() {
        return Err(
            Failure::Usage("nothing was changed; add --yes to rewind without a prompt".to_owned()).into()
        );
    }
    print_note("Type the cluster's name to continue:");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    if answer.trim() == name {
        Ok(())
    } else {
        Err(Failure::Refused("nothing was changed".to_owned()).into())
    }
}
