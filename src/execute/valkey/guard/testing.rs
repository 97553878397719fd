//! Builds `NodeFacts` from a compact notation, for the guard tests.

use std::net::IpAddr;

use super::NodeFacts;
use crate::model::{NodeId, Slots};
use crate::valkey::protocol::parse_cluster_nodes;
use crate::valkey::testing::recorded;

/// Returns the node ID that consists of this character, repeated.
pub(crate) fn id(name: char) -> NodeId {
    NodeId::new(name.to_string().repeat(40))
}

pub(crate) fn ip(last_octet: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, last_octet])
}

/// Builds a node's facts from one string per known node, starting with the node itself. `a1 master 0-9`
/// means `<ID digit><last IP octet> flags slots`, `b2 slave:a` is a replica of `a`, and a trailing `!`
/// marks a broken bus link.
pub(crate) fn facts(keys: u64, view: &[&str]) -> NodeFacts {
    let lines = view.iter().enumerate().map(|(i, text)| {
        let mut fields = text.split(' ');
        let name = fields.next().unwrap();
        let (name, last_octet) = name.split_at(1);
        let role = fields.next().unwrap();
        let (flags, primary) = match role.split_once(':') {
            Some((flags, primary)) => (flags, primary.repeat(40)),
            None => (role, "-".to_owned()),
        };
        let myself_flag = if i == 0 { "myself," } else { "" };
        let mut slots: Vec<&str> = fields.collect();
        let link = if slots.pop_if(|w| *w == "!").is_some() { "disconnected" } else { "connected" };
        format!(
            "{} 10.0.0.{last_octet}:6379@16379 {myself_flag}{flags} {primary} 0 0 0 {link} {}\n",
            name.repeat(40),
            slots.join(" ")
        )
    });
    NodeFacts::new(parse_cluster_nodes(&lines.collect::<String>()).unwrap(), keys).unwrap()
}

/// Builds a node's facts from `CLUSTER NODES` output that was recorded from this Valkey version.
pub(crate) fn recorded_facts(version: &str, fixture: &str, keys: u64) -> NodeFacts {
    NodeFacts::new(parse_cluster_nodes(&recorded(version, fixture)).unwrap(), keys).unwrap()
}

pub(crate) fn slots(text: &str) -> Slots {
    text.parse().unwrap()
}
