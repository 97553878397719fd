//! Cluster protocol support: redirects, the slot map and key hashing.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use super::parser::Reply;

/// The number of hash slots, fixed by the protocol.
pub const SLOTS: u16 = 16_384;

/// An address that a node announces: a host, usually an IP address, and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// An IP address or a host name.
    pub host: String,
    /// The client port.
    pub port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl Endpoint {
    /// Parses `host:port`, splitting at the last colon and stripping IPv6 brackets. An empty or `?` host is
    /// replaced by `sender_host`, the host of the replying node.
    pub fn read(text: &str, sender_host: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let host = if host.is_empty() || host == "?" { sender_host } else { host };
        Some(Self { host: host.to_owned(), port: port.parse().ok()? })
    }
}

/// A `MOVED` or `ASK` redirect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redirect {
    /// The given node now owns the slot.
    Moved(Endpoint),
    /// Retry just this command on the given node, preceded by `ASKING`.
    Ask(Endpoint),
}

impl Redirect {
    /// Parses `MOVED 3999 127.0.0.1:6381` and `ASK 3999 127.0.0.1:6381`.
    pub fn read(error: &str, sender_host: &str) -> Option<Self> {
        let mut tokens = error.split(' ');
        let (kind, _slot, endpoint) = (tokens.next()?, tokens.next()?, tokens.next()?);
        let endpoint = Endpoint::read(endpoint, sender_host)?;
        match kind {
            "MOVED" => Some(Self::Moved(endpoint)),
            "ASK" => Some(Self::Ask(endpoint)),
            _ => None,
        }
    }
}

/// One row of CLUSTER SLOTS: a range of slots and its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRange {
    /// The first slot.
    pub first: u16,
    /// The last slot, inclusive.
    pub last: u16,
    /// The node that accepts writes.
    pub primary: Endpoint,
    /// The shard's replicas.
    pub replicas: Vec<Endpoint>,
}

/// One node's `CLUSTER SLOTS` reply, keyed by each range's first slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotMap {
    ranges: BTreeMap<u16, SlotRange>,
}

impl SlotMap {
    /// Parses a `CLUSTER SLOTS` reply. Rows without a usable primary are skipped, since a newly started
    /// node may know a slot's owner but not its address.
    ///
    /// # Errors
    /// If the reply is malformed.
    pub fn read(reply: &Reply, sender_host: &str) -> Result<Self, String> {
        let rows = reply.items().ok_or_else(|| format!("CLUSTER SLOTS returned {reply:?}"))?;
        let mut ranges = BTreeMap::new();
        for row in rows {
            let (first, last, endpoints) =
                parse_row(row, sender_host).ok_or_else(|| format!("CLUSTER SLOTS row {row:?}"))?;
            let mut endpoints = endpoints.into_iter();
            if let Some(Some(primary)) = endpoints.next() {
                ranges.insert(
                    first,
                    SlotRange { first, last, primary, replicas: endpoints.flatten().collect() },
                );
            }
        }
        Ok(Self { ranges })
    }

    /// Returns the row that contains this slot.
    pub fn of(&self, slot: u16) -> Option<&SlotRange> {
        let (_, range) = self.ranges.range(..=slot).next_back()?;
        (range.last >= slot).then_some(range)
    }

    /// Returns all rows in slot order.
    pub fn ranges(&self) -> impl Iterator<Item = &SlotRange> {
        self.ranges.values()
    }
}

fn parse_row(row: &Reply, sender_host: &str) -> Option<(u16, u16, Vec<Option<Endpoint>>)> {
    let [first, last, nodes @ ..] = row.items()? else { return None };
    let (first, last) = (u16::try_from(first.number()?).ok()?, u16::try_from(last.number()?).ok()?);
    Some((first, last, nodes.iter().map(|node| parse_node(node, sender_host)).collect()))
}

fn parse_node(node: &Reply, sender_host: &str) -> Option<Endpoint> {
    let [host, port, ..] = node.items()? else { return None };
    // A nil or "?" host means that the node's endpoint is unknown. An empty host stands for the host of the
    // node that sent the reply.
    let host = host.text().filter(|host| *host != "?")?;
    let port = u16::try_from(port.number()?).ok()?;
    let host = if host.is_empty() { sender_host } else { host };
    Some(Endpoint { host: host.to_owned(), port })
}

/// Returns the slot of a key: CRC16 (XMODEM) of its hash tag, or of the whole key, modulo 16384.
pub fn key_slot(key: &str) -> u16 {
    let tagged = key.split_once('{').and_then(|(_, rest)| rest.split_once('}')).map(|(tag, _)| tag);
    let hashed = tagged.filter(|tag| !tag.is_empty()).unwrap_or(key);
    crc16::State::<crc16::XMODEM>::calculate(hashed.as_bytes()) % SLOTS
}

/// Returns a hash tag for this slot: the smallest decimal number that hashes to it.
pub fn tag_for(slot: u16) -> String {
    /// Searching for one tag takes milliseconds, so a load that did so for each request would saturate a CPU.
    static TAGS: LazyLock<BTreeMap<u16, u32>> = LazyLock::new(|| {
        let (mut tags, mut number) = (BTreeMap::new(), 0_u32);
        while tags.len() < usize::from(SLOTS) {
            tags.entry(key_slot(&number.to_string())).or_insert(number);
            number += 1;
        }
        tags
    });
    TAGS.get(&(slot % SLOTS)).map_or_default(u32::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Reply {
        Reply::Bulk(text.as_bytes().to_vec())
    }

    fn node(host: Reply, port: i64) -> Reply {
        Reply::Array(vec![host, Reply::Integer(port), bulk("id"), Reply::Array(vec![])])
    }

    #[test]
    fn key_slots_match_specification() {
        // The test vector from appendix A of the cluster specification.
        assert_eq!(crc16::State::<crc16::XMODEM>::calculate(b"123456789"), 0x31C3);
        assert_eq!(key_slot("123456789"), 0x31C3 % SLOTS);
        assert_eq!(key_slot("{user1000}.following"), key_slot("{user1000}.followers"));
        assert_eq!(key_slot("foo{{bar}}zap"), key_slot("{bar"));
        assert_eq!(key_slot("foo{}{bar}"), crc16::State::<crc16::XMODEM>::calculate(b"foo{}{bar}") % SLOTS);
    }

    #[test]
    fn finds_tags_for_boundary_slots() {
        for slot in [0, 1, 8191, SLOTS - 1] {
            assert_eq!(key_slot(&format!("any:{{{}}}", tag_for(slot))), slot);
        }
    }

    #[test]
    fn parses_redirects() {
        let moved = |host: &str| Some(Redirect::Moved(Endpoint { host: host.into(), port: 7000 }));
        assert_eq!(Redirect::read("MOVED 3999 10.0.0.1:7000", "x"), moved("10.0.0.1"));
        assert_eq!(Redirect::read("MOVED 3999 :7000", "10.0.0.9"), moved("10.0.0.9"));
        assert_eq!(Redirect::read("MOVED 3999 fd00::1:7000", "x"), moved("fd00::1"));
        let ask = Redirect::Ask(Endpoint { host: "h".into(), port: 1 });
        assert_eq!(Redirect::read("ASK 1 h:1", "x"), Some(ask));
        assert_eq!(Redirect::read("CLUSTERDOWN The cluster is down", "x"), None);
        assert_eq!(Redirect::read("MOVED", "x"), None);
    }

    #[test]
    fn parses_slot_map_with_unowned_slots() {
        let row = |first, last, nodes: Vec<Reply>| {
            Reply::Array([vec![Reply::Integer(first), Reply::Integer(last)], nodes].concat())
        };
        let reply = Reply::Array(vec![
            row(0, 99, vec![node(bulk("10.0.0.1"), 1), node(bulk("10.0.0.2"), 2), node(Reply::Nil, 3)]),
            row(200, 300, vec![node(bulk(""), 4)]),
            row(301, 400, vec![node(bulk("?"), 5)]),
        ]);
        let map = SlotMap::read(&reply, "10.0.0.9").unwrap();
        let range = map.of(99).unwrap();
        assert_eq!((range.primary.to_string(), range.replicas.len()), ("10.0.0.1:1".to_owned(), 1));
        assert_eq!(map.of(100), None);
        assert_eq!(map.of(250).unwrap().primary.host, "10.0.0.9");
        assert_eq!(map.of(350), None);
        assert!(SlotMap::read(&Reply::Simple("OK".into()), "x").is_err());
    }
}
