//! Queries a server to find out which of a command's arguments are keys.

use std::collections::BTreeMap;

use valkey_cluster_core::protocol::writes::Words;

use crate::error::{Error, Result};
use crate::node::{Access, IO_TIMEOUT, ReusableConnection, Value, error_replies};

/// A command's key positions, according to `COMMAND INFO`.
#[derive(Clone, Copy)]
enum Layout {
    /// The server does not have the command.
    Unknown,
    /// The positions depend on the subcommand.
    BySubcommand,
    /// The positions depend on the arguments, so each call needs `COMMAND GETKEYS`.
    ByArguments,
    /// Keys are `step` arguments apart, from `first` to `last`. A negative `last` counts from the end.
    Fixed { first: usize, last: isize, step: usize },
}

/// Looks up and caches one server's key positions for each command.
pub(crate) struct CommandKeys<'a> {
    server: ReusableConnection<'a>,
    layouts: BTreeMap<Vec<u8>, Layout>,
}

impl<'a> CommandKeys<'a> {
    pub(crate) fn new(address: &'a str, access: &'a Access) -> Self {
        Self { server: ReusableConnection::new(address, access, IO_TIMEOUT), layouts: BTreeMap::new() }
    }

    /// Returns a command's keys, or `None` if the server does not know the command.
    pub(crate) fn keys_of<'w>(&mut self, words: &[&'w [u8]]) -> Result<Option<Words<'w>>> {
        let name = words.first().copied().unwrap_or_default();
        let layout = match (self.key_layout(name)?, words.get(1)) {
            (Layout::BySubcommand, Some(subcommand)) => {
                self.key_layout(&[name, b"|", subcommand].concat())?
            }
            (layout, _) => layout,
        };
        match layout {
            Layout::Unknown => Ok(None),
            Layout::Fixed { first, last, step } => {
                let last = usize::try_from(last).unwrap_or(words.len().saturating_add_signed(last));
                Ok(Some(words.iter().take(last + 1).skip(first).step_by(step).copied().collect()))
            }
            Layout::BySubcommand | Layout::ByArguments => match self.query_keys(words) {
                Ok(keys) => Ok(Some(keys)),
                Err(Error::Refused(why)) if error_replies::is_keyless_command(&why) => Ok(Some(Vec::new())),
                Err(error) => Err(error.with_context(name.escape_ascii())),
            },
        }
    }

    /// Returns the indexes of `keys` in `words`. A value may equal a key name, so each candidate is
    /// replaced with a marker to see whether the server treats that position as a key.
    pub(crate) fn key_positions(&mut self, words: &[&[u8]], keys: &[&[u8]]) -> Result<Vec<usize>> {
        const MARK: &[u8] = b"\0valkey-operator: is this a key?";
        let mut positions = Vec::new();
        for (index, _) in words.iter().enumerate().skip(1).filter(|(_, word)| keys.contains(word)) {
            let marked: Words<'_> = words
                .iter()
                .enumerate()
                .map(|(place, word)| if place == index { MARK } else { word })
                .collect();
            match self.keys_of(&marked) {
                Ok(Some(found)) if found.contains(&MARK) => positions.push(index),
                // The argument was an option or a number.
                Ok(_) | Err(Error::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(positions)
    }

    fn query_keys<'w>(&mut self, words: &[&'w [u8]]) -> Result<Words<'w>> {
        let reply = self.query(&[&[&b"COMMAND"[..], b"GETKEYS"], words].concat())?;
        Ok(reply.texts().filter_map(|key| words.iter().copied().find(|word| *word == key)).collect())
    }

    fn key_layout(&mut self, name: &[u8]) -> Result<Layout> {
        if let Some(layout) = self.layouts.get(name) {
            return Ok(*layout);
        }
        let reply = self.query(&[b"COMMAND", b"INFO", name])?;
        let layout = parse_layout(reply.items().first().map(Value::items).unwrap_or_default());
        self.layouts.insert(name.to_vec(), layout);
        Ok(layout)
    }

    fn query(&mut self, words: &[&[u8]]) -> Result<Value> {
        self.server.query(|connection| connection.call(words))
    }
}

fn parse_layout(info: &[Value]) -> Layout {
    let [_, _, flags, Value::Number(first), Value::Number(last), Value::Number(step), rest @ ..] = info
    else {
        return Layout::Unknown;
    };
    if matches!(rest, [_, _, _, subcommands, ..] if !subcommands.items().is_empty()) {
        return Layout::BySubcommand;
    }
    let is_movable = flags.texts().any(|flag| flag == b"movablekeys");
    match (usize::try_from(*first), isize::try_from(*last), usize::try_from(*step)) {
        (Ok(first @ 1..), Ok(last), Ok(step @ 1..)) if !is_movable => Layout::Fixed { first, last, step },
        _ => Layout::ByArguments,
    }
}
