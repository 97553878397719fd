//! Derives the origin of a cluster's data (its last data loss or restore) from its status. A new origin starts a new
//! [lineage](crate::model::transfer::catalog).

use crate::api::StatusReason;
use crate::api::convert::moment_of;
use crate::api::copies_status::CopiesStatus;
use crate::api::status::{DataLoss, RefillState};
use crate::api::transfer_status::LastRestore;
use crate::model::Moment;
use crate::model::transfer::{LineageCause, Origin, fingerprint_of};

/// Returns the data's origin, given the last data loss, the last restore and the last repair of differing copies.
///
/// The `mark` is stored in backup manifests. Changing how it is computed would start a new lineage for
/// every cluster that has had a loss or a restore.
pub fn origin_of(
    loss: Option<&DataLoss>,
    restore: Option<&LastRestore>,
    copies: Option<&CopiesStatus>,
) -> Origin {
    let mut origin = origin_without_repair(loss, restore);
    let Some(CopiesStatus { repaired_at: Some(repaired_at), backup: Some(backup), .. }) = copies else {
        return origin;
    };
    origin.mark = fingerprint_of(&(&origin.mark, moment_of(repaired_at)));
    // A repair does not block restoring from `latest`, so it must not hide a loss that no backup has recorded.
    let follows_loss =
        loss.is_none_or(|loss| loss.time < *repaired_at && loss.backup.as_ref() != Some(backup));
    if follows_loss && restore.is_none_or(|restore| restore.finished_at < *repaired_at) {
        origin.cause = LineageCause::CopiesRepaired;
    }
    origin
}

fn origin_without_repair(loss: Option<&DataLoss>, restore: Option<&LastRestore>) -> Origin {
    let cause = match (loss, restore) {
        (None, None) => return Origin::default(),
        (_, Some(restore)) if restore.rewound && loss.is_none_or(|loss| is_undone_by(restore, loss)) => {
            LineageCause::Rewound
        }
        (Some(loss), _) if loss.refill == Some(RefillState::Complete) => LineageCause::Refilled,
        (Some(loss), _) => match StatusReason::from(loss.reason.as_str()) {
            StatusReason::WritesLost => LineageCause::WritesLost,
            StatusReason::KeysPurged => LineageCause::KeysPurged,
            _ => LineageCause::ShardLost,
        },
        (None, Some(restore)) if restore.is_complete() => LineageCause::Restored,
        (None, Some(_)) => LineageCause::RestoreIncomplete,
    };
    let lost_at = loss.map(|loss| moment_of(&loss.time));
    let restored_at = restore.map(|restore| moment_of(&restore.finished_at));
    Origin {
        mark: fingerprint_of(&(lost_at, restored_at)),
        cause,
        lost_at,
        last_good: loss.and_then(|loss| loss.backup.clone()),
        source: restore.map(|restore| restore.source.clone()).filter(|source| !source.is_empty()),
        replayed_until: restore.and_then(|restore| Moment::from_rfc_3339(restore.point_in_time.as_ref()?)),
    }
}

/// Whether a loss came before this rewind, rather than from it or after it.
fn is_undone_by(rewind: &LastRestore, loss: &DataLoss) -> bool {
    loss.time < rewind.finished_at || (loss.time == rewind.finished_at && rewind.is_complete())
}
