//! Checks load-based rebalancing: rounds respect the cooldown and keep the cluster Ready, and a settled
//! cluster causes no status writes. A round migrates slots to reach the layout (slot assignment) recorded in
//! `status.balance`. Load is averaged over a measurement window.

use valkey_cluster_operator::api::ValkeyClusterStatus;
use valkey_cluster_operator::model::balance::{BalanceRecord, Measure, mul_div};
use valkey_cluster_operator::model::valkey_config::{MAXMEMORY, SLOT_STATISTICS};
use valkey_cluster_operator::model::{BlockReason, Blocked, Plan, SLOTS, Shard, Slots};

use crate::sim::IDLE_TICKS;
use crate::sim::run::random_rounds::LARGE_SKEW_PERCENT;
use crate::sim::run::tally;
use crate::sim::state::demand::WORK;
use crate::sim::ticks;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// The cooldown between two rebalancing rounds, in measurement windows.
const COOLDOWN_WINDOWS: i64 = 12;

/// Status timestamps are truncated to seconds, which can shorten the cooldown by this many ticks.
const ROUNDING_TICKS: i64 = 10;

impl World {
    /// Returns how many ticks it takes until the load measurement window holds only samples taken after a
    /// change. The window spans five sampling intervals. Two more are added: the one in which the change
    /// happens, and one in which the sampler still queries the node addresses from the previous pass.
    pub(crate) fn ticks_to_refresh_load(&self) -> i64 {
        self.resource.desired.balance.map_or(0, |settings| ticks(settings.window_ms * 7 / 5))
    }

    /// Returns an error if slot statistics are enabled on a Valkey version that crashes with them, unless
    /// `spec.config` sets them explicitly.
    pub(crate) fn unsafe_slot_statistics(&self) -> Option<String> {
        let node = self.valkey.nodes.values().find(|n| n.crashes_with_statistics() && n.has_statistics())?;
        (!self.resource.desired.config.contains_key(SLOT_STATISTICS))
            .then(|| format!("{} has statistics, which crash Valkey {}", node.id, node.version))
    }

    /// Returns an error if a primary's slots hold more data than its `maxmemory`, so that it would evict
    /// keys or reject writes. Only runs with very uneven slot sizes are checked. Their data fits the
    /// initial shards, so only a slot migration can overfill one.
    pub(crate) fn overfilled_shard(&self) -> Option<String> {
        let has_data = !self.transfers.is_restore_pending;
        let load = self.valkey.load.filter(|load| has_data && load.skew_percent >= LARGE_SKEW_PERCENT)?;
        self.valkey.nodes.values().filter(|node| node.owns_slots()).find_map(|node| {
            let total_bytes = node.capacity() * load.filled_percent / 100 * u64::from(self.initial_shards);
            let own_bytes =
                mul_div(total_bytes, load.data_share(&node.slots), load.data_share(&Slots::all()));
            let effect = if node.evicts() { "evicts keys" } else { "refuses writes" };
            (own_bytes > node.numeric_setting(MAXMEMORY))
                .then(|| format!("{} {effect}: its slots have {own_bytes} bytes", node.id))
        })
    }

    /// Returns an error unless slot statistics are enabled on the node exactly when the spec needs
    /// them.
    pub(crate) fn wrong_statistics(&self, node: &Node) -> Option<String> {
        let desired = &self.resource.desired;
        let needed =
            desired.balance.is_some_and(|b| b.by != Measure::Memory) && !node.crashes_with_statistics();
        (node.has_statistics() != needed && !desired.config.contains_key(SLOT_STATISTICS))
            .then(|| format!("{} runs with {SLOT_STATISTICS} {}", node.id, node.config[SLOT_STATISTICS]))
    }

    /// Stores a `status.balance` that the API server has accepted. If it starts a round, checks that a
    /// round is allowed.
    pub(crate) fn store_balance_record(&mut self, record: Option<BalanceRecord>) {
        if record == self.resource.balance {
            return;
        }
        let before = std::mem::replace(&mut self.resource.balance, record.clone());
        let Some((record, settings)) = record.zip(self.resource.desired.balance) else { return };
        self.note(&format!("status.balance: {record}"));
        if record.reached_at.is_some() {
            self.checks.rounds.reached_at = self.now;
            if let Some(percent) = self.busiest_percent() {
                self.note(&format!("the busiest shard does {percent} % of the mean work"));
            }
        } else if record.is_running_round() {
            let elapsed = self.now - self.checks.rounds.reached_at + ROUNDING_TICKS;
            let is_early = elapsed < ticks(COOLDOWN_WINDOWS * settings.window_ms);
            if before.is_some_and(|before| before.reached_at.is_none() || is_early) {
                self.checks.record_violation(self.now, "a round starts within the pause".to_owned());
            }
            if !settings.is_automatic {
                self.checks.record_violation(self.now, "a round starts in the mode Report".to_owned());
            }
            self.checks.rounds.last_start = Some(self.now);
            self.tally.increment(tally::ROUNDS);
        }
    }

    /// Whether the status shows a rebalancing round in progress.
    pub(crate) fn is_in_round(&self) -> bool {
        self.resource.desired.balance.is_some()
            && self.resource.balance.as_ref().is_some_and(BalanceRecord::is_running_round)
    }

    /// Whether a blocked step is a failed rebalancing migration that will be retried. The cluster stays
    /// Ready meanwhile.
    pub(crate) fn is_retry_in_round(&self, blocked: &Blocked) -> bool {
        blocked.code == BlockReason::MigrationFailed && self.is_in_round()
    }

    /// Whether a rebalancing round is in progress and nothing has disturbed the cluster since it began.
    /// Repeatedly failing migrations count as a disturbance.
    pub(crate) fn is_only_rebalancing(&self, plan: &Plan) -> bool {
        let checks = &self.checks;
        let disturbed_at =
            checks.rounds.disturbed_at.max(checks.invalidated_at).max(checks.rounds.impaired_at);
        self.is_in_round()
            && checks.rounds.last_start.is_some_and(|began| began > disturbed_at)
            && plan.blocked.iter().all(|b| b.code != BlockReason::SlotsStuck)
    }

    /// Returns an error if the status of a cluster with `spec.balance` changes although the cluster has been
    /// idle for a whole measurement window. `is_idle` means that this pass saw the current state and had
    /// nothing to do.
    pub(crate) fn needless_status_write(
        &mut self,
        status: &ValkeyClusterStatus,
        is_idle: bool,
    ) -> Option<String> {
        let rounds = &mut self.checks.rounds;
        if !is_idle {
            rounds.busy_at = self.now;
        }
        let since = rounds.busy_at.max(rounds.impaired_at).max(self.checks.invalidated_at);
        let before = self.resource.status.as_ref().filter(|_| self.resource.desired.balance.is_some())?;
        (self.now - since > self.ticks_to_refresh_load() + IDLE_TICKS && before != status)
            .then(|| format!("a settled cluster writes its status: {before:?} becomes {status:?}"))
    }

    /// Returns an error unless a shard owns the slots in the recorded layout, or an even share if there
    /// is no layout.
    pub(crate) fn wrong_slots(&self, shard: Shard, owned: &Slots) -> Option<String> {
        let (desired, count) = (&self.resource.desired, owned.len());
        match &self.resource.balance {
            Some(_) if desired.balance.is_none() => Some("status.balance outlasts spec.balance".to_owned()),
            Some(record) => (record.layout.get(&shard) != Some(owned) || record.reached_at.is_none())
                .then(|| format!("shard {shard} owns {owned}, and the status has the {record}")),
            None => (!(SLOTS / desired.shards..=SLOTS.div_ceil(desired.shards)).contains(&count))
                .then(|| format!("shard {shard} owns {count} slots of {} shards", desired.shards)),
        }
    }

    /// Returns the `Unbalanced` condition's reason.
    pub(crate) fn unbalanced_reason(&self) -> Option<&str> {
        let conditions = &self.resource.status.as_ref()?.conditions;
        conditions.iter().find(|c| c.type_ == "Unbalanced").map(|c| c.reason.as_str())
    }

    /// Whether the status says that a rebalancing round is pending.
    pub(crate) fn awaits_round(&self) -> bool {
        self.unbalanced_reason() == Some("Waiting")
    }

    /// Returns the busiest primary's load as a percentage of the mean.
    fn busiest_percent(&self) -> Option<u64> {
        let demand = self.valkey.demand.as_ref()?;
        let busiest = self.valkey.nodes.values().map(|node| demand.work_in(&node.slots)).max()?;
        Some(busiest * 100 * u64::from(self.resource.desired.shards) / WORK)
    }

    /// Returns an error if, at the end of a run, a round is still pending or a shard clearly exceeds
    /// the tolerance without the status reporting it.
    pub(crate) fn lasting_imbalance(&self) -> Option<String> {
        if self.awaits_round() {
            return Some("the round that the status announces never starts".to_owned());
        }
        let settings = self.resource.desired.balance.filter(|settings| settings.by != Measure::Memory)?;
        let percent = self.busiest_percent().filter(|_| self.unbalanced_reason().is_none())?;
        (percent > 101 + u64::from(settings.tolerance_percent))
            .then(|| format!("a shard has {percent} % of the mean load, and the status does not say so"))
    }
}
