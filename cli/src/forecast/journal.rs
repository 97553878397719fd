//! Forecasts how a change affects continuous backup. Does no I/O.

use valkey_cluster_core::model::transfer::BackupSettings;
use valkey_cluster_core::model::transfer::journal::REPLAY_SINCE;
use valkey_cluster_core::model::{Desired, known_faults};
use valkey_cluster_core::resources::valkey_conf::memory_limit;

/// 30 days in seconds.
const MONTH_S: u32 = 2_592_000;

/// Returns the backup settings and the journal's upload interval in seconds, if continuous backup is enabled.
fn journal_settings(desired: &Desired) -> Option<(&BackupSettings, u32)> {
    let backup = desired.backup.as_ref()?;
    Some((backup, backup.journal_interval_ms? / 1000))
}

/// Returns the notes about `spec.backup.continuous`. `before` is `None` for a new cluster.
pub(super) fn notes(before: Option<&Desired>, after: &Desired) -> Vec<String> {
    let old_journal = before.and_then(journal_settings);
    let Some((backup, interval_s)) = journal_settings(after) else {
        let disabled_note = "writes are no longer stored between backups, and WAITAOF times out";
        return old_journal.map(|_| disabled_note.to_owned()).into_iter().collect();
    };
    let mut notes = Vec::new();
    if old_journal.is_none_or(|(_, previous)| previous != interval_s) {
        notes.push(format!(
            "a Pod backs up writes every {interval_s} s: about {} storage requests per month of continuous \
             writes, and more with WAITAOF",
            MONTH_S / interval_s.max(1)
        ));
    }
    if old_journal.is_none_or(|(previous, _)| previous.storage != backup.storage) {
        notes.push(
            "writes can be restored, and WAITAOF confirms them, once the next backup is complete".to_owned(),
        );
    }
    if let Some((previous, _)) =
        old_journal.filter(|(previous, _)| previous.storage != backup.storage && backup.refills)
    {
        notes.push(format!(
            "until then, a lost shard is refilled from {}, so keep it and its Secrets",
            previous.storage
        ));
    }
    let limit = |desired: &Desired| memory_limit(desired).unwrap_or(u64::MAX);
    if old_journal.is_some() && before.is_some_and(|before| limit(after) < limit(before)) {
        notes.push(
            "after a shard gets less memory, WAITAOF times out there until the next backup is complete"
                .to_owned(),
        );
    }
    if !backup.refills && old_journal.is_none_or(|(previous, _)| previous.refills) {
        notes.push(
            "a lost shard starts empty even though its writes are backed up, because onShardLoss is \
             StartEmpty"
                .to_owned(),
        );
    }
    notes
}

/// Returns an error message if continuous backup is enabled but the Valkey image is too old for it.
pub(super) fn obstacle(after: &Desired) -> Option<String> {
    let version = journal_settings(after).and(known_faults::parse_image_version(&after.template.image))?;
    (version < REPLAY_SINCE)
        .then(|| "backup.continuous needs Valkey 8.1 or newer; choose a newer image".to_owned())
}

#[cfg(test)]
mod tests {
    use valkey_cluster_core::model::transfer::{Consistency, PodSettings, Retention, Storage};

    use super::*;

    fn spec(journal_interval_ms: Option<u32>, image: &str) -> Desired {
        let backup = BackupSettings {
            storage: Storage::on_volume("backups", "a/b"),
            schedule: None,
            keep: Retention::new(1, 0),
            verifies: true,
            consistency: Consistency::Shard,
            refills: true,
            journal_interval_ms,
            pod: PodSettings::default(),
        };
        let mut desired = Desired { backup: Some(backup), ..Desired::default() };
        image.clone_into(&mut desired.template.image);
        desired
    }

    #[test]
    fn reports_cost_disabling_and_unsupported_version() {
        let (off, on) = (spec(None, "valkey:8.0"), spec(Some(10_000), "valkey:8"));
        assert!(notes(Some(&off), &on).concat().contains("every 10 s: about 259200 storage requests"));
        assert!(notes(Some(&on), &off).concat().contains("no longer stored"));
        assert!(notes(Some(&on), &on).is_empty() && notes(None, &off).is_empty());
        assert_eq!((obstacle(&off), obstacle(&on)), (None, None));
        assert!(obstacle(&spec(Some(1000), "valkey:8.0.1")).is_some());
    }
}
