//! Checks the invariants after every tick, and the final state.

use std::collections::BTreeSet;

use valkey_cluster_operator::model::pod::RoleLabel;
use valkey_cluster_operator::model::valkey_config::{
    FORMING_TIMEOUT_LARGE_MS, FORMING_TIMEOUT_MS, SERVE_STALE_DATA,
};
use valkey_cluster_operator::model::writes::{MAX_LAG, MIN_REPLICAS};
use valkey_cluster_operator::model::{
    BlockReason, Blocked, NodeId, Phase, Plan, PodName, Shard, Slots, SpreadMode, WorkerName,
};
use valkey_cluster_operator::plan::placement::relocate::STABLE_BEFORE_RELOCATION;

use crate::sim::TICK_MS;
use crate::sim::checks::status::reports_ready;
use crate::sim::kubernetes::{PodObject, WorkerObject};
use crate::sim::valkey::Node;
use crate::sim::valkey::commands::normalize_config_value;
use crate::sim::world::World;

/// Ticks for which two nodes may claim the same slot while an election result propagates.
const PROPAGATION_TICKS: i64 = 30;

impl World {
    /// Checks the invariants. Called after each tick.
    pub(crate) fn check_invariants(&mut self) {
        self.track_copies();
        if let Some(why) = self.violation() {
            self.checks.record_violation(self.now, why);
        }
    }

    /// Returns the nodes of the cluster under test, which is cluster 0.
    fn cluster_nodes(&self) -> impl Iterator<Item = &Node> {
        self.valkey.nodes.values().filter(|n| n.cluster == 0)
    }

    fn violation(&mut self) -> Option<String> {
        if let Some((slot, acknowledged, best_copy)) = self.clients.lost_write(&self.valkey) {
            return Some(format!(
                "slot {slot}: {acknowledged} was acknowledged, and the best copy left has {best_copy}"
            ));
        }
        if let Some(n) =
            self.cluster_nodes().find(|n| !n.slots.is_empty() && !self.resource.formation_started)
        {
            return Some(format!("{} owns slots before the latch is written", n.id));
        }
        let knows_foreign_node = |n: &Node| {
            let is_foreign = |id: &NodeId| self.checks.foreign_nodes.contains(id);
            n.peers.iter().any(|(id, e)| !e.handshake && is_foreign(id) != is_foreign(&n.id))
        };
        if let Some(n) = self.valkey.nodes.values().find(|n| knows_foreign_node(n)) {
            return Some(format!("{} has met a node of another cluster", n.id));
        }
        if let Some(why) = self.untrusted_certificate() {
            return Some(why);
        }
        if let Some(why) = self.locked_out() {
            return Some(why);
        }
        if let Some(why) = self
            .low_timeout_violation()
            .or_else(|| self.unsafe_slot_statistics())
            .or_else(|| self.overfilled_shard())
        {
            return Some(why);
        }
        if let Some(why) =
            self.false_readiness().or_else(|| self.stale_primary()).or_else(|| self.stalled_slot())
        {
            return Some(why);
        }
        if self.resource.formation_complete {
            self.ownership_violation()
                .or_else(|| self.partition_violation())
                .or_else(|| self.bad_path_violation())
                .or_else(|| self.lag_violation())
        } else {
            None
        }
    }

    /// Returns an error if the cluster holds keys while a node still has one of the short node timeouts
    /// that the operator uses to speed up formation.
    fn low_timeout_violation(&mut self) -> Option<String> {
        let forming_timeouts = [FORMING_TIMEOUT_MS, FORMING_TIMEOUT_LARGE_MS].map(i64::from);
        let has_keys = self.cluster_nodes().any(|n| !n.data.is_empty());
        // A low timeout is harmless on an empty node without slots, which has no vote and nothing to
        // lose. It is also tolerated on a node that is, or recently was, unreachable.
        let is_empty_primary = |n: &Node| n.replica_of.is_none() && n.slots.is_empty() && n.data.is_empty();
        let is_unreachable = |w: &WorkerName| self.valkey.partitioned.contains(w) || self.is_worker_hidden(w);
        let out_of_reach = |n: &Node| {
            is_unreachable(&n.worker)
                || n.is_blocked()
                || self.now - self.valkey.healed_at < PROPAGATION_TICKS
        };
        let is_harmless =
            |n: &Node| self.resource.formation_complete && (is_empty_primary(n) || out_of_reach(n));
        let has_low_timeout = |n: &&Node| forming_timeouts.contains(&n.timeout_ms()) && !n.peers.is_empty();
        let offender = self.cluster_nodes().find(|n| has_low_timeout(n) && !is_harmless(n));
        let offender = offender
            .map(|n| (n.id.clone(), n.timeout_ms(), n.slots.is_empty() && self.resource.formation_complete));
        let Some((id, timeout, is_tolerated)) = offender else {
            self.checks.low_timeout_since = None;
            return None;
        };
        let since = *self.checks.low_timeout_since.get_or_insert(self.now);
        // After formation, a node without slots may keep the low timeout for `PROPAGATION_TICKS`. So may any
        // node just after a disturbance, because a pass that read outdated state can lower the timeout again.
        let is_tolerated = is_tolerated || self.now - self.checks.invalidated_at <= PROPAGATION_TICKS;
        if is_tolerated && self.now - since <= PROPAGATION_TICKS {
            return None;
        }
        (has_keys && !forming_timeouts.contains(&i64::from(self.current_spec().node_timeout_ms())))
            .then(|| format!("{id} runs with node-timeout {timeout} while keys exist"))
    }

    /// Checks that no slot has two owners for longer than `PROPAGATION_TICKS`, and that some node knows each
    /// slot's owner. Slots whose dead owner was forgotten, or that an administrator unassigned, need no
    /// owner.
    fn ownership_violation(&mut self) -> Option<String> {
        let claims: Vec<(&NodeId, &Slots)> = self
            .cluster_nodes()
            .filter(|n| {
                n.owns_slots() && !self.valkey.is_out_of_contact(n) && !self.is_separated_from_successor(n)
            })
            .map(|n| (&n.id, &n.slots))
            .collect();
        let mut claimed = Slots::none();
        let mut second_owner = None;
        for (id, slots) in claims {
            if claimed.overlaps(slots) {
                second_owner = Some(id.clone());
            }
            claimed = claimed.or(slots);
        }
        let missing = Slots::all().minus(&claimed);
        let knows_no_owner = |n: &Node| n.slots.is_empty() && n.peers.values().all(|e| e.slots.is_empty());
        if self.cluster_nodes().all(knows_no_owner) {
            // Every node that knew of a slot owner has exited, so no node can be expected to list one.
            self.checks.abandoned_slots = missing.clone();
        }
        self.checks.abandoned_slots = self.checks.abandoned_slots.and(&missing);
        self.checks.manually_unassigned = self.checks.manually_unassigned.and(&missing);
        let missing = missing.minus(&self.checks.abandoned_slots).minus(&self.checks.manually_unassigned);
        if !missing.is_empty() {
            let listed = self.cluster_nodes().flat_map(|n| n.peers.values()).map(|e| &e.slots);
            let unlisted = listed.fold(missing, |left, s| if s.is_empty() { left } else { left.minus(s) });
            let unlisted = self.cluster_nodes().fold(unlisted, |left, n| left.minus(&n.slots));
            if !unlisted.is_empty() {
                return Some(format!("slots {unlisted} have no owner in any node's view"));
            }
        }
        let (now, has_overlap) = (self.now, second_owner.is_some());
        let since = *self.checks.overlap_since.get_or_insert(now);
        if !has_overlap {
            self.checks.overlap_since = None;
        } else if now - since > PROPAGATION_TICKS {
            return second_owner.map(|id| format!("{id} claims slots that another node owns, for 3 s"));
        }
        None
    }

    /// Whether a primary has been replaced by a node on a worker that it cannot reach, and so may not know it.
    fn is_separated_from_successor(&self, old: &Node) -> bool {
        self.cluster_nodes().any(|new| {
            self.valkey.bad_links.are_separated(&old.worker, &new.worker)
                && new.epoch > old.epoch
                && new.slots.overlaps(&old.slots)
        })
    }

    /// Returns an error if deleting this member would leave all of a shard's copies on one worker, although
    /// another worker already had room when the newest copy was created. The operator then either misplaced
    /// that copy or chose the wrong member to remove.
    pub(crate) fn poor_spread_after_deletion(&self, shard: Shard, leaving: &PodName) -> Option<String> {
        let workers_of = |copies: &[&PodObject]| copies.iter().filter_map(|o| o.pod.worker.clone()).collect();
        let remaining = self.copies(shard, Some(leaving));
        let (workers_before, workers_after): (BTreeSet<WorkerName>, BTreeSet<WorkerName>) =
            (workers_of(&self.copies(shard, None)), workers_of(&remaining));
        let newest_created_at = remaining.iter().map(|o| o.pod.created.0 / TICK_MS).max()?;
        // The scheduler may override the operator's preferred worker.
        let was_overridden =
            remaining.iter().any(|o| o.preferred_worker.is_some() && o.preferred_worker != o.pod.worker);
        let requires_zone_spread =
            self.resource.desired.template.scheduling.zone.shard == SpreadMode::Required;
        // If more members are still to be removed, this is not the final placement.
        if remaining.len() < 2
            || remaining.len() > self.resource.desired.copies()
            || workers_after.len() > 1
            || workers_before.len() < 2
            || requires_zone_spread
            || was_overridden
            || !self.valkey.bad_links.is_empty()
            || self.checks.invalidated_at.max(self.valkey.healed_at) >= newest_created_at
        {
            return None;
        }
        let was_free = |w: &&WorkerObject| {
            !workers_after.contains(&w.worker.name)
                && w.free_since.is_some_and(|since| since < newest_created_at)
        };
        let free_worker = self.kube.workers.values().find(was_free)?;
        let names: Vec<_> = remaining.iter().map(|o| o.pod.name.as_str()).collect();
        Some(format!(
            "deleting {leaving} leaves {} on one worker, and {} was free",
            names.join(" and "),
            free_worker.worker.name
        ))
    }

    /// Returns the owner of the shard's slots and the replicas in sync with it.
    fn copies(&self, shard: Shard, except: Option<&PodName>) -> Vec<&PodObject> {
        let synced = self.in_sync(shard, except);
        let holds_data = |n: &Node| n.owns_slots() || synced.contains(&n.id);
        let members = self.kube.pods.values().filter(|o| o.pod.shard == shard && Some(&o.pod.name) != except);
        members.filter(|o| self.process(&o.pod.name).is_some_and(holds_data)).collect()
    }

    /// Returns the first difference between the cluster and its spec. There must be none once the planner has
    /// nothing left to do. `allow_leaving` tolerates what may go on while the status says Ready: terminating
    /// Pods, a rebalancing round, and unfinished changes to addresses or a rolling update.
    pub(crate) fn spec_mismatch(&self, plan: &Plan, allow_leaving: bool) -> Option<String> {
        let desired = &self.resource.desired;
        if let Some((slot, acknowledged, best)) = self.clients.unreadable_write(&self.valkey) {
            return Some(format!("slot {slot}: {acknowledged} was acknowledged, its owner has {best}"));
        }
        if !self.resource.formation_complete {
            return Some("the formation was never seen complete".to_owned());
        }
        if let Some(why) = self.wrong_certificates(allow_leaving) {
            return Some(why);
        }
        let is_exempt =
            |n: &Node| allow_leaving && self.kube.by_uid(&n.uid).is_none_or(PodObject::is_leaving);
        if let Some(why) = self.diverged_replica(is_exempt) {
            return Some(why);
        }
        let ids: BTreeSet<NodeId> =
            self.cluster_nodes().filter(|n| !is_exempt(n)).map(|n| n.id.clone()).collect();
        let owned = self.cluster_nodes().fold(Slots::none(), |all, n| all.or(&n.slots));
        if owned != Slots::all() {
            return Some(format!("slots {} have no owner", Slots::all().minus(&owned)));
        }
        for shard in (0..desired.shards).map(Shard) {
            if let Some(why) = self.shard_mismatch(shard, allow_leaving) {
                return Some(why);
            }
        }
        let mut pods = self.kube.pods.values().filter(|o| !(allow_leaving && o.is_leaving()));
        if let Some(o) = pods.find(|o| !desired.wants(o.pod.shard)) {
            return Some(format!("{} is of a shard that is not wanted", o.pod.name));
        }
        let timeout_ms = i64::from(self.current_spec().node_timeout_ms());
        for node in self.cluster_nodes().filter(|n| !is_exempt(n)) {
            let listed: BTreeSet<NodeId> = node.peers.keys().cloned().chain([node.id.clone()]).collect();
            let misses_a_node = ids.iter().any(|id| !listed.contains(id));
            if misses_a_node || (listed != ids && !allow_leaving) {
                return Some(format!("{} lists {listed:?} and the cluster has {ids:?}", node.id));
            }
            if node.timeout_ms() != timeout_ms {
                return Some(format!("{} runs with node-timeout {}", node.id, node.timeout_ms()));
            }
            if let Some((key, value)) = self.wrong_setting(node, allow_leaving) {
                return Some(format!("{} runs with {key} {value}, which the spec does not contain", node.id));
            }
            if let Some(why) = self.wrong_statistics(node) {
                return Some(why);
            }
            let may_move = allow_leaving && self.is_in_round();
            if !node.open_slots.is_empty() && !may_move {
                return Some(format!("{} has slots half way", node.id));
            }
            if node.is_retiring() {
                return Some(format!("{} stays retired", node.id));
            }
            let primary = node.replica_of.as_ref().and_then(|id| self.valkey.nodes.get(id));
            if !allow_leaving && primary.is_some_and(|primary| primary.stray_keys != node.stray_keys) {
                return Some(format!("{} still differs from its primary", node.id));
            }
            if let Some(why) = self.user_mismatch(node) {
                return Some(why);
            }
        }
        let members: Vec<&Node> = self.cluster_nodes().collect();
        if let Some(why) =
            self.wrong_address(&members).or_else(|| self.unfinished_rollout()).filter(|_| !allow_leaving)
        {
            return Some(why);
        }
        if !self.kube.drifted.is_empty() {
            return Some(format!("{:?} differ from the spec", self.kube.drifted));
        }
        let stays_ready = |b: &Blocked| {
            self.is_retry_in_round(b)
                || b.code == BlockReason::AddressUnusable
                || b.failure.as_ref().is_some_and(|failure| failure.is_for_address)
        };
        let is_tolerated = |b: &Blocked| self.is_expected_block(b.code) || (allow_leaving && stays_ready(b));
        if let Some(b) = plan.blocked.iter().find(|b| !is_tolerated(b)) {
            return Some(format!("still blocked: {}", b.advice));
        }
        let unready = self.resource.status.as_ref().filter(|s| plan.blocked.is_empty() && !reports_ready(s));
        unready.map(|s| format!("the status says {}: {}", s.reason, s.message))
    }

    /// Returns the slots without an owner.
    pub(crate) fn unowned_slots(&self) -> Slots {
        let owned =
            self.cluster_nodes().filter(|n| n.owns_slots()).fold(Slots::none(), |all, n| all.or(&n.slots));
        Slots::all().minus(&owned)
    }

    /// Returns an error if any slot has no owner, or a desired shard has too few in-sync replicas.
    pub(crate) fn serving_problem(&self) -> Option<String> {
        let desired = &self.resource.desired;
        let missing = self.unowned_slots();
        if !missing.is_empty() {
            return Some(format!("slots {missing} have no owner"));
        }
        let lacks_copy = |s: &Shard| self.in_sync(*s, None).len() < usize::from(desired.replicas);
        (0..desired.shards).map(Shard).find(lacks_copy).map(|s| format!("shard {s} is short of a copy"))
    }

    /// Returns a setting whose value differs from the spec, or from the default if the spec omits it. Only a
    /// few settings are checked. The spec value "nonsense", which the simulated server rejects, is ignored, as
    /// are the settings of a recorded fence. `allow_lowered` accepts a `maxmemory` that memory pressure has lowered,
    /// which leaves a cluster Ready.
    fn wrong_setting<'a>(&self, node: &'a Node, allow_lowered: bool) -> Option<(&'a String, &'a String)> {
        let (mut initial, config) = (self.initial_config(), &self.resource.desired.config);
        if let Some(bytes) = self.resource.desired.default_maxmemory() {
            initial.insert("maxmemory".to_owned(), bytes.to_string());
        }
        let desired_value = |key: &String| {
            config.get(key).map(|v| normalize_config_value(v)).or_else(|| initial.get(key).cloned())
        };
        let checked_keys =
            ["maxmemory", "maxmemory-policy", "timeout", SERVE_STALE_DATA, MIN_REPLICAS, MAX_LAG];
        let has_fence = self.in_sync_sets().values().any(|set| set.fence_of(&node.id) > 0);
        let differs = |(k, v): &(&String, &String)| {
            let is_fence = has_fence && [MIN_REPLICAS, MAX_LAG].contains(&k.as_str());
            let is_lowered = allow_lowered && *k == "maxmemory" && node.maxmemory().is_lowered();
            checked_keys.contains(&k.as_str())
                && !is_fence
                && !is_lowered
                && desired_value(k).is_some_and(|w| w != **v && w != "nonsense")
        };
        node.config.iter().find(differs)
    }

    /// Whether a step may stay blocked for this reason, because the spec or certificate may ask for something
    /// impossible, such as a setting that Valkey rejects.
    fn is_expected_block(&self, code: BlockReason) -> bool {
        match code {
            BlockReason::SettingRefused | BlockReason::BackingOff => !self.resource.desired.config.is_empty(),
            BlockReason::CertificateRefused => {
                self.kube.secrets.certificates.as_ref().is_some_and(|c| c.wanted.is_err())
            }
            BlockReason::UserRefused => !self.resource.desired.users.is_empty(),
            BlockReason::PrimariesUneven => {
                let scheduling = &self.resource.desired.template.scheduling;
                [scheduling.node.primaries, scheduling.zone.primaries].contains(&SpreadMode::Required)
            }
            BlockReason::Paused
            | BlockReason::Deleting
            | BlockReason::AddressInUse
            | BlockReason::NotEmpty
            | BlockReason::Unseen
            | BlockReason::WouldLoseCopy
            | BlockReason::DisruptionBudget
            | BlockReason::NoWorker
            | BlockReason::WouldNotFit
            | BlockReason::MigrationFailed
            | BlockReason::SlotsStuck
            | BlockReason::SyncFails
            | BlockReason::ReplicaLagging
            | BlockReason::CrashLoop
            | BlockReason::CredentialsLost
            | BlockReason::ForeignOperator
            | BlockReason::Unreadable
            | BlockReason::InvalidSpec
            | BlockReason::DeletionPolicyMissing
            | BlockReason::ExternalRefused
            | BlockReason::StaleCopy
            | BlockReason::AddressUnusable
            | BlockReason::ModuleMissing
            | BlockReason::RestoreFailed
            | BlockReason::Unproven => false,
        }
    }

    /// Like `spec_mismatch`, for the Pods, slots and roles of one shard.
    fn shard_mismatch(&self, shard: Shard, allow_leaving: bool) -> Option<String> {
        let desired = &self.resource.desired;
        let stays = |o: &&PodObject| o.pod.shard == shard && !(allow_leaving && o.is_leaving());
        let pods: Vec<_> = self.kube.pods.values().filter(stays).collect();
        if pods.len() != desired.copies() {
            return Some(format!("shard {shard} has {} Pods instead of {}", pods.len(), desired.copies()));
        }
        let workers: BTreeSet<_> = pods.iter().map(|o| &o.pod.worker).collect();
        let strict = desired.template.scheduling.node.shard == SpreadMode::Required;
        // A member that shares a worker with another copy is moved only after a quiet period.
        let has_recent_pod = self
            .kube
            .pods
            .values()
            .any(|o| self.moment().duration_since(o.pod.created) < 2 * STABLE_BEFORE_RELOCATION);
        if strict && workers.len() != pods.len() && !has_recent_pod {
            return Some(format!("two copies of shard {shard} share a worker"));
        }
        if let Some(o) = pods.iter().find(|o| o.pod.phase != Phase::Running || o.pod.gate != Some(true)) {
            return Some(format!("{} is {:?}, gate {:?}", o.pod.name, o.pod.phase, o.pod.gate));
        }
        let nodes = pods.iter().filter_map(|o| self.process(&o.pod.name));
        let owned = nodes.fold(Slots::none(), |all, n| all.or(&n.slots));
        if let Some(why) = self.wrong_slots(shard, &owned).filter(|_| !(allow_leaving && self.is_in_round()))
        {
            return Some(why);
        }
        if let Some(o) = pods.iter().find(|o| {
            o.pod.role_label
                != self.process(&o.pod.name).is_some_and(Node::owns_slots).then_some(RoleLabel::Primary)
        }) {
            return Some(format!("the role label of {} is wrong", o.pod.name));
        }
        let primaries =
            pods.iter().filter_map(|o| self.process(&o.pod.name)).filter(|n| n.owns_slots()).count();
        let synced = self.in_sync(shard, None).len();
        if primaries != 1 || synced + 1 != pods.len() {
            return Some(format!("shard {shard} has {primaries} primaries and {synced} replicas in sync"));
        }
        None
    }
}
