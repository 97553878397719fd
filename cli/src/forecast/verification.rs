//! Notes about the automatic verification of backups. Does no I/O.

use valkey_cluster_core::model::Desired;

/// Returns a note if the change starts or ends the verification of a storage.
pub(super) fn note(before: Option<&Desired>, after: &Desired) -> Option<String> {
    let backup = after.backup.as_ref()?;
    let previous = before.and_then(|before| before.backup.as_ref());
    let note = match previous.filter(|previous| previous.storage == backup.storage) {
        Some(previous) if previous.verifies == backup.verifies => return None,
        _ if !backup.verifies => {
            "backups are only verified on request, so damage may go unnoticed until a restore"
        }
        Some(_) => "the latest backup is read back once a week to verify it",
        None => "the first backup is read back to verify it, and then the latest one once a week",
    };
    Some(note.to_owned())
}
