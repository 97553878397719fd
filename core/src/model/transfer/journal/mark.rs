//! The commands in a replication stream that change more than keys. The journal follows them in the stream itself,
//! because a poll can miss what they do.

/// A command that the [`Recorder`](super::Recorder) needs to know about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mark {
    /// A client's `FLUSHALL` or `FLUSHDB`. Contains the command name.
    Flush(&'static str),
    /// `SELECT`, with the database of the commands that follow.
    Select(u64),
    /// `CLUSTER SYNCSLOTS ESTABLISH`, which starts an atomic slot import. Until it ends, the node reports neither the
    /// slots nor their keys (Valkey 9.1.2).
    ImportBegan,
    /// `CLUSTER SYNCSLOTS FINISH`, which ends an atomic slot import, whether or not it succeeded.
    ImportEnded,
}
