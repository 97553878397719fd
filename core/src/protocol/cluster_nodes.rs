//! Parses `CLUSTER NODES`: one line per node, as the queried node sees it.
//!
//! `id ip:port@busport[,hostname[,aux=value]*] flags primary ping pong epoch link slot…`
//! (`clusterGenNodeDescription`, Valkey 8.0 to 9.1).

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::error::ValkeyError;
use crate::model::ping_interval::PING_OVERDUE_MS;
use crate::model::tls_mode::{CLIENT_PORT, SEPARATE_TLS_PORT};
use crate::model::{NodeId, SLOTS, SlotRange, Slots};

/// The offset from a member's client port to its cluster bus port.
const BUS_PORT_OFFSET: u16 = 10_000;

/// The maximum number of lines in a reply: 16384 slot owners and as many replicas.
const MAX_LINES: usize = 2 * SLOTS as usize;

/// A node as another node (or the node itself) lists it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeLine {
    /// The node ID; a placeholder while `Flag::Handshake` is set.
    pub id: NodeId,
    /// The IP address. `None` for a `noaddr` peer, or for the queried node itself before it has learned
    /// its own address.
    pub ip: Option<IpAddr>,
    /// The port for clients; 0 if unknown.
    pub port: u16,
    /// The port of the cluster bus; 0 if unknown.
    pub bus_port: u16,
    /// The announced hostname.
    pub hostname: Option<String>,
    /// The node's flags. Unknown flags are ignored.
    pub flags: BTreeSet<Flag>,
    /// The node's primary, if it is a replica.
    pub primary: Option<NodeId>,
    /// The config epoch. A replica is listed with its primary's epoch.
    pub epoch: u64,
    /// Whether the bus link from the queried node to this node is open, or being opened.
    pub connected: bool,
    /// When the outstanding ping was sent, in milliseconds on the queried node's clock; 0 if there is
    /// none.
    pub ping_sent: i64,
    /// The node's slots.
    pub slots: Slots,
    /// The slots being migrated key by key. Only in the queried node's own line.
    pub open_slots: Vec<OpenSlot>,
}

impl NodeLine {
    /// Whether the node has this flag.
    pub fn has_flag(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Returns the port on which to reach this node at its Pod IP, given that the queried node was reached on
    /// `queried_port`.
    ///
    /// With `spec.networking.external`, the listed port belongs to a gateway or Service rather than the
    /// Pod. Operator-managed nodes are recognized by their hostnames, which start with the Pod name.
    pub fn port_at_address(&self, queried_port: Option<u16>) -> u16 {
        let pod = self.hostname.as_deref().and_then(|name| name.split('.').next()?.strip_prefix("valkey-"));
        let has_shard_and_index =
            |pod: &str| pod.rsplitn(3, '-').take(2).all(|number| number.parse::<u16>().is_ok());
        if pod.is_some_and(has_shard_and_index) && self.bus_port == CLIENT_PORT + BUS_PORT_OFFSET {
            queried_port.filter(|port| *port == SEPARATE_TLS_PORT).unwrap_or(CLIENT_PORT)
        } else {
            self.port
        }
    }

    /// Whether no ping is overdue. `now_ms` is the time on the queried node's clock.
    pub fn answers_pings(&self, now_ms: i64) -> bool {
        self.ping_sent == 0 || now_ms - self.ping_sent <= PING_OVERDUE_MS
    }
}

/// The state of a node as the queried node sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Flag {
    /// The queried node itself.
    Myself,
    /// `master`.
    Primary,
    /// `slave`.
    Replica,
    /// `fail?`: the node does not reply to the queried node.
    Suspected,
    /// `fail`: the node does not reply to a majority of the primaries.
    Failed,
    /// The handshake is in progress, so the node ID is a placeholder.
    Handshake,
    /// The node's address is unknown.
    NoAddress,
    /// The node does not stand for election.
    NoFailover,
}

/// A slot that is being moved key by key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OpenSlot {
    /// The slot.
    pub slot: u16,
    /// The direction of the migration.
    pub direction: Direction,
    /// The node at the other end.
    pub other: NodeId,
}

/// The direction in which a slot is being moved key by key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Direction {
    /// `[7->-id]`: away from the queried node.
    Migrating,
    /// `[7-<-id]`: to the queried node.
    Importing,
}

/// Parses a complete reply.
pub fn parse_cluster_nodes(text: &str) -> Result<Vec<NodeLine>, ValkeyError> {
    let lines = text.lines().filter(|l| !l.trim().is_empty()).take(MAX_LINES + 1);
    let nodes: Result<Vec<NodeLine>, ValkeyError> = lines.map(parse_line).collect();
    let nodes = nodes?;
    if nodes.len() > MAX_LINES {
        return Err(ValkeyError::Protocol(format!("CLUSTER NODES has more than {MAX_LINES} lines")));
    }
    Ok(nodes)
}

/// Parses only the line of the node that replied.
///
/// # Errors
/// If that line is missing or invalid.
pub fn parse_own_line(text: &str) -> Result<NodeLine, ValkeyError> {
    let is_own = |line: &&str| {
        let flags = line.split_ascii_whitespace().nth(2).unwrap_or_default();
        flags.split(',').any(|flag| parse_flag(flag) == Some(Flag::Myself))
    };
    let missing = || ValkeyError::Protocol("CLUSTER NODES has no myself line".to_owned());
    parse_line(text.lines().find(is_own).ok_or_else(missing)?)
}

fn parse_line(text: &str) -> Result<NodeLine, ValkeyError> {
    try_parse_line(text).ok_or_else(|| {
        let start: String = text.chars().take(120).collect();
        ValkeyError::Protocol(format!("invalid CLUSTER NODES line: {start:?}"))
    })
}

fn try_parse_line(text: &str) -> Option<NodeLine> {
    let mut fields = text.split_ascii_whitespace();
    let id = fields.next().filter(|id| id.len() == 40 && id.bytes().all(|b| b.is_ascii_hexdigit()))?;
    let (ip, port, bus_port, hostname) = parse_address(fields.next()?)?;
    let flags = fields.next()?.split(',').filter_map(parse_flag).collect();
    let primary = Some(fields.next()?).filter(|p| *p != "-").map(NodeId::new);
    let (ping_sent, _pong) = (fields.next()?.parse().ok()?, fields.next()?);
    let epoch = fields.next()?.parse().ok()?;
    let connected = fields.next()? == "connected";
    let (mut ranges, mut open_slots) = (Vec::new(), Vec::new());
    for field in fields {
        if field.starts_with('[') {
            open_slots.push(parse_open_slot(field)?);
        } else {
            ranges.push(parse_slot_range(field)?);
        }
    }
    let slots = Slots::from_ranges(ranges);
    Some(NodeLine {
        id: NodeId::new(id),
        ip,
        port,
        bus_port,
        hostname,
        flags,
        primary,
        epoch,
        connected,
        ping_sent,
        slots,
        open_slots,
    })
}

/// Parses `ip:port@busport[,hostname[,aux=value]*]`. An IPv6 address has no brackets, so the port
/// follows the last colon.
fn parse_address(field: &str) -> Option<(Option<IpAddr>, u16, u16, Option<String>)> {
    let mut parts = field.split(',');
    let (client, bus) = parts.next()?.split_once('@')?;
    let (ip, port) = client.rsplit_once(':')?;
    let ip = if ip.is_empty() { None } else { Some(ip.trim_matches(['[', ']']).parse().ok()?) };
    let hostname = parts.next().filter(|h| !h.is_empty() && !h.contains('=')).map(str::to_owned);
    Some((ip, port.parse().ok()?, bus.parse().ok()?, hostname))
}

fn parse_flag(field: &str) -> Option<Flag> {
    match field {
        "myself" => Some(Flag::Myself),
        "master" => Some(Flag::Primary),
        "slave" => Some(Flag::Replica),
        "fail?" => Some(Flag::Suspected),
        "fail" => Some(Flag::Failed),
        "handshake" => Some(Flag::Handshake),
        "noaddr" => Some(Flag::NoAddress),
        "nofailover" => Some(Flag::NoFailover),
        _ => None,
    }
}

fn parse_slot_range(field: &str) -> Option<SlotRange> {
    let (first, last) = field.split_once('-').unwrap_or((field, field));
    let range = SlotRange { first: parse_slot(first)?, last: parse_slot(last)? };
    (range.first <= range.last).then_some(range)
}

fn parse_open_slot(field: &str) -> Option<OpenSlot> {
    let inner = field.strip_prefix('[')?.strip_suffix(']')?;
    let (number, direction, other) = match inner.split_once("->-") {
        Some((number, other)) => (number, Direction::Migrating, other),
        None => inner.split_once("-<-").map(|(number, other)| (number, Direction::Importing, other))?,
    };
    Some(OpenSlot { slot: parse_slot(number)?, direction, other: NodeId::new(other) })
}

fn parse_slot(text: &str) -> Option<u16> {
    text.parse().ok().filter(|n| *n < SLOTS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testdata::{VERSIONS, recorded};

    fn read(version: &str, reply_name: &str) -> Vec<NodeLine> {
        parse_cluster_nodes(&recorded(version, reply_name))
            .unwrap_or_else(|e| panic!("{version} {reply_name}: {e}"))
    }

    fn by_host(nodes: &[NodeLine], last_octet: u8) -> &NodeLine {
        let has_last_octet =
            |n: &&NodeLine| matches!(n.ip, Some(IpAddr::V4(ip)) if ip.octets()[3] == last_octet);
        nodes.iter().find(has_last_octet).unwrap()
    }

    #[test]
    fn parses_isolated_node() {
        for version in VERSIONS {
            let nodes = read(version, "nodes-alone");
            assert_eq!(nodes.len(), 1, "{version}");
            assert!(
                nodes[0].has_flag(Flag::Myself)
                    && nodes[0].has_flag(Flag::Primary)
                    && nodes[0].slots.is_empty()
            );
            assert_eq!((nodes[0].port, nodes[0].bus_port, nodes[0].epoch), (7000, 17000, 0));
        }
    }

    #[test]
    fn parses_only_own_line() {
        for version in VERSIONS {
            let own = read(version, "nodes-formed").into_iter().find(|node| node.has_flag(Flag::Myself));
            assert_eq!(parse_own_line(&recorded(version, "nodes-formed")).ok(), own);
        }
        assert!(parse_own_line("").is_err());
    }

    #[test]
    fn parses_formed_cluster() {
        for version in VERSIONS {
            let nodes = read(version, "nodes-formed");
            assert_eq!(nodes.len(), 6);
            let owned = nodes.iter().fold(Slots::none(), |all, n| all.or(&n.slots));
            assert_eq!(owned, Slots::all());
            for (replica, primary) in [(4, 1), (5, 2), (6, 3)] {
                let (replica, primary) = (by_host(&nodes, replica), by_host(&nodes, primary));
                assert_eq!(replica.primary.as_ref(), Some(&primary.id));
                assert!(
                    replica.has_flag(Flag::Replica) && primary.has_flag(Flag::Primary) && primary.connected
                );
                assert_eq!(replica.epoch, primary.epoch);
            }
        }
    }

    #[test]
    fn open_slots_appear_only_on_own_line() {
        for version in VERSIONS {
            let nodes = read(version, "nodes-open-source");
            let (source, target) = (by_host(&nodes, 1), by_host(&nodes, 2));
            let moving = |slot, to: &NodeLine| OpenSlot {
                slot,
                direction: Direction::Migrating,
                other: to.id.clone(),
            };
            assert_eq!(source.open_slots, [moving(7, target), moving(100, by_host(&nodes, 3))]);
            assert_eq!(source.slots.to_string(), "0-199 300-399 401-5460");
            assert_eq!(source.hostname.as_deref(), Some("valkey-a-0-0.valkey-a.default.svc"));
            assert_eq!(target.open_slots, []);
            assert!(by_host(&nodes, 4).has_flag(Flag::NoFailover));

            let nodes = read(version, "nodes-open-target");
            let incoming = &by_host(&nodes, 2).open_slots;
            assert_eq!((incoming[0].slot, incoming[0].direction), (7, Direction::Importing));
            assert_eq!(incoming[0].other, by_host(&nodes, 1).id);
        }
    }

    #[test]
    fn handshake_entry_has_no_role() {
        for version in VERSIONS {
            let nodes = read(version, "nodes-handshake");
            assert_eq!(nodes.len(), 7);
            let dead = by_host(&nodes, 99);
            assert_eq!(dead.flags, BTreeSet::from([Flag::Handshake]));
            assert!(!dead.connected && dead.primary.is_none());
        }
    }

    #[test]
    fn suspected_and_failed_are_distinguished() {
        for version in VERSIONS {
            let suspected = read(version, "nodes-pfail");
            let dead = by_host(&suspected, 6);
            assert!(dead.has_flag(Flag::Suspected) && !dead.has_flag(Flag::Failed) && !dead.connected);
            let failed = read(version, "nodes-failed-replica");
            let dead = by_host(&failed, 6);
            assert!(dead.has_flag(Flag::Failed) && !dead.has_flag(Flag::Suspected));
            let lost = read(version, "nodes-lost-shard");
            let owner = by_host(&lost, 3);
            assert!(owner.has_flag(Flag::Failed) && owner.slots.contains(16383));
        }
    }

    #[test]
    fn parses_noaddr_node() {
        for version in VERSIONS {
            let nodes = read(version, "nodes-noaddr");
            let lost = nodes.iter().find(|n| n.has_flag(Flag::NoAddress)).unwrap();
            assert_eq!((lost.ip, lost.port, lost.bus_port), (None, 0, 0));
            // Valkey 8.0 leaves the slots with the lost node; later versions let the replica take
            // over.
            let replica = by_host(&nodes, 5);
            assert!(lost.slots.contains(6000) || replica.slots.contains(6000), "{version}");
            assert_eq!(lost.has_flag(Flag::Failed), version != "8.0");
        }
    }

    #[test]
    fn parses_ipv6_and_auxiliary_fields() {
        let id = "e121ce34f14a4d1af0367b9403d28abb0a881d39";
        let rest = "myself,master,shiny - 0 0 1 connected 5";
        let v6 =
            parse_cluster_nodes(&format!("{id} fd00::1:6379@16379,,shard-id=abc,future=1 {rest}")).unwrap();
        assert_eq!(v6[0].ip, Some("fd00::1".parse().unwrap()));
        assert_eq!((v6[0].port, v6[0].hostname.as_deref()), (6379, None));
        assert_eq!(v6[0].slots.to_string(), "5");
    }

    #[test]
    fn rejects_malformed_lines() {
        let good = recorded("9.1", "nodes-formed");
        for prefix_len in 0..good.len() {
            // Every prefix must be parsed or rejected without a panic.
            if let Ok(nodes) = parse_cluster_nodes(&good[..prefix_len]) {
                assert!(nodes.len() <= 6);
            }
        }
        let id = "e121ce34f14a4d1af0367b9403d28abb0a881d39";
        for bad in [
            "x".to_owned(),
            format!("{id} 1.2.3.4:1@2 master - 0 0 one connected"),
            format!("{id} 1.2.3.4:1@2 master - 0 0 1 connected 16384"),
            format!("{id} 1.2.3.4:1@2 master - 0 0 1 connected 9-5"),
            format!("{id} 1.2.3.4:1@2 master - 0 0 1 connected [5-x]"),
            format!("{id} nowhere master - 0 0 1 connected"),
        ] {
            assert!(parse_cluster_nodes(&bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ignores_announced_port_for_members() {
        let port = |address: &str, queried_port| {
            let line = format!("{} {address} master - 0 0 1 connected", "a".repeat(40));
            parse_cluster_nodes(&line).unwrap()[0].port_at_address(Some(queried_port))
        };
        assert_eq!(port("10.0.0.1:30001@16379,valkey-c-0-1.example.com", 6379), 6379);
        assert_eq!(port("10.0.0.1:443@16379,valkey-c-0-1.example.com", 6380), 6380);
        assert_eq!(port("10.0.0.1:6390@16379,valkey-cache.example.com", 6379), 6390);
        assert_eq!(port("10.0.0.1:7001@17001", 7000), 7001);
    }
}
