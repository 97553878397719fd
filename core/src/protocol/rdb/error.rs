//! The errors of the RDB reader.

use std::io;

/// Why an RDB cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RdbError {
    /// The stream or its copy has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The stream has ended too early.
    #[error("the snapshot is truncated")]
    Truncated,
    /// The bytes are no RDB.
    #[error("the snapshot is damaged: {0}")]
    Damaged(&'static str),
    /// The RDB is of a kind that Valkey cannot load, as the sentence says.
    #[error("{0}")]
    Unsupported(String),
}

pub(super) type Result<T> = std::result::Result<T, RdbError>;
