//! Translates hash field expiration commands.

use super::effect::{Effect, Write};
use super::words::{is_one_of, split_counted};
use crate::model::Version;

/// Parses `HSETEX` or `HPEXPIREAT`. Unlike Valkey, Redis also accepts options after the fields.
pub(super) fn parse_expiry<'a>(name: &[u8], args: &'a [&'a [u8]], target: Version) -> Write<'a> {
    let sets_values = name == b"HSETEX";
    let at = args.iter().enumerate().skip(2).find(|(_, arg)| is_one_of(arg, &["FIELDS"]));
    let Some(([command, key, before @ ..], [keyword, count, rest @ ..])) =
        at.map(|(at, _)| args.split_at(at))
    else {
        return Write::unchanged(args);
    };
    let Some((fields, after)) = split_counted(count, if sets_values { 2 } else { 1 }, rest) else {
        return Write::unchanged(args);
    };
    let has_expiry = before.iter().chain(after).any(|arg| is_one_of(arg, &["EX", "PX", "EXAT", "PXAT"]));
    // Redis 8 replicates every `HINCRBYFLOAT` as `HSETEX`, even if the field has no expiry.
    if target < Version::FIRST_WITH_FIELD_EXPIRY && sets_values && !has_expiry {
        let set = [&[&b"HSET"[..], key], fields].concat();
        return Write { effect: Effect::Command(set.into()), unsupported: None };
    }
    if target < Version::FIRST_WITH_FIELD_EXPIRY {
        return Write::unsupported(
            "a command for expiring hash fields (Valkey 9.0)",
            Effect::Impossible(key),
        );
    }
    if after.is_empty() {
        return Write::unchanged(args);
    }
    let ordered = [&[*command, key], before, after, &[keyword, count], fields].concat();
    Write::unsupported("options after FIELDS", Effect::Command(ordered.into()))
}
