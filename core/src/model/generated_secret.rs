//! A Secret in which the operator generates a user's password.

use std::fmt;

use super::acl::Digest;

/// What is under the name of such a Secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GeneratedSecret {
    /// Nothing.
    Missing,
    /// A Secret that was not generated for this user.
    Foreign,
    /// The user's Secret.
    Present {
        /// The last rotation request that it has seen; empty if there was none.
        rotation: String,
        /// The password that is waiting for all nodes to accept it.
        next: Option<Digest>,
        /// Whether its address, CA or owner has to be updated.
        is_outdated: bool,
    },
}

/// A write to such a Secret. Each one also updates the connection details.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SecretChange {
    /// Creates it with a new password.
    Create,
    /// Keeps the passwords.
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
