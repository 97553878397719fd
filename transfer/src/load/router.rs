//! Replays a replication stream's commands on a cluster.
//!
//! Transactions are split into individual commands, which is safe because the shards are closed to
//! clients.

use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::model::{Slots, Version};
use valkey_cluster_core::protocol::rdb::{convert_libraries, convert_payload, quoted_key};
use valkey_cluster_core::protocol::writes::{Args, Effect, Write, is_one_of};

use super::command_keys::CommandKeys;
use super::selection::Selection;
use super::stream_entries::delete_entries;
use super::targets::Targets;
use super::writer::Writer;
use crate::error::{Error, Result};
use crate::node::Connection;

/// The result of routing a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Routed {
    /// The command was sent, or does not affect the selected keys.
    Done,
    /// The command was not sent because its keys span several slots. This is checked here because Valkey
    /// does not reject every such command.
    AcrossSlots,
    /// The command was not sent because it has no keys.
    Keyless,
}

/// Routes each command in a stream to the shard that owns its keys.
pub(crate) struct Router<'a> {
    targets: &'a Targets<'a>,
    pub(crate) selection: Selection<'a>,
    /// The database that the stream has selected.
    pub(crate) database: u64,
    /// The targets' command metadata.
    pub(crate) commands: CommandKeys<'a>,
    version: Version,
}

impl<'a> Router<'a> {
    pub(crate) fn new(targets: &'a Targets<'a>, selection: Selection<'a>, database: u64) -> Self {
        let commands = CommandKeys::new(targets.any_address(), targets.access);
        Self { targets, selection, database, commands, version: targets.oldest_version() }
    }

    /// Parses a command. `name` is the uppercase command name.
    pub(crate) fn parse<'w>(&self, name: &[u8], args: &'w [&'w [u8]]) -> Write<'w> {
        Write::parse(name, args, self.version)
    }

    /// Whether the targets support hash field expiry.
    pub(crate) fn has_expiring_fields(&self) -> bool {
        self.version >= Version::FIRST_WITH_FIELD_EXPIRY
    }

    /// Returns the keys of a write; `None` if the targets do not have its command.
    pub(crate) fn keys_of<'w>(&mut self, write: &Write<'w>) -> Result<Option<Args<'w>>> {
        Ok(Some(match &write.effect {
            Effect::Command(args) => return self.commands.keys_of(args),
            Effect::PerKey(per_key) => per_key.iter().filter_map(|args| args.get(1).copied()).collect(),
            Effect::Restore { key, .. } | Effect::Impossible(key) => vec![key],
            Effect::DeleteEntries(deletion) => vec![deletion.key],
            _ => Vec::new(),
        }))
    }

    /// Returns the error for a command that the targets do not have.
    pub(crate) fn unknown_command(&self, name: &[u8]) -> Error {
        let node = Connection::open(self.targets.any_address(), self.targets.access);
        match node.and_then(|mut node| self.selection.modules.missing_modules_hint(name, &mut node)) {
            Ok(modules) => Error::Refused(format!(
                "the Valkey version in spec.image has no command {}{modules}",
                name.escape_ascii()
            )),
            Err(error) => error,
        }
    }

    /// Replays a write. `keys` is the result of `keys_of` for it.
    pub(crate) fn apply(
        &mut self,
        write: &Write<'_>,
        keys: &[&[u8]],
        writer: &mut Writer<'_>,
    ) -> Result<Routed> {
        match &write.effect {
            Effect::Nothing | Effect::Begin | Effect::Commit => {}
            Effect::Select(database) => self.database = *database,
            Effect::Libraries(args) => {
                if self.selection.libraries {
                    change_libraries(args, writer)?;
                }
            }
            Effect::FlushAll => self.flush(self.selection.slots, None, writer)?,
            Effect::FlushDatabase => {
                if let Some(database) = self.selection.target_of(self.database) {
                    self.flush(self.selection.slots, Some(database), writer)?;
                }
            }
            Effect::PerKey(per_key) => {
                for (key, args) in keys.iter().zip(per_key) {
                    self.send(key, args, writer)?;
                }
            }
            Effect::Restore { key, expiry, payload, options } => {
                let payload = convert_payload(payload)
                    .map_err(|error| Error::from(error).with_context(quoted_key(key)))?;
                let leading_args: [&[u8]; 5] = [b"RESTORE", key, expiry, &payload, b"REPLACE"];
                self.send(key, &[&leading_args, *options].concat(), writer)?;
            }
            Effect::DeleteEntries(deletion) => {
                if let Some(destination) = self.selection.destination_of(self.database, deletion.key) {
                    delete_entries(destination, deletion, writer)?;
                }
            }
            Effect::Impossible(key) => {
                return Err(Error::Refused(format!(
                    "{} was changed by {}, which the Valkey version in spec.image does not support",
                    quoted_key(key),
                    write.unsupported.unwrap_or("a command")
                )));
            }
            Effect::Command(args) => {
                let [first, others @ ..] = keys else { return Ok(Routed::Keyless) };
                if others.iter().any(|other| slot_of(other) != slot_of(first)) {
                    return Ok(Routed::AcrossSlots);
                }
                self.send(first, args, writer)?;
            }
        }
        Ok(Routed::Done)
    }

    /// Deletes the selected keys in these slots from `database`, or from all databases if it is `None`.
    pub(crate) fn flush(&self, slots: &Slots, database: Option<u64>, writer: &mut Writer<'_>) -> Result<()> {
        let slots = slots.and(self.selection.slots);
        if slots.is_empty() {
            return Ok(());
        }
        writer.flush()?;
        if self.selection.protected_keys.is_none() {
            return self.targets.delete_keys(&slots, database);
        }
        for (number, keys) in self.targets.list_keys(&slots)? {
            for key in keys.iter().filter(|_| database.is_none_or(|only| only == number)) {
                if let Some((slot, number)) = self.selection.destination_of(number, key) {
                    writer.send(slot, number, &[&b"DEL"[..], key])?;
                }
            }
        }
        Ok(())
    }

    /// Sends a command to the shard that owns `key`, or drops it if the key is not selected.
    fn send(&self, key: &[u8], args: &[&[u8]], writer: &mut Writer<'_>) -> Result<()> {
        match self.selection.destination_of(self.database, key) {
            Some((slot, database)) => writer.send(slot, database, args),
            None => Ok(()),
        }
    }
}

/// Sends a `FUNCTION` command to all shards.
fn change_libraries(args: &[&[u8]], writer: &mut Writer<'_>) -> Result<()> {
    match args {
        [name, action, payload, policy @ ..] if is_one_of(action, &["RESTORE"]) => {
            writer.send_to_all(&[&[*name, action, &convert_libraries(payload)], policy].concat())
        }
        _ => writer.send_to_all(args),
    }
}
