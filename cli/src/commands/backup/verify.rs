//! `backup verify`: requests a Pod that reads an entire backup, and prints the result.

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::annotations::VERIFY_BACKUP;
use valkey_cluster_core::api::verification_status::VerificationResult;

use crate::args::RequestArguments;
use crate::commands::follow::follow_until;
use crate::commands::request::{annotation_patch, patch_cluster, refuse_if_paused};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::terminal::print_sentence;

/// Maximum length of `spec.restore.backup.name`, in characters.
const MAX_NAME_LENGTH: usize = 64;

pub(super) async fn verify_backup(
    connection: &Connection,
    args: &RequestArguments,
    backup: &str,
) -> Result<bool> {
    if backup.is_empty() || backup.len() > MAX_NAME_LENGTH || backup.contains(char::is_whitespace) {
        return Err(Failure::Usage("invalid backup name; see kubectl valkey backup list".to_owned()).into());
    }
    let cluster = connection.cluster(&args.name).await?;
    let restores_backup = cluster.spec.restore.as_ref().is_some_and(|restore| restore.backup.is_some());
    if cluster.spec.backup.is_none() && !restores_backup {
        let why = format!("{} has no backups: set spec.backup.storage to a bucket or a volume", args.name);
        return Err(Failure::Refused(why).into());
    }
    refuse_if_paused(&cluster)?;
    let request = format!("{backup} {:.6}", Timestamp::now());
    patch_cluster(connection, &args.name, annotation_patch(VERIFY_BACKUP, Some(&request))).await?;
    if args.wait.no_wait {
        return Ok(true);
    }
    let mut verification = None;
    let check_done = |cluster: &ValkeyCluster| {
        verification =
            cluster.status.as_ref()?.last_verification.clone().filter(|last| last.request == request);
        verification.as_ref().map(|_| true)
    };
    follow_until(connection, &args.name, "the backup verification", Some(args.wait.timeout), check_done)
        .await?;
    match verification {
        Some(last) if last.result == VerificationResult::Intact => {
            print_sentence(&last.message);
            Ok(true)
        }
        Some(last) => Err(Failure::Refused(last.message).into()),
        None => Ok(false),
    }
}
