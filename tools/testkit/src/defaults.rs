//! Defaults for the simulated clusters of all tests: a worker without restrictions, a minimal spec,
//! and the short reply of a node.

use std::net::{IpAddr, Ipv4Addr};

use valkey_cluster_core::model::node::ClusterCounters;
use valkey_cluster_core::model::node_summary::{NodeSummary, ProbeResult};
use valkey_cluster_core::model::{ClusterKey, Desired, NodeId, NodeReport, Role, Worker, WorkerName, Zone};

/// The start of clusters with a date, in milliseconds: 2026-01-02T03:04:05Z.
pub const START: i64 = 1_767_323_045_000;

/// Returns a worker that accepts members.
pub fn worker(name: &str, zone: Option<Zone>) -> Worker {
    Worker {
        name: WorkerName::new(name),
        hostname: name.to_owned(),
        zone,
        schedulable: true,
        draining: false,
        ready_since: None,
        unreachable_since: None,
        out_of_service: false,
        avoid: false,
        is_of_karpenter: false,
        capacity: None,
        excluded_by: None,
    }
}

/// Returns the first spec of a cluster of this size.
pub fn desired(shards: u16, replicas: u16) -> Desired {
    Desired {
        key: ClusterKey { namespace: "default".into(), name: "c".into(), uid: "uid-c".into() },
        generation: 1,
        shards,
        replicas,
        max_disrupted_shards: 1,
        budget: true,
        ..Desired::default()
    }
}

/// Returns the short reply of a node with this full report. `address_of` returns the address under
/// which the node lists another one.
pub fn brief(
    report: NodeReport,
    numbers: ClusterCounters,
    address_of: impl Fn(&NodeId) -> Option<IpAddr>,
) -> ProbeResult {
    let copies = match &report.role {
        Role::Primary { .. } => None,
        Role::Replica { of, link } => {
            Some((address_of(of).unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)), *link))
        }
    };
    ProbeResult::Summary(Box::new(NodeSummary {
        counters: numbers,
        primary_link: copies,
        slots: report.slots().clone(),
        memory: report.memory.filter(|_| !report.slots().is_empty()),
        id: report.id,
        state_ok: report.state_ok,
        epoch: report.epoch,
        online_replicas: report.online_replicas,
        has_waiting: !report.syncs.receivers.is_empty(),
        keys: report.keys,
        primary_password: report.primary_password,
        config: report.config,
    }))
}
