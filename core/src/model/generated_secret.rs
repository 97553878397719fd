//! Secrets that hold operator-generated user passwords.

use std::fmt;

use super::acl::Digest;
use super::tls_mode::TlsMode;

/// How a generated Secret tells applications to connect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConnectionDetails {
    /// Whether they use TLS.
    pub tls: TlsMode,
    /// Whether they connect to the primary Service, without cluster mode.
    pub is_standalone: bool,
}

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
        /// The requests before that one, which have no effect if they are repeated.
        earlier_rotations: Vec<String>,
        /// What the Secret currently says.
        details: ConnectionDetails,
        /// The new password, pending until all nodes accept it.
        next: Option<Digest>,
        /// Whether the Secret's CA or owner, or a key that follows from `details`, must be updated.
        is_outdated: bool,
    },
}

/// A write to a generated Secret. Every write also updates the derived keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SecretChange {
    /// Creates the Secret with a new password.
    Create(ConnectionDetails),
    /// Updates the Secret without changing its passwords.
    Refresh(ConnectionDetails),
    /// Adds a new password that applications do not see yet.
    StartRotation,
    /// Publishes the password with this digest, and keeps the previous one valid.
    FinishRotation(Digest),
}

impl fmt::Display for SecretChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Create(_) => "create",
            Self::Refresh(_) => "refresh",
            Self::StartRotation => "start rotating",
            Self::FinishRotation(_) => "finish rotating",
        })
    }
}
