//! Checks that the status tells the truth about replicas that fall behind, and about the writes that their
//! promotion loses.

use valkey_cluster_operator::model::Slots;

use crate::sim::state::links::{UnreportedLoss, VisibleLag};
use crate::sim::state::process::Process;
use crate::sim::valkey::Node;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// A replica counts as behind once it lacks a write of this age, in milliseconds.
pub(super) const BEHIND_MS: i64 = 5_000;

/// Milliseconds for which a cluster may be reported as healthy although a replica keeps falling behind.
const MAX_UNREPORTED_LAG_MS: i64 = 25_000;

/// A promotion must be reported if it loses writes that the leader could have seen for this many milliseconds.
const REPORTABLE_LOSS_MS: i64 = 2_000;

/// Milliseconds that the leader may take to report such a promotion.
const MAX_UNREPORTED_LOSS_MS: i64 = 10_000;

impl World {
    /// Returns the first violation that concerns a lagging replica.
    pub(super) fn lag_violation(&mut self) -> Option<String> {
        self.record_lossy_promotions();
        self.record_visible_lags();
        self.unreported_promotion_loss().or_else(|| self.unreported_lag())
    }

    /// Returns the process that leads, if nothing keeps it from observing, acting and writing the status.
    pub(super) fn unimpaired_leader(&self) -> Option<&Process> {
        let faults = &self.operator_faults;
        let has_faults = faults.steps_to_reject + faults.responses_to_lose + faults.slow_passes > 0
            || faults.stale.or(faults.stale_pods).is_some();
        if has_faults || self.resource.desired.paused {
            return None;
        }
        self.processes.iter().find(|process| !process.is_standby && process.api_contact_at == self.now)
    }

    /// Whether the leader can compare this replica's offset with its primary's.
    fn is_lag_visible(&self, replica: &Node) -> bool {
        let Some(leader) = self.unimpaired_leader() else { return false };
        let Some(primary) = replica.repl.partner.as_ref().and_then(|id| self.valkey.nodes.get(id)) else {
            return false;
        };
        replica.repl.up
            && primary.owns_slots()
            && self.can_query(leader, replica)
            && self.can_query(leader, primary)
    }

    /// Records how long the leader has been able to see that each replica is behind, and which writes it lacks.
    fn record_visible_lags(&mut self) {
        let previous = std::mem::take(&mut self.checks.links.behind_since);
        for node in self.valkey.nodes.values() {
            let batches = &node.in_flight.batches;
            let Some(newest) = batches.back().filter(|_| self.is_lag_visible(node)) else { continue };
            let since = previous.get(&node.id).copied().unwrap_or(self.now);
            let since = since.max(self.checks.partitions.restarted_at);
            self.checks.links.behind_since.insert(node.id.clone(), since);
            let old = batches
                .iter()
                .rfind(|batch| newest.written_at - batch.written_at >= ticks(REPORTABLE_LOSS_MS));
            if let Some(old) = old
                && self.now - since > ticks(REPORTABLE_LOSS_MS)
            {
                let lag = VisibleLag { offset: old.offset, seen_at: self.now };
                self.checks.links.visible_lags.insert(node.id.clone(), lag);
            }
        }
    }

    /// Records the replicas that were promoted without the writes that the leader could see them lack. Only that
    /// process knows of the lag, so nothing is expected once it has lost the Lease or exited.
    fn record_lossy_promotions(&mut self) {
        let leaders = self.processes.iter().filter(|process| !process.is_standby);
        let has_same_leader = leaders.map(|leader| self.has_power(leader)).eq([true]);
        let links = &mut self.checks.links;
        let is_remembered = |seen_at| has_same_leader && seen_at > self.checks.partitions.restarted_at;
        links.unreported_losses.retain(|_, loss| is_remembered(loss.seen_at));
        for (id, lag) in std::mem::take(&mut links.visible_lags) {
            let Some(node) = self.valkey.nodes.get(&id).filter(|_| is_remembered(lag.seen_at)) else {
                continue;
            };
            let history = &node.write_history;
            if !node.owns_slots() {
                let is_still_behind = !node.in_flight.batches.is_empty() && history.end.offset < lag.offset;
                links.visible_lags.extend(is_still_behind.then_some((id, lag)));
            } else if history.branch.as_ref().is_some_and(|branch| branch.offset < lag.offset) {
                let loss = UnreportedLoss {
                    slots: node.slots.clone(),
                    seen_at: lag.seen_at,
                    reportable_since: self.now,
                };
                links.unreported_losses.insert(id, loss);
            }
        }
    }

    /// Returns an error if `status.lastLoss` omits a promotion that lost writes.
    fn unreported_promotion_loss(&mut self) -> Option<String> {
        for (id, mut loss) in std::mem::take(&mut self.checks.links.unreported_losses) {
            let Some(node) = self.valkey.nodes.get(&id).filter(|node| node.owns_slots()) else { continue };
            if self.reports_loss_since(&loss) {
                continue;
            }
            if !self.unimpaired_leader().is_some_and(|leader| self.can_query(leader, node)) {
                loss.reportable_since = self.now;
            }
            if self.now - loss.reportable_since > ticks(MAX_UNREPORTED_LOSS_MS) {
                return Some(format!(
                    "{id} was promoted while it was seconds behind, and no loss is reported"
                ));
            }
            self.checks.links.unreported_losses.insert(id, loss);
        }
        None
    }

    fn reports_loss_since(&self, loss: &UnreportedLoss) -> bool {
        let reported = self.resource.status.as_ref().and_then(|status| status.last_loss.as_ref());
        reported.is_some_and(|reported| {
            reported.time.0.as_second() >= loss.seen_at * TICK_MS / 1000
                && reported.slots.parse().is_ok_and(|slots: Slots| slots.overlaps(&loss.slots))
        })
    }

    /// Returns an error if the status calls the cluster healthy although a replica has long been behind.
    fn unreported_lag(&self) -> Option<String> {
        if self.resource.status.as_ref()?.reason != "ClusterHealthy" {
            return None;
        }
        for (id, since) in &self.checks.links.behind_since {
            let node = &self.valkey.nodes[id];
            let lag_ms = node.in_flight.lag(self.now) * TICK_MS;
            let stays = self.kube.by_uid(&node.uid).is_some_and(|object| !object.is_leaving());
            if stays && lag_ms > BEHIND_MS && self.now - since > ticks(MAX_UNREPORTED_LAG_MS) {
                return Some(format!(
                    "{id} is {} s behind, and the status says ClusterHealthy",
                    lag_ms / 1000
                ));
            }
        }
        None
    }
}
