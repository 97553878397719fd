//! Parses `ACL GETUSER` and `ACL LIST`: the users of a node.

use std::collections::BTreeSet;

use super::error::ValkeyError;
use super::reply::Reply;
use crate::model::acl::{self, AclList};

/// An ACL user as the node reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclUser {
    /// `on`, `nopass`, …
    pub flags: BTreeSet<String>,
    /// The hex-encoded SHA-256 hash of each password.
    pub passwords: BTreeSet<String>,
    /// The command rules, such as `-@all +ping`.
    pub commands: String,
}

impl AclUser {
    /// Whether the user may log in.
    pub fn is_on(&self) -> bool {
        self.flags.contains("on")
    }

    /// Parses the reply to `ACL GETUSER`; `None` for a user that does not exist.
    pub fn parse(reply: &Reply) -> Result<Option<Self>, ValkeyError> {
        if *reply == Reply::Nil {
            return Ok(None);
        }
        let fields = reply.fields()?;
        let list = |name: &str| match fields.get(name) {
            Some(Reply::List(items)) => items.iter().map(|i| i.text().map(str::to_owned)).collect(),
            _ => Err(ValkeyError::Protocol(format!("ACL GETUSER reply is missing {name}"))),
        };
        let commands = fields.get("commands").map_or(Ok(""), Reply::text)?.to_owned();
        Ok(Some(Self { flags: list("flags")?, passwords: list("passwords")?, commands }))
    }
}

/// Parses the reply to `ACL LIST`.
pub fn parse_acl_list(reply: &Reply) -> Result<AclList, ValkeyError> {
    let Reply::List(lines) = reply else {
        return Err(ValkeyError::Protocol("ACL LIST did not return a list".to_owned()));
    };
    // Key patterns may contain arbitrary bytes.
    let lines: Vec<_> = lines.iter().map(Reply::lossy_text).collect::<Result<_, _>>()?;
    Ok(acl::parse_user_lines(lines.iter().map(AsRef::as_ref)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tolerates_binary_key_patterns() {
        let binary_line = Reply::Bytes(b"user a on nopass ~\xff* resetchannels -@all".to_vec());
        let list = Reply::List(vec![binary_line, Reply::Text("user b off resetchannels -@all".to_owned())]);
        assert_eq!(parse_acl_list(&list).unwrap().into_keys().collect::<Vec<_>>(), ["a", "b"]);
    }
}
