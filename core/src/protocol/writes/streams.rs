//! Translates stream commands that Valkey would reject from a client.

use super::effect::{Effect, EntryDeletion, References, Write};
use super::words::{is_one_of, split_counted};

fn parse_references(arg: &[u8]) -> Option<References> {
    let all = [("KEEPREF", References::Keep), ("DELREF", References::Delete), ("ACKED", References::Respect)];
    all.into_iter().find(|(name, _)| is_one_of(arg, &[name])).map(|(_, references)| references)
}

/// Parses `XADD` or `XTRIM`, dropping the options that Valkey does not accept.
pub(super) fn parse_trimming<'a>(args: &'a [&'a [u8]]) -> Write<'a> {
    let [command, key, options @ ..] = args else { return Write::unchanged(args) };
    let (mut translated, mut rest) = (vec![*command, key], options);
    let (mut unsupported, mut references, mut trims) = (None, References::Keep, false);
    loop {
        let length = match rest {
            [arg, ..] if is_one_of(arg, &["NOMKSTREAM"]) => {
                translated.push(arg);
                1
            }
            [arg, next, ..] if is_one_of(arg, &["MAXLEN", "MINID"]) => {
                let length = if is_one_of(next, &["=", "~"]) { 3 } else { 2 };
                translated.extend(rest.iter().take(length));
                trims = true;
                length
            }
            // Drop `LIMIT`. The source has already made the trim exact, and Valkey rejects `LIMIT` with an exact
            // trim unless it comes from a primary.
            [arg, ..] if is_one_of(arg, &["LIMIT"]) => 2,
            [arg, ..] if is_one_of(arg, &["IDMP", "IDMPAUTO"]) => {
                unsupported = Some("XADD with IDMP or IDMPAUTO");
                if is_one_of(arg, &["IDMP"]) { 3 } else { 2 }
            }
            [arg, ..] => {
                let Some(chosen) = parse_references(arg) else { break };
                (references, unsupported) = (chosen, Some("trimming with KEEPREF, DELREF or ACKED"));
                1
            }
            [] => break,
        };
        rest = rest.get(length..).unwrap_or_default();
    }
    if trims && references != References::Keep {
        return Write::unsupported("trimming with DELREF or ACKED", Effect::Impossible(key));
    }
    translated.extend(rest);
    Write { effect: Effect::Command(translated.into()), unsupported }
}

/// Reads an `XACKDEL` or `XDELEX`.
pub(super) fn parse_deletion<'a>(name: &[u8], args: &'a [&'a [u8]]) -> Write<'a> {
    let (unsupported, key, group, mut rest) = match (name, args) {
        (b"XACKDEL", [_, key, group, rest @ ..]) => ("XACKDEL", *key, Some(*group), rest),
        (b"XDELEX", [_, key, rest @ ..]) => ("XDELEX", *key, None, rest),
        _ => return Write::unchanged(args),
    };
    let mut deletion = EntryDeletion { key, group, references: References::Keep, ids: &[] };
    while let [arg, after @ ..] = rest {
        if let Some(references) = parse_references(arg) {
            (deletion.references, rest) = (references, after);
            continue;
        }
        let list = after.split_first().filter(|_| is_one_of(arg, &["IDS"]));
        let Some(split) = list.and_then(|(count, after)| split_counted(count, 1, after)) else {
            return Write::unsupported(unsupported, Effect::Impossible(key));
        };
        (deletion.ids, rest) = split;
    }
    Write::unsupported(unsupported, Effect::DeleteEntries(deletion))
}
