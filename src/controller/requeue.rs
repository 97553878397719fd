//! Computes the requeue delay as a pure function. Watches and node monitors (open connections to each node)
//! trigger passes immediately; requeuing catches the changes they cannot see.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::standby::STANDBY_INTERVAL;
use crate::api::{State, ValkeyClusterStatus};
use crate::model::backoff::doubled_delay;
use crate::model::fence::FenceOrder;
use crate::model::memory_loan::RESIZE_TIMEOUT_MS;
use crate::model::{
    BlockReason, Blocked, LeadershipState, ObservationHistory, Outcome, Phase, Plan, Pod, Snapshot, Stage,
    StepKind, StepResult,
};
use crate::plan::analysis::addresses::connections::is_watching_clients;
use crate::plan::analysis::backups::next_backup;
use crate::plan::analysis::fences::fast::{has_tripped_fence, may_renew_fences};
use crate::plan::analysis::journal::{journal_report, journal_settings};
use crate::state::ClusterMemory;
use crate::status::PROGRESS_INTERVAL;

/// Delay after an invalid spec. Editing the spec triggers a pass anyway.
pub(super) const DELAY_AFTER_INVALID_SPEC: Duration = Duration::from_mins(1);

/// Delay after a successful step, whose effect the next pass observes.
const AFTER_STEP: Duration = Duration::from_millis(20);

/// Delay before the first poll of a stage that often finishes within milliseconds.
const FIRST_POLL: Duration = Duration::from_millis(40);

/// Delay after steps that failed, were skipped, or need no follow-up.
const SHORT_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Delay while a standby waits to see whether the leader fails over a dead primary.
const WHILE_LEADER_MAY_FAIL_OVER: Duration = Duration::from_millis(50);

/// Maximum delay while primaries have different function libraries. Only polling reveals when a client
/// has finished updating a library on all of them.
const WHILE_FUNCTIONS_DIFFER: Duration = Duration::from_secs(1);

/// Initial delay during a rewind. Its phases advance without any step, and clients are blocked until it ends.
const DURING_REWIND: Duration = Duration::from_millis(100);

/// Maximum delay while the continuous backup journal is healthy. Its report is only read during a pass.
const WHILE_JOURNAL_HEALTHY: Duration = Duration::from_secs(5);

/// Maximum delay while polling.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The delay doubles after this many consecutive passes with an unchanged plan.
const PASSES_PER_DOUBLING: u32 = 50;

/// Bounds for a settled cluster's base delay, in milliseconds. Jitter can double the delay.
const SETTLED_DELAY_MS: RangeInclusive<u64> = 20_000..=40_000;

/// Base delay per managed cluster, in milliseconds; the total is clamped to [`SETTLED_DELAY_MS`]. Periodic
/// passes therefore use no more CPU for 200 clusters than for 100.
const SETTLED_MS_PER_CLUSTER: u64 = 200;

/// What the operator remembers about a cluster at the end of a pass, as far as it affects the delay.
#[derive(Clone, Copy, Debug)]
pub struct PassEnd<'a> {
    /// The history, including this pass's observation.
    pub history: &'a ObservationHistory,
    /// The status that was last written.
    pub status: Option<&'a ValkeyClusterStatus>,
    /// For how many consecutive passes the plan has been unchanged.
    pub repeats: u32,
    /// Whether a status update is being held back.
    pub is_status_deferred: bool,
    /// Whether primaries have different function libraries, which the operator could copy.
    pub has_repairable_functions: bool,
    /// The number of clusters that the operator manages.
    pub cluster_count: usize,
}

impl<'a> PassEnd<'a> {
    pub(super) fn of(memory: &'a ClusterMemory, cluster_count: usize) -> Self {
        Self {
            history: &memory.history.observations,
            status: memory.published.status.as_ref(),
            repeats: memory.published.repeats,
            is_status_deferred: memory.published.is_deferred,
            has_repairable_functions: memory.functions.is_repairable,
            cluster_count,
        }
    }
}

/// Returns the delay until the next pass.
pub fn requeue_delay(snapshot: &Snapshot, plan: &Plan, results: &[StepResult], end: PassEnd<'_>) -> Duration {
    if plan.is_left_to_leader {
        return WHILE_LEADER_MAY_FAIL_OVER;
    }
    let is_standby = snapshot.leadership == LeadershipState::Standby;
    let mut delay = delay_for_plan(snapshot, plan, results, end.repeats, end.cluster_count);
    if end.history.losses.recent_losses != snapshot.history.losses.recent_losses {
        // This pass detected data loss, which the next pass reports.
        delay = AFTER_STEP;
    }
    // No event announces that a returning primary has stayed out of reach for long enough to report it.
    if end.history.losses.has_uncompared_return() {
        delay = delay.min(MAX_POLL_INTERVAL);
    }
    if end.history.memory.has_news_since(&snapshot.history.memory) {
        delay = AFTER_STEP;
    }
    // Compare a replica as soon as it is due, and confirm a difference at once. No event announces the end of the
    // fork or backoff that a comparison may be waiting for.
    if end.history.comparisons.is_incomplete() && !snapshot.desired.paused && !is_standby {
        let has_news = end.history.comparisons != snapshot.history.comparisons;
        delay = delay.min(if has_news { AFTER_STEP } else { MAX_POLL_INTERVAL });
    }
    // Only frequent readings show whether a follower catches up.
    if end.history.lag.has_follower_behind() {
        delay = delay.min(MAX_POLL_INTERVAL);
    }
    // No event announces that a worker may have primaries again.
    let now = snapshot.now;
    let probations =
        end.history.unreliable_workers.values().filter(|incidents| incidents.is_on_probation(now));
    delay = probations.map(|worker| worker.probation_ends.duration_since(now)).fold(delay, Duration::min);
    // Nor that the short ping interval is not needed anymore.
    if let Some(idle_at) = end.history.pings.idle_at().filter(|at| *at > now) {
        delay = delay.min(idle_at.duration_since(now));
    }
    // Monitors only report changes in memory, but a node that stays fragmented is replaced.
    if !snapshot.history.memory.pressure.is_empty() {
        delay = delay.min(MAX_POLL_INTERVAL);
    }
    // No event announces the end of a fork or of the wait for a kubelet, either of which ends a memory loan.
    for pod in snapshot.kubernetes.pods.values().filter(|pod| pod.resources.has_outstanding_loan()) {
        let is_recent = pod.resources.loan.is_some_and(|loan| loan.age_ms(snapshot.now) < RESIZE_TIMEOUT_MS);
        delay = delay.min(if is_recent { SHORT_RETRY_DELAY } else { MAX_POLL_INTERVAL });
    }
    let rewind = end.status.and_then(|status| status.rewind.as_ref());
    if let Some(rewind) = rewind.filter(|rewind| rewind.uid == snapshot.desired.key.uid)
        && (!rewind.has_ended() || snapshot.is_closed_for_rewind())
    {
        delay = delay.min(doubled_delay(DURING_REWIND, end.repeats / PASSES_PER_DOUBLING, MAX_POLL_INTERVAL));
    }
    if end.has_repairable_functions {
        delay = delay.min(WHILE_FUNCTIONS_DIFFER);
    }
    // Poll a degraded cluster. A pass may have seen a brief fault, such as a `CLIENT PAUSE`, that the node's
    // monitor missed. That monitor then sees no recovery either, and triggers no pass.
    if end.status.is_some_and(|status| status.state == Some(State::Degraded)) {
        delay = delay.min(MAX_POLL_INTERVAL);
    }
    // Poll a running backup for its progress. Otherwise wake up when the next backup is due.
    if snapshot.kubernetes.transfers.backup.as_ref().is_some_and(|pod| pod.result().is_none()) {
        delay = delay.min(PROGRESS_INTERVAL);
    } else if let Some((due, _)) = next_backup(snapshot)
        && due > snapshot.now
    {
        delay = delay.min(due.duration_since(snapshot.now));
    }
    if journal_settings(snapshot).is_some() && !is_standby {
        let is_journal_healthy = journal_report(snapshot).is_some_and(|report| report.is_whole);
        delay = delay.min(if is_journal_healthy { WHILE_JOURNAL_HEALTHY } else { PROGRESS_INTERVAL });
    }
    // A fence trips unless the operator keeps renewing it. If this process is not the leader, or has not heard
    // from the API server recently, it needs a recent observation to renew or reset a fence, so keep polling.
    let is_renewing = plan.fences.values().any(|order| matches!(order, FenceOrder::Arm(_)));
    if !may_renew_fences(snapshot) && (is_renewing || has_tripped_fence(snapshot)) {
        delay = delay.min(MAX_POLL_INTERVAL);
    }
    // With safe failover, poll quickly while a primary may be cut off from a majority of the slot owners.
    if !end.history.maybe_outnumbered_since.is_empty() {
        delay = delay.min(SHORT_RETRY_DELAY);
    }
    // Poll quickly while a check of whether a stable address is reachable has no result yet, or just after a
    // Service was routed to another Pod, which may leave clients stuck on old connections.
    if snapshot.history.clients.probes.are_pending() || is_watching_clients(snapshot) {
        delay = delay.min(SHORT_RETRY_DELAY);
    }
    if let Some(settings) = snapshot.desired.balance {
        delay = delay.min(Duration::from_millis(settings.sample_interval_ms().unsigned_abs()));
    }
    // A status update is being held back, and a later pass must write it.
    if end.is_status_deferred {
        delay = delay.min(PROGRESS_INTERVAL);
    }
    if is_standby {
        delay = delay.max(STANDBY_INTERVAL);
    }
    delay
}

/// Returns the delay for a plan that has been unchanged for `repeats` consecutive passes.
fn delay_for_plan(
    snapshot: &Snapshot,
    plan: &Plan,
    results: &[StepResult],
    repeats: u32,
    cluster_count: usize,
) -> Duration {
    let awaits_only_kubelets = results.is_empty() && is_forming_and_responsive(snapshot);
    let soonest_poll = plan.waiting.iter().map(|wait| poll_interval(wait.stage, awaits_only_kubelets)).min();
    // A new `status.balance` counts as a step, because slots start moving as soon as it is recorded.
    if plan.balance_record.is_some() || results.iter().any(may_enable_next_step) {
        AFTER_STEP
    } else if repeats == 0 && plan.waiting.iter().any(|wait| may_end_quickly(wait.stage)) {
        soonest_poll.map_or(FIRST_POLL, |interval| interval.min(FIRST_POLL))
    } else if let Some(interval) = soonest_poll {
        doubled_delay(interval, repeats / PASSES_PER_DOUBLING, MAX_POLL_INTERVAL)
    } else if !results.is_empty() {
        SHORT_RETRY_DELAY
    } else if plan.blocked.iter().any(may_clear_by_itself) {
        MAX_POLL_INTERVAL
    } else {
        settled_delay(snapshot, cluster_count)
    }
}

/// Whether the step succeeded and another may follow as soon as its effect is observed.
fn may_enable_next_step(result: &StepResult) -> bool {
    use StepKind::{
        GuardFork, HoldWrites, MigrateSlots, PurgeMemory, SetAntiAffinityLabel, SetGate, SetMetadata, SetRole,
    };
    result.outcome == Outcome::Done
        && !matches!(
            result.proposal.step.kind(),
            SetGate
                | SetRole
                | SetAntiAffinityLabel
                | SetMetadata
                | GuardFork
                | HoldWrites
                | MigrateSlots
                | PurgeMemory
        )
}

/// Whether the stage often finishes almost immediately, like a handshake or the partial sync after a
/// failover.
fn may_end_quickly(stage: Stage) -> bool {
    matches!(stage, Stage::JoiningNodes | Stage::Syncing)
}

/// Whether the blocking condition may clear without a spec change, and so must be polled.
fn may_clear_by_itself(blocked: &Blocked) -> bool {
    !matches!(blocked.code, BlockReason::Paused | BlockReason::SettingRefused)
}

/// Returns the polling interval for a stage. Valkey's progress is only visible by polling, whereas Pod
/// changes trigger passes. `awaits_only_kubelets` means that the cluster is only waiting for kubelets
/// to start Pods.
fn poll_interval(stage: Stage, awaits_only_kubelets: bool) -> Duration {
    Duration::from_millis(match stage {
        Stage::Electing => 30,
        Stage::HandingOver | Stage::DroppingKeys => 50,
        Stage::JoiningNodes
        | Stage::MovingSlots
        | Stage::Agreeing
        | Stage::AssigningSlots
        | Stage::SwitchingTls
        | Stage::SwitchingEndpoints => 100,
        Stage::Syncing | Stage::RemovingPods | Stage::Redirecting => 200,
        // Poll only to enforce the startup timeouts, which are measured in seconds.
        Stage::AddingPods if awaits_only_kubelets => 1000,
        Stage::AddingPods => 250,
        Stage::LoadingCertificates | Stage::ResizingPods => 500,
        Stage::Restoring => 1000,
    })
}

/// Whether the cluster is still forming and every running Pod's node is responsive.
fn is_forming_and_responsive(snapshot: &Snapshot) -> bool {
    let is_responsive =
        |pod: &Pod| snapshot.valkey.nodes.get(&pod.uid).is_some_and(|node| node.reported().is_some());
    !snapshot.recorded.formation_complete
        && snapshot.kubernetes.pods.values().filter(|p| p.phase == Phase::Running).all(is_responsive)
}

/// Returns the periodic resync delay for a settled cluster. It is jittered per cluster and per pass to
/// spread the load.
fn settled_delay(snapshot: &Snapshot, cluster_count: usize) -> Duration {
    let base_ms = (cluster_count as u64 * SETTLED_MS_PER_CLUSTER)
        .clamp(*SETTLED_DELAY_MS.start(), *SETTLED_DELAY_MS.end());
    let mut hasher = DefaultHasher::new();
    (&snapshot.desired.key.uid, snapshot.now.0).hash(&mut hasher);
    Duration::from_millis(base_ms + hasher.finish() % base_ms)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use testkit::plan_world::parse_world;

    use super::*;
    use crate::model::{ApiStep, FailureBackoff, Moment, NodeId, Proposal, Reason};
    use crate::plan::plan;

    fn delay_ms(snapshot: &Snapshot, plan: &Plan, results: &[StepResult], memory: &ClusterMemory) -> u128 {
        requeue_delay(snapshot, plan, results, PassEnd::of(memory, 1)).as_millis()
    }

    fn waiting_for(stage: Stage) -> Plan {
        let mut plan = Plan::default();
        plan.wait(None, stage, String::new());
        plan
    }

    #[test]
    fn requeues_sooner_after_success_than_failure() {
        let delay_after = |outcome| {
            let proposal = Proposal::new(ApiStep::MarkFormed, Reason::Form, "");
            delay_ms(
                &Snapshot::default(),
                &Plan::default(),
                &[StepResult { proposal, outcome }],
                &ClusterMemory::default(),
            )
        };
        assert_eq!([Outcome::Done, Outcome::Failed("".into())].map(delay_after), [20, 500]);
    }

    #[test]
    fn long_waits_back_off() {
        let delay_after = |stage, repeats| {
            let mut memory = ClusterMemory::default();
            memory.published.repeats = repeats;
            delay_ms(&Snapshot::default(), &waiting_for(stage), &[], &memory)
        };
        assert_eq!(
            [0, 49, 50, 100, u32::MAX].map(|n| delay_after(Stage::Electing, n)),
            [30, 30, 60, 120, 2000]
        );
        assert_eq!([0, 1, 50].map(|n| delay_after(Stage::Syncing, n)), [40, 200, 400]);
    }

    #[test]
    fn settled_delay_is_jittered_and_scales() {
        for (cluster_count, base_ms) in
            [(0, 20_000), (100, 20_000), (150, 30_000), (200, 40_000), (5_000, 40_000)]
        {
            let delay_for_uid = |uid: u32| {
                let mut snapshot = Snapshot::default();
                snapshot.desired.key.uid = uid.to_string();
                requeue_delay(
                    &snapshot,
                    &Plan::default(),
                    &[],
                    PassEnd::of(&ClusterMemory::default(), cluster_count),
                )
                .as_millis()
            };
            let delays: BTreeSet<u128> = (0..100).map(delay_for_uid).collect();
            assert!(delays.len() > 90, "{delays:?}");
            assert!(
                delays.iter().all(|ms| (base_ms..2 * base_ms).contains(ms)),
                "{cluster_count}: {delays:?}"
            );
        }
    }

    #[test]
    fn deferred_status_and_library_mismatch_shorten_delay() {
        let (snapshot, plan, mut memory) = (Snapshot::default(), Plan::default(), ClusterMemory::default());
        memory.published.is_deferred = true;
        assert_eq!(delay_ms(&snapshot, &plan, &[], &memory), 2000);
        memory.functions.is_repairable = true;
        assert_eq!(delay_ms(&snapshot, &plan, &[], &memory), 1000);
    }

    #[test]
    fn polls_degraded_cluster_with_empty_plan() {
        let delay_in = |state| {
            let mut memory = ClusterMemory::default();
            memory.published.status = Some(ValkeyClusterStatus { state: Some(state), ..Default::default() });
            delay_ms(&Snapshot::default(), &Plan::default(), &[], &memory)
        };
        assert_eq!(delay_in(State::Degraded), 2000);
        assert!(delay_in(State::Ready) >= 20_000);
    }

    #[test]
    fn standby_does_not_wait_for_comparisons() {
        let mut snapshot = parse_world(&["cluster 1x1 healthy", "copy 0-1 due"]).unwrap();
        let mut memory = ClusterMemory::default();
        memory.history.observations = snapshot.history.clone();
        assert_eq!(delay_ms(&snapshot, &Plan::default(), &[], &memory), 2000);
        snapshot.leadership = LeadershipState::Standby;
        assert!(delay_ms(&snapshot, &Plan::default(), &[], &memory) >= 20_000);
    }

    #[test]
    fn polls_while_renewing_fences_without_the_lease() {
        let mut snapshot = parse_world(&["cluster 1x1 healthy"]).unwrap();
        let fences = plan(&snapshot, &FailureBackoff::default()).fences;
        assert!(fences.values().any(|order| matches!(order, FenceOrder::Arm(_))));
        let plan = Plan { fences, ..Plan::default() };
        assert!(delay_ms(&snapshot, &plan, &[], &ClusterMemory::default()) >= 20_000);
        snapshot.leadership = LeadershipState::LeaseExpired;
        assert_eq!(delay_ms(&snapshot, &plan, &[], &ClusterMemory::default()), 2000);
    }

    #[test]
    fn polls_quickly_while_a_primary_may_be_outnumbered() {
        let mut memory = ClusterMemory::default();
        memory.history.observations.maybe_outnumbered_since.insert(NodeId::new("a"), Moment(0));
        assert_eq!(delay_ms(&Snapshot::default(), &Plan::default(), &[], &memory), 500);
    }

    #[test]
    fn standby_polls_slowly_unless_primary_died() {
        use LeadershipState::{Leader, LeaseExpired, Standby};
        let delay_as = |leadership, plan: &Plan| {
            delay_ms(&Snapshot { leadership, ..Snapshot::default() }, plan, &[], &ClusterMemory::default())
        };
        let electing = waiting_for(Stage::Electing);
        assert_eq!([Leader, LeaseExpired, Standby].map(|role| delay_as(role, &electing)), [30, 30, 1000]);
        assert_eq!(delay_as(Standby, &Plan { is_left_to_leader: true, ..Plan::default() }), 50);
    }
}
