//! `backup`: requests a backup, or lists the backups in the status.

mod cluster;
mod keep;
mod verify;

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::annotations::BACKUP;
use valkey_cluster_core::api::transfer_status::BackupStatus;

use self::cluster::{backup_status, cluster_with_backups};
use super::follow::follow_until;
use super::request::{annotation_patch, patch_cluster, refuse_if_paused};
use super::status::print_document;
use crate::args::{BackupCommand, Output, RequestArguments};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::render::backups::{describe_backup, listed_backups, render_backups};
use crate::render::journal::JournalView;
use crate::terminal::{Screen, print_line, print_note};

/// Runs the command.
///
/// # Errors
/// If the cluster cannot be read or changed, has no `spec.backup`, or the backup fails or is damaged.
pub async fn run(connection: &Connection, command: &BackupCommand) -> Result<bool> {
    match command {
        BackupCommand::Now(args) => Box::pin(request_backup(connection, args)).await,
        BackupCommand::List { name, output } => list_backups(connection, name, *output).await,
        BackupCommand::Verify { request, backup } => verify::verify_backup(connection, request, backup).await,
        BackupCommand::Pin(which) => keep::pin(connection, which).await,
        BackupCommand::Unpin(which) => keep::unpin(connection, which).await,
        BackupCommand::Release { which, wait } => keep::release(connection, which, *wait).await,
    }
}

async fn request_backup(connection: &Connection, args: &RequestArguments) -> Result<bool> {
    let before = cluster_with_backups(connection, &args.name).await?;
    refuse_if_paused(&before)?;
    // Use microseconds to distinguish two requests in the same second.
    let request = format!("{:.6}", Timestamp::now());
    patch_cluster(connection, &args.name, annotation_patch(BACKUP, Some(&request))).await?;
    if args.wait.no_wait {
        return Ok(true);
    }
    let mut final_status = BackupStatus::default();
    let check_done = |cluster: &ValkeyCluster| {
        final_status = status_for_request(&request, &before, cluster)?.clone();
        Some(true)
    };
    if !follow_until(connection, &args.name, "the backup to complete", Some(args.wait.timeout), check_done)
        .await?
    {
        return Ok(false);
    }
    if let Some(error) = final_status.last_error {
        return Err(Failure::Refused(format!("the backup failed: {error}")).into());
    }
    if let Some(backup) = final_status.recent.first() {
        print_line(&format!("backup {}", describe_backup(backup)));
    }
    Ok(true)
}

/// Returns the backup status once the backup for `request` (the annotation's value) has finished. If a later request
/// has overwritten the annotation, its backup counts too. `before` is the cluster before the request was made.
pub fn status_for_request<'a>(
    request: &str,
    before: &ValkeyCluster,
    cluster: &'a ValkeyCluster,
) -> Option<&'a BackupStatus> {
    let status = backup_status(cluster)?;
    let completed_request = status.request.as_ref()?;
    let earlier_requests =
        [before.annotations().get(BACKUP), backup_status(before).and_then(|s| s.request.as_ref())];
    let is_later = cluster.annotations().get(BACKUP) == Some(completed_request)
        && !earlier_requests.contains(&Some(completed_request));
    (completed_request == request || is_later).then_some(status)
}

async fn list_backups(connection: &Connection, name: &str, output: Output) -> Result<bool> {
    let cluster = cluster_with_backups(connection, name).await?;
    let status = backup_status(&cluster).cloned().unwrap_or_default();
    if let Some(error) = &status.last_error {
        print_note(format_args!("the last backup failed: {error}"));
    }
    if output != Output::Text {
        return print_document(&json!(listed_backups(&status)), output);
    }
    if status.recent.is_empty() {
        print_note(format_args!("{name} has no complete backup yet"));
    } else {
        let style = Screen::default().style();
        let mut lines = render_backups(&cluster, &status, &style);
        lines.extend(
            cluster
                .status
                .as_ref()
                .and_then(JournalView::of)
                .into_iter()
                .flat_map(|journal| journal.render(&style)),
        );
        print_line(&lines.join("\n"));
    }
    Ok(true)
}
