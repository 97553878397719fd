//! Exit codes. Any error other than a [`Failure`] means that the cluster could not be read.

use anyhow::Result;

/// Exit code if the cluster could not be read: no connection, no permission, or no such cluster.
const EXIT_UNREADABLE: i32 = 3;

/// An error with a specific exit code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A change was rejected or failed (exit code 1).
    Refused(String),
    /// The arguments or an input file are invalid (exit code 2).
    Usage(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::Refused(text) | Self::Usage(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for Failure {}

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
