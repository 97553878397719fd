//! Transfer errors, whose messages appear in the status, and the retry loop for transient errors.

use std::time::Duration;

use valkey_cluster_core::model::Version;
use valkey_cluster_core::model::transfer::EncodedLayout;
use valkey_cluster_core::protocol::error::ValkeyError;
use valkey_cluster_core::protocol::rdb::{RdbError, unknown_release_warning};

use crate::error_reply::ErrorReply;

/// Delays between attempts. Their sum is longer than a failover election.
const RETRY_DELAYS: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];

/// Why a transfer failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// A transient error, such as a failover during the transfer. A retry may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// A permanent error without a more specific variant. Retrying in this Pod would fail in the same way.
    #[error("{0}")]
    Refused(String),
    /// A permanent error that a server has replied with.
    #[error("{message}")]
    Rejected {
        /// The kind of reply.
        reply: ErrorReply,
        /// The server's address.
        server: String,
        /// The address and the reply, with any context.
        message: String,
    },
    /// A journal segment is encrypted with a key that this Pod does not have.
    #[error("{0}")]
    UnknownKey(String),
    /// The storage was unresponsive or kept failing until the retries timed out.
    #[error("{0}")]
    Unreachable(String),
    /// A backup file is missing or corrupt.
    #[error("{0}")]
    Damaged(String),
    /// The data only fits with this slot layout. The operator must apply it first, while the shards are
    /// still empty and closed to clients.
    #[error("the data requires a different slot layout")]
    NeedsLayout(EncodedLayout),
}

/// The result of a transfer operation.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Whether the error is [`Self::Refused`] or [`Self::Rejected`].
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Rejected { .. })
    }

    /// Returns the kind of reply, if a server has rejected a command.
    pub(crate) fn reply(&self) -> Option<ErrorReply> {
        if let Self::Rejected { reply, .. } = self { Some(*reply) } else { None }
    }

    /// Prefixes the error message with `context`.
    pub(crate) fn with_context(self, context: impl std::fmt::Display) -> Self {
        self.map_message(|why| format!("{context}: {why}"))
    }

    /// Adds an upgrade hint to an `Interrupted` error if the server is newer than the RDB reader supports.
    /// The version mismatch is the likely cause, but the server closes the connection without giving a reason.
    pub(crate) fn with_version_hint(self, version: Option<Version>) -> Self {
        match (&self, version.and_then(unknown_release_warning)) {
            (Self::Interrupted(_), Some(warning)) => self.map_message(|why| format!("{why}; {warning}")),
            _ => self,
        }
    }

    pub(crate) fn map_message(self, reword: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Interrupted(why) => Self::Interrupted(reword(why)),
            Self::Refused(why) => Self::Refused(reword(why)),
            Self::Rejected { reply, server, message } => {
                Self::Rejected { reply, server, message: reword(message) }
            }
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
    /// Converts an I/O error, unwrapping it if it carries one of this crate's errors.
    fn from(error: std::io::Error) -> Self {
        use std::io::ErrorKind::{InvalidData, TimedOut, UnexpectedEof, WouldBlock};
        error.downcast::<Self>().unwrap_or_else(|error| match error.kind() {
            TimedOut | WouldBlock => Self::Interrupted("timed out waiting for a reply".to_owned()),
            UnexpectedEof => Self::Interrupted("the connection was closed".to_owned()),
            // An invalid certificate or a protocol error.
            InvalidData => Self::Refused(error.to_string()),
            _ => Self::Interrupted(without_os_code(&error)),
        })
    }
}

/// Returns an OS error message without the `(os error 113)` suffix that Rust adds.
pub(crate) fn without_os_code(error: impl std::fmt::Display) -> String {
    let text = error.to_string();
    text.rsplit_once(" (os error ").map_or(text.as_str(), |(message, _)| message).to_owned()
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

/// Runs `attempt`, retrying `Interrupted` errors up to three times. The last error becomes `Refused`,
/// so that nested retry loops do not multiply.
pub(crate) fn with_retries<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut pauses = RETRY_DELAYS.into_iter();
    loop {
        let why = match attempt() {
            Err(Error::Interrupted(why)) => why,
            result => return result,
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
    fn strips_os_error_code() {
        assert_eq!(
            Error::from(std::io::Error::from_raw_os_error(2)).to_string(),
            "No such file or directory"
        );
    }

    #[test]
    fn snapshot_error_mentions_newer_server() {
        let closed = || Error::Interrupted("the connection was closed".to_owned());
        assert_eq!(closed().with_version_hint(Some(Version::new(9, 2, 7))), closed());
        let hinted = closed().with_version_hint(Some(Version::new(9, 3, 0))).to_string();
        assert!(
            hinted.contains("introduced in Valkey 9.3") && hinted.ends_with("upgrade the operator"),
            "{hinted}"
        );
    }
}
