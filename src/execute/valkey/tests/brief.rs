//! Tests that a sampled observation of real servers, which infers most nodes' peer lists, gives the same
//! result as reading every node in full.

use std::collections::BTreeSet;

use super::*;
use crate::model::Moment;
use crate::model::addresses::PodAddresses;
use crate::observe::sampled::{ProbeContext, ProbeOptions, observe_sampled};
use crate::state::sampling::{ReportSampler, Sampling, ShardMembership};
use crate::valkey::ConnectionPool;

/// Clears a report's volatile fields (offsets, idle time, uptime, memory), so that reports can be compared.
fn without_volatile_fields(report: &NodeReport) -> NodeReport {
    let role = match &report.role {
        Role::Replica { of, link } => Role::Replica {
            of: of.clone(),
            link: crate::model::ReplicationLink { offset: 0, idle_seconds: 0, ..*link },
        },
        primary @ Role::Primary { .. } => primary.clone(),
    };
    let peers = report.peers.iter().map(|(id, p)| (id.clone(), p.clone())).collect();
    // Every replication ping advances this offset.
    let mut write_history = report.write_history.clone();
    write_history.end.offset = 0;
    NodeReport { role, peers, write_history, uptime_ms: 0, memory: None, ..report.clone() }
}

/// Waits until a sampled observation, which reads one node's peer list and infers all others, matches a full
/// one. Panics after 20 s.
pub(super) async fn assert_sampled_matches_full(env: &TestCluster) {
    let uid = |i: usize| PodUid::new(i.to_string());
    let probes: Vec<Probe> = env
        .servers
        .iter()
        .enumerate()
        .map(|(i, s)| Probe { uid: uid(i), addr: s.addr(), silent: false })
        .collect();
    let (mut sampler, pool) = (ReportSampler::default(), ConnectionPool::default());
    let options = ProbeOptions {
        pod_addresses: &PodAddresses::default(),
        settings: &["cluster-node-timeout".to_owned(), NO_FAILOVER_SETTING.to_owned()],
        access: &env.executor.access,
        connector: env.executor.connector.as_ref(),
        connection_pool: &pool,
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
        let observations = observe_sampled(&probes, &mut sampler, &context, &options).await;
        let sampled_reports: Vec<NodeReport> =
            observations.into_values().filter_map(|s| s.reported().cloned()).collect();
        let full = env.wait_until("all nodes respond", |n| n.len() == probes.len()).await;
        let inferred = sampled_reports.iter().filter(|n| n.peers.is_inferred()).count();
        let reports_match =
            sampled_reports.iter().map(without_volatile_fields).eq(full.iter().map(without_volatile_fields));
        if inferred + 1 == probes.len() && reports_match {
            assert_eq!(pool.len(), probes.len());
            return;
        }
        // Gossip may still be in transit.
        assert!(
            start_time.elapsed() < Duration::from_secs(20),
            "{inferred} inferred, {sampled_reports:#?} {full:#?}"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
