//! Simulates a user who follows the advice of the status, and so checks that a remedy works.
//!
//! The user reads only what the status says, and applies one remedy for each problem. If that does
//! not lead to Ready, the run fails like any other that does not end well.

use valkey_cluster_operator::api::StatusReason;
use valkey_cluster_operator::api::annotations::{ACCEPT_LOSS, REFILL};
use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::resources::valkey_conf::memory_limit;

use crate::sim::run::script::Action;
use crate::sim::run::tally;
use crate::sim::state::load::MIB;
use crate::sim::ticks;
use crate::sim::world::World;

/// Ticks for which a problem lasts before the user acts. A cluster counts as quiet only later.
const READING: i64 = 40;

/// The factor by which the user raises a value if the advice has no number. It covers every
/// shortage in the scripts.
const GENEROUS: u16 = 4;

impl World {
    /// Applies a remedy for a problem that lasts, if the run has a user who does. Returns whether
    /// one was applied.
    pub(crate) fn follow_advice(&mut self) -> bool {
        let Some(advised) = &mut self.advised else { return false };
        let mut conditions = self.resource.status.iter().flat_map(|status| &status.conditions);
        let Some(problem) = conditions.find(|c| c.type_ == "Degraded" && c.status == "True") else {
            advised.shown = None;
            return false;
        };
        let before = advised.shown.take().filter(|(reason, _)| *reason == problem.reason);
        let (reason, since) =
            advised.shown.insert(before.unwrap_or((problem.reason.clone(), self.now))).clone();
        if self.now - since < READING || advised.remedied.iter().any(|(done, _)| *done == reason) {
            return false;
        }
        let choice = advised.choice;
        // `kubectl valkey status` prints the general remedy of the reason below the message.
        let general = StatusReason::from(reason.as_str()).remedy().unwrap_or_default();
        let specific = self.remedies_in(&problem.message);
        let offered = if specific.is_empty() { self.remedies_in(general) } else { specific };
        let Some(remedy) = offered.iter().cycle().nth(choice) else { return false };
        self.happen(remedy, false);
        self.tally.one(tally::REMEDIES);
        self.trace.part.remedies.push(format!("{remedy} for {reason}"));
        if let Some(advised) = &mut self.advised {
            advised.remedied.push((reason, remedy.to_string()));
        }
        true
    }

    /// Answers `StaleCopy` as a user who looks every ten seconds, and prefers the confirmed writes.
    pub(crate) fn choose_between_copies(&mut self) {
        if self.now % ticks(10_000) != 0 || self.kube.unreachable {
            return;
        }
        let resource = &mut self.resource;
        for refused in resource.status.iter().flat_map(|status| &status.refused) {
            let node_for = |annotation: &str| {
                let (_, rest) = refused.message.split_once(&format!("{annotation}="))?;
                rest.split(' ').next().map(NodeId::new)
            };
            match node_for(REFILL).filter(|_| resource.desired.has_journal()) {
                Some(node) => resource.refill.extend([node]),
                None => resource.accept_loss.extend(node_for(ACCEPT_LOSS)),
            }
        }
    }

    /// Returns the words for a failure after these remedies; nothing if there were none.
    pub(crate) fn failed_remedies(&self) -> String {
        let remedied = self.advised.iter().flat_map(|advised| &advised.remedied);
        let words = remedied.map(|(reason, remedy)| format!("; the remedy for {reason} was: {remedy}"));
        words.collect::<Vec<_>>().concat()
    }

    /// Returns the remedies that a text names and that exist in this world.
    fn remedies_in(&self, text: &str) -> Vec<Action> {
        let (desired, text) = (&self.resource.desired, &text.replace('`', ""));
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        let more_memory = says(&["raise the memory limit", "raise spec.resources.limits.memory"]);
        let limit_mib = memory_limit(desired).filter(|_| more_memory).map(|limit| limit / MIB);
        let named_mib = number_after(text, "limits.memory to ")
            .map(|n| u64::from(n) * if text.contains(&format!("memory to {n}Gi")) { 1024 } else { 1 });
        let more_shards = says(&["add shards"]).then_some(desired.shards * 2);
        let named_shards = number_after(text, "raise spec.shards by ").map(|more| desired.shards + more);
        let cordoned = (1..).zip(self.kube.workers.values()).find(|(_, w)| !w.worker.schedulable);
        let all = [
            named_mib.or(limit_mib.map(|mib| mib * u64::from(GENEROUS))).map(Action::Memory),
            named_shards.or(more_shards).map(Action::Shards),
            number_after(text, "set spec.shards back to ").map(Action::Shards),
            says(&["add a worker", "add or uncordon a worker"]).then_some(Action::AddWorker),
            cordoned.filter(|_| says(&["uncordon"])).map(|(w, _)| Action::Uncordon(w)),
            says(&["correct the image"]).then(|| Action::Image("valkey:9".to_owned())),
        ];
        all.into_iter().flatten().collect()
    }
}

fn number_after(text: &str, phrase: &str) -> Option<u16> {
    text.split_once(phrase)?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
