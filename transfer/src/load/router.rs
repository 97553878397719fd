//! Repeats the commands of a replication stream on a cluster.
//!
//! The stream has effects only, such as `SREM` for `SPOP`, and no scripts. Transactions are taken
//! apart, which no user can see on a closed shard.

use std::borrow::Cow;
use std::collections::BTreeMap;

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::protocol::rdb::with_common_version;

use super::{Selection, Targets, Writer};
use crate::error::{Error, Result};
use crate::node::{Connection, Value};

/// What has become of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Routed {
    /// It was sent, or changes none of the selected keys.
    Done,
    /// It deletes the keys of these databases; `None` means all. Nothing was sent.
    Flush(Option<u64>),
    /// It has no key, and nothing was sent.
    Keyless,
}

/// Sends each command of one stream to the shard of its key.
pub(crate) struct Router<'a> {
    targets: &'a Targets<'a>,
    selection: Selection<'a>,
    /// The database that the stream has selected.
    database: u64,
    /// The place of the first key of each command; 0 if that depends on its arguments.
    first_keys: BTreeMap<Vec<u8>, usize>,
    /// A target that is asked for the keys of commands.
    adviser: Option<Connection>,
}

impl<'a> Router<'a> {
    pub(crate) fn new(targets: &'a Targets<'a>, selection: Selection<'a>, database: u64) -> Self {
        // `COMMAND INFO` has the key of this command only for each of its subcommands.
        let first_keys = BTreeMap::from([(b"XGROUP".to_vec(), 2)]);
        Self { targets, selection, database, first_keys, adviser: None }
    }

    /// Repeats a command. `name` is its first word in upper case.
    pub(crate) fn apply(&mut self, name: &[u8], words: &[&[u8]], writer: &mut Writer<'_>) -> Result<Routed> {
        match (name, words.get(1..).unwrap_or_default()) {
            (b"PING" | b"REPLCONF" | b"MULTI" | b"EXEC" | b"PUBLISH" | b"SPUBLISH" | b"SCRIPT", _) => {}
            (b"SELECT", [number]) => {
                let number = str::from_utf8(number).ok().and_then(|number| number.parse().ok());
                self.database = number.ok_or_else(|| Error::Refused("SELECT has no number".to_owned()))?;
            }
            (b"FUNCTION", _) => {
                if self.selection.libraries {
                    writer.send_to_all(words)?;
                }
            }
            (b"FLUSHALL", _) => return Ok(Routed::Flush(None)),
            (b"FLUSHDB", _) => return Ok(Routed::Flush(Some(self.database))),
            // The keys of these commands may be in different slots.
            (b"DEL" | b"UNLINK", keys) => {
                keys.iter().try_for_each(|key| self.send(key, &[name, key], writer))?;
            }
            (b"MSET" | b"MSETNX", pairs) => {
                for [key, value] in pairs.as_chunks::<2>().0 {
                    self.send(key, &[b"SET", key, value], writer)?;
                }
            }
            (b"RESTORE" | b"RESTORE-ASKING", [key, expiry, payload, options @ ..]) => {
                let payload = with_common_version(payload.to_vec());
                let start: [&[u8]; 5] = [b"RESTORE", key, expiry, &payload, b"REPLACE"];
                self.send(key, &[&start, options].concat(), writer)?;
            }
            _ => match self.first_key(name, words)? {
                Some(key) => self.send(&key, words, writer)?,
                None => return Ok(Routed::Keyless),
            },
        }
        Ok(Routed::Done)
    }

    /// Returns the slots whose commands it repeats.
    pub(crate) fn slots(&self) -> &'a Slots {
        self.selection.slots
    }

    fn send(&self, key: &[u8], words: &[&[u8]], writer: &mut Writer<'_>) -> Result<()> {
        match self.selection.slot_if_taken(self.database, key) {
            Some(slot) => writer.send(slot, self.database, words),
            None => Ok(()),
        }
    }

    fn first_key<'w>(&mut self, name: &[u8], words: &[&'w [u8]]) -> Result<Option<Cow<'w, [u8]>>> {
        let place = if let Some(place) = self.first_keys.get(name) {
            *place
        } else {
            let place = self.ask_for_first_key(name)?;
            *self.first_keys.entry(name.to_vec()).or_insert(place)
        };
        if let Some(key) = words.get(place).filter(|_| place > 0) {
            return Ok(Some(Cow::Borrowed(key)));
        }
        match self.ask(&[&[&b"COMMAND"[..], b"GETKEYS"], words].concat()) {
            Ok(keys) => Ok(if let [Value::Text(key), ..] = keys.items() {
                Some(Cow::Owned(key.clone()))
            } else {
                None
            }),
            Err(Error::Refused(why)) if why.contains("no key arguments") => Ok(None),
            Err(error) => Err(error.within(name.escape_ascii())),
        }
    }

    fn ask_for_first_key(&mut self, name: &[u8]) -> Result<usize> {
        match self.ask(&[b"COMMAND", b"INFO", name])?.items().first().map(Value::items) {
            Some([_, _, _, Value::Number(place), ..]) => Ok(usize::try_from(*place).unwrap_or(0)),
            _ => Err(Error::Refused(format!(
                "the Valkey of spec.image has no command {}{}",
                name.escape_ascii(),
                self.selection.modules.lacking_on(&mut self.targets.open_any()?)?
            ))),
        }
    }

    fn ask(&mut self, words: &[&[u8]]) -> Result<Value> {
        // The node may have closed the connection while it was idle.
        match self.adviser.as_mut().map(|adviser| adviser.call(words)) {
            Some(Ok(reply)) => Ok(reply),
            _ => self.adviser.insert(self.targets.open_any()?).call(words),
        }
    }
}
