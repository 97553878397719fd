//! Pure functions that decide whether the cluster can currently survive a fault. A fault that would
//! remove the last in-sync copy is skipped, so every acknowledged write must exist at the end.
//!
//! A partition is also skipped if it would isolate a majority of the primaries. That majority would
//! elect replacements for the remaining primaries, which keep accepting writes for one node timeout
//! until they notice that they are in the minority.
//!
//! A write accepted in that time is lost when the partition heals, even if a replica on the minority side also
//! has it (docs/repair/data-loss.md).

use std::collections::BTreeSet;
use std::net::SocketAddr;

use ledger::cluster_check::ClusterCheck;

/// Whether every shard that a fault affects keeps a full copy of its data once the nodes in `gone` are removed. The
/// nodes in `doomed` were hit by earlier faults and are about to exit, so they do not count as copies.
pub(crate) fn keeps_a_copy_of_every_shard(
    check: &ClusterCheck,
    gone: &BTreeSet<SocketAddr>,
    doomed: &BTreeSet<SocketAddr>,
) -> bool {
    let stays = |addr: &SocketAddr| !gone.contains(addr) && !doomed.contains(addr);
    let shards = check.shards();
    !shards.is_empty()
        && shards.iter().all(|shard| {
            let untouched = shard.primary_addr.is_none_or(|addr| stays(&addr))
                && shard.replicas.iter().all(|r| !gone.contains(&r.addr));
            let keeps_primary = shard.primary_addr.is_some_and(|addr| stays(&addr));
            let keeps_replica =
                shard.replicas.iter().any(|r| r.out_of_sync_reason.is_none() && stays(&r.addr));
            // An affected shard must keep its primary or an in-sync replica, since only they are sure to
            // have every acknowledged write. A replica only counts as in sync if its primary has replied.
            untouched || keeps_primary || (shard.primary_addr.is_some() && keeps_replica)
        })
}

/// Whether the partitioned nodes include at most half of the primaries.
pub(crate) fn partition_lacks_majority(check: &ClusterCheck, partitioned: &BTreeSet<SocketAddr>) -> bool {
    let shards = check.shards();
    let partitioned_primaries =
        shards.iter().filter_map(|s| s.primary_addr).filter(|addr| partitioned.contains(addr)).count();
    partitioned_primaries * 2 <= shards.len()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use ledger::cluster_check::{Answer, NodeFacts, Replication, View};

    fn addr(n: usize) -> SocketAddr {
        format!("127.0.1.{n}:7000").parse().unwrap()
    }

    fn addresses_of(nodes: &[usize]) -> BTreeSet<SocketAddr> {
        nodes.iter().map(|n| addr(*n)).collect()
    }

    /// Returns a cluster with primaries numbered from 1. Primary `n` has the in-sync replica `10 + n`.
    /// The nodes in `unresponsive` do not reply.
    fn cluster(primaries: usize, unresponsive: &[usize]) -> ClusterCheck {
        let all: Vec<usize> = (1..=primaries).flat_map(|n| [n, 10 + n]).collect();
        let seen = all.iter().map(|n| {
            let answer = if unresponsive.contains(n) {
                Answer::Unresponsive("connection refused".to_owned())
            } else {
                Answer::Answered(Box::new(node_facts(*n, &all)))
            };
            (addr(*n), answer)
        });
        ClusterCheck { answer_by_node: seen.collect::<BTreeMap<_, _>>() }
    }

    /// Returns what the node `viewer` reports in a cluster of these nodes.
    fn node_facts(viewer: usize, all: &[usize]) -> NodeFacts {
        let text: String = all.iter().map(|n| cluster_nodes_line(*n, viewer)).collect();
        let replication = if viewer > 10 {
            "role:slave\nmaster_link_status:up\nmaster_sync_in_progress:0\nloading:0\n".to_owned()
        } else {
            let replica = 10 + viewer;
            format!("role:master\nslave0:ip=127.0.1.{replica},port=7000,state=online,offset=1,lag=0\n")
        };
        NodeFacts {
            shard: format!("shard{}", viewer % 10),
            view: View::read(&text).unwrap(),
            state_ok: true,
            replication: Replication::read(&replication),
            node_timeout_ms: Some(2000),
        }
    }

    fn cluster_nodes_line(n: usize, viewer: usize) -> String {
        let myself = if n == viewer { "myself," } else { "" };
        let prefix = format!("id{n} 127.0.1.{n}:7000@17000 {myself}");
        match n.checked_sub(10) {
            Some(primary_number) => {
                format!("{prefix}slave id{primary_number} 0 0 {primary_number} connected\n")
            }
            None => format!("{prefix}master - 0 0 {n} connected {}-{}\n", n * 1000, n * 1000 + 999),
        }
    }

    #[test]
    fn detects_partitioned_majority() {
        let three = cluster(3, &[]);
        assert!(partition_lacks_majority(&three, &addresses_of(&[])));
        assert!(partition_lacks_majority(&three, &addresses_of(&[1, 12])), "one primary is a minority");
        assert!(!partition_lacks_majority(&three, &addresses_of(&[1, 2])), "two primaries are a majority");
        assert!(partition_lacks_majority(&three, &addresses_of(&[11, 12, 13])), "replicas have no vote");
        let four = cluster(4, &[]);
        assert!(
            partition_lacks_majority(&four, &addresses_of(&[1, 2])),
            "two of four: neither side has the majority"
        );
        assert!(!partition_lacks_majority(&four, &addresses_of(&[1, 2, 3])));
    }

    #[test]
    fn dead_primary_counts_but_cannot_vote() {
        let check = cluster(3, &[3]);
        assert!(partition_lacks_majority(&check, &addresses_of(&[1, 3])), "a dead primary cannot vote");
        assert!(
            !partition_lacks_majority(&check, &addresses_of(&[1, 2])),
            "two live primaries are a majority"
        );
    }

    #[test]
    fn survival_requires_copy_of_each_shard() {
        let check = cluster(3, &[]);
        assert!(keeps_a_copy_of_every_shard(&check, &addresses_of(&[1, 12]), &addresses_of(&[])));
        assert!(
            !keeps_a_copy_of_every_shard(&check, &addresses_of(&[1, 11]), &addresses_of(&[])),
            "losing both copies should be unsafe"
        );
        assert!(
            !keeps_a_copy_of_every_shard(&check, &addresses_of(&[1]), &addresses_of(&[11])),
            "a copy that is about to disappear should not count"
        );
        assert!(
            keeps_a_copy_of_every_shard(&check, &addresses_of(&[2]), &addresses_of(&[11])),
            "a loss in another shard should not matter"
        );
        assert!(
            !keeps_a_copy_of_every_shard(&ClusterCheck::default(), &addresses_of(&[]), &addresses_of(&[])),
            "a fault should be unsafe if no node responds"
        );
    }
}
