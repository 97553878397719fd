//! Helpers for parsing individual words in a planner test case.

use valkey_cluster_core::model::Shard;

pub(super) type ParseResult = Result<(), String>;

/// Splits `key=value`; the value of a word without `=` is empty.
pub(super) fn split_pair(word: &str) -> (&str, &str) {
    word.split_once('=').unwrap_or((word, ""))
}

pub(super) fn parse<T: std::str::FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("cannot parse {text:?}"))
}

/// Parses `<shard>-<index>`, such as `1-0`.
pub(super) fn parse_member(word: &str) -> Result<(Shard, u16), String> {
    let (s, i) = word.split_once('-').ok_or_else(|| format!("expected <shard>-<index>, not {word:?}"))?;
    Ok((Shard(parse(s)?), parse(i)?))
}
