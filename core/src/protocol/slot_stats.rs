//! Parses `CLUSTER SLOT-STATS SLOTSRANGE` (Valkey 8.0 and newer), which has one entry per slot in the
//! node's shard. It is also the most compact way to query which slots a primary owns.

use super::error::ValkeyError;
use super::reply::Reply;
use crate::model::balance::SlotStats;
use crate::model::{SLOTS, Slots};

/// The command that queries all of a node's slots.
pub const SLOT_STATS: [&str; 5] = ["CLUSTER", "SLOT-STATS", "SLOTSRANGE", "0", "16383"];

/// Parses only the slot numbers.
pub fn parse_owned_slots(reply: &Reply) -> Result<Slots, ValkeyError> {
    lines(reply)?.iter().map(|line| Ok(slot_and_fields(line)?.0)).collect()
}

/// Parses the slots with their counters.
pub fn parse_slot_stats(reply: &Reply) -> Result<Vec<SlotStats>, ValkeyError> {
    lines(reply)?.iter().map(parse_line).collect()
}

fn lines(reply: &Reply) -> Result<&[Reply], ValkeyError> {
    let Reply::List(lines) = reply else {
        return Err(ValkeyError::Protocol("CLUSTER SLOT-STATS did not return a list".to_owned()));
    };
    Ok(lines)
}

fn slot_and_fields(line: &Reply) -> Result<(u16, &Reply), ValkeyError> {
    if let Reply::List(parts) = line
        && let [number, fields] = parts.as_slice()
        && let Some(slot) = number.int().ok().and_then(|n| u16::try_from(n).ok()).filter(|n| *n < SLOTS)
    {
        return Ok((slot, fields));
    }
    Err(ValkeyError::Protocol("CLUSTER SLOT-STATS entry has no slot".to_owned()))
}

fn parse_line(line: &Reply) -> Result<SlotStats, ValkeyError> {
    let (slot, fields) = slot_and_fields(line)?;
    let fields = fields.fields()?;
    let counter = |name: &str| u64::try_from(fields.get(name)?.int().ok()?).ok();
    let network = counter("network-bytes-in").zip(counter("network-bytes-out"));
    Ok(SlotStats {
        slot,
        keys: counter("key-count").ok_or_else(|| ValkeyError::Protocol("key-count is missing".to_owned()))?,
        cpu_us: counter("cpu-usec"),
        network_bytes: network.map(|(received, sent)| received.saturating_add(sent)),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn parses_slots_without_counters() {
        let stats = |n| Reply::List(vec![Reply::Int(n), Reply::Map(BTreeMap::new())]);
        let read = parse_owned_slots(&Reply::List(vec![stats(3), stats(4), stats(9)])).unwrap();
        assert_eq!(read.to_string(), "3-4 9");
        assert_eq!(parse_owned_slots(&Reply::List(Vec::new())).unwrap(), Slots::none());
    }

    #[test]
    fn counters_are_missing_without_statistics() {
        let read = |fields: &[(&str, i64)]| {
            let fields =
                fields.iter().flat_map(|(name, n)| [Reply::Text((*name).to_owned()), Reply::Int(*n)]);
            parse_slot_stats(&Reply::List(vec![Reply::List(vec![
                Reply::Int(7),
                Reply::List(fields.collect()),
            ])]))
        };
        let keys_only = SlotStats { slot: 7, keys: 2, cpu_us: None, network_bytes: None };
        assert_eq!(read(&[("key-count", 2)]).unwrap(), [keys_only]);
        let all = [("key-count", 2), ("cpu-usec", 9), ("network-bytes-in", 30), ("network-bytes-out", 4)];
        assert_eq!(
            read(&all).unwrap(),
            [SlotStats { cpu_us: Some(9), network_bytes: Some(34), ..keys_only }]
        );
        assert!(read(&[("cpu-usec", 9)]).is_err());
    }

    #[test]
    fn rejects_invalid_slots() {
        for bad in [
            Reply::Nil,
            Reply::List(vec![Reply::Nil]),
            Reply::List(vec![Reply::List(vec![Reply::Int(16384)])]),
        ] {
            assert!(parse_owned_slots(&bad).is_err() && parse_slot_stats(&bad).is_err(), "{bad:?}");
        }
    }
}
