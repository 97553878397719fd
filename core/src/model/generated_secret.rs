//! Secrets that hold operator-generated user passwords.

use std::fmt;

use super::acl::Digest;

/// The observed state of a generated Secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GeneratedSecret {
    /// The Secret does not exist.
    Missing,
    /// A Secret with this name exists, but was not generated for this user.
    Foreign,
    /// The user's Secret.
    Present {
        /// The last rotation request that was handled; empty if there was none.
        rotation: String,
        /// The new password, pending until all nodes accept it.
        next: Option<Digest>,
        /// Whether the Secret's address, CA or owner must be updated.
        is_outdated: bool,
    },
}

/// A write to a generated Secret. Every write also updates the connection details.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SecretChange {
    /// Creates the Secret with a new password.
    Create,
    /// Updates the Secret without changing its passwords.
    Refresh,
    /// Adds a new password that applications do not see yet.
    StartRotation,
    /// Publishes the password with this digest, and keeps the previous one valid.
    FinishRotation(Digest),
}

impl fmt::Display for SecretChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Create => "create",
            Self::Refresh => "refresh",
            Self::StartRotation => "start rotating",
            Self::FinishRotation(_) => "finish rotating",
        })
    }
}
