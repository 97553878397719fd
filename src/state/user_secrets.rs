//! Cached digests of the passwords in user Secrets.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::model::acl::Digest;

/// A Secret referenced by `spec.users`, as last read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserSecret {
    pub(crate) version: Option<String>,
    /// The password under each key of the Secret, or why it is unusable.
    pub(crate) passwords: BTreeMap<String, Result<HashedPassword, &'static str>>,
}

/// A password hashed the way Valkey stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HashedPassword {
    /// Digest of the password as written.
    pub(crate) digest: Digest,
    /// Digest of the password without its trailing newline, if it has one.
    pub(crate) trimmed: Option<Digest>,
}
