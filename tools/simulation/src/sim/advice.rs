//! Simulates a user who applies the fixes that the status suggests, to check that they work.
//!
//! The user relies only on the status, and applies one remedy per problem. The run fails if the cluster
//! does not become Ready afterwards.

use valkey_cluster_operator::api::StatusReason;
use valkey_cluster_operator::model::advice::Remedy;
use valkey_cluster_operator::resources::valkey_conf::memory_limit;

use crate::sim::run::script::Action;
use crate::sim::run::tally;
use crate::sim::state::load::MIB;
use crate::sim::ticks;
use crate::sim::world::World;

/// Ticks that a problem must persist before the user acts. It is short enough that the user acts before the
/// simulation considers the cluster settled.
const USER_REACTION_TICKS: i64 = 40;

/// The factor by which the user raises a value if the advice gives no number. Large enough for every
/// shortage in the scripts.
const INCREASE_FACTOR: u16 = 4;

impl World {
    /// Applies a remedy for a persistent problem, if the script has enabled `follow advice`. Returns
    /// whether a remedy was applied.
    pub(crate) fn follow_advice(&mut self) -> bool {
        let Some(advice_follower) = &mut self.advice_follower else { return false };
        let mut conditions = self.resource.status.iter().flat_map(|status| &status.conditions);
        let Some(problem) = conditions.find(|c| c.type_ == "Degraded" && c.status == "True") else {
            advice_follower.current_problem = None;
            return false;
        };
        let ongoing = advice_follower.current_problem.take().filter(|(reason, _)| *reason == problem.reason);
        let (reason, since) = advice_follower
            .current_problem
            .insert(ongoing.unwrap_or((problem.reason.clone(), self.now)))
            .clone();
        if self.now - since < USER_REACTION_TICKS
            || advice_follower.remedied.iter().any(|(remedied_reason, _)| *remedied_reason == reason)
        {
            return false;
        }
        let choice = advice_follower.choice;
        // `kubectl valkey status` prints the reason's generic remedy below the message.
        let general = general_remedy(&reason.as_str().into());
        let specific = self.actions_for(&self.resource.suggestions.for_problems());
        let offered = if specific.is_empty() { self.actions_for(general.as_slice()) } else { specific };
        let Some(remedy) = offered.iter().cycle().nth(choice) else { return false };
        self.apply_action(remedy, false);
        self.tally.increment(tally::REMEDIES);
        self.trace.part.remedies.push(format!("{remedy} for {reason}"));
        if let Some(advice_follower) = &mut self.advice_follower {
            advice_follower.remedied.push((reason, remedy.to_string()));
        }
        true
    }

    /// Every ten seconds, resolves each reported `StaleCopy` (a node that may lack confirmed writes) as a
    /// user would: requests a refill from the backup journal if possible, and otherwise accepts the loss.
    pub(crate) fn resolve_stale_copies(&mut self) {
        if self.now % ticks(10_000) != 0 || self.kube.unreachable {
            return;
        }
        let resource = &mut self.resource;
        for remedy in &resource.suggestions.for_refusals {
            let Remedy::ResolveStaleCopy { node, can_refill } = remedy else { continue };
            if *can_refill && resource.desired.has_journal() {
                resource.refill.insert(node.clone());
            } else {
                resource.accept_loss.insert(node.clone());
            }
        }
    }

    /// Lists the applied remedies as a suffix for a failure message. Empty if none were applied.
    pub(crate) fn failed_remedies(&self) -> String {
        let remedied = self.advice_follower.iter().flat_map(|advice_follower| &advice_follower.remedied);
        let suffixes = remedied.map(|(reason, remedy)| format!("; the remedy for {reason} was: {remedy}"));
        suffixes.collect::<Vec<_>>().concat()
    }

    /// Converts remedies to the simulation actions that apply them. The order is fixed, because `follow advice`
    /// in a script selects an action by index. A remedy with an amount, such as `RaiseShardsBy`, overrides its
    /// counterpart without one, such as `RaiseShards`.
    fn actions_for(&self, remedies: &[Remedy]) -> Vec<Action> {
        let desired = &self.resource.desired;
        let (mut limit, mut shards, mut revert, mut add, mut uncordon, mut image) =
            (None, None, None, None, None, None);
        // The remedies for the worst problem come first. Apply them last, so that their amounts override
        // the others.
        for remedy in remedies.iter().rev() {
            match *remedy {
                Remedy::RaiseMemoryLimit => {
                    limit =
                        limit.or(memory_limit(desired).map(|bytes| bytes / MIB * u64::from(INCREASE_FACTOR)));
                }
                Remedy::RaiseMemoryLimitTo(bytes) => limit = Some(bytes / MIB),
                Remedy::RaiseShards => shards = shards.or(Some(desired.shards * 2)),
                Remedy::RaiseShardsBy(more) => shards = Some(desired.shards + more),
                Remedy::RevertShardsTo(count) => revert = Some(Action::Shards(count)),
                Remedy::AddWorker => add = Some(Action::AddWorker),
                Remedy::UncordonWorker => {
                    let cordoned = (1..).zip(self.kube.workers.values()).find(|(_, w)| !w.worker.schedulable);
                    uncordon = cordoned.map(|(number, _)| Action::Uncordon(number));
                }
                Remedy::CorrectImage => image = Some(Action::Image("valkey:9".to_owned())),
                // `resolve_stale_copies` handles this in every run.
                Remedy::ResolveStaleCopy { .. } => {}
            }
        }
        let all = [limit.map(Action::Memory), shards.map(Action::Shards), revert, add, uncordon, image];
        all.into_iter().flatten().collect()
    }
}

/// Returns the fix that the simulated user would choose after reading the advice in [`StatusReason::remedy`].
fn general_remedy(reason: &StatusReason) -> Option<Remedy> {
    match reason {
        StatusReason::WouldNotFit | StatusReason::SyncFails => Some(Remedy::RaiseMemoryLimit),
        StatusReason::NoWorker => Some(Remedy::UncordonWorker),
        StatusReason::PodUnschedulable => Some(Remedy::AddWorker),
        StatusReason::ImagePullBackOff => Some(Remedy::CorrectImage),
        _ => None,
    }
}
