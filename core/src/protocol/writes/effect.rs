//! The effect of a command in a replication stream.

use std::borrow::Cow;

/// A command's name and arguments.
pub type Args<'a> = Vec<&'a [u8]>;

/// A parsed command from a replication stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write<'a> {
    /// How to replay the command.
    pub effect: Effect<'a>,
    /// The command or option that Valkey does not support, if any. The application will not be able to
    /// use it on the cluster.
    pub unsupported: Option<&'static str>,
}

impl<'a> Write<'a> {
    pub(super) fn unchanged(args: &'a [&'a [u8]]) -> Self {
        Self { effect: Effect::Command(args.into()), unsupported: None }
    }

    pub(super) fn unsupported(feature: &'static str, effect: Effect<'a>) -> Self {
        Self { effect, unsupported: Some(feature) }
    }
}

/// What a command does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect<'a> {
    /// Changes no data.
    Nothing,
    /// Starts a transaction, or a script's batch of writes.
    Begin,
    /// Commits the transaction.
    Commit,
    /// Selects the database for subsequent commands.
    Select(u64),
    /// Changes the function libraries. Must be sent to all shards.
    Libraries(&'a [&'a [u8]]),
    /// Deletes all keys in the selected database.
    FlushDatabase,
    /// Deletes all keys.
    FlushAll,
    /// Equivalent to these single-key commands, each with the key as its first argument.
    PerKey(Vec<Args<'a>>),
    /// Creates a key from a serialized value (`RESTORE`), which may need converting to a format that the cluster
    /// accepts.
    Restore {
        /// The key.
        key: &'a [u8],
        /// The expiry argument.
        expiry: &'a [u8],
        /// The value.
        payload: &'a [u8],
        /// The remaining arguments.
        options: &'a [&'a [u8]],
    },
    /// Equivalent to this command.
    Command(Cow<'a, [&'a [u8]]>),
    /// Deletes stream entries, depending on the state of the consumer groups.
    DeleteEntries(EntryDeletion<'a>),
    /// Changes this key in a way that cannot be replayed on Valkey.
    Impossible(&'a [u8]),
}

/// A Redis 8.2 `XACKDEL` or `XDELEX` command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntryDeletion<'a> {
    /// The stream.
    pub key: &'a [u8],
    /// The consumer group that acknowledges the entries. Only entries pending in this group are
    /// deleted.
    pub group: Option<&'a [u8]>,
    /// How to handle entries that consumer groups still reference.
    pub references: References,
    /// The entry IDs.
    pub ids: &'a [&'a [u8]],
}

/// What happens to an entry that consumer groups refer to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum References {
    /// The entry is deleted, but stays pending (`KEEPREF`).
    Keep,
    /// The entry is deleted, and is no longer pending in any group (`DELREF`).
    Delete,
    /// The entry stays until all groups have read and acknowledged it (`ACKED`).
    Respect,
}
