//! Renders a cluster's status: problems, the current operation, waiting steps, required user actions
//! and members.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::creation_defaults::defaults_of;
use valkey_cluster_core::api::desired;
use valkey_cluster_core::api::networking::AddressesSpec;
use valkey_cluster_core::api::status::{DataLoss, DelayedStep, GoneState, HandOverState};
use valkey_cluster_core::api::working_spec::in_effect;
use valkey_cluster_core::api::{
    Operation, OperationKind, Severity, ShardTopology, State, StatusReason, ValkeyCluster,
    ValkeyClusterStatus, valkey_io,
};
use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::addresses::external::ServiceTarget;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::model::failover_settings::FailoverMode;
use valkey_cluster_core::resources::addresses::services::service_name;
use valkey_cluster_core::resources::generated_secret::client_host;
use valkey_cluster_core::resources::valkey_conf::CLIENT_PORT;

use super::backups::backup_entries;
use super::history::{render_history, repeated_failures_advice};
use super::import::{import_action, import_entries};
use super::rewind::describe_undo;
use super::table::{Cell, render_table};
use super::text::{
    Entry, format_age, format_count, format_duration, format_time, render_entries, wrap_sentence,
};
use super::{Style, Tone};
use crate::advice::{canary_advice, point_in_time_advice, spec_advice};
use crate::layouts::is_rebalancing;
use crate::network_policies::spec_allowed_clients;
use crate::problems::{Problem, cluster_problems, remedy_for};

/// Maximum number of shards to list in full. Larger clusters only list shards with a missing or
/// out-of-sync member.
const MAX_LISTED_SHARDS: usize = 20;
/// Width of the progress bar, in characters.
const BAR_WIDTH: i64 = 20;
/// Column headers of the member table.
const MEMBER_COLUMNS: [&str; 6] = ["SHARD", "SLOTS", "MEMBER", "ROLE", "IN SYNC", "WORKER"];

/// Returns the lines that `kubectl valkey status NAME` prints. If no operator is active, `inactive_reason`
/// gives the reason.
pub fn render_status(cluster: &ValkeyCluster, inactive_reason: Option<&str>, style: &Style) -> Vec<String> {
    let mut lines = wrap_sentence(style, &header_line(cluster, inactive_reason.is_some(), style));
    lines.extend(render_summary(cluster, inactive_reason, style));
    let mut facts: Vec<String> = addresses_line(cluster).into_iter().chain(failover_lines(cluster)).collect();
    if let Some(status) = cluster.status.as_ref().filter(|status| !status.endpoints.is_empty()) {
        facts.push(format!("External clients connect to {}", status.endpoints.join(", ")));
    }
    if let Some(status) = cluster.status.as_ref().filter(|status| !status.generated_secrets.is_empty()) {
        let names: Vec<&str> = status.generated_secrets.keys().map(String::as_str).collect();
        facts.push(format!("Generated Secrets: {}", names.join(", ")));
    }
    facts.extend(cluster.status.iter().flat_map(|status| status.restrictions.clone()));
    lines.extend(facts.iter().flat_map(|fact| wrap_sentence(style, fact)));
    if let Some(status) = cluster.status.as_ref().filter(|status| !status.topology.is_empty()) {
        lines.push(String::new());
        lines.extend(render_members(cluster, status, style));
    }
    if let Some(status) = cluster.status.as_ref().filter(|status| !status.history.is_empty()) {
        lines.push(String::new());
        lines.extend(render_history(&status.history, style));
    }
    lines
}

/// Describes where in-cluster clients connect, and which kind of address is announced to them.
fn addresses_line(cluster: &ValkeyCluster) -> Option<String> {
    let kind = match cluster.status.as_ref()?.addresses? {
        AddressesSpec::Service => "stable addresses",
        AddressesSpec::Pod => "Pod addresses",
    };
    let desired = desired(&in_effect(cluster)).ok()?;
    let access = &desired.access;
    let primary = (access.has_primary_service && !access.has_standalone_clients)
        .then(|| service_name(&cluster.name_any(), ServiceTarget::Primary));
    let standalone_hint =
        primary.map_or_default(|name| format!("; without cluster mode they connect to {name}"));
    let failover_hint =
        if access.has_standalone_clients { ", and planned failovers disconnect them" } else { "" };
    Some(format!(
        "Clients connect to {}:{CLIENT_PORT} and are given {kind}{standalone_hint}{failover_hint}",
        client_host(&desired.key, access.has_standalone_clients)
    ))
}

/// Describes the non-default settings of `spec.failoverPolicy`, and the shards that have no promotable replica.
fn failover_lines(cluster: &ValkeyCluster) -> Vec<String> {
    let settings = desired(&in_effect(cluster)).map_or_default(|desired| desired.failover);
    let safe = (settings.mode == FailoverMode::Safe)
        .then(|| "A replica is promoted only after its primary is fenced".to_owned());
    let unfenced = (settings.mode == FailoverMode::Unfenced).then(|| "Fencing is off: an unreachable primary is replaced only by an election, or once it is proven dead".to_owned());
    let give_up = settings
        .give_up_after_ms
        .map(|ms| format!("A shard without a reachable copy is given up after {} s", ms / 1000));
    let statuses = cluster.status.iter().filter(|_| replicas_per_shard(cluster) > 0);
    let shards: Vec<String> = statuses
        .flat_map(ValkeyClusterStatus::shards_without_promotable_replica)
        .map(|shard| shard.to_string())
        .collect();
    let no_replica =
        (!shards.is_empty()).then(|| format!("No replica may be promoted in shard {}", shards.join(", ")));
    safe.into_iter().chain(unfenced).chain(give_up).chain(no_replica).collect()
}

/// Renders the summary: problems, the current operation, waiting and refused steps, and what the user should do.
pub fn render_summary(cluster: &ValkeyCluster, inactive_reason: Option<&str>, style: &Style) -> Vec<String> {
    let check_command =
        format!("kubectl valkey check {} -n {}", cluster.name_any(), cluster.namespace().unwrap_or_default());
    let busy_entry = |label, message: String| Entry::new(Tone::Busy, label, message);
    let loss = cluster.status.as_ref().and_then(|status| status.last_loss.as_ref());
    let loss = loss.map(|loss| Entry::new(Tone::Bad, "Last loss", describe_loss(loss, style.now)));
    if let Some(why) = inactive_reason {
        let stale_message =
            format!("no operator is active, so this status is stale and nothing is being repaired: {why}");
        let entries = [
            Some(Entry::new(Tone::Bad, "Problem", stale_message)),
            loss,
            Some(Entry::new(Tone::Bad, "Action", check_command)),
        ];
        return render_entries(style, &entries.into_iter().flatten().collect::<Vec<_>>());
    }
    let Some(status) = &cluster.status else {
        return render_entries(
            style,
            &[busy_entry(
                "Waiting",
                format!("the operator has not reported yet; if this persists, run: {check_command}"),
            )],
        );
    };
    let reported = cluster_problems(cluster);
    let refusals = other_refusals(status, &reported);
    let mut problems: Vec<_> =
        reported.into_iter().map(|problem| (problem.is_failure(), problem.advice)).collect();
    let advice =
        desired(&in_effect(cluster)).map_or_default(|spec| spec_advice(&spec, spec_allowed_clients(&spec)));
    let advice = repeated_failures_advice(cluster, style.now).into_iter().chain(advice);
    problems.extend(advice.chain(point_in_time_advice(cluster)).map(|advice| (false, advice)));
    let (failures, warnings): (Vec<_>, Vec<_>) = problems.iter().partition(|(is_failure, _)| *is_failure);
    let mut entries: Vec<Entry> =
        failures.iter().flat_map(|(_, advice)| problem_entries(true, advice)).chain(loss).collect();
    entries.extend(
        status
            .operation
            .as_ref()
            .map(|operation| busy_entry("Operation", describe_operation(operation, status, style))),
    );
    entries.extend(is_rebalancing(cluster).then(|| busy_entry("Balance", describe_rebalancing(cluster))));
    let has_newer_spec = cluster.metadata.generation > status.observed_generation;
    let pending_message =
        || format!("the operator has not read the latest spec yet; if this persists, run: {check_command}");
    entries.extend(has_newer_spec.then(|| busy_entry("Waiting", pending_message())));
    entries.extend(status.waiting.iter().map(|step| busy_entry("Waiting", step.message.clone())));
    entries.extend(refusals.iter().map(|step| busy_entry(refusal_label(step), step.message.clone())));
    entries.extend(canary_advice(cluster).map(|advice| busy_entry("Canary", advice.to_string())));
    entries.extend(request_entries(status));
    entries.extend(describe_undo(cluster).map(|undo| Entry::new(Tone::Good, "Rewind", undo)));
    entries.extend(backup_entries(status, style.now));
    entries.extend(status.restore.iter().flat_map(import_entries));
    let actions = remaining_actions(cluster, status, &refusals);
    if actions.is_empty() && problems.iter().all(|(_, advice)| advice.next.is_empty()) {
        let is_idle = status.state == Some(State::Ready)
            && status.operation.is_none()
            && !has_newer_spec
            && !is_rebalancing(cluster);
        let message = if is_idle { "none" } else { "none, the operator continues automatically" };
        entries.push(Entry::new(Tone::Good, "Action", message));
    }
    entries.extend(actions);
    entries.extend(warnings.iter().flat_map(|(_, advice)| problem_entries(false, advice)));
    render_entries(style, &entries)
}

/// Returns the label for a refused step. A mere delay needs no user action, so it is shown as
/// "Waiting".
fn refusal_label(step: &DelayedStep) -> &'static str {
    match StatusReason::from(step.reason.as_str()) {
        StatusReason::Paused => "Paused",
        reason if reason.severity() == Severity::Delay => "Waiting",
        _ => "Refused",
    }
}

/// Returns a problem, followed by its next step.
fn problem_entries(is_failure: bool, advice: &Advice) -> Vec<Entry> {
    let (tone, label) = if is_failure { (Tone::Bad, "Problem") } else { (Tone::Busy, "Warning") };
    let mut entries = vec![Entry::new(tone, label, &advice.problem)];
    if !advice.next.is_empty() {
        entries.push(Entry::new(tone, "Action", &advice.next));
    }
    entries
}

/// Returns the refused steps that are not already shown as a problem. Deduplicates by reason, because
/// one cause usually blocks the same step for many objects.
fn other_refusals<'s>(status: &'s ValkeyClusterStatus, problems: &[Problem]) -> Vec<&'s DelayedStep> {
    let mut refusals: Vec<&DelayedStep> = Vec::new();
    for step in &status.refused {
        let is_problem = problems.iter().any(|problem| problem.reason.as_str() == step.reason);
        if !is_problem && refusals.iter().all(|earlier| earlier.reason != step.reason) {
            refusals.push(step);
        }
    }
    refusals
}

fn describe_rebalancing(cluster: &ValkeyCluster) -> String {
    format!(
        "moving slots to even out the load; for details: kubectl valkey top {} -n {} --slots",
        cluster.name_any(),
        cluster.namespace().unwrap_or_default()
    )
}

/// Describes a data loss: its time, slots and cause, and the backup to restore.
pub fn describe_loss(loss: &DataLoss, now: Timestamp) -> String {
    let backup = loss.backup.as_ref().map_or_default(|name| format!("; the last backup before it is {name}"));
    format!(
        "{} ago ({}), slots {}: {}{backup}",
        format_age(loss.time.0, now),
        format_time(loss.time.0),
        loss.slots,
        loss.message
    )
}

fn header_line(cluster: &ValkeyCluster, is_stale: bool, style: &Style) -> String {
    let spec = &cluster.spec;
    let (state, reason) =
        cluster.status.as_ref().map_or((None, ""), |status| (status.state, status.reason.as_str()));
    let name = state.map_or_else(|| "Unknown".to_owned(), |state| state.to_string());
    let shows_reason = !["", "ClusterHealthy", &name].contains(&reason);
    let state = if shows_reason { format!("{name} ({reason})") } else { name };
    let (state, tone) = if is_stale {
        (format!("Unknown (last seen: {state})"), Tone::Bad)
    } else {
        (state, state_tone(cluster.status.as_ref().and_then(|s| s.state)))
    };
    let tls = spec.networking.as_ref().is_some_and(|n| n.tls.is_some());
    let parts = [
        cluster.name_any(),
        format!("namespace {}", cluster.namespace().unwrap_or_default()),
        style.paint(tone, &state),
        format!(
            "{}, {} each",
            format_count(usize::try_from(spec.shards).unwrap_or(0), "shard"),
            format_count(replicas_per_shard(cluster), "replica")
        ),
        spec.image.rsplit('/').next().unwrap_or_default().to_owned(),
    ];
    let tls = tls.then(|| "TLS".to_owned());
    parts.into_iter().chain(tls).collect::<Vec<_>>().join("  ")
}

/// Returns the replica count per shard, from `replicas`, `replicasPerShard` or the cluster's defaults.
pub(crate) fn replicas_per_shard(cluster: &ValkeyCluster) -> usize {
    let spec = &cluster.spec;
    // If the two fields conflict, the operator rejects the spec anyway, so just show `replicas`.
    match valkey_io::replicas(spec.replicas, spec.replicas_per_shard).unwrap_or(spec.replicas) {
        Some(count) => usize::try_from(count).unwrap_or(0),
        None => defaults_of(cluster).unwrap_or_default().replicas.into(),
    }
}

/// Returns the colour of a state.
pub fn state_tone(state: Option<State>) -> Tone {
    match state {
        Some(State::Ready) => Tone::Good,
        Some(State::Degraded | State::Failed) => Tone::Bad,
        Some(State::Initializing | State::Reconciling) | None => Tone::Busy,
    }
}

/// Returns the `Paused` condition if it is true.
pub(crate) fn pause_condition(status: &ValkeyClusterStatus) -> Option<&Condition> {
    status.conditions.iter().find(|c| c.type_ == "Paused" && c.status == "True")
}

/// Formats an operation's kind, stage, progress bar, counter, rate, and remaining and elapsed time.
fn describe_operation(operation: &Operation, status: &ValkeyClusterStatus, style: &Style) -> String {
    // The status reports a user-requested failover as `Repairing`, so give it a clearer label here.
    let is_requested =
        status.hand_over.as_ref().is_some_and(|request| request.state == HandOverState::Pending);
    let mut parts =
        if is_requested && operation.kind == OperationKind::Repairing && operation.stage == "HandingOver" {
            vec!["requested failover".to_owned()]
        } else if operation.kind.to_string() == operation.stage {
            vec![operation.stage.clone()]
        } else {
            vec![format!("{}, {}", operation.kind, operation.stage)]
        };
    if operation.total > 0 {
        let filled = (operation.done * BAR_WIDTH / operation.total).clamp(0, BAR_WIDTH);
        let bar = |symbol: &str, length: i64| symbol.repeat(usize::try_from(length).unwrap_or(0));
        let counter = format!("{}/{} {}", operation.done, operation.total, operation.unit);
        parts.push(format!("[{}{}] {counter}", bar("#", filled), bar("-", BAR_WIDTH - filled)));
    }
    if let Some(bytes) = operation.bytes.filter(|bytes| bytes.total >= 1 << 20) {
        let mib = |amount: i64| amount >> 20;
        parts.push(format!("{}/{} MiB, {} MiB/s", mib(bytes.done), mib(bytes.total), mib(bytes.per_second)));
        let left = (bytes.total - bytes.done).checked_div(bytes.per_second).filter(|left| *left > 0);
        parts.extend(left.map(|seconds| format!("about {} left", format_duration(seconds))));
    }
    parts.extend(operation.since.as_ref().map(|since| format!("for {}", format_age(since.0, style.now))));
    parts.join("  ")
}

/// Returns the results of the `failover` and `gone` requests.
fn request_entries(status: &ValkeyClusterStatus) -> impl Iterator<Item = Entry> {
    let failover = status.hand_over.iter().map(|request| {
        let tone = match request.state {
            HandOverState::Pending => Tone::Busy,
            HandOverState::Done => Tone::Good,
            HandOverState::Refused => Tone::Bad,
        };
        Entry::new(tone, "Failover", format!("{:?}: {}", request.state, request.message))
    });
    let gone = status.gone.iter().map(|node| {
        let id = node.node.get(..8).unwrap_or(&node.node);
        match node.state {
            GoneState::Believed => Entry::new(Tone::Good, "Gone", format!("node {id} is confirmed dead")),
            state => Entry::new(Tone::Bad, "Gone", format!("node {id}: {state:?}: {}", node.message)),
        }
    });
    failover.chain(gone)
}

/// Returns the "Action" entries that are not attached to a problem: those for a pause, an import and the `refusals`.
fn remaining_actions(
    cluster: &ValkeyCluster,
    status: &ValkeyClusterStatus,
    refusals: &[&DelayedStep],
) -> Vec<Entry> {
    let pause = pause_condition(status).map(|paused| &paused.reason);
    let reasons = pause.into_iter().chain(refusals.iter().map(|step| &step.reason));
    let mut actions = Vec::new();
    for entry in
        reasons.filter_map(|reason| Some(Entry::new(Tone::Bad, "Action", remedy_for(cluster, reason)?)))
    {
        if !actions.contains(&entry) {
            actions.push(entry);
        }
    }
    actions.extend(import_action(cluster));
    actions
}

/// Renders the member table, grouped by shard.
fn render_members(cluster: &ValkeyCluster, status: &ValkeyClusterStatus, style: &Style) -> Vec<String> {
    let replicas = replicas_per_shard(cluster);
    let is_complete = |shard: &ShardTopology| {
        let in_sync = shard.replicas.iter().filter(|r| r.in_sync).count();
        shard.primary.is_some() && in_sync >= replicas && in_sync == shard.replicas.len()
    };
    let lists_all = status.topology.len() <= MAX_LISTED_SHARDS;
    let (visible, complete): (Vec<_>, Vec<_>) =
        status.topology.iter().partition(|shard| lists_all || !is_complete(shard));
    let rows: Vec<Vec<Cell>> = visible.into_iter().flat_map(shard_rows).collect();
    let mut lines = if rows.is_empty() { Vec::new() } else { render_table(style, &MEMBER_COLUMNS, &rows) };
    if !complete.is_empty() {
        lines.push(format!(
            "{} with all members in sync (-o yaml lists them)",
            format_count(complete.len(), "shard")
        ));
    }
    lines
}

fn shard_rows(shard: &ShardTopology) -> Vec<Vec<Cell>> {
    let primary = shard.primary.as_ref().map_or_else(
        || vec![Cell::new(Tone::Bad, "no response"), Cell::new(Tone::Bad, "primary")],
        |p| {
            let worker = Cell::from(p.worker.as_str());
            vec![p.pod.as_str().into(), Cell::new(Tone::Good, "primary"), "-".into(), worker]
        },
    );
    let replicas = shard.replicas.iter().map(|r| {
        let in_sync = if r.in_sync { Cell::from("yes") } else { Cell::new(Tone::Busy, "no") };
        vec![r.pod.as_str().into(), "replica".into(), in_sync, r.worker.as_str().into()]
    });
    let mut shard_cells = vec![Cell::from(shard.shard.to_string()), describe_slots(&shard.slots).into()];
    // Only the first row shows the shard number and slots.
    let rows = std::iter::once(primary).chain(replicas).map(|member| {
        let shard_cells = std::mem::replace(&mut shard_cells, vec![Cell::default(), Cell::default()]);
        shard_cells.into_iter().chain(member).collect()
    });
    rows.collect()
}

/// Formats a shard's slot ranges, or just the slot count if there are more than two ranges.
fn describe_slots(text: &str) -> String {
    match text.parse::<Slots>() {
        Ok(slots) if slots.is_empty() => "none".to_owned(),
        Ok(slots) if slots.ranges().len() > 2 => format!("{} slots", slots.len()),
        _ => text.to_owned(),
    }
}
