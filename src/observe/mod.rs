//! Builds a pass's snapshot from the watch caches and from every Valkey node. Nodes are queried
//! concurrently, with timeouts.
//!
//! An unresponsive node is recorded rather than treated as an error, so that it cannot block work on
//! the other nodes.

mod addresses;
pub mod certificates;
mod container_exit;
mod crash_logs;
mod creation_defaults;
mod deletion_policy;
mod failed_reads;
pub mod functions;
mod generated_secrets;
mod identity;
pub mod kubernetes;
mod load;
mod members;
mod nodes;
mod objects;
pub(crate) mod operator_location;
mod pod_events;
pub mod pod_identity;
pub(crate) mod pod_resources;
mod podless;
mod records;
mod repeats;
pub mod sampled;
pub mod secrets;
mod transfers;
pub mod valkey;

pub(crate) use self::creation_defaults::cluster_defaults;
pub(crate) use self::objects::{endpoint_slice_changes, surplus_budgets};
use crate::api::ValkeyCluster;
use crate::error::Result;
use crate::model::monitors::MonitorState;
use crate::model::{Desired, Functions, SecretState, Snapshot, ValkeyState};
use crate::resources;
use crate::resources::addresses::ServiceSummary;
use crate::resources::effective_spec::{LiveCluster, effective_spec};
use crate::resources::labels;
use crate::resources::valkey_conf::CONFIG_FILE;
use crate::state::ClusterMemory;
use crate::state::api_wait::ApiWait;
use crate::state::context::Ctx;
use crate::state::published::LastStatus;
use crate::util::mutex::lock;

/// Returns a snapshot of the cluster, and updates the history for the next pass.
///
/// # Errors
/// If the system users' passwords cannot be read, since no node can be queried without them. Other
/// failed reads are recorded in the snapshot.
pub async fn observe(
    ctx: &Ctx,
    cluster: &ValkeyCluster,
    last: &LastStatus,
    spec: Desired,
    memory: &mut ClusterMemory,
) -> Result<Snapshot> {
    Box::pin(repeats::check_cache(ctx, &spec.key, &mut memory.history.observations.repeats)).await;
    let api_wait = ApiWait::new(ctx, &spec, &last.recorded, memory);
    let ObservedMembers { mut snapshot, is_urgent } =
        Box::pin(observe_members(ctx, cluster, last, spec, &api_wait, memory)).await?;
    // The remaining reads depend on the members' reports.
    podless::add_podless_nodes(ctx, &mut snapshot, memory, is_urgent).await;
    if !is_urgent {
        api_wait.run(Box::pin(objects::add_outdated_objects(ctx, &mut snapshot))).await;
        api_wait.run(Box::pin(addresses::services::add_missing_services(ctx, &mut snapshot))).await;
    }
    Box::pin(deletion_policy::add_policy_problem(ctx, cluster, &api_wait, &mut snapshot, memory)).await;
    Box::pin(identity::add_identity(ctx, &api_wait, &mut snapshot, memory)).await;
    nodes::add_functions(ctx, &mut snapshot, memory).await;
    snapshot.leadership = ctx.leadership.state();
    Box::pin(addresses::probes::add_probes(ctx, &mut snapshot, memory, is_urgent)).await;
    // Measure the time since the last API server contact from the snapshot's time rather than from now.
    let silence_ms = i64::try_from(ctx.leadership.api_silence().as_millis()).unwrap_or(i64::MAX);
    snapshot.api_silence_ms = silence_ms.saturating_sub(ctx.clock.now().since(snapshot.now));
    load::add_load(ctx, &mut snapshot, memory);
    load::add_sizes(ctx, &mut snapshot, memory);

    memory.history.record_observation(&snapshot);
    // After a primary's worker is lost, contact the API server at once, to show that this process is not the
    // one that is cut off.
    if !memory
        .history
        .observations
        .lost_primaries
        .values()
        .all(|since| snapshot.has_reached_api_since(*since))
    {
        ctx.leadership.refresh_lease_now();
    }
    nodes::update_monitors(ctx, &snapshot, memory);
    Ok(snapshot)
}

/// A partial snapshot, taken after observing the Pods and their nodes.
struct ObservedMembers {
    snapshot: Snapshot,
    /// Whether a failover is urgent or the process is exiting. If so, live API reads are deferred to a later
    /// pass.
    is_urgent: bool,
}

/// Observes the cluster's Pods and their nodes.
async fn observe_members(
    ctx: &Ctx,
    cluster: &ValkeyCluster,
    last: &LastStatus,
    spec: Desired,
    api_wait: &ApiWait<'_>,
    memory: &mut ClusterMemory,
) -> Result<ObservedMembers> {
    let mut now = ctx.clock.now();

    // Load the credentials, Pods and certificates needed to connect to the nodes.
    secrets::ensure_credentials(ctx, &spec, memory).await?;
    let mut cached = members::cached_pods(ctx, &spec.key, &mut memory.first_images);
    crash_logs::add_crash_logs(ctx, &spec.key.namespace, &mut cached.pods, &mut memory.crash_logs);
    certificates::ensure_transport(ctx, &spec, &cached.pods, now, memory).await;

    // Probe the nodes.
    memory.seed_pod_names(&last.status, now);
    let (history, mut monitors) = (memory.history.observations.clone(), monitor_state(ctx, &spec, memory));
    let mut recorded = last.recorded.clone();
    let nodes = loop {
        tokio::select! {
            nodes = nodes::probe_members(ctx, &spec, &cached.pods, &recorded, now, memory) => break nodes,
            // Start over if a worker is lost meanwhile. Otherwise the failover would wait for these probes to time
            // out, and then for a pass whose reports show the loss.
            () = nodes::host_loss(ctx, &spec), if monitors.unacknowledged.is_empty() => {}
        }
        (now, monitors) = (ctx.clock.now(), monitor_state(ctx, &spec, memory));
    };
    // Read the system user Secret's "formed" annotation after the nodes. The operator writes it before assigning
    // slots to any node, so reading in this order never shows slots without the annotation.
    recorded.formation_started |= records::is_marked_as_formed(ctx, &spec.key);

    let is_urgent = memory.is_last_pass || nodes::is_failover_urgent(&spec, &recorded, &nodes, &history, now);
    if !is_urgent {
        let reads = async {
            pod_events::explain_slow_starts(ctx, &spec.key.namespace, now, &mut cached.pods, memory).await;
            certificates::refresh_certificates(ctx, &spec, &cached.pods, now, memory).await;
        };
        api_wait.run(Box::pin(reads)).await;
    }

    let certificates = certificates::known_certificates(&spec, &cached.pods, memory);
    let functions = Functions { last_common: last.status.functions.clone(), ..Functions::default() };
    let valkey =
        ValkeyState { nodes, applied: lock(&memory.applied).clone(), functions, ..ValkeyState::default() };

    // Adjust the spec for the running cluster.
    let services = ctx.stores.cluster_services.of(&spec.key);
    let config_map = ctx.config_map(&spec.key.namespace, &resources::labels::common_name(&spec.key.name));
    let network_policy = ctx.policy(&spec.key.namespace, &labels::common_name(&spec.key.name));
    let live = LiveCluster {
        pods: &cached.pods,
        valkey: &valkey,
        recorded: &recorded,
        services: ServiceSummary::of(&spec.key.name, services.iter().map(AsRef::as_ref)),
        config_file: config_map
            .as_ref()
            .and_then(|map| map.data.as_ref()?.get(CONFIG_FILE))
            .map(String::as_str),
        system_secret: memory.credentials.system_secret.as_ref(),
        network_policy: network_policy.as_deref(),
        has_usable_certificate: memory
            .credentials
            .certificates
            .source
            .as_ref()
            .is_some_and(|s| s.contents.is_ok()),
    };
    let desired = effective_spec(spec, &live);
    let kubernetes = members::kubernetes_state(ctx, &desired, cached, &services, memory);

    let passwords =
        match api_wait.run(Box::pin(secrets::observe_passwords(ctx, &desired, memory, is_urgent))).await {
            Some(passwords) => passwords,
            None => secrets::observe_passwords(ctx, &desired, memory, true).await,
        };
    let mut snapshot = Snapshot {
        now,
        revision: resources::pod_revision(&desired),
        kubernetes,
        secrets: SecretState { certificates, ..passwords },
        valkey,
        requests: records::user_requests(cluster, &last.status),
        low_timeout_budget: low_timeout_budget(ctx, &desired, recorded.formation_complete),
        recorded,
        monitors,
        history,
        desired,
        ..Snapshot::default()
    };
    resources::rollout::add_rollout(&mut snapshot);
    Ok(ObservedMembers { snapshot, is_urgent })
}

fn monitor_state(ctx: &Ctx, spec: &Desired, memory: &ClusterMemory) -> MonitorState {
    MonitorState {
        slow: ctx.monitors.slow(&spec.key),
        unacknowledged: ctx.monitors.unacknowledged(&spec.key),
        late_reply_at: ctx.monitors.late_reply_at(&spec.key, ctx.clock.now()),
        last_contacts: ctx.monitors.last_contacts(&spec.key),
        offsets: ctx.monitors.offsets(&spec.key, ctx.clock.now()),
        unanswered_since: ctx.monitors.unanswered_since(&spec.key, ctx.clock.now()),
        symptoms: ctx.monitors.symptoms(&spec.key),
        own_worker: ctx.own_worker.get().cloned(),
        guards: memory.connections.guards.states(),
    }
}

/// Returns how many nodes may use the low `cluster-node-timeout` that speeds up formation. All clusters
/// share one budget for this, and a fully formed cluster releases its share.
fn low_timeout_budget(ctx: &Ctx, desired: &Desired, formation_complete: bool) -> usize {
    let uid = &desired.key.uid;
    if formation_complete {
        ctx.memory.release_low_timeout(uid);
        return 0;
    }
    ctx.memory.reserve_low_timeout(uid, desired.members())
}
