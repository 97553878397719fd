//! What a command of a replication stream does.

use std::borrow::Cow;

/// The words of a command.
pub type Words<'a> = Vec<&'a [u8]>;

/// A command of a replication stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write<'a> {
    /// How it is repeated.
    pub effect: Effect<'a>,
    /// The command or option that Valkey lacks, so that the application cannot send it to a cluster.
    pub lacking: Option<&'static str>,
}

impl<'a> Write<'a> {
    pub(super) fn unchanged(words: &'a [&'a [u8]]) -> Self {
        Self { effect: Effect::Command(words.into()), lacking: None }
    }

    pub(super) fn lacking(what: &'static str, effect: Effect<'a>) -> Self {
        Self { effect, lacking: Some(what) }
    }
}

/// What a command does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect<'a> {
    /// It changes no data.
    Nothing,
    /// It begins a transaction, or the writes of a script.
    Begin,
    /// It ends them.
    Commit,
    /// It selects the database of the next commands.
    Select(u64),
    /// It changes the function libraries, and is sent to all shards.
    Libraries(&'a [&'a [u8]]),
    /// It deletes the keys of the selected database.
    FlushDatabase,
    /// It deletes all keys.
    FlushAll,
    /// It is the same as these commands, each of which has one key as its first argument.
    PerKey(Vec<Words<'a>>),
    /// It creates a key from a payload, which may have to be converted.
    Restore {
        /// The key.
        key: &'a [u8],
        /// When it expires.
        expiry: &'a [u8],
        /// The value.
        payload: &'a [u8],
        /// The words after it.
        options: &'a [&'a [u8]],
    },
    /// It is the same as this command.
    Command(Cow<'a, [&'a [u8]]>),
    /// It deletes entries of a stream, depending on its consumer groups.
    DeleteEntries(EntryDeletion<'a>),
    /// It changes this key in a way that cannot be repeated.
    Impossible(&'a [u8]),
}

/// An `XACKDEL` or `XDELEX` of Redis 8.2.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntryDeletion<'a> {
    /// The stream.
    pub key: &'a [u8],
    /// The group that acknowledges the entries. Only those that were pending in it are deleted.
    pub group: Option<&'a [u8]>,
    /// What the groups mean for an entry.
    pub references: References,
    /// The ids of the entries.
    pub ids: &'a [&'a [u8]],
}

/// What happens to an entry that consumer groups refer to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum References {
    /// It is deleted, and stays pending (`KEEPREF`).
    Keep,
    /// It is deleted, and is no longer pending in any group (`DELREF`).
    Delete,
    /// It stays until all groups have read and acknowledged it (`ACKED`).
    Respect,
}
