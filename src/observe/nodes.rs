//! Observes the members' Valkey nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::sampled::{self, ProbeContext, ProbeOptions};
use super::valkey::{Probe, ProbeLimits};
use super::{addresses, certificates, functions};
use crate::model::failover_settings::FailoverMode;
use crate::model::history::UNREACHABLE;
use crate::model::minority::expected_stop_ms;
use crate::model::node::one_per_peer_list;
use crate::model::pod::running_pods_by_address;
use crate::model::{
    Desired, Moment, NodeId, NodeReport, ObservationHistory, Observed, Phase, Pod, PodName, PodUid,
    RecordedState, Snapshot, valkey_config,
};
use crate::plan::analysis::journal::is_confirmation_overdue;
use crate::resources::system_users::{NO_EVICT_PERMISSION, operator_may};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::state::history::PassHistory;
use crate::state::sampling::{Sampling, ShardMembership};
use crate::view::pings::interval_after_late_reply_ms;

/// How long beyond the minority timeout a failover stays urgent after a slot owner is lost, in milliseconds.
const URGENCY_MARGIN_MS: i64 = 2_000;

/// How often a pass checks for a lost host while its probes are outstanding.
const HOST_LOSS_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Node reports, keyed by Pod UID.
type Reports = BTreeMap<PodUid, Observed<NodeReport>>;

/// Observes the nodes of all running Pods. Returns no reports until the passwords and certificates are
/// known.
pub(super) async fn probe_members(
    ctx: &Ctx,
    spec: &Desired,
    pods: &BTreeMap<PodName, Pod>,
    recorded: &RecordedState,
    now: Moment,
    memory: &mut ClusterMemory,
) -> Reports {
    let Some(access) = memory.access() else { return Reports::new() };
    let PassHistory { observations: history, sampler, .. } = &mut memory.history;
    // A summary has neither a replica's memory nor the count of evicted clients.
    sampler.request_reports_from(&ctx.monitors.take_memory_changes(&spec.key));
    let running = running_pods_by_address(pods);
    // A worker failure first shows on a primary, whose host stops acknowledging TCP packets. Expect the
    // worker's other members to be unresponsive (`silent`) too, so that probing them does not delay the
    // failover.
    let unacknowledged = ctx.monitors.unacknowledged(&spec.key);
    let unacknowledged_pods = pods.values().filter(|pod| unacknowledged.contains(&pod.uid));
    let lost_workers: BTreeSet<_> = unacknowledged_pods.map(|pod| &pod.worker).collect();
    // A node whose monitor is connected gets the usual timeout even after a failed probe. On a congested link, it
    // would never answer within the shorter one.
    let is_still_silent =
        |uid| history.unreachable_since.contains_key(uid) && !ctx.monitors.is_up(&spec.key, uid);
    let probes = running.iter().map(|(ip, pod)| Probe {
        uid: pod.uid.clone(),
        addr: SocketAddr::new(*ip, ctx.ports.client),
        silent: is_still_silent(&pod.uid) || lost_workers.contains(&pod.worker),
    });
    let options = ProbeOptions {
        settings: &valkey_config::settings_to_read(spec, pods.values()),
        access: &access,
        connector: &ctx.member_connector(&spec.key),
        connection_pool: &memory.connections.observation,
        pod_addresses: &addresses::services::pod_addresses(ctx, &spec.key, &history.clients.pod_addresses),
        probe_limits: ProbeLimits::default(),
        // During formation, read every node's peer list rather than a sample.
        sampling: Sampling {
            node_threshold: if recorded.formation_complete {
                ctx.sampling.node_threshold
            } else {
                usize::MAX
            },
            ..ctx.sampling
        },
    };
    let long_unreachable =
        history.unreachable_since.keys().filter(|uid| history.unreachable_for(uid, now) >= UNREACHABLE);
    let context = ProbeContext {
        now,
        shards: &ShardMembership::new(pods.values(), spec.copies()),
        long_unreachable: &long_unreachable.cloned().collect(),
    };
    let probes: Vec<Probe> = probes.collect();
    let mut reports = sampled::observe_sampled(&probes, sampler, &context, &options).await;
    for pod in running.values() {
        if let Some(report) = reports.get_mut(&pod.uid) {
            report.discard_if_other_pod(&pod.name);
        }
    }
    certificates::record_transport(pods, &reports, memory);
    reports
}

/// Waits until some member's host has stopped acknowledging TCP packets.
pub(super) async fn host_loss(ctx: &Ctx, spec: &Desired) {
    while ctx.monitors.unacknowledged(&spec.key).is_empty() {
        tokio::time::sleep(HOST_LOSS_POLL_INTERVAL).await;
    }
}

/// Whether some node lists a slot owner that did not reply, and this began less than the minority timeout plus
/// `URGENCY_MARGIN_MS` ago. If so, the pass handles only the failover.
pub(super) fn is_failover_urgent(
    spec: &Desired,
    recorded: &RecordedState,
    nodes: &Reports,
    history: &ObservationHistory,
    now: Moment,
) -> bool {
    let reports = || nodes.values().filter_map(Observed::reported);
    let replying: BTreeSet<&NodeId> = reports().map(|node| &node.id).collect();
    let mut listed_peers = one_per_peer_list(reports()).flat_map(|node| node.peers.iter());
    listed_peers.any(|(id, peer)| !peer.slots.is_empty() && !replying.contains(id))
        && history
            .primary_missing_since
            .is_none_or(|since| now.since(since) < expected_stop_ms(spec, recorded) + URGENCY_MARGIN_MS)
}

/// Adds the function libraries of the slot owners to the snapshot.
pub(super) async fn add_functions(ctx: &Ctx, snapshot: &mut Snapshot, memory: &mut ClusterMemory) {
    let Some(access) = memory.access() else { return };
    let owners: Vec<_> =
        snapshot.reporting_owners().filter_map(|(pod, node)| Some((pod.ip?, node))).collect();
    let connector = memory.connections.observation.connector(ctx.connector.as_ref());
    let owner_access =
        functions::OwnerAccess { access: &access, connector: &connector, port: ctx.ports.client };
    let last_common = snapshot.valkey.functions.last_common.clone();
    snapshot.valkey.functions = functions::observe_libraries(
        &owners,
        last_common,
        snapshot.now,
        &owner_access,
        &mut memory.functions,
    )
    .await;
}

/// Monitors every running node, so that a lost connection triggers a pass immediately. Also shares the
/// observation connection pool with the node metrics scraper.
pub(super) fn update_monitors(ctx: &Ctx, snapshot: &Snapshot, memory: &mut ClusterMemory) {
    let mut reports = snapshot.valkey.nodes.values().filter_map(Observed::reported).peekable();
    if reports.peek().is_some() {
        memory.connections.may_use_no_evict = reports.all(|node| operator_may(node, NO_EVICT_PERMISSION));
    }
    ctx.memory.share_access(&snapshot.desired.key.uid, memory);
    let Some(access) = memory.access() else { return };
    let running = snapshot.kubernetes.pods.values().filter(|p| p.phase == Phase::Running);
    let targets: Vec<_> =
        running.filter_map(|p| Some((p.uid.clone(), SocketAddr::new(p.ip?, ctx.ports.client)))).collect();
    let _runtime = ctx.runtimes.monitors.enter();
    ctx.monitors.set_members(&snapshot.desired.key, &targets, &access);
    let pods = snapshot.kubernetes.pods.values();
    let levels = pods.filter_map(|pod| Some((pod.uid.clone(), snapshot.pressure_levels(pod)?))).collect();
    ctx.monitors.set_pressure_levels(&snapshot.desired.key, &levels);
    let is_overdue = |shard| is_confirmation_overdue(snapshot, &memory.history.observations.lag, shard);
    let overdue = snapshot.kubernetes.pods.values().filter(|pod| is_overdue(pod.shard));
    ctx.monitors
        .set_overdue_confirmations(&snapshot.desired.key, &overdue.map(|pod| pod.uid.clone()).collect());
    ctx.monitors.watch_peers(&snapshot.desired.key, snapshot.desired.failover.mode == FailoverMode::Safe);
    ctx.monitors.set_short_ping_interval(&snapshot.desired.key, interval_after_late_reply_ms(snapshot));
}
