//! Classifies errors, and counts them by kind.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::resp::Fault;

/// Maximum number of distinct messages kept for [`ErrorKind::Other`].
const MAX_MESSAGES: usize = 8;

/// The reason why a write was not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ErrorKind {
    /// Another node owns the slot; the write is sent again there. A redirect, not a failure.
    Moved,
    /// The slot is migrating, and the write is resent to the target. A redirect, not a failure.
    Ask,
    /// The cluster, or this slot, is not available.
    ClusterDown,
    /// The slot is migrating, and the node has only some of the command's keys.
    TryAgain,
    /// The node is loading its data set.
    Loading,
    /// No reply in time.
    Timeout,
    /// Connection refused: no process listens on the port.
    Refused,
    /// The connection broke.
    Reset,
    /// The write was applied, but too few replicas confirmed it in time. It does not count as acknowledged.
    Unconfirmed,
    /// Any other error. Its messages are kept.
    Other,
}

/// The first word of the error reply that the write checker itself creates when too few replicas confirm a
/// write in time.
pub(crate) const UNCONFIRMED: &str = "UNCONFIRMED";

impl ErrorKind {
    /// Returns whether the error is a redirect, which is part of normal operation.
    pub fn is_redirect(self) -> bool {
        matches!(self, Self::Moved | Self::Ask)
    }

    /// Classifies an error reply by its first word.
    pub fn from_reply(text: &str) -> Self {
        match text.split(' ').next().unwrap_or_default() {
            "MOVED" => Self::Moved,
            "ASK" => Self::Ask,
            "CLUSTERDOWN" => Self::ClusterDown,
            "TRYAGAIN" => Self::TryAgain,
            "LOADING" => Self::Loading,
            UNCONFIRMED => Self::Unconfirmed,
            _ => Self::Other,
        }
    }

    /// Classifies a connection-level failure.
    pub fn from_fault(fault: &Fault) -> Self {
        match fault {
            Fault::Refused => Self::Refused,
            Fault::Reset => Self::Reset,
            Fault::Timeout(_) => Self::Timeout,
            Fault::Denied(_) | Fault::Protocol(_) | Fault::Other(_) => Self::Other,
        }
    }
}

/// Error counts by kind, with sample messages for [`ErrorKind::Other`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Errors {
    /// The number of errors of each kind.
    pub by_kind: BTreeMap<ErrorKind, u64>,
    /// The first eight distinct messages for [`ErrorKind::Other`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub sentences: BTreeSet<String>,
}

impl Errors {
    /// Counts one error.
    pub fn add(&mut self, kind: ErrorKind, message: &str) {
        *self.by_kind.entry(kind).or_default() += 1;
        if kind == ErrorKind::Other && self.sentences.len() < MAX_MESSAGES {
            self.sentences.insert(message.to_owned());
        }
    }

    /// Adds the counts and messages of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (kind, count) in &other.by_kind {
            *self.by_kind.entry(*kind).or_default() += count;
        }
        for message in &other.sentences {
            if self.sentences.len() < MAX_MESSAGES {
                self.sentences.insert(message.clone());
            }
        }
    }

    /// Returns the number of errors of this kind.
    pub fn of(&self, kind: ErrorKind) -> u64 {
        self.by_kind.get(&kind).copied().unwrap_or_default()
    }

    /// Returns the number of errors that are not redirects.
    pub fn failures(&self) -> u64 {
        self.by_kind.iter().filter(|(kind, _)| !kind.is_redirect()).map(|(_, count)| count).sum()
    }

    /// Returns a short summary, such as `MOVED 1, timeout 2` or `none`.
    pub fn summary(&self) -> String {
        let parts: Vec<_> =
            self.by_kind.iter().map(|(kind, count)| format!("{} {count}", kind.name())).collect();
        if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
    }
}

impl ErrorKind {
    /// Returns the name that Valkey or the operating system uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Moved => "MOVED",
            Self::Ask => "ASK",
            Self::ClusterDown => "CLUSTERDOWN",
            Self::TryAgain => "TRYAGAIN",
            Self::Loading => "LOADING",
            Self::Timeout => "timeout",
            Self::Refused => "refused",
            Self::Reset => "reset",
            Self::Unconfirmed => "unconfirmed",
            Self::Other => "other",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_replies_by_first_word() {
        assert_eq!(ErrorKind::from_reply("MOVED 1 a:1"), ErrorKind::Moved);
        assert_eq!(ErrorKind::from_reply("CLUSTERDOWN Hash slot not served"), ErrorKind::ClusterDown);
        assert_eq!(ErrorKind::from_reply("NOREPLICAS Not enough good replicas"), ErrorKind::Other);
        assert_eq!(ErrorKind::from_reply(""), ErrorKind::Other);
    }

    #[test]
    fn excludes_redirects_and_caps_messages() {
        let mut errors = Errors::default();
        errors.add(ErrorKind::Moved, "MOVED 1 a:1");
        errors.add(ErrorKind::Timeout, "");
        for n in 0..20 {
            errors.add(ErrorKind::Other, &format!("ERR {n}"));
        }
        assert_eq!((errors.failures(), errors.sentences.len()), (21, MAX_MESSAGES));
        assert_eq!(errors.summary(), "MOVED 1, timeout 1, other 20");
    }
}
