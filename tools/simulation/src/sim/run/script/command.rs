//! The commands that an administrator runs manually in a script.

use std::fmt;

/// A command that an administrator runs manually.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// `CLUSTER DELSLOTS` of some slots.
    DeleteSlots,
    /// `FLUSHALL` and `CLUSTER RESET`.
    Reset,
    /// `CONFIG SET`.
    Set(String, String),
    /// An interrupted `valkey-cli --cluster reshard` of some slots to this shard.
    Reshard(u16),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::DeleteSlots => write!(f, "delslots"),
            Command::Reset => write!(f, "reset"),
            Command::Set(key, value) => write!(f, "set {key} {value}"),
            Command::Reshard(to) => write!(f, "reshard to {to}"),
        }
    }
}
