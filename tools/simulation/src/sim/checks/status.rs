//! Checks the status that each pass writes.
//!
//! If a step is blocked or the cluster makes no progress, the status must report a problem within a time
//! limit. When the status says Ready, the cluster must match the spec. This is checked at observation time,
//! because the operator cannot know about changes between observations.

use valkey_cluster_operator::api::history_status::HistoryKind;
use valkey_cluster_operator::api::rewind_status::RewindState;
use valkey_cluster_operator::api::{State, StatusReason, ValkeyClusterStatus};
use valkey_cluster_operator::model::event::EventNote;
use valkey_cluster_operator::model::spec_source::ProvenTemplate;
use valkey_cluster_operator::model::{BlockReason, Blocked, Snapshot, SpecSource};
use valkey_cluster_operator::plan::record::{FinishedPass, can_write_status, next_record, recorded_state};
use valkey_cluster_operator::report::report;
use valkey_cluster_operator::report::types::Report;

use crate::sim::operator::{EXPENSIVE_CHECK_INTERVAL, Pass};
use crate::sim::run::tally;
use crate::sim::state::checks::BlockedStepKey;
use crate::sim::ticks;
use crate::sim::world::World;

/// Ticks for which a transiently blocked step may go unreported.
const MAX_UNREPORTED_TICKS: i64 = 900;

/// Ticks for which the status may still say Ready while the cluster is degraded. Longer than the
/// interval between passes.
const MAX_FALSE_READY_TICKS: i64 = 30;

/// Ticks between two checks for an outdated Ready condition.
const READY_CHECK_TICKS: i64 = 5;

/// Ticks for which an unready cluster may make no progress without reporting a problem. Time for data
/// transfers and for the Pods' termination grace period is added.
const MAX_WAIT_TICKS: i64 = 2000;

/// The slowest acceptable data transfer, in bytes per second.
const MIN_TRANSFER_RATE: u64 = 2_000_000;

/// Maximum number of problems that the `Degraded` condition lists, most severe first.
const MAX_LISTED_PROBLEMS: usize = 3;

impl World {
    /// Writes a pass's status, as the real operator does, and checks it.
    pub(crate) fn write_and_check_status(
        &mut self,
        snapshot: &Snapshot,
        pass: &Pass,
        has_current_snapshot: bool,
    ) {
        let step_results = &pass.results;
        let Report { status, events, gauges, problems, refusal_remedies, .. } = {
            let empty = ValkeyClusterStatus::default();
            let last = self.resource.status.as_ref().unwrap_or(&empty);
            let pass = FinishedPass::new(snapshot, &pass.plan, step_results, last);
            report(&pass, next_record(&pass, self.resource.manifest.as_ref(), None))
        };
        self.summarise_events(&events);
        let is_problem_list_full = problems.len() >= MAX_LISTED_PROBLEMS;
        let was_ready = self.resource.status.as_ref().is_some_and(reports_ready);
        let is_idle = pass.fresh && pass.plan.quiet() && pass.plan.blocked.is_empty();
        let needless_status_write = self.needless_status_write(&status, is_idle);
        if self.fault_rejects_balance_update(&status) {
            return;
        }
        // A status computed for an outdated generation must not overwrite a newer status.
        if snapshot.desired.generation == self.resource.desired.generation && can_write_status(step_results) {
            self.store_status(status.clone());
            self.resource.suggestions.problems = problems;
            self.resource.suggestions.for_refusals = refusal_remedies;
            let is_proven =
                || matches!(snapshot.proven_template(), ProvenTemplate::All | ProvenTemplate::Revision);
            if snapshot.desired.source != SpecSource::UntriedTemplate || is_proven() {
                self.resource.working_image = Some(snapshot.desired.template.image.clone());
            }
        }
        let unreported = self
            .unreported_blocked_step(&status, pass, is_problem_list_full)
            .or_else(|| self.unreported_stall(&status, snapshot));
        // Checking the whole world is expensive, so do it only periodically and on a transition to
        // Ready.
        let is_check_due =
            !was_ready || self.tally.count(tally::PASSES).is_multiple_of(EXPENSIVE_CHECK_INTERVAL);
        let wrongly_ready = if is_check_due && has_current_snapshot && reports_ready(&status) {
            self.readiness_problem(pass)
        } else {
            None
        };
        let wrongly_unready = (!reports_ready(&status) && self.is_only_rebalancing(&pass.plan)).then(|| {
            format!("only a round is under way, and the status says {}: {}", status.reason, status.message)
        });
        if let Some(why) = unreported
            .or(wrongly_ready)
            .or(wrongly_unready)
            .or(needless_status_write)
            .or_else(|| problem_list_mismatch(&status))
            .or_else(|| self.falsely_lost_shard(&status, &gauges, has_current_snapshot))
            .or_else(|| Self::unreported_loss(pass, &events))
            .or_else(|| missing_history(&status, &events))
        {
            self.checks.record_violation(self.now, why);
        }
    }

    /// Whether an injected fault rejects this status write because it changes `status.balance`. If so, uses up
    /// one of the fault's rejections.
    fn fault_rejects_balance_update(&mut self, status: &ValkeyClusterStatus) -> bool {
        let before = self.resource.status.as_ref().and_then(|status| status.balance.as_ref());
        let refuses = self.operator_faults.balance_updates_to_reject > 0 && before != status.balance.as_ref();
        if refuses {
            self.operator_faults.balance_updates_to_reject -= 1;
            self.tally.increment(tally::LAYOUT_REFUSED);
            self.note("the API server refuses the status");
        }
        refuses
    }

    /// Stores the status, and extracts the fields that later passes read.
    fn store_status(&mut self, status: ValkeyClusterStatus) {
        self.check_rewind_update(status.rewind.as_ref());
        let resource = &mut self.resource;
        let recorded = recorded_state(&status);
        resource.formation_complete |= recorded.formation_complete;
        resource.shards_with_slots = recorded.shards_with_slots;
        resource.shape = recorded.shape;
        let previous_reason = self.unbalanced_reason().map(str::to_owned);
        self.resource.status = Some(status);
        self.store_balance_record(recorded.balance);
        if self.unbalanced_reason() != previous_reason.as_deref() {
            self.note(&format!("Unbalanced: {}", self.unbalanced_reason().unwrap_or("no")));
        }
    }

    /// Returns an error if the status omits a blocked step. A step that unblocks by itself may be omitted
    /// for `MAX_UNREPORTED_TICKS`. `is_problem_list_full` means that the `Degraded` condition has no room
    /// for another problem.
    fn unreported_blocked_step(
        &mut self,
        status: &ValkeyClusterStatus,
        pass: &Pass,
        is_problem_list_full: bool,
    ) -> Option<String> {
        let (ready, degraded) = (reports_ready(status), degraded(status));
        let unmentioned: Vec<&Blocked> = pass
            .plan
            .blocked
            .iter()
            .filter(|b| !is_problem_list_full && !is_in_conditions(status, b))
            .collect();
        if let Some(b) =
            unmentioned.iter().find(|b| (ready && !self.is_retry_in_round(b)) || !is_transient(b.code))
        {
            return Some(format!("{:?} is refused, and the status does not say so: {}", b.code, b.advice));
        }
        let now = self.now;
        // A shard may wait for the disruption budget as long as other members are being replaced. The key
        // therefore includes the newest Pod's creation time, so that each new Pod restarts the timer.
        let newest = self.kube.pods.values().map(|o| o.pod.created).max().unwrap_or_default();
        let step_key = |b: &&Blocked| match b.code {
            BlockReason::DisruptionBudget => (b.code, b.shard, format!("since the Pod of {newest:?}")),
            _ => (b.code, b.shard, blocked_subject(b)),
        };
        // If the status already reports a problem (`Degraded`), it need not mention these steps too.
        let unmentioned = if degraded { Vec::new() } else { unmentioned };
        let first_seen = std::mem::take(&mut self.checks.unreported.blocked_since);
        let since = |step_key: &BlockedStepKey| first_seen.get(step_key).copied().unwrap_or(now);
        self.checks.unreported.blocked_since =
            unmentioned.iter().map(step_key).map(|key| (key.clone(), since(&key))).collect();
        let (step_key, _) = self
            .checks
            .unreported
            .blocked_since
            .iter()
            .find(|(_, since)| now - **since > MAX_UNREPORTED_TICKS)?;
        Some(format!(
            "{step_key:?} is refused for {} s, and the status says nothing of it",
            MAX_UNREPORTED_TICKS / 10
        ))
    }

    /// Returns an error if the status message and the Pods have not changed for longer than any stage
    /// may take, yet no problem is reported.
    fn unreported_stall(&mut self, status: &ValkeyClusterStatus, snapshot: &Snapshot) -> Option<String> {
        let last_progress = &mut self.checks.unreported.last_progress;
        let names_problem = degraded(status) || explains_waiting_rewind(status);
        if reports_ready(status) || names_problem || snapshot.desired.paused {
            *last_progress = None;
            return None;
        }
        let pods: Vec<_> = snapshot.kubernetes.pods.values().map(|pod| pod.uid.as_str()).collect();
        let progress = format!("{} {:?} {pods:?}", status.message, status.operation.as_ref().map(|o| o.done));
        let since =
            last_progress.take().filter(|(last, _)| *last == progress).map_or(self.now, |(_, since)| since);
        *last_progress = Some((progress, since));
        let transfer_ticks =
            self.valkey.load.map_or(0, |load| ticks((load.limit() / MIN_TRANSFER_RATE).cast_signed() * 1000));
        let has_terminating_pod = snapshot.kubernetes.pods.values().any(|pod| pod.terminating);
        let grace_ticks = if has_terminating_pod {
            ticks(snapshot.desired.template.termination_grace_period_seconds * 1000)
        } else {
            0
        };
        (self.now - since > MAX_WAIT_TICKS + transfer_ticks + grace_ticks)
            .then(|| format!("the status names no problem, and has said for minutes: {}", status.message))
    }

    /// Returns an error if the status still says Ready after the operator has had time to observe
    /// unowned slots or missing replicas. A pass with a stale snapshot restarts the timer. A slow pass writes its
    /// status last, so the check waits for its steps.
    pub(crate) fn false_readiness(&mut self) -> Option<String> {
        if self.now % READY_CHECK_TICKS != 0 || self.checks.operations.current_step.is_some() {
            return None;
        }
        if !self.has_acting_leader() {
            self.checks.unreported.wrongly_ready_since = None;
        }
        let ready = self.resource.status.as_ref().is_some_and(reports_ready);
        let Some(why) = ready.then(|| self.serving_problem()).flatten() else {
            self.checks.unreported.wrongly_ready_since = None;
            return None;
        };
        let since = *self.checks.unreported.wrongly_ready_since.get_or_insert(self.now);
        let is_overdue = self.now - since.max(self.checks.invalidated_at) > MAX_FALSE_READY_TICKS;
        is_overdue.then(|| {
            format!(
                "the status has said for {} s that it is ready, and yet: {why}",
                MAX_FALSE_READY_TICKS / 10
            )
        })
    }

    /// Returns an error if the cluster is not actually ready. A paused cluster only has to be serving.
    fn readiness_problem(&self, pass: &Pass) -> Option<String> {
        let why = if self.resource.desired.paused {
            self.serving_problem()
        } else {
            self.spec_mismatch(&pass.plan, true)
        };
        why.map(|why| format!("the status says that it is ready, and yet: {why}"))
    }
}

/// Whether the `Ready` condition is true.
pub(crate) fn reports_ready(status: &ValkeyClusterStatus) -> bool {
    status.conditions.iter().any(|c| c.type_ == "Ready" && c.status == "True")
}

/// Whether the `Degraded` condition is true.
fn degraded(status: &ValkeyClusterStatus) -> bool {
    status.conditions.iter().any(|c| c.type_ == "Degraded" && c.status == "True")
}

/// Whether the status lists a backup failure while a rewind waits for the backup.
fn explains_waiting_rewind(status: &ValkeyClusterStatus) -> bool {
    status.rewind.as_ref().is_some_and(|rewind| rewind.phase == RewindState::Checking)
        && status.problems.iter().any(|listed| StatusReason::from(listed.reason.as_str()).is_backup_failure())
}

/// Returns an error unless `status.problems` and the `Degraded` condition agree on the worst problem.
fn problem_list_mismatch(status: &ValkeyClusterStatus) -> Option<String> {
    // An invalid spec comes first in the list, and has a condition of its own.
    let worst = status.problems.get(usize::from(status.state == Some(State::Failed)));
    let worst = worst.filter(|listed| StatusReason::from(listed.reason.as_str()).is_degrading());
    let condition = status.conditions.iter().find(|c| c.type_ == "Degraded");
    let agree = match (worst, condition) {
        (Some(worst), Some(c)) => {
            c.reason == worst.reason && c.message.starts_with(worst.problem.trim_end_matches('…'))
        }
        (worst, condition) => worst.is_none() && condition.is_none(),
    };
    (!agree).then(|| format!("status.problems starts with {worst:?}, but Degraded is {condition:?}"))
}

/// Identifies what is blocked: the kind of step that has failed, or else the name of the Pod whose removal is
/// blocked. Empty if there is neither.
fn blocked_subject(blocked: &Blocked) -> String {
    match &blocked.failure {
        Some(failure) => format!("{:?}", failure.kind),
        None => blocked.kept_pod.as_ref().map_or_default(ToString::to_string),
    }
}

/// Whether a condition shows the user why the step is blocked.
fn is_in_conditions(status: &ValkeyClusterStatus, blocked: &Blocked) -> bool {
    let cause = blocked.failure.as_ref().map_or_else(|| blocked.advice.to_string(), ToString::to_string);
    status.conditions.iter().any(|condition| condition.message.contains(&cause))
}

/// Whether a step that is blocked for this reason unblocks by itself, once another step completes or on the
/// next retry.
fn is_transient(code: BlockReason) -> bool {
    matches!(
        code,
        BlockReason::WouldLoseCopy
            | BlockReason::DisruptionBudget
            | BlockReason::MigrationFailed
            | BlockReason::BackingOff
    )
}

/// Returns an error if the history lacks the last loss, or a failover that this pass has announced.
fn missing_history(status: &ValkeyClusterStatus, events: &[EventNote]) -> Option<String> {
    let history = &status.history;
    if let Some(loss) = &status.last_loss
        && !history.iter().any(|entry| entry.kind == HistoryKind::Loss && entry.time >= loss.time)
    {
        return Some(format!("the history lacks {loss:?}"));
    }
    // Each kind keeps at least five entries, so a fuller history may have dropped the failover.
    let failovers = events.iter().filter(|event| event.reason == "FailoverCompleted");
    let mut successors = failovers.filter_map(|event| event.pod.as_ref()).filter(|_| history.len() < 5);
    let is_listed = |pod: &str| history.iter().any(|entry| entry.successor == pod);
    let serves_slots = |pod: &str| {
        status
            .topology
            .iter()
            .any(|shard| !shard.slots.is_empty() && shard.primary.as_ref().is_some_and(|p| p.pod == pod))
    };
    let (missing, _) = successors.find(|(pod, _)| serves_slots(pod.as_str()) && !is_listed(pod.as_str()))?;
    Some(format!("the history lacks the failover to {missing}: {history:?}"))
}
