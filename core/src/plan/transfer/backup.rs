//! Backups: starts the Pod when one is due, and deletes it once the status has its result.
//!
//! A backup waits for nothing but a cluster whose slots are all served and at rest, and only a
//! stalled migration waits for a backup. It gives way to full syncs by itself, and is stopped when
//! slots move.

use crate::model::transfer::{BackupSettings, TransferKind, Work, fingerprint_of};
use crate::model::{Fingerprint, Plan, Slots};
use crate::plan::analysis::backups::next_backup;
use crate::plan::analysis::members;
use crate::plan::analysis::slot_ownership::is_migrating_slots;
use crate::plan::analysis::transfers::{has_other_settings, start_step, stop_step};
use crate::view::ClusterView;

pub(crate) fn make_backups(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    let settings = s.desired.backup.as_ref();
    if let Some(pod) = &s.kubernetes.transfers.backup {
        let obsolete = match settings {
            None => Some("spec.backup was removed"),
            Some(_) if pod.result().is_some() => None,
            Some(settings) if has_other_settings(pod, &essentials_of(settings)) => {
                Some("spec.backup has changed")
            }
            Some(_) => more_important_work(v),
        };
        let run = s.recorded.backup.as_ref().map(|last| &last.run);
        plan.steps.extend(stop_step(v, TransferKind::Backup, run, obsolete));
    } else if let (Some(settings), Some((due, why))) = (settings, next_backup(s))
        && due <= s.now
        && s.recorded.formation_complete
        && v.owned_slots().is_all()
        && more_important_work(v).is_none()
    {
        let BackupSettings { storage, keep, consistency, .. } = settings.clone();
        let work = Work::Backup { storage, keep, consistency };
        plan.steps.extend(start_step(v, work, Slots::all(), essentials_of(settings), why));
    }
    plan
}

/// Identifies the settings that a Pod may be stuck on. Others count from the next backup on.
fn essentials_of(settings: &BackupSettings) -> Fingerprint {
    fingerprint_of(&(&settings.storage, &settings.pod))
}

/// Returns why a backup would be wrong now.
fn more_important_work(v: &ClusterView<'_>) -> Option<&'static str> {
    if v.snapshot.recorded.restore.is_some() {
        return Some("shards are being loaded");
    }
    if members::has_just_found_no_room(v) {
        return Some("a member may need its room");
    }
    v.shards().any(|(shard, _)| is_migrating_slots(v, shard)).then_some("slots are moving")
}
