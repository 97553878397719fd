//! Runs a task, using the files mounted in its Pod.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::{Loaded, Storage, Task, TransferResult, Work};
use valkey_cluster_core::resources::pod::transfer::{folders, secret_directory};
use valkey_cluster_core::resources::system_users::{
    BACKUP_USER, EXPORTER_USER, JOURNAL_USER, REPLICATION_USER, RESTORE_USER, transfer_password,
};

use crate::archive::Archive;
use crate::backup::back_up;
use crate::error::{Error, Result};
use crate::import::{FollowState, import};
use crate::journal::{Environment, record_journal};
use crate::mounts::Mounts;
use crate::node::{Access, Login, Tls};
use crate::parallel::locked;
use crate::progress::Progress;
use crate::rdb_files::load_rdb_files;
use crate::restore::{check_rewind, restore};
use crate::verify::{verify, verify_required};

/// Services that the host process provides to a task.
pub trait Process: Send + Sync {
    /// Returns the current TLS configuration for connecting to members.
    ///
    /// # Errors
    /// Fails if the members' certificate is unusable.
    fn members_tls(&self, mounts: &Mounts) -> Result<Tls>;
    /// Returns the deadline for exiting, if the process is terminating.
    fn deadline(&self) -> Option<Instant>;
}

/// Runs a task to completion.
pub fn run_task(
    task: &Task,
    mounts: &Mounts,
    process: Arc<dyn Process>,
    progress: &Progress,
) -> Result<TransferResult> {
    let access = |user: &str| members_access(mounts, user, task.tls.then_some(&*process));
    match &task.work {
        Work::Backup { storage, keep, consistency } => {
            let archive = mounts.archive(storage)?;
            let (backup, _) = back_up(task, &access(BACKUP_USER)?, &archive, (keep, *consistency), progress)?;
            Ok(TransferResult::BackedUp(backup))
        }
        Work::Verify { storage, name } => {
            let archive = mounts.archive(storage)?;
            match &task.order.required_backup {
                Some(required) => verify_required(&archive, required, progress),
                None => verify(&archive, name, progress),
            }
            .map(TransferResult::Verified)
        }
        Work::CheckRewind { storage, to } => {
            let checked = check_rewind(task, &access(BACKUP_USER)?, &mounts.archive(storage)?, *to, progress);
            Ok(TransferResult::RewindChecked(checked.map_err(|why| why.to_string())))
        }
        Work::Restore { storage, choice, may_be_missing } => {
            let archive = mounts.archive(storage)?;
            to_transfer_result(restore(
                task,
                &access(RESTORE_USER)?,
                &archive,
                (choice, *may_be_missing),
                progress,
            ))
        }
        Work::LoadFiles(files) => {
            to_transfer_result(load_rdb_files(task, &access(RESTORE_USER)?, (mounts, files), progress))
        }
        Work::Import(server) => {
            let (server, follow_setting) = (mounts.imported_server(server)?, || mounts.follow_setting());
            let following =
                task.following.clone().map(|findings| FollowState::new(&follow_setting, findings));
            to_transfer_result(import(task, &access(RESTORE_USER)?, &server, following.as_ref(), progress))
        }
        Work::Journal { storage, interval_ms, .. } => {
            let (mounts, storage, cached_archive) = (mounts.clone(), storage.clone(), Mutex::new(None));
            let pod: Arc<dyn Environment> =
                Arc::new(JournalPod { mounts, process, has_tls: task.tls, storage, cached_archive });
            record_journal(task, &pod, Duration::from_millis((*interval_ms).into()), progress)?;
            Ok(TransferResult::Stopped)
        }
    }
}

/// The journal's environment. Re-reads mounted Secrets, because the kubelet updates them while the Pod
/// runs.
struct JournalPod {
    mounts: Mounts,
    process: Arc<dyn Process>,
    has_tls: bool,
    storage: Storage,
    cached_archive: Mutex<Option<OpenArchive>>,
}

struct OpenArchive {
    archive: Arc<Archive>,
    /// The Secret contents that the archive was opened with.
    secrets: Vec<BTreeMap<String, Vec<u8>>>,
    /// When `secrets` was last compared with the mounted files.
    compared_at: Instant,
}

impl Environment for JournalPod {
    fn access(&self) -> Result<Access> {
        members_access(&self.mounts, JOURNAL_USER, self.has_tls.then_some(&*self.process))
    }

    fn archive(&self) -> Result<Arc<Archive>> {
        let mut cached_archive = locked(&self.cached_archive);
        if let Some(open) =
            cached_archive.as_ref().filter(|open| open.compared_at.elapsed() < Duration::from_secs(1))
        {
            return Ok(Arc::clone(&open.archive));
        }
        let required_secrets = self.storage.secrets();
        let secrets: Vec<_> = required_secrets
            .iter()
            .map(|required| self.mounts.files(secret_directory(required.purpose)))
            .collect();
        let archive = match cached_archive.take().filter(|open| open.secrets == secrets) {
            Some(unchanged) => unchanged.archive,
            None => Arc::new(self.mounts.archive(&self.storage)?),
        };
        *cached_archive =
            Some(OpenArchive { archive: Arc::clone(&archive), secrets, compared_at: Instant::now() });
        Ok(archive)
    }

    fn deadline(&self) -> Option<Instant> {
        self.process.deadline()
    }
}

/// Converts a load's result. Requesting a different slot layout is not a failure.
fn to_transfer_result(load: Result<Loaded>) -> Result<TransferResult> {
    match load {
        Err(Error::NeedsLayout(encoded_layout)) => Ok(TransferResult::NeedsLayout(encoded_layout)),
        load => load.map(TransferResult::Loaded),
    }
}

/// Returns the settings for connecting to members as a system user. Uses TLS if `tls` is set.
fn members_access(mounts: &Mounts, user: &str, tls: Option<&dyn Process>) -> Result<Access> {
    // The second argument stands in for the Secret's name in error messages.
    let users = mounts.secret(folders::ACCESS, "for the system users");
    let password = transfer_password(&users.text(REPLICATION_USER)?, &users.text(EXPORTER_USER)?);
    let tls = tls.map(|process| process.members_tls(mounts)).transpose()?;
    Ok(Access { login: Some(Login { user: user.to_owned(), password }), tls })
}
