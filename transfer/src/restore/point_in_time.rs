//! Finds an intact backup and journal for a point in time, or else suggests the latest restorable time.
//! Both the backup and the journal are checked, because a bucket that is replicated from another may still
//! lack any of the newest objects.

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::BackupChoice;
use valkey_cluster_core::model::transfer::catalog::Backup;

use super::source::{ReplayExtent, Source, Sources, how_to_choose_time};
use crate::error::{Error, Result};

/// Maximum number of backups to try.
const MAX_CANDIDATES: usize = 3;

impl<'a> Sources<'a> {
    /// Calls `read` with the source for this time, and returns its result, plus a warning if an earlier
    /// time had to be used. Tries an older backup if `read` reports damage.
    pub(super) fn read_at<T>(
        self,
        time: Moment,
        choice: &BackupChoice,
        read: &impl Fn(&Source<'a>) -> Result<T>,
    ) -> Result<(T, Option<String>)> {
        let mut first_damage = None;
        for backup in self.backups_at(time, choice)?.into_iter().take(MAX_CANDIDATES) {
            match self.read_from(backup, time, choice, read) {
                Err(Error::Damaged(why)) => first_damage = first_damage.or(Some((backup, why))),
                result => return result,
            }
        }
        Err(match first_damage {
            Some((backup, why)) => self.damage_error(backup, choice, &why),
            None => Error::Refused(format!("no backup leads to {}", time.rfc_3339())),
        })
    }

    /// Like `read_at`, for one backup. If `time` falls in a period whose writes have no timestamps, uses the
    /// start of that period instead and returns a warning. A rewind is refused instead, because it would discard
    /// more than was confirmed.
    fn read_from<T>(
        self,
        backup: &'a Backup,
        time: Moment,
        choice: &BackupChoice,
        read: &impl Fn(&Source<'a>) -> Result<T>,
    ) -> Result<(T, Option<String>)> {
        let source = self.open_or_fall_back(backup, ReplayExtent::Until(time))?;
        if let Some(why) = source.damage(None).or_else(|| source.gap_warning()) {
            return Err(broken_journal(&why));
        }
        let Some(period) = source.untimed_around(time) else { return Ok((read(&source)?, None)) };
        let why = format!("the journal has no timestamps for some writes from {period}");
        let (advice, later) = (how_to_choose_time(choice), period.until.rfc_3339());
        if let Err(Error::Refused(_)) = self.backups_at(period.from, choice) {
            return Err(Error::Refused(format!(
                "{why}, and the time before that cannot be restored; {advice} {later} or later"
            )));
        }
        if *choice == BackupChoice::LatestOwn {
            return Err(Error::Refused(format!(
                "{why}; {advice} {}, which discards them, or to {later}, which keeps them",
                period.from.rfc_3339()
            )));
        }
        let (result, _) = self.read_at(period.from, choice, read)?;
        Ok((
            result,
            Some(format!(
                "restored {} instead of {}, because {why}",
                period.from.rfc_3339(),
                time.rfc_3339()
            )),
        ))
    }

    /// Builds the error for a damaged backup or journal, suggesting the newest data that can still be
    /// loaded. There is no automatic fallback, because the user may prefer to wait for a repair.
    pub(super) fn damage_error(self, backup: &Backup, choice: &BackupChoice, why: &str) -> Error {
        let mut remedies = vec!["repair it, or wait until the storage is fully copied".to_owned()];
        let (name, time) = self.newest_intact(backup);
        remedies.extend(
            time.map(|time| format!("{} {} or earlier", how_to_choose_time(choice), time.rfc_3339())),
        );
        if let Some(name) = name.filter(|_| *choice != BackupChoice::LatestOwn) {
            remedies.push(format!(
                "set spec.restore.backup.name to {name} without pointInTime and replayJournal to load only that backup"
            ));
        }
        Error::Refused(format!("{why}; {}", remedies.join(", or ")))
    }

    /// Returns the newest intact backup no later than `newest`, and the latest restorable time.
    fn newest_intact(self, newest: &Backup) -> (Option<&'a str>, Option<Moment>) {
        let candidates = self.catalog.made_by(&newest.cluster).skip_while(|other| other.name != newest.name);
        let mut intact_name = None;
        for backup in candidates.take(MAX_CANDIDATES) {
            let Ok(source) = self.open_or_fall_back(backup, ReplayExtent::LastWrite) else { break };
            if self.verify(&source).is_err() {
                continue;
            }
            intact_name = intact_name.or(Some(source.backup.name.as_str()));
            let time = source.last_restorable_time().filter(|_| source.gap_warning().is_none());
            if time.is_some() || source.scan.is_none() {
                return (intact_name, time);
            }
        }
        (intact_name, None)
    }

    /// Reads and checks every file of the source's backup.
    pub(super) fn verify(self, source: &Source<'_>) -> Result<()> {
        let files = Vec::from_iter(&source.manifest.shards);
        self.archive.verify(&source.backup.name, &source.manifest, &files, self.progress)
    }
}

pub(super) fn broken_journal(why: &str) -> Error {
    Error::Damaged(format!("the journal cannot be replayed ({why})"))
}
