//! Parses the test case lines for member placement and planned failover requests.

use valkey_cluster_core::model::{HandOverRequest, Snapshot, SpreadMode, Zone};

use super::base::pod_name;
use super::words::{ParseResult, parse_member, split_pair};

/// Requests a planned failover. `wanted` is a Pod name or a shard number.
pub(super) fn apply_request(s: &mut Snapshot, wanted: &str, words: &[&str]) -> ParseResult {
    let mut request = HandOverRequest { wanted: wanted.to_owned(), from: None, done: false };
    for word in words {
        match split_pair(word) {
            ("from", member) => {
                request.from = Some(parse_member(member).map(|(shard, index)| pod_name(shard, index))?);
            }
            ("done", _) => request.done = true,
            _ => return Err(format!("unknown word {word:?}")),
        }
    }
    s.requests.hand_over = Some(request);
    Ok(())
}

/// Applies one word of a `spread` line, such as `node.shard=Required` or `pinned=a,b` (zones).
pub(super) fn apply_spread(s: &mut Snapshot, word: &str) -> ParseResult {
    let (key, value) = split_pair(word);
    let scheduling = &mut s.desired.template.scheduling;
    if key == "pinned" {
        scheduling.pinned = value.split(',').map(Zone::new).collect();
        return Ok(());
    }
    let (topology, rule) = key.split_once('.').ok_or("node.shard=Required")?;
    let spread = match topology {
        "node" => &mut scheduling.node,
        "zone" => &mut scheduling.zone,
        _ => return Err(format!("unknown place {topology:?}")),
    };
    let mode = match value {
        "Disabled" => SpreadMode::Disabled,
        "Preferred" => SpreadMode::Preferred,
        "Required" => SpreadMode::Required,
        _ => return Err(format!("unknown mode {value:?}")),
    };
    match rule {
        "shard" => spread.shard = mode,
        "primaries" => spread.primaries = mode,
        "pods" => spread.pods = mode,
        _ => return Err(format!("unknown rule {rule:?}")),
    }
    Ok(())
}
