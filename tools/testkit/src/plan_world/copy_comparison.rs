//! Parses the test case lines for comparisons of replicas with their primaries.

use valkey_cluster_core::model::copy_comparison::{ComparedReplica, DifferingCopy, KeptCopy};
use valkey_cluster_core::model::copy_sample::KeyDifference;
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::{Observed, PodUid, Slots, Snapshot};

use super::base::{node_id, pod_name};
use super::words::{ParseResult, parse_member};

pub(super) fn apply_line(s: &mut Snapshot, member: &str, state: &str) -> ParseResult {
    let (shard, index) = parse_member(member)?;
    let node = node_id(shard, index);
    let difference = KeyDifference {
        replica: node.clone(),
        database: 0,
        primary_keys: 10,
        replica_keys: 12,
        is_primary_original: true,
    };
    let keep = match state {
        "due" | "suspected" => {
            let mut entry = ComparedReplica::new(node_id(shard, 0), Slots::share(shard.0, s.desired.shards));
            entry.differences.extend((state == "suspected").then_some(difference));
            s.history.comparisons.replicas.insert(node, entry);
            return Ok(());
        }
        "branched" => {
            let Some(Observed::Reported(report)) = s.valkey.nodes.get_mut(&PodUid::new(format!("u{member}")))
            else {
                return Err("the node is unreachable".to_owned());
            };
            report.write_history.branch = Some(StreamPosition::default());
            return Ok(());
        }
        "undecided" => None,
        "discarded" => Some(KeptCopy::Primary),
        "chosen" => Some(KeptCopy::Replica),
        _ => return Err("unknown state".to_owned()),
    };
    let (pod, difference) = (pod_name(shard, index), difference.to_string());
    s.recorded.copies.differing.push(DifferingCopy { shard, node, pod, difference, keep });
    Ok(())
}
