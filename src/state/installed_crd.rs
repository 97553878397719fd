//! Tracks which status fields each earlier release's CRD declares. Performs no I/O.

use crate::api::ValkeyClusterStatus;
use crate::api::copies_status::CopiesStatus;
use crate::api::reported_status::Reported;

/// The installed CRD version, identified by the status fields it lacks. Ordered from oldest to newest: each
/// variant also lacks the fields listed for the newer variants that follow it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InstalledCrd {
    /// Lacks `waiting`, `refused` and `lastLoss`.
    WithoutLosses,
    /// Lacks backup lineages, held backups and backup verification.
    WithoutLineages,
    /// Lacks continuous backup.
    WithoutJournal,
    /// Lacks `refillFrom`, `lastSegment`, `image`, `lastWorkingSpec`, `rewind` and `reported`, among
    /// others.
    WithoutRefillSource,
    /// Lacks `nodes`, `lastLoss.refill` and the images in `topology`.
    WithoutNodes,
    /// Lacks `copies`.
    WithoutCopies,
    /// The CRD of this release.
    Current,
}

impl InstalledCrd {
    /// Returns the next older version, to try after the API server rejects a field.
    pub fn previous_version(self) -> Option<Self> {
        match self {
            Self::Current => Some(Self::WithoutCopies),
            Self::WithoutCopies => Some(Self::WithoutNodes),
            Self::WithoutNodes => Some(Self::WithoutRefillSource),
            Self::WithoutRefillSource => Some(Self::WithoutJournal),
            Self::WithoutJournal => Some(Self::WithoutLineages),
            Self::WithoutLineages => Some(Self::WithoutLosses),
            Self::WithoutLosses => None,
        }
    }

    /// Returns the status without the fields that this CRD lacks.
    pub fn prune_status(self, status: &ValkeyClusterStatus) -> ValkeyClusterStatus {
        let mut status = status.clone();
        if self <= Self::WithoutCopies {
            status.copies = CopiesStatus::default();
        }
        if self <= Self::WithoutNodes {
            (status.nodes, status.earlier_specs) = (Vec::new(), Vec::new());
            status.backup.iter_mut().for_each(|backup| backup.oldest_finished_at = None);
            if let Some(continuous) = status.backup.as_mut().and_then(|backup| backup.continuous.as_mut()) {
                (continuous.rewind_downtimes, continuous.untimed) = (Vec::new(), Vec::new());
            }
            status.topology.iter_mut().for_each(|shard| shard.image = None);
            status.last_loss.iter_mut().for_each(|loss| loss.refill = None);
        }
        if self <= Self::WithoutRefillSource {
            (status.last_working_spec, status.image, status.rewind) = (None, None, None);
            status.reported = Reported::default();
            if let Some(backup) = &mut status.backup {
                (backup.refill_from, backup.failed_verification) = (None, None);
                if let Some(continuous) = &mut backup.continuous {
                    (continuous.last_segment, continuous.only_restorable_time) = (None, None);
                }
            }
        }
        if self <= Self::WithoutJournal {
            status.backup.iter_mut().for_each(|backup| backup.continuous = None);
            status.last_restore.iter_mut().for_each(|restore| restore.point_in_time = None);
        }
        if self <= Self::WithoutLineages {
            remove_lineages(&mut status);
        }
        if self <= Self::WithoutLosses {
            (status.waiting, status.refused, status.last_loss) = (Vec::new(), Vec::new(), None);
        }
        status
    }
}

fn remove_lineages(status: &mut ValkeyClusterStatus) {
    if let Some(backup) = &mut status.backup {
        (backup.lineage, backup.next_at) = (None, None);
        (backup.held, backup.warnings) = (Vec::new(), Vec::new());
        backup.recent.iter_mut().for_each(|recent| recent.cluster = None);
    }
    if let Some(restore) = &mut status.last_restore {
        (restore.complete, restore.stopped, restore.cluster) = (false, false, None);
    }
    if let Some(loss) = &mut status.last_loss {
        loss.backup = None;
    }
    status.last_verification = None;
}
