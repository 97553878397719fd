//! Translates replication stream commands into commands that a client can replay on a Valkey cluster.
//!
//! A replication stream contains only commands that changed data. It has no scripts and, since Redis
//! 7.0, uses absolute expiry times. Conditions such as `NX` already held on the source, so they can be
//! dropped. This module does not know which arguments are keys; callers query a server for that.

mod effect;
mod hashes;
mod streams;
mod words;

pub use effect::{Args, Effect, EntryDeletion, References, Write};
use words::split_counted;
pub use words::{is_one_of, parse_number};

use crate::model::Version;

impl<'a> Write<'a> {
    /// Parses a command for replay on the `target` Valkey version. `name` is the uppercase command
    /// name.
    pub fn parse(name: &[u8], args: &'a [&'a [u8]], target: Version) -> Self {
        let effect = match (name, args.get(1..).unwrap_or_default()) {
            (b"" | b"PING" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH" | b"SCRIPT" | b"XIDMPRECORD", _) => {
                Effect::Nothing
            }
            (b"MULTI", _) => Effect::Begin,
            (b"EXEC", _) => Effect::Commit,
            (b"SELECT", [number]) => match parse_number(number) {
                Some(database) => Effect::Select(database),
                None => Effect::Command(args.into()),
            },
            (b"FUNCTION", _) => Effect::Libraries(args),
            (b"FLUSHDB", _) => Effect::FlushDatabase,
            (b"FLUSHALL", _) => Effect::FlushAll,
            (b"DEL", keys) => Effect::PerKey(keys.iter().map(|key| vec![&b"DEL"[..], key]).collect()),
            (b"UNLINK", keys) => Effect::PerKey(keys.iter().map(|key| vec![&b"UNLINK"[..], key]).collect()),
            (b"MSET" | b"MSETNX", pairs) => set_each(pairs, &[]),
            (b"MSETEX", [count, rest @ ..]) => match split_counted(count, 2, rest) {
                Some((pairs, options)) => set_each(pairs, options),
                None => Effect::Command(args.into()),
            },
            (b"RESTORE" | b"RESTORE-ASKING", [key, expiry, payload, options @ ..]) => {
                Effect::Restore { key, expiry, payload, options }
            }
            (b"SET", [_, _, _, ..]) => return set_without_comparison(args),
            (b"HSETEX" | b"HPEXPIREAT", _) => return hashes::parse_expiry(name, args, target),
            (b"XADD" | b"XTRIM", [_, _, ..]) => return streams::parse_trimming(args),
            (b"XACKDEL" | b"XDELEX", _) => return streams::parse_deletion(name, args),
            (b"DELEX", [key, ..]) => {
                return Self::unsupported("DELEX", Effect::PerKey(vec![vec![b"DEL", key]]));
            }
            (b"XNACK", [key, ..]) => return Self::unsupported("XNACK", Effect::Impossible(key)),
            // Valkey does not track producer IDs for idempotency.
            (b"XCFGSET", _) => return Self::unsupported("XCFGSET", Effect::Nothing),
            (b"BITOP", [operation, key, ..]) if !is_one_of(operation, &["AND", "OR", "XOR", "NOT"]) => {
                return Self::unsupported("BITOP with DIFF, DIFF1, ANDOR or ONE", Effect::Impossible(key));
            }
            _ => Effect::Command(args.into()),
        };
        Self { effect, unsupported: None }
    }
}

/// Returns one `SET` for each key and value.
fn set_each<'a>(pairs: &[&'a [u8]], options: &[&'a [u8]]) -> Effect<'a> {
    // The remaining options are `KEEPTTL`, or an expiry option and its time.
    let expiry: Args<'a> =
        options.iter().copied().filter(|arg| !is_one_of(arg, &["NX", "XX"])).take(2).collect();
    let set = |pair: &[&'a [u8]; 2]| [&[&b"SET"[..]], &pair[..], &expiry].concat();
    Effect::PerKey(pairs.as_chunks::<2>().0.iter().map(set).collect())
}

/// Removes the compare-and-set condition from a `SET`, since it already held on the source. Any condition other
/// than `IFEQ` is also reported as unsupported by Valkey.
fn set_without_comparison<'a>(args: &'a [&'a [u8]]) -> Write<'a> {
    let is_comparison = |arg: &[u8]| is_one_of(arg, &["IFEQ", "IFNE", "IFDEQ", "IFDNE"]);
    let Some((at, option)) = args.iter().enumerate().skip(3).find(|(_, arg)| is_comparison(arg)) else {
        return Write::unchanged(args);
    };
    let translated = args.iter().take(at).chain(args.iter().skip(at + 2)).copied().collect();
    let unsupported = if is_one_of(option, &["IFEQ"]) { None } else { Some("SET with IFNE, IFDEQ or IFDNE") };
    Write { effect: Effect::Command(translated), unsupported }
}

#[cfg(test)]
mod tests;
