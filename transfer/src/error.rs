//! Errors as sentences for the status, and the attempts that follow one.

use std::time::Duration;

use valkey_cluster_core::model::Version;
use valkey_cluster_core::model::transfer::Division;
use valkey_cluster_core::protocol::error::ValkeyError;
use valkey_cluster_core::protocol::rdb::{RdbError, unknown_release_warning};

/// The pauses before the second and further attempts. Together they outlast an election.
const PAUSES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];

/// Why a transfer has not succeeded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// Something has changed under it, such as a primary. Another attempt may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// Another attempt of this Pod would fail in the same way.
    #[error("{0}")]
    Refused(String),
    /// A journal segment is encrypted with a key that this Pod does not have.
    #[error("{0}")]
    UnknownKey(String),
    /// The storage has not answered, or only with failures, for as long as a request may take.
    #[error("{0}")]
    Unreachable(String),
    /// A file of a backup is missing, or is not what was written.
    #[error("{0}")]
    Damaged(String),
    /// The operator has to move the slots of the closed shards first, which are empty.
    #[error("the data requires a different slot layout")]
    NeedsLayout(Division),
}

/// The result of a part of a transfer.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns the same kind of error with `context` before its sentence.
    pub(crate) fn within(self, context: impl std::fmt::Display) -> Self {
        self.reworded(|why| format!("{context}: {why}"))
    }

    /// Adds the likely cause to a broken snapshot of a server that is newer than the reader. The server
    /// itself only closes the connection.
    pub(crate) fn in_snapshot_of(self, version: Option<Version>) -> Self {
        match (&self, version.and_then(unknown_release_warning)) {
            (Self::Interrupted(_), Some(warning)) => self.reworded(|why| format!("{why}; {warning}")),
            _ => self,
        }
    }

    pub(crate) fn reworded(self, reword: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Interrupted(why) => Self::Interrupted(reword(why)),
            Self::Refused(why) => Self::Refused(reword(why)),
            Self::Unreachable(why) => Self::Unreachable(reword(why)),
            Self::UnknownKey(why) => Self::UnknownKey(reword(why)),
            Self::Damaged(why) => Self::Damaged(reword(why)),
            Self::NeedsLayout(_) => self,
        }
    }
}

impl From<ValkeyError> for Error {
    fn from(error: ValkeyError) -> Self {
        Self::Refused(error.to_string())
    }
}

impl From<std::io::Error> for Error {
    /// Keeps an error of this crate that has passed through a reader or writer.
    fn from(error: std::io::Error) -> Self {
        use std::io::ErrorKind::{InvalidData, TimedOut, UnexpectedEof, WouldBlock};
        error.downcast::<Self>().unwrap_or_else(|error| match error.kind() {
            TimedOut | WouldBlock => Self::Interrupted("timed out waiting for a reply".to_owned()),
            UnexpectedEof => Self::Interrupted("the connection was closed".to_owned()),
            // A certificate, or bytes that are not of the protocol.
            InvalidData => Self::Refused(error.to_string()),
            _ => Self::Interrupted(without_number(&error)),
        })
    }
}

/// Returns the words of the operating system without the `(os error 113)` that Rust adds.
pub(crate) fn without_number(error: impl std::fmt::Display) -> String {
    let text = error.to_string();
    text.rsplit_once(" (os error ").map_or(text.as_str(), |(words, _)| words).to_owned()
}

impl From<RdbError> for Error {
    fn from(error: RdbError) -> Self {
        match error {
            RdbError::Io(error) => error.into(),
            RdbError::Truncated => Self::Interrupted(error.to_string()),
            RdbError::Damaged(_) | RdbError::Unsupported(_) => Self::Refused(error.to_string()),
        }
    }
}

/// Runs `attempt`, and up to three more times while it is interrupted. What is interrupted every
/// time is refused, so that nested attempts do not multiply.
pub(crate) fn with_attempts<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut pauses = PAUSES.into_iter();
    loop {
        let why = match attempt() {
            Err(Error::Interrupted(why)) => why,
            ended => return ended,
        };
        let Some(pause) = pauses.next() else { return Err(Error::Refused(why)) };
        tracing::warn!(why, ?pause, "interrupted, starting again");
        std::thread::sleep(pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_operating_system_has_only_its_words() {
        assert_eq!(
            Error::from(std::io::Error::from_raw_os_error(2)).to_string(),
            "No such file or directory"
        );
    }

    #[test]
    fn a_broken_snapshot_of_a_newer_server_names_the_likely_cause() {
        let closed = || Error::Interrupted("the connection was closed".to_owned());
        assert_eq!(closed().in_snapshot_of(Some(Version::new(9, 2, 7))), closed());
        let hinted = closed().in_snapshot_of(Some(Version::new(9, 3, 0))).to_string();
        assert!(
            hinted.contains("introduced in Valkey 9.3") && hinted.ends_with("upgrade the operator"),
            "{hinted}"
        );
    }
}
