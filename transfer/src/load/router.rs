//! Repeats the commands of a replication stream on a cluster.
//!
//! The stream has effects only, such as `SREM` for `SPOP`, and no scripts. Transactions are taken
//! apart, which no user can see on a closed shard.

use std::collections::BTreeMap;

use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::protocol::rdb::with_common_version;

use crate::error::{Error, Result};
use crate::load::{SourceModules, Targets, Writer};
use crate::node::{Connection, Value};

/// Sends each command to the shard of its key.
pub(super) struct Router<'a> {
    targets: &'a Targets<'a>,
    modules: &'a SourceModules,
    has_libraries: bool,
    database: u64,
    /// The place of the first key of each command; 0 if that depends on its arguments.
    first_keys: BTreeMap<Vec<u8>, usize>,
    /// A target that is asked for the keys of commands.
    adviser: Option<Connection>,
}

impl<'a> Router<'a> {
    pub(super) fn new(targets: &'a Targets<'a>, modules: &'a SourceModules, has_libraries: bool) -> Self {
        Self { targets, modules, has_libraries, database: 0, first_keys: BTreeMap::new(), adviser: None }
    }

    pub(super) fn apply(&mut self, mut words: Vec<Vec<u8>>, writer: &mut Writer<'_>) -> Result<()> {
        let Some((name, arguments)) = words.split_first_mut() else { return Ok(()) };
        name.make_ascii_uppercase();
        let database = self.database;
        match (name.as_slice(), arguments) {
            (b"PING" | b"REPLCONF" | b"MULTI" | b"EXEC" | b"PUBLISH" | b"SPUBLISH" | b"SCRIPT", _) => {
                return Ok(());
            }
            (b"SELECT", [number]) => {
                let number = str::from_utf8(number).ok().and_then(|number| number.parse().ok());
                self.database = number.ok_or_else(|| Error::Refused("SELECT has no number".to_owned()))?;
                return Ok(());
            }
            (b"FUNCTION", _) if self.has_libraries => return writer.send_to_all(&words),
            (b"FUNCTION", _) => return Ok(()),
            (b"FLUSHALL" | b"FLUSHDB" | b"SWAPDB" | b"RESTORE-ASKING", _) => {
                return Err(Error::Interrupted(format!(
                    "after {}, the import has to begin again",
                    name.escape_ascii()
                )));
            }
            // The keys of these commands may be in different slots.
            (b"DEL" | b"UNLINK", keys) => {
                return keys
                    .iter()
                    .try_for_each(|key| writer.send(slot_of(key), database, &[name.as_slice(), key]));
            }
            (b"MSET" | b"MSETNX", pairs) => {
                let mut pairs = pairs.as_chunks::<2>().0.iter();
                return pairs.try_for_each(|[key, value]| {
                    writer.send(slot_of(key), database, &[&b"SET"[..], key, value])
                });
            }
            (b"RESTORE", [_, _, payload, ..]) => *payload = with_common_version(std::mem::take(payload)),
            _ => {}
        }
        let slot = self.slot_of_command(&words)?;
        writer.send(slot, database, &words)
    }

    fn slot_of_command(&mut self, words: &[Vec<u8>]) -> Result<u16> {
        let name = words.first().map_or(&[][..], Vec::as_slice);
        let place = if let Some(place) = self.first_keys.get(name) {
            *place
        } else {
            let place = self.ask_for_first_key(name)?;
            *self.first_keys.entry(name.to_vec()).or_insert(place)
        };
        if let Some(key) = words.get(place).filter(|_| place > 0) {
            return Ok(slot_of(key));
        }
        let question: Vec<&[u8]> =
            [&b"COMMAND"[..], b"GETKEYS"].into_iter().chain(words.iter().map(Vec::as_slice)).collect();
        match self.ask(&question).map_err(|error| error.within(name.escape_ascii()))?.items() {
            [Value::Text(key), ..] => Ok(slot_of(key)),
            _ => Err(Error::Refused(format!("{} has no key", name.escape_ascii()))),
        }
    }

    fn ask_for_first_key(&mut self, name: &[u8]) -> Result<usize> {
        match self.ask(&[b"COMMAND", b"INFO", name])?.items().first().map(Value::items) {
            Some([_, _, _, Value::Number(place), ..]) => Ok(usize::try_from(*place).unwrap_or(0)),
            _ => Err(Error::Refused(format!(
                "the Valkey of spec.image has no command {}{}",
                name.escape_ascii(),
                self.modules.lacking_on(&mut self.targets.open_any()?)?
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
