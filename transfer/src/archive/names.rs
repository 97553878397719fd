//! The names of backups: `20261225T060000Z-UID8`.

use std::fmt;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

/// The format of the time in a name.
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
/// Length of the cluster UID prefix in a name.
const UID_PREFIX_LEN: usize = 8;
/// Tolerated clock skew between workers, in seconds.
const MAX_SKEW_S: i64 = 60;

/// Returns the part of a cluster's UID that appears in names.
pub(super) fn uid_prefix(uid: &str) -> String {
    uid.chars().take(UID_PREFIX_LEN).collect()
}

/// A backup name. Names sort by timestamp.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct BackupName {
    time: Timestamp,
    uid: String,
}

impl BackupName {
    /// Returns the name for a new backup. `existing` must be sorted. The timestamp is `now`, moved past any
    /// existing name that is at most `MAX_SKEW_S` ahead, so that the new name sorts after it. Names further
    /// in the future are ignored, so that they do not skew all later timestamps.
    pub(crate) fn next(existing: &[Self], uid: &str, now: Timestamp) -> Self {
        let mut second = now.as_second();
        for other in existing.iter().map(|name| name.time.as_second()) {
            if (second..=second + MAX_SKEW_S).contains(&other) {
                second = other + 1;
            }
        }
        Self { time: Timestamp::from_second(second).unwrap_or(now), uid: uid_prefix(uid) }
    }

    /// Parses a directory name. Returns `None` if it is not a backup name.
    pub(crate) fn parse(folder: &str) -> Option<Self> {
        let (time, uid) = folder.split_once('-')?;
        let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()?;
        Some(Self { time, uid: uid.to_owned() })
            .filter(|name| uid.len() <= UID_PREFIX_LEN && name.to_string() == folder)
    }

    /// Whether the cluster with this UID created the backup.
    pub(crate) fn belongs_to(&self, uid: &str) -> bool {
        self.uid.chars().eq(uid.chars().take(UID_PREFIX_LEN))
    }

    pub(crate) fn time(&self) -> Timestamp {
        self.time
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.time.strftime(TIME_FORMAT), self.uid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_timestamped() {
        let (uid, now) = ("0123abcd-ef", "2026-12-25T06:00:00.7Z".parse().unwrap());
        let first = BackupName::next(&[], uid, now);
        assert_eq!(first.to_string(), "20261225T060000Z-0123abcd");
        assert_eq!(BackupName::parse("20261225T060000Z-0123abcd").as_ref(), Some(&first));
        let existing = [first.clone(), BackupName::parse("20271225T060000Z-0123abcd").unwrap()];
        assert_eq!(BackupName::next(&existing, uid, now).to_string(), "20261225T060001Z-0123abcd");
        assert!(first.belongs_to(uid) && !first.belongs_to("0123abce-ef"));
    }

    #[test]
    fn rejects_other_folder_names() {
        for other in
            ["lost+found", "20261225T060000Z-0123abcd-copy", "2026-12-25", "20261325T060000Z-0123abcd"]
        {
            assert_eq!(BackupName::parse(other), None, "{other}");
        }
    }
}
