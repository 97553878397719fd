//! How a transfer has ended, as its Pod tells the operator in JSON.

use serde::{Deserialize, Serialize};

use super::division::Division;
use super::origin::LineageCause;
use crate::model::ids::{Fingerprint, Moment};

/// The bytes of a termination message that the kubelet keeps.
const LONGEST_MESSAGE: usize = 4096;
/// The bytes of a sentence in it.
const LONGEST_SENTENCE: usize = 900;
/// The bytes of the sentence of a failure, which may list keys. Its quotes take two bytes each in JSON.
const LONGEST_FAILURE: usize = 2000;

/// How a transfer has ended: the termination message of its container.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TransferResult {
    /// The backup is complete.
    BackedUp(BackedUp),
    /// A backup was read to its end, or up to a damage.
    Verified(Verified),
    /// A rewind can go ahead, or the reason why not.
    RewindChecked(Result<(), String>),
    /// The data is loaded.
    Loaded(Loaded),
    /// The shards are empty, and are to be loaded after the slots of the task are divided like this.
    NeedsLayout(Division),
    /// The Pod of the journal has stored what it had, and has ended as it was asked to.
    Stopped,
    /// It has failed, as the sentence says.
    Failed(String),
}

impl TransferResult {
    /// Returns the termination message. Sentences and lists are cut, so that the kubelet keeps all of
    /// it.
    pub fn into_message(mut self) -> String {
        let longest = if matches!(self, Self::Failed(_)) { LONGEST_FAILURE } else { LONGEST_SENTENCE };
        for sentence in self.sentences() {
            *sentence = sentence.replace(char::is_control, " ");
            sentence.truncate(sentence.floor_char_boundary(longest));
        }
        loop {
            let message = serde_json::to_string(&self).unwrap_or_default();
            let Self::BackedUp(backup) = &mut self else { return message };
            if message.len() < LONGEST_MESSAGE || !backup.shorten() {
                return message;
            }
        }
    }

    fn sentences(&mut self) -> Vec<&mut String> {
        match self {
            Self::BackedUp(backup) => backup.warning.iter_mut().chain(&mut backup.findings).collect(),
            Self::Verified(verified) => verified.damage.iter_mut().collect(),
            Self::Loaded(loaded) => loaded.warning.iter_mut().chain(&mut loaded.comparison).collect(),
            Self::Failed(why) | Self::RewindChecked(Err(why)) => vec![why],
            Self::NeedsLayout(_) | Self::RewindChecked(Ok(())) | Self::Stopped => Vec::new(),
        }
    }
}

/// A complete backup, and the state of its directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackedUp {
    /// The newest backups in the directory, this one first.
    pub recent: Vec<BackupEntry>,
    /// Why old backups could not be deleted.
    pub warning: Option<String>,
    /// The lineage of this backup.
    pub lineage: String,
    /// The last backups of the other lineages, the newest first.
    pub held: Vec<HeldBackup>,
    /// What else is wrong in the directory, as sentences.
    pub findings: Vec<String>,
}

impl BackedUp {
    /// Drops the least important entry. Returns `false` if only this backup is left.
    fn shorten(&mut self) -> bool {
        if self.recent.len() > self.held.len().max(1) {
            return self.recent.pop().is_some();
        }
        if self.findings.len() > 1 {
            return self.findings.pop().is_some();
        }
        self.held.pop().is_some() || self.findings.pop().is_some()
    }
}

/// A complete backup.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupEntry {
    /// The name of its directory.
    pub name: String,
    /// When it was complete.
    pub finished_at: Moment,
    /// The number of its keys.
    pub keys: u64,
    /// Its size in the storage.
    pub bytes: u64,
    /// `NAMESPACE/NAME` of the cluster that has made it, unless the cluster of the task has that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

/// The last backup of a lineage that no cluster has continued and no person has released.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HeldBackup {
    /// The backup.
    pub backup: BackupEntry,
    /// Why later backups do not replace it.
    pub reason: HoldReason,
}

/// Why the later backups in a directory do not replace an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum HoldReason {
    /// The next lineage has begun like this.
    Before(LineageCause),
    /// Another cluster has made it, which shares the directory.
    OtherCluster,
}

/// A backup that was read to check it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verified {
    /// Its name.
    pub name: String,
    /// The number of its keys.
    pub keys: u64,
    /// What is wrong with it; `None` if it is intact.
    pub damage: Option<String>,
    /// The number of the segments after it, and the time that they reach, if it has a journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<(u64, Moment)>,
}

/// A restore or import that has ended.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Loaded {
    /// The name of the backup or the address of the server; empty if there was no backup.
    pub source: String,
    /// The number of keys that the shards have.
    pub keys: u64,
    /// The primaries that have the data; see [`fingerprint_of_owners`](super::fingerprint_of_owners).
    pub owners: Fingerprint,
    /// Why the shards may have other keys than users expect.
    pub warning: Option<String>,
    /// Whether the shards have all data of the source.
    pub is_complete: bool,
    /// `NAMESPACE/NAME` of the cluster that has made the backup, unless this one has that name.
    pub cluster: Option<String>,
    /// The time up to which a journal was replayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed_until: Option<Moment>,
    /// The keys of the snapshots that the spec has left out.
    pub excluded_keys: u64,
    /// What the cutover of an import has compared, and with what result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<String>,
}

impl Loaded {
    /// Adds a sentence to the warning.
    pub fn warn(&mut self, sentence: &str) {
        let before = self.warning.take().map(|before| format!("{before}; ")).unwrap_or_default();
        self.warning = Some(before + sentence);
    }

    /// Adds a sentence that says which data the shards may lack.
    pub fn mark_incomplete(&mut self, sentence: &str) {
        self.warn(sentence);
        self.is_complete = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_result_fits_and_keeps_the_new_backup() {
        let entry = |name: &str| BackupEntry {
            name: name.repeat(25),
            cluster: Some("c".repeat(110)),
            ..BackupEntry::default()
        };
        let held = HeldBackup { backup: entry("h"), reason: HoldReason::OtherCluster };
        let result = TransferResult::BackedUp(BackedUp {
            recent: [vec![entry("n")], vec![entry("o"); 19]].concat(),
            warning: Some("w".repeat(5000)),
            held: vec![held; 300],
            findings: vec!["f".repeat(5000); 4],
            ..BackedUp::default()
        });
        let message = result.into_message();
        assert!(message.len() < LONGEST_MESSAGE);
        let Ok(TransferResult::BackedUp(read)) = serde_json::from_str(&message) else { panic!("{message}") };
        assert_eq!(read.recent.first(), Some(&entry("n")));
        assert!(!read.held.is_empty() && !read.findings.is_empty());
    }

    #[test]
    fn the_result_of_a_pod_of_an_earlier_release_is_read() {
        let old =
            r#"{"backedUp":{"recent":[{"name":"a","finishedAt":1,"keys":2,"bytes":3}],"warning":null}}"#;
        assert!(matches!(serde_json::from_str(old), Ok(TransferResult::BackedUp(_))));
        let old = r#"{"loaded":{"source":"a","keys":2,"owners":"x","warning":null}}"#;
        assert!(matches!(serde_json::from_str(old), Ok(TransferResult::Loaded(_))));
    }
}
