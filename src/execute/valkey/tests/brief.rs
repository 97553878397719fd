//! Tests that sampled and complete observations of real servers give the same result.

use std::collections::BTreeSet;

use super::*;
use crate::model::Moment;
use crate::model::addresses::PodAddresses;
use crate::observe::sampled::{ProbeContext, ProbeOptions, observe_sampled};
use crate::state::sampling::{ReportSampler, Sampling, ShardMembership};
use crate::valkey::ConnectionPool;

/// Clears a report's volatile fields (offsets, idle time, uptime, memory), so that reports can be compared.
fn comparable(n: &NodeReport) -> NodeReport {
    let role = match &n.role {
        Role::Replica { of, link } => Role::Replica {
            of: of.clone(),
            link: crate::model::ReplicationLink { offset: 0, idle_seconds: 0, ..*link },
        },
        primary @ Role::Primary { .. } => primary.clone(),
    };
    let peers = n.peers.iter().map(|(id, p)| (id.clone(), p.clone())).collect();
    // Every replication ping advances this offset.
    let mut write_history = n.write_history.clone();
    write_history.end.offset = 0;
    NodeReport { role, peers, write_history, uptime_ms: 0, memory: None, ..n.clone() }
}

pub(super) async fn assert_sampled_matches_full(w: &TestCluster) {
    let uid = |i: usize| PodUid::new(i.to_string());
    let probes: Vec<Probe> = w
        .servers
        .iter()
        .enumerate()
        .map(|(i, s)| Probe { uid: uid(i), addr: s.addr(), silent: false })
        .collect();
    let (mut sampler, kept) = (ReportSampler::default(), ConnectionPool::default());
    let options = ProbeOptions {
        pod_addresses: &PodAddresses::default(),
        settings: &["cluster-node-timeout".to_owned(), RETIRED.to_owned()],
        access: &w.executor.access,
        connector: w.executor.connector.as_ref(),
        kept: &kept,
        probe_limits: ProbeLimits::default(),
        sampling: Sampling { node_threshold: 1, owners: 1, others: 0 },
    };
    let context = ProbeContext {
        now: Moment(0),
        shards: &ShardMembership::default(),
        long_unreachable: &BTreeSet::new(),
    };
    let start_time = Instant::now();
    loop {
        let seen = observe_sampled(&probes, &mut sampler, &context, &options).await;
        let brief: Vec<NodeReport> = seen.into_values().filter_map(|s| s.reported().cloned()).collect();
        let full = w.wait_until("all nodes respond", |n| n.len() == probes.len()).await;
        let inferred = brief.iter().filter(|n| n.peers.is_inferred()).count();
        let same = brief.iter().map(comparable).eq(full.iter().map(comparable));
        if inferred + 1 == probes.len() && same {
            assert_eq!(kept.len(), probes.len());
            return;
        }
        // Gossip may still be in transit.
        assert!(start_time.elapsed() < Duration::from_secs(20), "{inferred} inferred, {brief:#?} {full:#?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
