//! Parses the test case lines that let time pass while clients write.

use valkey_cluster_core::model::transfer::journal::StreamProgress;
use valkey_cluster_core::model::{NodeId, Observed, Role, Snapshot};
use valkey_cluster_core::view::history::record_snapshot;

use super::base::node_id;
use super::words::{ParseResult, parse, parse_member, split_pair};

/// What each primary writes per second, in bytes.
const WRITE_RATE: u64 = 10_000;

/// Observes the cluster once a second while clients write. Replicas with a working link and the journal receive
/// everything, except for those in `slow=0-1,journal`, which receive half.
pub(super) fn pass_time(s: &mut Snapshot, seconds: &str, words: &[&str]) -> ParseResult {
    let (mut slow_nodes, mut is_journal_slow) = (Vec::new(), false);
    for word in words {
        let ("slow", names) = split_pair(word) else { return Err(format!("unknown word {word:?}")) };
        for name in names.split(',') {
            if name == "journal" {
                is_journal_slow = true;
            } else {
                slow_nodes.push(parse_member(name).map(|(shard, index)| node_id(shard, index))?);
            }
        }
    }
    for _ in 0..parse::<u32>(seconds)? {
        let mut history = s.history.clone();
        record_snapshot(&mut history, s);
        (s.history, s.now) = (history, s.now.plus_ms(1000));
        write_for_a_second(s, &slow_nodes, is_journal_slow);
    }
    Ok(())
}

fn write_for_a_second(s: &mut Snapshot, slow_nodes: &[NodeId], is_journal_slow: bool) {
    let rate = |is_slow: bool| if is_slow { WRITE_RATE / 2 } else { WRITE_RATE };
    for observed in s.valkey.nodes.values_mut() {
        let Observed::Reported(node) = observed else { continue };
        match &mut node.role {
            Role::Primary { .. } => {
                node.write_history.end.offset += WRITE_RATE;
                node.write_history.changes += 1;
            }
            Role::Replica { link, .. } if link.in_sync() => {
                link.offset += rate(slow_nodes.contains(&node.id));
            }
            Role::Replica { .. } => {}
        }
    }
    if let Some(report) = s.kubernetes.transfers.contact.as_mut().and_then(|contact| contact.report.as_mut())
    {
        for id in &report.followed {
            let received =
                report.progress.get(id).map_or(0, |before| before.received) + rate(is_journal_slow);
            report.progress.insert(id.clone(), StreamProgress { received, confirmed: received });
        }
    }
}
