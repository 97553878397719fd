//! Checks the copies of the data: they are equal in the end, evictions never take the last one,
//! and a stale one does not become the primary unnoticed.

use valkey_cluster_operator::model::event::EventNote;
use valkey_cluster_operator::model::{NodeId, NodeStep, Outcome, PodUid, Step, StepResult};

use crate::sim::kubernetes::PodObject;
use crate::sim::operator::Pass;
use crate::sim::state::checks::Mark;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Ticks after which an undisturbed operator has seen a change and has acted on it.
const NOTICED: i64 = 30;

impl World {
    /// Returns a replica in sync whose data differs from that of its primary, unless it `leaves`.
    pub(crate) fn unequal_copy(&self, leaves: impl Fn(&Node) -> bool) -> Option<String> {
        self.valkey.nodes.values().filter(|n| n.repl.up && !leaves(n)).find_map(|replica| {
            let primary = self.valkey.nodes.get(replica.repl.partner.as_ref()?)?;
            let differs = replica.stream.stray_write != primary.stream.stray_write;
            differs.then(|| format!("the copies differ: {} and its primary {}", replica.id, primary.id))
        })
    }

    /// Whether this Pod was evicted, and no fault has come between: then its end may lose nothing.
    pub(crate) fn is_evicted_in_peace(&self, uid: &PodUid) -> bool {
        self.watch.evicted.get(uid).is_some_and(|at| at - self.watch.harmed_at > NOTICED)
    }

    /// Returns the tick since which nothing has kept the operator from seeing and acting.
    fn calm_since(&self) -> i64 {
        self.watch.harmed_at.max(self.watch.upset_at).max(self.watch.paused_at)
    }

    /// Notes the faults that last, and the stale copies that the operator has had the time to find.
    pub(crate) fn watch_copies(&mut self) {
        let valkey = &self.valkey;
        let is_network_whole = valkey.cut.is_empty()
            && valkey.hidden.is_empty()
            && valkey.dark.is_empty()
            && valkey.one_way_cuts.is_empty();
        let is_hindered = !self.has_acting_leader()
            || self.operator_faults.refuse > 0
            || !is_network_whole
            || valkey.nodes.values().any(Node::is_blocked);
        if is_hindered {
            self.watch.harmed_at = self.now;
        }
        if self.resource.desired.paused {
            self.watch.paused_at = self.now;
        }
        if is_hindered || self.resource.desired.paused || self.operator_faults.lose > 0 {
            self.watch.rounds.hindered_at = self.now;
        }
        // A round may begin while a released Pod ends. To forget its node is other work.
        if self.kube.pods.values().any(PodObject::is_leaving) {
            self.watch.rounds.disturbed_at = self.now;
        }
        let calm_since = self.calm_since();
        let has_primary = |n: &Node| n.of.as_ref().is_some_and(|of| valkey.nodes.contains_key(of));
        for node in valkey.nodes.values() {
            match node.stale_since {
                None => drop(self.watch.stale.remove(&node.id)),
                Some(since) if self.now - since.max(calm_since) > NOTICED && has_primary(node) => {
                    self.watch.stale.entry(node.id.clone()).or_insert(Mark::Known);
                }
                Some(_) => {}
            }
            if let Some(mark @ Mark::Known) = self.watch.stale.get_mut(&node.id).filter(|_| node.leads()) {
                *mark = Mark::Leads(self.now);
            }
        }
    }

    /// Returns an error if a copy that is known to be stale leads, and the operator has not
    /// accepted the loss in time.
    pub(crate) fn stale_primary(&self) -> Option<String> {
        let calm_since = self.calm_since();
        let is_late =
            |mark: &Mark| matches!(mark, Mark::Leads(since) if self.now - calm_since.max(*since) > NOTICED);
        let leads = |id: &NodeId| self.valkey.nodes.get(id).is_some_and(Node::leads);
        let (id, _) = self.watch.stale.iter().find(|(id, mark)| is_late(mark) && leads(id))?;
        Some(format!("the stale copy {id} leads, and no loss is reported"))
    }

    /// Returns an error if this pass has accepted a stale primary without a warning about it.
    pub(crate) fn unreported_loss(pass: &Pass, events: &[EventNote]) -> Option<String> {
        pass.results.iter().find_map(|StepResult { proposal, outcome }| {
            let (Step::Node(NodeStep::AcceptStale { on }), Outcome::Done) = (&proposal.step, outcome) else {
                return None;
            };
            let warns = |e: &EventNote| e.warning && e.pod.as_ref().is_some_and(|(pod, _)| *pod == on.pod);
            (!events.iter().any(warns))
                .then(|| format!("the stale copy {} is accepted without a warning", on.node))
        })
    }
}
