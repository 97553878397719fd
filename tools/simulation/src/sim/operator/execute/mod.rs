//! Executes steps like the real executor, which checks a step's guard (its preconditions) and then performs a
//! single write.

mod api_steps;
mod copy_comparison;
mod failover;
mod in_sync;
mod lost_primary;

use rand::RngExt as _;
use valkey_cluster_operator::execute::valkey::failover_effects::ForcedFailover;
use valkey_cluster_operator::execute::valkey::failover_guard::FailoverRequest;
use valkey_cluster_operator::execute::valkey::guard::Checked;
use valkey_cluster_operator::execute::valkey::{failover_guard, guard, outcome};
use valkey_cluster_operator::model::copy_sample::KeyDifference;
use valkey_cluster_operator::model::memory_pressure::defrag::ACTIVE_DEFRAG;
use valkey_cluster_operator::model::node::{NODENAME, RELEASED_PREFIX};
use valkey_cluster_operator::model::step::DeletionPrecondition;
use valkey_cluster_operator::model::valkey_config::PING_INTERVAL;
use valkey_cluster_operator::model::valkey_config::SERVE_STALE_DATA;
use valkey_cluster_operator::model::{
    DataLayout, Desired, Failure, NodeStep, Outcome, PodName, PodUid, Shard, Slots, Snapshot, Step, Target,
};
use valkey_cluster_operator::plan::analysis::copy_comparison::comparison_before;
use valkey_cluster_operator::plan::analysis::in_sync::required_successor_claim;
use valkey_cluster_operator::resources;

use crate::sim::run::tally;
use crate::sim::state::operator::AppliedSettings;
use crate::sim::world::World;

/// Maximum rounds of epoch bumps within one step.
const EPOCH_ROUNDS: usize = 10;

/// Why a step was skipped or failed.
#[derive(Debug)]
pub enum StepError {
    /// The step was skipped, because a precondition no longer holds.
    Stale(String),
    /// The step was rejected, or its result is unknown.
    Failed(String),
    /// The step was skipped, because these replicas differ from their primary.
    CopiesDiffer(Vec<KeyDifference>),
}

impl From<outcome::StepError> for StepError {
    fn from(error: outcome::StepError) -> Self {
        match error {
            outcome::StepError::Stale(why) => Self::Stale(why),
            outcome::StepError::Failed(why) => Self::Failed(why),
        }
    }
}

impl World {
    /// Executes a step that was planned from `snapshot`.
    pub(crate) fn execute(
        &mut self,
        step: &Step,
        snapshot: &Snapshot,
        applied: &mut AppliedSettings,
    ) -> Outcome {
        if self.operator_faults.steps_to_reject > 0 {
            self.operator_faults.steps_to_reject -= 1;
            self.tally.increment(tally::STEPS_REJECTED);
            return Outcome::Failed("refused by the world".into());
        }
        // Some promotions must first record the successor in the status's in-sync set, which needs the API
        // server.
        let claim = required_successor_claim(snapshot, step);
        if self.outage_caches().is_some() && (matches!(step, Step::Api(_)) || claim.is_some()) {
            return Outcome::Failed("the API server does not answer".into());
        }
        let result = claim.map_or(Ok(()), |claim| self.record_in_sync(&claim)).and_then(|()| match step {
            Step::Api(step) => self.run_api_step(step, snapshot),
            Step::Node(node_step) => {
                if let Some(comparison) = comparison_before(snapshot, step) {
                    self.run_node_step(&comparison, snapshot, applied)?;
                }
                self.run_node_step(node_step, snapshot, applied)
            }
        });
        let outcome = match result {
            Ok(()) => Outcome::Done,
            Err(StepError::Stale(why)) => Outcome::Stale(why),
            Err(StepError::Failed(why)) if matches!(step, Step::Api(_)) => {
                Outcome::Failed(Failure::from_api(&why))
            }
            Err(StepError::Failed(why)) => Outcome::Failed(why.into()),
            Err(StepError::CopiesDiffer(differences)) => Outcome::CopiesDiffer(differences),
        };
        if self.operator_faults.responses_to_lose > 0 {
            self.operator_faults.responses_to_lose -= 1;
            self.tally.increment(tally::RESPONSES_LOST);
            return Outcome::Failed("the answer never came".into());
        }
        outcome
    }

    fn run_node_step(
        &mut self,
        step: &NodeStep,
        facts: &Snapshot,
        applied: &mut AppliedSettings,
    ) -> Result<(), StepError> {
        let (stale, desired) = (StepError::Stale, &facts.desired);
        match step {
            NodeStep::MigrateSlots { on, to, slots } => {
                let (source, target) =
                    (self.verified_facts(on).map_err(stale)?, self.verified_facts(to).map_err(stale)?);
                let verdict = guard::check_migrate_slots(&source, &target, slots);
                if let Checked::Proceed(remaining) = verdict.map_err(StepError::Stale)? {
                    let (now, rng) = (self.now, &mut self.rng);
                    self.valkey
                        .migrate_slots(&on.node, &to.node, &remaining, now, rng)
                        .map_err(StepError::Failed)?;
                }
            }
            NodeStep::MigrateSlotsByKey { on, to, slots } => {
                let (source, target) =
                    (self.verified_facts(on).map_err(stale)?, self.verified_facts(to).map_err(stale)?);
                let verdict = guard::check_migrate_by_key(&source, &target, slots);
                if let Checked::Proceed(remaining) = verdict.map_err(StepError::Stale)? {
                    let (now, rng) = (self.now, &mut self.rng);
                    self.valkey
                        .migrate_by_key(&on.node, &to.node, &remaining, true, now, rng)
                        .map_err(StepError::Failed)?;
                }
            }
            NodeStep::RollBackSlots { on, to, slots, .. } => {
                let (source, target) =
                    (self.verified_facts(on).map_err(stale)?, self.verified_facts(to).map_err(stale)?);
                if let Checked::Proceed(remaining) =
                    guard::check_migrate_by_key(&source, &target, slots).map_err(stale)?
                {
                    self.valkey.roll_back(&on.node, &to.node, &remaining).map_err(StepError::Failed)?;
                }
            }
            NodeStep::ClaimImportedSlots { on, from, at, slots } => {
                self.claim_imported_slots(on, from, *at, slots)?;
            }
            NodeStep::ClearMigrationState { on, slots } => {
                let primary = self.verified_facts(on).map_err(stale)?;
                guard::check_clear_migration_state(&primary, slots).map_err(StepError::Stale)?;
                for slot in slots.iter() {
                    self.valkey.set_slot(&on.node, slot, None);
                }
            }
            NodeStep::HoldWrites { on, ms } => self.hold_writes(on, *ms)?,
            NodeStep::SwitchTlsMode { on, to } => self.switch_tls_mode(on, *to).map_err(StepError::Failed)?,
            NodeStep::Configure { on, settings, only_empty } => {
                let facts = self.verified_facts(on).map_err(stale)?;
                guard::check_configure(&facts, *only_empty).map_err(StepError::Stale)?;
                self.check_files_exist(on, settings).map_err(StepError::Failed)?;
                for (key, value) in settings {
                    if let Err(why) = self.configure(&on.node, key, value) {
                        applied.insert((on.node.clone(), key.clone()), (value.clone(), Err(why.clone())));
                        return Err(StepError::Failed(why));
                    }
                    let reported = self.valkey.nodes[&on.node].config[key].clone();
                    applied.insert((on.node.clone(), key.clone()), (value.clone(), Ok(reported)));
                }
            }
            NodeStep::EnableReplication { on } => {
                self.verified_facts(on).map_err(stale)?;
                self.check_prestarted_join(&on.pod);
                self.valkey.get_mut(&on.node).enable_replication();
            }
            NodeStep::SetUser { on, user, rules } => {
                self.verified_facts(on).map_err(stale)?;
                self.set_user(&on.node, user, rules, applied).map_err(StepError::Failed)?;
            }
            NodeStep::RemoveUser { on, user } => {
                self.verified_facts(on).map_err(stale)?;
                self.valkey.get_mut(&on.node).users.remove(user);
            }
            // Function libraries and free pages are not simulated.
            NodeStep::Library { on, .. } | NodeStep::PurgeMemory { on } => {
                self.verified_facts(on).map_err(stale)?;
            }
            NodeStep::UpdateReplicationPassword { on } => {
                self.verified_facts(on).map_err(stale)?;
                let password = self.system_secret.password_hashes().replication;
                self.valkey.get_mut(&on.node).primary_password = password;
            }
            NodeStep::AssignSlots { on, slots } => self.assign_slots(on, slots)?,
            NodeStep::SetEpoch { on, epoch } => {
                let facts = self.verified_facts(on).map_err(stale)?;
                if let Checked::Proceed(epoch) =
                    guard::check_set_epoch(&facts, *epoch).map_err(StepError::Stale)?
                {
                    self.valkey.set_config_epoch(&on.node, epoch).map_err(StepError::Failed)?;
                }
            }
            NodeStep::KeepServing { on, settings } => {
                self.verified_facts(on).map_err(stale)?;
                self.valkey.get_mut(&on.node).config.extend(settings.clone());
            }
            NodeStep::SetPingInterval { on, ms } => {
                self.verified_facts(on).map_err(stale)?;
                self.valkey.get_mut(&on.node).config.insert(PING_INTERVAL.to_owned(), ms.to_string());
            }
            NodeStep::EnableDefrag { on } => {
                self.verified_facts(on).map_err(stale)?;
                if self.valkey.load.is_some_and(|load| load.can_defragment) {
                    self.configure(&on.node, ACTIVE_DEFRAG, "yes").map_err(StepError::Failed)?;
                } else {
                    let refusal = ("yes".to_owned(), Err("it requires a modified jemalloc".to_owned()));
                    applied.insert((on.node.clone(), ACTIVE_DEFRAG.to_owned()), refusal);
                }
            }
            NodeStep::AdjustMaxmemory { on, to, min_resident } => {
                self.verified_facts(on).map_err(stale)?;
                if self.valkey.nodes[&on.node].footprint().total() < *min_resident {
                    return Err(stale("its resident memory has fallen".to_owned()));
                }
                self.valkey.get_mut(&on.node).config.extend(to.settings());
            }
            NodeStep::StopBusyPrimary { on, replica, offset } => {
                self.stop_busy_primary(on, replica, *offset).map_err(stale)?;
            }
            NodeStep::RaiseEpochs { on, above } => self.raise_epochs(on, *above)?,
            NodeStep::BumpEpoch { on } => {
                guard::check_bump_epoch(&self.verified_facts(on).map_err(stale)?).map_err(stale)?;
                self.valkey.bump_epoch(&on.node);
            }
            NodeStep::Meet { on, with } => self.meet_peers(on, with)?,
            NodeStep::Replicate { on, primary } => {
                let facts = self.verified_facts(on).map_err(stale)?;
                if guard::check_replicate(&facts, primary).map_err(StepError::Stale)? != Checked::AlreadyDone
                {
                    if facts.keys == 0 {
                        self.valkey
                            .config_set(&on.node, SERVE_STALE_DATA, "no")
                            .map_err(StepError::Failed)?;
                    }
                    self.valkey.replicate(&on.node, primary, self.now).map_err(StepError::Failed)?;
                }
            }
            NodeStep::GuardFork { on, limits, sync } => {
                self.verified_facts(on).map_err(stale)?;
                self.guard_fork(on, *limits, sync.clone()).map_err(|why| {
                    StepError::Failed(self.resource.suggestions.record_error(&why, why.remedy()))
                })?;
            }
            NodeStep::MarkStale { on, primary, has_diverged } => {
                self.mark_stale(on, primary, *has_diverged).map_err(stale)?;
            }
            NodeStep::AcceptStale { on } => self.accept_stale(on).map_err(stale)?,
            NodeStep::CompareCopies { on, replicas, required } => {
                self.compare_copies(on, replicas, required)?;
            }
            NodeStep::Shutdown { id, at } => self.shut_down(id, *at).map_err(stale)?,
            NodeStep::Retire { on } => self.retire(on, true)?,
            NodeStep::CancelRetirement { on } => {
                self.retire(on, false)?;
                // The spec was reverted after the replacement Pod was placed, so exempt that Pod from the
                // check that copies are spread over the workers.
                self.checks.invalidated_at = self.now;
            }
            NodeStep::HandOver { on, from, detach } => self.hand_over(on, from, detach, facts)?,
            NodeStep::AdmitClients { on } => {
                self.verified_facts(on).map_err(stale)?;
                self.admit_clients(&on.node, facts);
            }
            NodeStep::CloseClients { on, .. } => {
                self.verified_facts(on).map_err(stale)?;
                self.close_clients(&on.node);
            }
            NodeStep::AllowTermination { on, only_if } => self.allow_termination(on, *only_if, desired)?,
            NodeStep::ForceFailover { on, dead, at, by, offset, witnesses } => {
                let request = FailoverRequest { dead, by: *by, offset: *offset };
                self.force_failover(ForcedFailover { candidate: on, witnesses, primary_ip: *at, request })?;
            }
            NodeStep::ForgetLostPrimary { id, at, on } => self.forget_lost_primary(id, *at, on)?,
            NodeStep::ReassignLostSlots { on, slots } | NodeStep::RestoreSlots { on, slots } => {
                let facts = self.verified_facts(on).map_err(stale)?;
                let missing =
                    failover_guard::check_reassign_lost_slots(&facts, slots).map_err(StepError::Stale)?;
                if matches!(step, NodeStep::ReassignLostSlots { .. }) {
                    self.check_receiver_of_lost_slots(&on.node, &missing);
                }
                self.valkey.add_slots(&on.node, &missing).map_err(StepError::Stale)?;
                self.valkey.bump_epoch(&on.node);
            }
            NodeStep::Forget { id, on } => {
                for node in self.nodes_that_may_forget(id, on).map_err(stale)? {
                    if self.valkey.nodes[&node].peers.contains_key(id) {
                        self.valkey.forget(&node, id, self.now).map_err(StepError::Failed)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Bumps the primaries' epochs in turn until they exceed `above`, for at most `EPOCH_ROUNDS` rounds. After
    /// each bump, the node pings the other primaries so that they learn its epoch.
    fn raise_epochs(&mut self, primaries: &[Target], above: u64) -> Result<(), StepError> {
        for target in primaries.iter().cycle().take(primaries.len() * EPOCH_ROUNDS) {
            if self.verified_facts(target).map_err(StepError::Stale)?.own.slots.is_empty() {
                return Err(StepError::Stale("it owns no slots".to_owned()));
            }
            if self.valkey.nodes[&target.node].epoch <= above {
                self.valkey.bump_epoch(&target.node);
                for other in primaries.iter().filter(|other| other.node != target.node) {
                    self.valkey.ping(&target.node, &other.node, self.now, &mut self.rng);
                }
            }
        }
        Ok(())
    }

    /// Drops all keys if the current spec still asks for it. Then records in the status the shard count and Pod
    /// revision (`shape`) that the purge was for. One in ten of these status writes fails, as an injected
    /// fault.
    fn purge(&mut self, on: &[Target], shape: &DataLayout) -> Result<(), StepError> {
        let live = self.current_spec();
        let live_layout = DataLayout { shards: live.shards, revision: resources::pod_revision(&live) };
        if !live.purge || live.paused || live_layout != *shape || self.resource.shape.as_ref() == Some(shape)
        {
            return Err(StepError::Stale("the spec no longer requests it".to_owned()));
        }
        for target in on {
            self.verified_facts(target)
                .and_then(|facts| guard::check_purge_keys(&facts))
                .map_err(StepError::Stale)?;
        }
        if !self.checks.may_purge_keys {
            self.checks
                .record_violation(self.now, format!("keys are dropped for {shape}, and nothing has changed"));
        }
        let now = self.now;
        for target in on {
            let dropped = self.valkey.drop_keys(&target.node, now);
            self.clients.record_purge(&dropped);
        }
        if self.rng.random_bool(0.1) {
            return Err(StepError::Failed("the status could not be written".to_owned()));
        }
        let before = self.resource.shape.replace(shape.clone());
        self.checks.is_replacing_purged_pods |=
            before.is_some_and(|before| before.revision != shape.revision);
        self.checks.may_purge_keys = false;
        Ok(())
    }

    fn assign_slots(&mut self, on: &Target, slots: &Slots) -> Result<(), StepError> {
        let facts = self.verified_facts(on).map_err(StepError::Stale)?;
        self.record_formation_restart(slots);
        match guard::check_assign_slots(&facts, slots).map_err(StepError::Stale)? {
            Checked::Proceed(missing) => self.valkey.add_slots(&on.node, &missing).map_err(StepError::Stale),
            Checked::AlreadyDone => Ok(()),
        }
    }

    fn meet_peers(&mut self, on: &Target, peers: &[Target]) -> Result<(), StepError> {
        let (addresses, refused) = self.meetable_addresses(on, peers).map_err(StepError::Stale)?;
        for ip in &addresses {
            self.valkey.meet(&on.node, *ip, self.now, &mut self.rng);
        }
        match refused {
            Some(why) if addresses.is_empty() => Err(StepError::Stale(why)),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether all of the node's slots are also owned by other nodes that have higher epochs. If the node has
    /// no data, any epoch counts.
    pub(crate) fn is_superseded(&self, node: &crate::sim::valkey::Node) -> bool {
        // A node without data has nothing to lose, regardless of epochs.
        let newer = |n: &&crate::sim::valkey::Node| n.epoch > node.epoch || node.data.is_empty();
        let newer = self.valkey.nodes.values().filter(|n| n.owns_slots() && n.id != node.id).filter(newer);
        newer.fold(node.slots.clone(), |left, n| left.minus(&n.slots)).is_empty()
    }

    /// Sets or clears `cluster-replica-no-failover`, which marks a replica for removal.
    fn retire(&mut self, on: &Target, retired: bool) -> Result<(), StepError> {
        let facts = self.verified_facts(on).map_err(StepError::Stale)?;
        if retired {
            guard::check_retire(&facts).map_err(StepError::Stale)?;
            self.check_retirement(&facts.own.id);
        }
        let value = if retired { "yes" } else { "no" };
        self.valkey.config_set(&on.node, "cluster-replica-no-failover", value).map_err(StepError::Failed)
    }

    /// Lets the Pod's preStop hook finish, by setting the marker on the node that the hook waits for.
    fn allow_termination(
        &mut self,
        on: &Target,
        only_if: Option<DeletionPrecondition>,
        desired: &Desired,
    ) -> Result<(), StepError> {
        let facts = self.verified_facts(on).map_err(StepError::Stale)?;
        if let Some(only_if) = only_if {
            self.check_removal(only_if, &facts).map_err(StepError::Stale)?;
            self.check_deletion(&on.pod, &on.uid, (on.shard, only_if), desired);
        }
        let mark = format!("{RELEASED_PREFIX}{}", on.uid);
        self.valkey.config_set(&on.node, NODENAME, &mark).map_err(StepError::Failed)
    }

    /// Reports a violation if a deletion is unsafe, regardless of what the guard decided.
    fn check_deletion(
        &mut self,
        name: &PodName,
        uid: &PodUid,
        deletion: (Shard, DeletionPrecondition),
        desired: &Desired,
    ) {
        let (shard, only_if) = deletion;
        self.checks.record_operator_deletion(uid.clone());
        let Some(node) = self.process(name) else { return };
        if only_if == DeletionPrecondition::Unresponsive && self.may_presume_dead(node) {
            return self.record_presumed_dead(&node.id.clone());
        }
        if self.checks.partitions.presumed_dead.contains(&node.id) && self.valkey.is_out_of_contact(node) {
            return;
        }
        // An unreachable or isolated node may still claim slots that other nodes have taken over. Such a
        // claim does not make the deletion unsafe.
        let is_unreachable = matches!(
            only_if,
            DeletionPrecondition::Unreachable
                | DeletionPrecondition::Unresponsive
                | DeletionPrecondition::Isolated
        );
        // The new leader cannot know of this successor, which discards its rival's writes if it returns.
        if is_unreachable && self.unrecorded_promotion_tick(&node.id).is_some() {
            return self.record_presumed_dead(&node.id.clone());
        }
        let is_claim_valid = !is_unreachable || !self.is_superseded(node);
        if !node.slots.is_empty() && is_claim_valid {
            let why = format!("{name} owns slots {} and is deleted ({only_if:?})", node.slots);
            self.checks.record_violation(self.now, why);
            return;
        }
        let (before, after) = (self.in_sync(shard, None).len(), self.in_sync(shard, Some(name)).len());
        let min_replicas = before.min(usize::from(desired.replicas));
        // A deletion based on a stale snapshot is harmless: the preStop hook keeps the server running
        // until other replicas are in sync, and the next pass re-evaluates it.
        let is_held_by_hook = self.checks.operations.current_step.is_some_and(|a| !a.has_current_snapshot)
            && matches!(only_if, DeletionPrecondition::Retired { .. });
        if after < min_replicas && desired.wants(shard) && !is_held_by_hook {
            let why = format!(
                "deleting {name} leaves shard {shard} with {after} replicas in sync instead of {min_replicas}"
            );
            self.checks.record_violation(self.now, why);
        }
        if let Some(why) = self.poor_spread_after_deletion(shard, name).filter(|_| !is_unreachable) {
            self.checks.record_violation(self.now, why);
        }
    }
}
