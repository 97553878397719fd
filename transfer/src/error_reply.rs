//! Classifies a server's error replies.

/// The error replies that a transfer reacts to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorReply {
    /// The user's ACL denies the command.
    Denied,
    /// The node does not know the user, or its password.
    WrongLogin,
    /// The node has reached `maxmemory`.
    OutOfMemory,
    /// The key to restore already exists.
    ExistingKey,
    /// `RESTORE` could not read a value.
    BadPayload,
    /// The node does not have the requested database.
    UnknownDatabase,
    /// `COMMAND GETKEYS` was asked about a command without keys.
    KeylessCommand,
    /// The node does not accept this form of a command.
    UnsupportedForm,
    /// Any other permanent error.
    Other,
}

impl ErrorReply {
    /// Classifies the text of a reply, without its leading `-`.
    pub(crate) fn of(reply: &str) -> Self {
        match reply.split(' ').next() {
            Some("NOPERM") => Self::Denied,
            Some("WRONGPASS") => Self::WrongLogin,
            Some("OOM") => Self::OutOfMemory,
            Some("BUSYKEY") => Self::ExistingKey,
            _ if reply.ends_with("Bad data format") => Self::BadPayload,
            _ if reply.ends_with("DB index is out of range") => Self::UnknownDatabase,
            _ if reply.contains("no key arguments") => Self::KeylessCommand,
            _ if reply == "ERR syntax error" || reply.to_lowercase().contains(" in cluster mode") => {
                Self::UnsupportedForm
            }
            _ => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_replies() {
        let replies = [
            ("NOPERM User app has no permissions to run the 'scan' command", ErrorReply::Denied),
            ("OOM command not allowed when used memory > 'maxmemory'.", ErrorReply::OutOfMemory),
            ("BUSYKEY Target key name already exists.", ErrorReply::ExistingKey),
            ("ERR Bad data format", ErrorReply::BadPayload),
            ("ERR DB index is out of range", ErrorReply::UnknownDatabase),
            ("ERR The command has no key arguments", ErrorReply::KeylessCommand),
            ("ERR syntax error", ErrorReply::UnsupportedForm),
            ("ERR BY option of SORT denied in Cluster mode", ErrorReply::UnsupportedForm),
            ("ERR unknown command 'x', with args beginning with: 'a: OOM b'", ErrorReply::Other),
        ];
        for (reply, expected) in replies {
            assert_eq!(ErrorReply::of(reply), expected, "{reply}");
        }
    }
}
