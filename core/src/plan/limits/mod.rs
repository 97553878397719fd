//! Limits: the only place that rejects what the rules propose. It enforces a pause, a deletion, the
//! disruption budget, one hand-over at a time, the back-off after failed steps, the warning before
//! an upgrade, closed shards, and the role of this process in the leader election.

mod closed_shards;
mod leadership;
mod upgrade_warning;

use std::collections::BTreeSet;

use crate::model::history::RoleChange;
use crate::model::plan::FailureBackoff;
use crate::model::transfer::TransferKind;
use crate::model::{
    ApiStep, BlockReason, Blocked, Certificates, ExecutionLane, NodeStep, Object, Observed, Plan, PodUid,
    Proposal, Reason, Shard, Stage, Step, StepFailure, StepKind, Waiting,
};
use crate::plan::analysis::{disrupted_shards, purge};
use crate::view::ClusterView;
use crate::view::history::shards_in_vote_cooldown;

/// Returns the plan with only those steps that may be done now.
pub(super) fn apply_limits(v: &ClusterView<'_>, mut proposed: Plan, attempts: &FailureBackoff) -> Plan {
    closed_shards::wait_until_closed(v, &mut proposed);
    let Plan { steps, mut blocked, mut waiting, fences, shards_to_close, mut balance_record, .. } = proposed;
    let mut limits = Limits::new(v, attempts, &steps, !waiting.is_empty());
    let mut admitted: Vec<Proposal> = Vec::with_capacity(steps.len());
    for p in steps {
        match limits.check(&p) {
            Ok(()) => admitted.push(p),
            Err(Rejection::Postponed) => {}
            // The condition of the backups reports it.
            Err(_) if p.step.is_for_backup() => {}
            Err(_) if p.step.is_prestart() => {}
            Err(Rejection::Blocked(no)) => blocked.push(no),
            Err(Rejection::Waiting(later)) => waiting.push(later),
        }
    }
    if v.snapshot.desired.paused || v.snapshot.desired.deleting || name_conflict(v).is_some() {
        waiting.clear();
        balance_record = None;
    }
    let is_mistake = |b: &Blocked| {
        matches!(
            b.code,
            BlockReason::SettingRefused
                | BlockReason::UserRefused
                | BlockReason::ExternalRefused
                | BlockReason::AddressUnusable
        ) || b.failure.as_ref().is_some_and(|failure| failure.is_for_address)
    };
    let has_other_work = limits.busy || !blocked.iter().all(is_mistake);
    balance_record.take_if(|record| record.is_running_round() && has_other_work);
    blocked.sort();
    blocked.dedup_by(|a, b| a.code == b.code && a.message == b.message);
    waiting.sort();
    postpone_prestarts(&mut admitted, &blocked);
    let mut plan = Plan {
        steps: without_duplicates(admitted),
        blocked,
        waiting,
        fences,
        shards_to_close,
        balance_record,
        ..Plan::default()
    };
    upgrade_warning::wait_for_warning(v, &mut plan);
    leadership::restrict_to_role(v.snapshot, &mut plan);
    plan
}

/// Why a step is not done now.
enum Rejection {
    /// It comes after other steps, which are reported themselves.
    Postponed,
    Blocked(Blocked),
    Waiting(Waiting),
}

/// The facts about the cluster and about all proposed steps that decide which steps may be done.
struct Limits<'v, 'a> {
    view: &'v ClusterView<'a>,
    attempts: &'v FailureBackoff,
    /// Whether there is anything to do or to wait for besides the balance of primaries and of load.
    busy: bool,
    /// Whether a step that all others depend on cannot be done now.
    halted: bool,
    /// Whether the nodes are switched between plain text and TLS.
    switching_tls: bool,
    /// The shards whose stopping or podless primary hands over now.
    leaving: BTreeSet<Shard>,
    /// The sources and targets of the slot migrations that begin. One that is delayed after a
    /// failure does not count, because it may never succeed.
    migrating: BTreeSet<Shard>,
    /// The settings, by Pod, whose original value could not be recorded.
    unrecorded_settings: BTreeSet<(PodUid, String)>,
    /// The Pods whose forks cannot be guarded now.
    unguarded: BTreeSet<PodUid>,
    disruptions: DisruptionLimits,
}

impl<'v, 'a> Limits<'v, 'a> {
    fn new(
        view: &'v ClusterView<'a>,
        attempts: &'v FailureBackoff,
        steps: &[Proposal],
        is_waiting: bool,
    ) -> Self {
        let held_back = |p: &Proposal| attempts.held_back(&p.step, view.snapshot.now).is_some();
        let due = steps.iter().filter(|p| !held_back(p));
        let switches_tls = |p: &Proposal| {
            matches!(p.step, Step::Node(NodeStep::SwitchTlsMode { .. })) && p.why == Reason::Settings
        };
        Self {
            view,
            attempts,
            busy: is_waiting || steps.iter().any(|p| !is_independent(p)),
            halted: steps.iter().any(|p| p.step.lane() == ExecutionLane::First && held_back(p)),
            switching_tls: steps.iter().any(switches_tls),
            leaving: shards_with_leaving_primary(steps),
            migrating: due.filter_map(|p| migration_shards(&p.step)).flatten().collect(),
            unrecorded_settings: unrecorded_settings(steps, view, attempts),
            unguarded: steps.iter().filter_map(|p| guarded_pod(&p.step).filter(|_| held_back(p))).collect(),
            disruptions: DisruptionLimits::new(view, steps),
        }
    }

    /// Checks a step. The first check that rejects it decides what is reported. An admitted step
    /// uses the budget, so that the checks of the next ones depend on it.
    fn check(&mut self, p: &Proposal) -> Result<(), Rejection> {
        if p.step.keeps_serving() {
            // Clients wait for it, also in a pause.
            let is_held_back = self.attempts.held_back(&p.step, self.view.snapshot.now).is_some();
            if !is_held_back {
                return Ok(());
            }
        }
        if self.is_early_balance(p) || self.is_overtaken(&p.step) || self.lacks_cluster_bus(&p.step) {
            return Err(Rejection::Postponed);
        }
        if let Some(no) = refusal_of_step(self.view, p, self.attempts) {
            return Err(Rejection::Blocked(no));
        }
        if self.is_halted(&p.step) || self.lacks_original_value(&p.step) || self.lacks_guard(&p.step) {
            return Err(Rejection::Postponed);
        }
        self.disruptions.check_budget(p)?;
        self.disruptions.check_hand_over(&p.step)
    }

    /// Whether the step balances primaries while there is anything else to do.
    fn is_early_balance(&self, p: &Proposal) -> bool {
        p.why == Reason::SpreadPrimaries && self.busy
    }

    /// Whether the step has to wait for a change of roles or for a migration in its shard.
    ///
    /// A hand-over would end a slot migration. The hand-over of a stopping primary therefore comes
    /// before new migrations, and any other hand-over comes after them.
    fn is_overtaken(&self, step: &Step) -> bool {
        match step {
            Step::Node(NodeStep::HandOver { on, .. }) => {
                self.migrating.contains(&on.shard) && !self.leaving.contains(&on.shard)
            }
            // It would be stopped as soon as the migration shows.
            Step::Api(ApiStep::StartTransfer(task)) => {
                task.work.kind() == TransferKind::Backup && !self.migrating.is_empty()
            }
            step => migration_shards(step).into_iter().flatten().any(|shard| self.leaving.contains(&shard)),
        }
    }

    /// Whether the step needs nodes that can talk to each other, which they cannot while they are
    /// switched between plain text and TLS.
    fn lacks_cluster_bus(&self, step: &Step) -> bool {
        self.switching_tls
            && matches!(
                step,
                Step::Node(
                    NodeStep::HandOver { .. }
                        | NodeStep::MigrateSlots { .. }
                        | NodeStep::MigrateSlotsByKey { .. }
                        | NodeStep::Meet { .. }
                        | NodeStep::Replicate { .. }
                )
            )
    }

    /// Whether the step depends on one that cannot be done now.
    fn is_halted(&self, step: &Step) -> bool {
        self.halted && !matches!(step.lane(), ExecutionLane::First | ExecutionLane::Urgent)
    }

    /// Whether the step forks a primary whose guard could not be started.
    fn lacks_guard(&self, step: &Step) -> bool {
        matches!(step, Step::Node(NodeStep::MigrateSlots { on, .. }) if self.unguarded.contains(&on.uid))
    }

    /// Whether the step sets a key whose original value is not recorded, so that it could never be
    /// restored.
    fn lacks_original_value(&self, step: &Step) -> bool {
        match step {
            Step::Node(NodeStep::Configure { on, settings, .. }) => {
                settings.keys().any(|key| self.unrecorded_settings.contains(&(on.uid.clone(), key.clone())))
            }
            _ => false,
        }
    }
}

fn guarded_pod(step: &Step) -> Option<PodUid> {
    if let Step::Node(NodeStep::GuardFork { on, .. }) = step { Some(on.uid.clone()) } else { None }
}

/// Leaves out prestarts beside a Pod that is needed now, or may be after a repair. They could take
/// its room.
fn postpone_prestarts(steps: &mut Vec<Proposal>, blocked: &[Blocked]) {
    let needs_room = |p: &Proposal| match p.step.kind() {
        StepKind::CreatePod => !p.step.is_prestart(),
        kind => kind == StepKind::DeletePod && p.why == Reason::Repair,
    };
    let was_refused = |b: &Blocked| b.failure.as_ref().is_some_and(|f| f.kind == StepKind::CreatePod);
    if steps.iter().any(needs_room) || blocked.iter().any(was_refused) {
        steps.retain(|p| !p.step.is_prestart());
    }
}

/// Removes duplicate steps. The reason of the earliest rule is kept.
fn without_duplicates(steps: Vec<Proposal>) -> Vec<Proposal> {
    let mut seen = BTreeSet::new();
    let first: Vec<bool> = steps.iter().map(|p| seen.insert(&p.step)).collect();
    steps.into_iter().zip(first).filter_map(|(p, first)| first.then_some(p)).collect()
}

/// Returns the source and the target shard of a slot migration that begins, or is rolled back.
fn migration_shards(step: &Step) -> Option<[Shard; 2]> {
    match step {
        Step::Node(
            NodeStep::MigrateSlots { on, to, .. }
            | NodeStep::MigrateSlotsByKey { on, to, .. }
            | NodeStep::RollBackSlots { on, to, .. },
        ) => Some([on.shard, to.shard]),
        _ => None,
    }
}

/// Returns the shards whose stopping or podless primary hands over now.
fn shards_with_leaving_primary(steps: &[Proposal]) -> BTreeSet<Shard> {
    let repairs = steps.iter().filter(|p| p.why == Reason::Repair);
    repairs
        .filter_map(|p| {
            if let Step::Node(NodeStep::HandOver { on, .. }) = &p.step { Some(on.shard) } else { None }
        })
        .collect()
}

/// Whether the step is independent of all others: it only publishes the state, or waits itself
/// until nothing else is to be done.
fn is_independent(p: &Proposal) -> bool {
    p.why == Reason::SpreadPrimaries
        || p.step.is_for_backup()
        || p.step.is_for_address()
        || p.step.keeps_serving()
        || matches!(
            p.step,
            Step::Api(ApiStep::SetGate { .. } | ApiStep::SetMetadata { .. } | ApiStep::Apply(_))
        )
}

/// Returns the settings, by Pod, whose original value is not recorded because that step failed a
/// moment ago.
fn unrecorded_settings(
    steps: &[Proposal],
    v: &ClusterView<'_>,
    attempts: &FailureBackoff,
) -> BTreeSet<(PodUid, String)> {
    let held = steps.iter().filter(|p| attempts.held_back(&p.step, v.snapshot.now).is_some());
    let notes = held.filter_map(|p| match &p.step {
        Step::Api(ApiStep::SaveOriginalSetting { pod, before }) => Some((pod, before)),
        _ => None,
    });
    notes.flat_map(|(pod, before)| before.keys().map(|key| (pod.uid.clone(), key.clone()))).collect()
}

/// Returns the foreign object that keeps a new cluster from being created. A cluster that may have
/// data is repaired all the same, and only that object is left alone.
fn name_conflict<'a>(v: &ClusterView<'a>) -> Option<&'a String> {
    v.snapshot.kubernetes.conflicting_manager.as_ref().filter(|_| !v.snapshot.recorded.formation_started)
}

fn refusal_of_step(v: &ClusterView<'_>, p: &Proposal, attempts: &FailureBackoff) -> Option<Blocked> {
    let blocked = |code, message| Some(Blocked::new(code, None, message));
    let writes_secret = matches!(p.step, Step::Api(ApiStep::PublishCertificates(_)));
    if let Some(sentence) =
        name_conflict(v).or(v.snapshot.kubernetes.conflicting_manager.as_ref().filter(|_| writes_secret))
    {
        return blocked(BlockReason::ForeignOperator, sentence.clone());
    }
    if v.snapshot.desired.deleting && !matches!(p.step, Step::Node(NodeStep::AllowTermination { .. })) {
        return blocked(BlockReason::Deleting, "Cluster is being deleted; no further changes".to_owned());
    }
    if v.snapshot.desired.paused && !goes_on_in_a_pause(v, p) {
        return blocked(BlockReason::Paused, v.snapshot.desired.pause_message().to_owned());
    }
    if let (
        Step::Api(ApiStep::CreatePod { .. }),
        Some(Certificates { wanted: Err(why), published: None, .. }),
        true,
    ) = (&p.step, &v.snapshot.secrets.certificates, v.snapshot.desired.template.tls.is_some())
    {
        return blocked(BlockReason::CertificateRefused, why.clone());
    }
    let (until, error) = attempts.held_back(&p.step, v.snapshot.now)?;
    let failure = StepFailure::new(&p.step, error);
    let seconds = (until.since(v.snapshot.now) + 999) / 1000;
    let message = format!("{failure} (tried again in {seconds} s)");
    Some(Blocked { code: BlockReason::BackingOff, shard: None, message, failure: Some(failure) })
}

/// Whether the step protects the data or the clients, and changes no member.
fn goes_on_in_a_pause(v: &ClusterView<'_>, p: &Proposal) -> bool {
    match &p.step {
        Step::Api(ApiStep::SetGate { .. } | ApiStep::Apply(Object::Endpoints))
        | Step::Node(NodeStep::CloseClients { .. }) => true,
        Step::Api(ApiStep::Apply(Object::Budget)) => v.snapshot.recorded.formation_complete,
        // Without a guard no replica could sync again, as Valkey would do by itself.
        Step::Node(NodeStep::GuardFork { .. }) | Step::Api(ApiStep::RouteService { .. }) => {
            p.why == Reason::Repair
        }
        step => matches!(step.transfer_kind(), Some(TransferKind::Journal(_))),
    }
}

/// The disruptions that the accepted steps still allow.
struct DisruptionLimits {
    disrupted: BTreeSet<Shard>,
    /// The disrupted shards that only wait for a worker.
    stuck: BTreeSet<Shard>,
    max_disrupted: usize,
    /// The shard whose hand-over is under way, if there is one.
    handing_over: Option<Shard>,
    /// Whether a failover was forced a moment ago, so that its result is not visible yet.
    forced: bool,
    /// Shards that changed their primary so recently that Valkey 8.0 refuses another vote.
    in_cooldown: BTreeSet<Shard>,
    /// Whether the keys were purged, so that there is no reason to replace one shard after another.
    at_once: bool,
}

impl DisruptionLimits {
    fn new(v: &ClusterView<'_>, steps: &[Proposal]) -> Self {
        // A node whose Pod was deleted right after it took over is the primary all the same.
        let podless = |c: &RoleChange| {
            v.snapshot
                .valkey
                .podless_nodes
                .get(&c.new_primary)
                .and_then(Observed::reported)
                .is_some_and(|n| !n.slots().is_empty())
        };
        let leads =
            |c: &RoleChange| v.primary(c.shard).is_some_and(|(_, n)| n.id == c.new_primary) || podless(c);
        let mut disrupted = disrupted_shards::disrupted_shards(v);
        let mut stuck = disrupted_shards::shards_waiting_for_worker(v);
        for p in steps {
            match &p.step {
                // The replica counts as a copy of its shard again, so that the shard is disrupted.
                Step::Node(NodeStep::CancelRetirement { on }) => {
                    disrupted.insert(on.shard);
                }
                // Its replicas reconnect to the new primary, so that it counts against the budget.
                Step::Node(NodeStep::HandOver { on, .. }) => {
                    stuck.remove(&on.shard);
                }
                _ => {}
            }
        }
        Self {
            disrupted,
            stuck,
            max_disrupted: usize::from(v.snapshot.desired.max_disrupted_shards).max(1),
            handing_over: v
                .snapshot
                .history
                .handing_over(v.snapshot.now)
                .filter(|c| !leads(c))
                .map(|c| c.shard)
                .min(),
            forced: v.snapshot.history.just_forced(v.snapshot.now).next().is_some(),
            in_cooldown: shards_in_vote_cooldown(v),
            at_once: purge::was_purged(v),
        }
    }

    /// Allows a planned disruption while the budget of the spec is not used up.
    fn check_budget(&mut self, p: &Proposal) -> Result<(), Rejection> {
        let Some(shard) = disrupted_shards::shard_disrupted_by(p) else { return Ok(()) };
        let most = if self.at_once && p.why == Reason::Upgrade { usize::MAX } else { self.max_disrupted };
        let stuck = |s: &&Shard| p.why == Reason::Evacuate && self.stuck.contains(s);
        // What has begun continues. A new replacement always has to begin, even if its shard has
        // lost a member a moment ago.
        let goes_on =
            self.disrupted.contains(&shard) && matches!(p.step, Step::Node(NodeStep::HandOver { .. }));
        let others = self.disrupted.iter().filter(|s| **s != shard && !stuck(s));
        let before: BTreeSet<Shard> = others.copied().collect();
        if !goes_on && before.len() >= most {
            let message = format!(
                "Shard {shard} waits for {}: spec.maxDisruptedShards is {}",
                describe_shards(&before),
                self.max_disrupted
            );
            return Err(Rejection::Blocked(Blocked::new(
                BlockReason::DisruptionBudget,
                Some(shard),
                message,
            )));
        }
        self.disrupted.insert(shard);
        Ok(())
    }

    /// Allows one hand-over at a time. Simultaneous candidates take votes from each other, and the
    /// one that loses blocks its writes for the whole timeout (measured on Valkey 8.0.1: 6 of 8
    /// succeed in parallel, all 8 one after another).
    fn check_hand_over(&mut self, step: &Step) -> Result<(), Rejection> {
        let Step::Node(NodeStep::HandOver { on, .. }) = step else { return Ok(()) };
        let shard = on.shard;
        let wait =
            |message| Rejection::Waiting(Waiting { shard: Some(shard), stage: Stage::HandingOver, message });
        if let Some(other) = self.handing_over {
            return Err(wait(format!("Failover of shard {shard} waits for shard {other}")));
        }
        if self.forced {
            return Err(wait(format!("Failover of shard {shard} waits for the current failover")));
        }
        if self.in_cooldown.contains(&shard) {
            return Err(wait(format!("Failover of shard {shard} waits: its primary has just changed")));
        }
        self.handing_over = Some(shard);
        Ok(())
    }
}

/// Returns a list of shards for a message: the first ones by number, and how many others there are.
fn describe_shards(shards: &BTreeSet<Shard>) -> String {
    const SHOWN: usize = 10;
    let list: Vec<String> = shards.iter().take(SHOWN).map(ToString::to_string).collect();
    let what = if list.len() == 1 { "shard" } else { "shards" };
    match shards.len() - list.len() {
        0 => format!("{what} {}", list.join(", ")),
        more => format!("{what} {} and {more} others", list.join(", ")),
    }
}
