//! Exit codes. Any error other than a [`Failure`] means that the cluster could not be read.

use anyhow::Result;

/// Exit code if the cluster could not be read: no connection, no permission, or no such cluster.
const EXIT_UNREADABLE: i32 = 3;

/// An error with a specific exit code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A change was rejected or failed (exit code 1).
    #[error("{0}")]
    Refused(String),
    /// The arguments or an input file are invalid (exit code 2).
    #[error("{0}")]
    Usage(String),
}

/// Returns the exit code of a command.
pub fn exit_code(result: &Result<bool>) -> i32 {
    match result {
        Ok(succeeded) => i32::from(!succeeded),
        Err(error) => match error.downcast_ref() {
            Some(Failure::Refused(_)) => 1,
            Some(Failure::Usage(_)) => 2,
            None => EXIT_UNREADABLE,
        },
    }
}
