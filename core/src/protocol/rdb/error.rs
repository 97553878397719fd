//! The errors of the RDB reader.

use std::io;

/// Why an RDB cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RdbError {
    /// Reading the stream or writing its copy failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The stream ended prematurely.
    #[error("the snapshot is truncated")]
    Truncated,
    /// The data is not a valid RDB.
    #[error("the snapshot is damaged: {0}")]
    Damaged(&'static str),
    /// The RDB uses a feature that cannot be loaded, as the message explains.
    #[error("{0}")]
    Unsupported(String),
}

pub(super) type Result<T> = std::result::Result<T, RdbError>;
