//! Facts that several parts of the report need, computed once.

use std::collections::BTreeMap;

use super::busy_primary::is_presumed_serving;
use super::lag;
use super::types::{Gauges, Problem};
use crate::api::ValkeyClusterStatus;
use crate::model::balance::{BalanceRecord, LoadFacts};
use crate::model::{Observed, Phase, Plan, SLOTS, Shard, Slots, Stage, StepResult, Waiting};
use crate::plan::analysis::load::load_facts;
use crate::plan::analysis::slot_ownership::awaits_layout;
use crate::plan::analysis::users::{UserRules, UsersState, users_state};
use crate::plan::analysis::{formation, layout_check, members, shards};
use crate::plan::record::FinishedPass;
use crate::view::{ClusterView, Member};

/// Health of the cluster.
pub(super) struct Health<'v, 'a> {
    pub(super) view: &'v ClusterView<'a>,
    pub(super) plan: &'v Plan,
    /// The outcome of each step in this pass, including failed steps.
    pub(super) step_results: &'v [StepResult],
    /// The status from which the pass started.
    pub(super) previous: &'v ValkeyClusterStatus,
    /// Desired shards with a primary and all desired replicas in sync.
    pub(super) ready: Vec<Shard>,
    /// Desired shards with a responsive primary but too few in-sync replicas.
    pub(super) short_of_replicas: Vec<Shard>,
    /// Desired shards without a responsive primary.
    pub(super) without_primary: Vec<Shard>,
    /// Desired shards that have no slots yet.
    pub(super) without_slots: Vec<Shard>,
    /// Number of shards with a responsive primary that owns slots, including shards that are being removed.
    pub(super) serving_shards: usize,
    /// Number of slots with a known owner, as reported by the owner itself or by its peers.
    pub(super) known_slots: u16,
    /// Whether every slot is claimed by exactly one responsive node.
    pub(super) has_unique_slot_owners: bool,
    /// Whether all responsive nodes know each other and report `cluster_state:ok`.
    pub(super) is_topology_agreed: bool,
    /// Number of Pods that run an outdated revision or are being resized.
    pub(super) outdated_pods: usize,
    /// The cluster's measured load; `None` while it is unknown.
    pub(super) load: Option<LoadFacts>,
    /// The state of `spec.users`; `None` if there are none.
    pub(super) users: Option<UsersState>,
    /// Problems that users should know about, most severe first.
    pub(super) problems: Vec<Problem>,
}

impl<'v, 'a> Health<'v, 'a> {
    pub(super) fn new(pass: &'v FinishedPass<'a>) -> Self {
        let view = &pass.view;
        let desired_replicas = usize::from(view.snapshot.desired.replicas);
        let (with_primary, without_primary): (Vec<_>, Vec<_>) =
            view.snapshot.desired.shards().partition(|shard| view.primary(*shard).is_some());
        let (without_slots, without_primary): (Vec<_>, Vec<_>) =
            without_primary.into_iter().partition(|shard| shards::is_new_shard(view, *shard));
        let (ready, short_of_replicas): (Vec<_>, Vec<_>) = with_primary
            .into_iter()
            .partition(|shard| view.synced_replicas(*shard).len() >= desired_replicas);
        let claimed_count: u32 = view.responding().map(|(_, n)| u32::from(n.slots().len())).sum();
        Self {
            ready,
            short_of_replicas,
            without_primary,
            without_slots,
            serving_shards: view.shards().filter(|(shard, _)| view.primary(*shard).is_some()).count(),
            known_slots: known_slots(view),
            has_unique_slot_owners: claimed_count == u32::from(SLOTS) && view.owned_slots().is_all(),
            is_topology_agreed: formation::is_complete(view),
            outdated_pods: view
                .all_members()
                .filter(|m| m.is_staying())
                .filter(|m| view.snapshot.is_outdated(m.pod) || view.snapshot.is_resizing(m.pod))
                .count(),
            load: load_facts(view),
            users: (!view.snapshot.desired.users.is_empty()).then(|| users_state(view)),
            problems: Vec::new(),
            view,
            plan: pass.plan,
            step_results: pass.results,
            previous: pass.last,
        }
    }

    /// Returns the problems that make the `Degraded` condition true, most severe first.
    pub(super) fn degrading_problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter().filter(|problem| problem.reason.is_degrading())
    }

    /// Whether a rebalancing round starts, continues or ends in this pass. False while a scale-in is refused because
    /// the data would not fit, or while a new shard count awaits its slot layout.
    pub(super) fn is_rebalancing(&self) -> bool {
        let mut records = self.plan.balance_record.iter().chain(shards::balance_record(self.view));
        records.any(BalanceRecord::is_running_round)
            && layout_check::target_shard_count(self.view) == self.view.snapshot.desired.shards
            && !awaits_layout(self.view)
    }

    /// Returns what the plan waits for first: an election if there is one, otherwise the earliest unfinished stage.
    pub(super) fn first_wait(&self) -> Option<&'v Waiting> {
        self.plan.unfinished_waits().min_by_key(|w| (w.stage != Stage::Electing, w.stage))
    }

    pub(super) fn gauges(&self) -> Gauges {
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        let mut members: BTreeMap<String, i64> =
            ["ready", "joining", "silent", "pending", "ended", "leaving"].map(|s| (s.to_owned(), 0)).into();
        let user_rules = UserRules::new(self.view);
        for member in self.view.all_members() {
            *members.entry(self.member_state(&user_rules, member).to_owned()).or_default() += 1;
        }
        let lost = self.without_primary.iter().filter(|shard| !is_presumed_serving(self.view, **shard));
        // A shard cannot lose its primary before the cluster has formed.
        let lost = if self.view.snapshot.recorded.formation_complete { lost.count() } else { 0 };
        // Members are expected to terminate while a cluster is being deleted, so that must not raise an
        // alert.
        let (short, lost) =
            if self.view.snapshot.desired.deleting { (0, 0) } else { (self.short_of_replicas.len(), lost) };
        let shards = [("ready", self.ready.len()), ("short", short), ("lost", lost)];
        Gauges {
            shards: shards.map(|(state, number)| (state.to_owned(), count(number))).into(),
            members,
            worker_spread: self.worker_spread(),
            unconfirmed_write_age: lag::unconfirmed_write_age(self.view),
            replica_lags: lag::replica_lags(self.view),
            certificate_expires: self
                .view
                .snapshot
                .secrets
                .certificates
                .as_ref()
                .and_then(|c| c.expires)
                .map(|at| at.0 / 1000),
            ..Gauges::default()
        }
    }

    fn member_state(&self, user_rules: &UserRules<'_, '_>, member: &Member<'_>) -> &'static str {
        match (member.pod.terminating, member.pod.phase, member.observed) {
            (true, _, _) => "leaving",
            (false, Phase::Finished { .. }, _) => "ended",
            (false, Phase::Pending, _) => "pending",
            (false, Phase::Running, Observed::Reported(node))
                if members::check_serving(self.view, user_rules, member, node).is_ok() =>
            {
                "ready"
            }
            (false, Phase::Running, Observed::Reported(_)) => "joining",
            (false, Phase::Running, Observed::Unreachable(_) | Observed::NotProbed) => "silent",
        }
    }

    /// Returns the difference between the highest and the lowest number of primaries on a worker.
    fn worker_spread(&self) -> i64 {
        let schedulable = self.view.snapshot.kubernetes.workers.values().filter(|w| w.schedulable);
        let mut primaries_by_worker: BTreeMap<_, i64> = schedulable.map(|w| (&w.name, 0)).collect();
        for shard in self.view.snapshot.desired.shards() {
            if let Some(worker) = self.view.primary(shard).and_then(|(m, _)| m.pod.worker.as_ref()) {
                *primaries_by_worker.entry(worker).or_default() += 1;
            }
        }
        let highest = primaries_by_worker.values().max().copied().unwrap_or_default();
        highest - primaries_by_worker.values().min().copied().unwrap_or_default()
    }
}

fn known_slots(view: &ClusterView<'_>) -> u16 {
    let self_reported = view.responding().flat_map(|(_, n)| n.slots().ranges().iter().copied());
    let peer_reported = view.peer_lists().lines().flat_map(|(_, p)| p.slots.ranges().iter().copied());
    Slots::from_ranges(self_reported.chain(peer_reported)).len()
}
