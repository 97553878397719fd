//! Compares a random sample of source keys with their imported copies.
//!
//! Compares each key's type, expiry and size, but only part of its contents, so that a large key does
//! not block the source.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::slots::slot_of;

use super::sources::{Source, Sources};
use crate::error::{Error, Result};
use crate::error_reply::ErrorReply;
use crate::load::{Targets, Writer};
use crate::node::{Connection, Value};

/// Total number of keys to sample across all sources.
const SAMPLE_SIZE: usize = 1000;
/// Number of `SCAN` cursors to sample per database. The result is random because servers order keys by a
/// randomly seeded hash. `RANDOMKEY` is not used, because it would hang Redis 7.0 forever if writes are
/// paused and all keys have expired.
const SCAN_CURSORS: u8 = 10;
/// 2^64 divided by the golden ratio. Its multiples give evenly spread cursors.
const CURSOR_STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;
/// Time limit for comparing the random sample. It is short because the application's writers are stopped
/// meanwhile.
const TIME_BUDGET: Duration = Duration::from_secs(1);
/// Minimum number of keys to compare per source, even if that exceeds the time budget.
const MIN_KEYS_PER_SOURCE: usize = 10;

/// A sampled source key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SampledKey {
    /// The index of the key's source.
    source: usize,
    database: u64,
    pub(super) name: Vec<u8>,
}

/// The result of comparing some keys.
#[derive(Default)]
pub(super) struct Sample {
    pub(super) compared: usize,
    pub(super) mismatches: BTreeSet<SampledKey>,
    /// Whether the source user lacks permission to read keys.
    pub(super) is_forbidden: bool,
}

/// Reads keys from the source and the target.
pub(super) struct Sampler<'a> {
    sources: &'a Sources<'a>,
    writer: Writer<'a>,
}

impl<'a> Sampler<'a> {
    pub(super) fn new(sources: &'a Sources<'a>, targets: &'a Targets<'a>) -> Self {
        Self { sources, writer: Writer::new(targets, 1, true) }
    }

    /// Compares random keys. A recently written key may differ just because of replication lag.
    pub(super) fn compare_sample(&mut self) -> Result<Sample> {
        let mut sample = Sample::default();
        let source_count = self.sources.all.len();
        for (index, source) in self.sources.all.iter().enumerate() {
            let deadline = Instant::now() + TIME_BUDGET / u32::try_from(source_count).unwrap_or(u32::MAX);
            let mut server = Connection::open(&source.address, self.sources.access)?;
            let sampled = self.sample_keys(
                &mut server,
                (index, source),
                (SAMPLE_SIZE / source_count).max(MIN_KEYS_PER_SOURCE),
            );
            let result = sampled.and_then(|keys| {
                let within_budget = keys.into_iter().enumerate().take_while(|(index_in_sample, _)| {
                    *index_in_sample < MIN_KEYS_PER_SOURCE || Instant::now() < deadline
                });
                self.compare_all(&mut server, within_budget.map(|(_, key)| key), &mut sample)
            });
            match result {
                Err(Error::Rejected { reply: ErrorReply::Denied, server, .. })
                    if server == source.address =>
                {
                    sample.is_forbidden = true;
                }
                other => other?,
            }
        }
        Ok(sample)
    }

    /// Compares these keys again, and returns the keys that still differ.
    pub(super) fn compare_again(&mut self, keys: &BTreeSet<SampledKey>) -> Result<BTreeSet<SampledKey>> {
        let mut sample = Sample::default();
        for (index, source) in self.sources.all.iter().enumerate() {
            let source_keys: Vec<SampledKey> =
                keys.iter().filter(|key| key.source == index).cloned().collect();
            if !source_keys.is_empty() {
                let mut server = Connection::open(&source.address, self.sources.access)?;
                self.compare_all(&mut server, source_keys.into_iter(), &mut sample)?;
            }
        }
        Ok(sample.mismatches)
    }

    /// Samples distinct keys, interleaved across all cursors and imported databases.
    fn sample_keys(
        &self,
        server: &mut Connection,
        (index, source): (usize, &Source),
        sample_size: usize,
    ) -> Result<Vec<SampledKey>> {
        let filter = self.sources.filter;
        let used_databases = server.info(&["keyspace"])?.used_databases().into_iter().map(u64::from);
        let databases: Vec<u64> =
            used_databases.filter(|number| filter.target_of(*number).is_some()).collect();
        let mut ranked_keys = Vec::new();
        for database in &databases {
            select(server, *database)?;
            let page_size = sample_size.div_ceil(databases.len() * usize::from(SCAN_CURSORS)).to_string();
            for scan in 0..SCAN_CURSORS {
                let cursor = (u64::from(scan).wrapping_mul(CURSOR_STRIDE) >> 16).to_string();
                let page = server.call(&["SCAN", &cursor, "COUNT", &page_size])?;
                for (position_in_page, name) in
                    page.items().last().into_iter().flat_map(Value::texts).enumerate()
                {
                    ranked_keys.push((
                        position_in_page,
                        SampledKey { source: index, database: *database, name: name.to_vec() },
                    ));
                }
            }
        }
        ranked_keys.sort_by_key(|(position_in_page, _)| *position_in_page);
        let mut seen = BTreeSet::new();
        let keys = ranked_keys
            .into_iter()
            .map(|(_, key)| key)
            .filter(|key| source.slots.contains(slot_of(&key.name)));
        Ok(keys.filter(|key| seen.insert(key.clone())).collect())
    }

    fn compare_all(
        &mut self,
        server: &mut Connection,
        keys: impl Iterator<Item = SampledKey>,
        sample: &mut Sample,
    ) -> Result<()> {
        for key in keys {
            let Some(database) = self.sources.filter.target_of_key(key.database, &key.name) else { continue };
            select(server, key.database)?;
            let Some(is_equal) = self.is_equal(server, &key.name, database)? else { continue };
            sample.compared += 1;
            if !is_equal {
                sample.mismatches.insert(key);
            }
        }
        Ok(())
    }

    /// Compares a source key with its copy in the target `database`. Returns `None` if the source no longer has it.
    fn is_equal(&mut self, server: &mut Connection, key: &[u8], database: u64) -> Result<Option<bool>> {
        let kind = server.call(&[b"TYPE", key])?.text();
        if kind == "none" {
            return Ok(None);
        }
        for query in comparison_queries(server, key, &kind)? {
            server.send(&query)?;
            let original = match server.receive()? {
                // Redis 6.2 has no `PEXPIRETIME`.
                Value::Error(message) if message.starts_with("ERR unknown command") => continue,
                Value::Error(message) => return Err(server.refusal(&message)),
                reply => reply,
            };
            if !are_equivalent(&kind, &original, &self.writer.call(slot_of(key), database, &query)?) {
                return Ok(Some(false));
            }
        }
        Ok(Some(true))
    }
}

/// Selects a database. A read-only user may lack permission to run `SELECT`, so a rejection is ignored for
/// database 0, which is the default.
fn select(server: &mut Connection, database: u64) -> Result<()> {
    match server.call(&["SELECT", &database.to_string()]) {
        Err(error) if error.is_refusal() && database == 0 => Ok(()),
        selected => selected.map(drop),
    }
}

/// Returns commands whose replies must match on the source and the target, starting with `TYPE`.
fn comparison_queries(server: &mut Connection, key: &[u8], kind: &str) -> Result<Vec<Vec<Vec<u8>>>> {
    let query = |name: &str, arguments: &str| -> Vec<Vec<u8>> {
        let arguments = arguments.split_whitespace().map(str::as_bytes);
        [name.as_bytes(), key].into_iter().chain(arguments).map(<[u8]>::to_vec).collect()
    };
    // Sets and hashes have no order, so a range cannot be compared. Instead, get random elements from the
    // source and look those up on both sides.
    let mut query_random_elements =
        |sample_command: &str, lookup_command: &str| -> Result<Option<Vec<Vec<u8>>>> {
            let elements: Vec<Vec<u8>> =
                server.call(&query(sample_command, "100"))?.texts().map(<[u8]>::to_vec).collect();
            Ok((!elements.is_empty()).then(|| [query(lookup_command, ""), elements].concat()))
        };
    let (size_command, contents_query) = match kind {
        "string" => ("STRLEN", Some(query("GETRANGE", "0 65535"))),
        "list" => ("LLEN", Some(query("LRANGE", "-100 -1"))),
        "zset" => ("ZCARD", Some(query("ZRANGE", "-100 -1 WITHSCORES"))),
        "stream" => ("XLEN", Some(query("XREVRANGE", "+ - COUNT 100"))),
        "set" => ("SCARD", query_random_elements("SRANDMEMBER", "SMISMEMBER")?),
        "hash" => ("HLEN", query_random_elements("HRANDFIELD", "HMGET")?),
        _ => ("EXISTS", None),
    };
    Ok([query("TYPE", ""), query("PEXPIRETIME", ""), query(size_command, "")]
        .into_iter()
        .chain(contents_query)
        .collect())
}

/// Compares two replies about a key of this type.
fn are_equivalent(kind: &str, original: &Value, copy: &Value) -> bool {
    let score = |value: &Value| value.text().parse::<f64>().ok();
    match (kind, original, copy) {
        _ if original == copy => true,
        // Different versions format the same score differently.
        ("zset", Value::List(originals), Value::List(copies)) if originals.len() == copies.len() => {
            let mut pairs = originals.as_chunks::<2>().0.iter().zip(copies.as_chunks::<2>().0);
            pairs.all(|([member, first], [other, second])| member == other && score(first) == score(second))
        }
        // Different versions encode HyperLogLog registers differently, and even a read changes the
        // bytes.
        ("string", Value::Text(original), Value::Text(copy)) => {
            original.starts_with(b"HYLL") && copy.starts_with(b"HYLL")
        }
        _ => false,
    }
}
