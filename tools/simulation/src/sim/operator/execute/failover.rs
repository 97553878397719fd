//! Gives the real code for forced and planned failovers its effects in the simulated world, and checks each
//! command as it arrives.
//!
//! A step takes no tick. Its waits advance a clock of its own.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::Instant;
use valkey_cluster_operator::execute::valkey::failover::force_failover;
use valkey_cluster_operator::execute::valkey::failover_effects::{
    FailoverEffects, ForcedFailover, ReplicationInfo,
};
use valkey_cluster_operator::execute::valkey::failover_guard::FailoverFacts;
use valkey_cluster_operator::execute::valkey::guard::NodeFacts;
use valkey_cluster_operator::execute::valkey::hand_over::{check_hand_over, hand_over, wait_for_writes};
use valkey_cluster_operator::execute::valkey::outcome::{NodeResult, StepError};
use valkey_cluster_operator::model::valkey_config::BACKLOG;
use valkey_cluster_operator::model::{NodeId, PodUid, Snapshot, Target};
use valkey_cluster_operator::valkey::ValkeyError;
use valkey_cluster_operator::valkey::commands::Failover;

use crate::sim::operator::observe::replication_state;
use crate::sim::world::World;

/// Milliseconds that the other members of a shard take to connect to a new primary.
const RECONNECT_MS: i64 = 300;

/// The step that sends the commands.
#[derive(Clone, Copy)]
enum Purpose<'a> {
    Forced(ForcedFailover<'a>),
    Planned {
        on: &'a Target,
        from: &'a Target,
    },
    /// Waiting for a replica that joins an in-sync set.
    CatchUp {
        replica: &'a Target,
    },
}

/// The world as one step sees it.
struct Effects<'a> {
    world: &'a mut World,
    purpose: Purpose<'a>,
    /// An arbitrary origin for the step's clock.
    started_at: Instant,
    waited: Duration,
    /// The nodes whose writes this step has paused, and not resumed yet.
    paused: BTreeSet<NodeId>,
}

impl<'a> Effects<'a> {
    fn new(world: &'a mut World, purpose: Purpose<'a>) -> Self {
        Self { world, purpose, started_at: Instant::now(), waited: Duration::ZERO, paused: BTreeSet::new() }
    }

    /// Runs `CLUSTER FAILOVER`, which pauses the primary's writes until it succeeds or times out. It is therefore a
    /// violation to send it to a replica that has not caught up.
    fn fail_over_as_planned(&mut self, on: &Target, from: &Target) -> Result<(), String> {
        let world = &mut *self.world;
        let (replica, primary) = (&world.valkey.nodes[&on.node], &world.valkey.nodes[&from.node]);
        if !replica.repl.up || replica.write_history.end.offset < primary.write_history.end.offset {
            let why = format!("{} is told to take over before it has caught up", on.pod);
            world.checks.record_violation(world.now, why);
        }
        world.check_disruption(from.shard);
        let succeeded = world.valkey.failover(&on.node, world.now, &mut world.rng)?;
        world.check_hand_over_start(on.shard, succeeded);
        world.checks.count_hand_over(succeeded);
        Ok(())
    }

    /// Clients that are paused on the old primary do not write to the new one. This spares its backlog, which has
    /// a size only in runs with a load.
    fn hold_back_clients(&mut self) {
        let Purpose::Planned { on, from } = self.purpose else { return };
        let valkey = &mut self.world.valkey;
        if valkey.load.is_some() && self.paused.contains(&from.node) && valkey.nodes[&on.node].owns_slots() {
            valkey.get_mut(&on.node).paused_until_ms = valkey.clock_ms + RECONNECT_MS;
        }
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "an effect must happen only when it is awaited")]
impl FailoverEffects for Effects<'_> {
    type Node = NodeId;
    type Suspension = ();

    async fn connect(&mut self, ip: IpAddr) -> Result<NodeId, ValkeyError> {
        self.world.reachable_node(ip).map(|node| node.id.clone()).ok_or(ValkeyError::Timeout)
    }

    async fn query(&mut self, target: &Target) -> Result<(NodeId, NodeFacts), StepError> {
        let facts = self.world.verified_facts(target).map_err(StepError::Stale)?;
        Ok((target.node.clone(), facts))
    }

    async fn evidence(
        &mut self,
        failover: ForcedFailover<'_>,
        _: Duration,
    ) -> Result<FailoverFacts, StepError> {
        let ForcedFailover { candidate, witnesses, primary_ip, request } = failover;
        self.world.failover_facts(candidate, witnesses, primary_ip, request.dead).map_err(StepError::Stale)
    }

    async fn replication(&mut self, id: &NodeId) -> Result<ReplicationInfo, ValkeyError> {
        let (valkey, node) = (&self.world.valkey, &self.world.valkey.nodes[id]);
        Ok(ReplicationInfo {
            state: replication_state(valkey, node),
            backlog_bytes: node.numeric_setting(BACKLOG),
        })
    }

    async fn setting(&mut self, node: &NodeId, name: &str) -> Result<Option<String>, ValkeyError> {
        Ok(self.world.valkey.nodes[node].config.get(name).cloned())
    }

    async fn pause_writes(&mut self, node: &NodeId, ms: u64) -> Result<(), ValkeyError> {
        self.world.pause_writes(node, ms);
        self.paused.insert(node.clone());
        Ok(())
    }

    async fn lift_pause(&mut self, node: &NodeId) -> Result<(), ValkeyError> {
        self.world.valkey.get_mut(node).paused_until_ms = 0;
        self.paused.remove(node);
        Ok(())
    }

    async fn cluster_failover(&mut self, node: &NodeId, kind: Failover) -> Result<(), ValkeyError> {
        let result = match (self.purpose, kind) {
            (Purpose::Planned { on, from }, Failover::Planned) if on.node == *node => {
                self.fail_over_as_planned(on, from)
            }
            (Purpose::Forced(failover), Failover::Force | Failover::Takeover)
                if failover.candidate.node == *node =>
            {
                self.world.promote(failover, kind)
            }
            _ => {
                let why =
                    format!("{node} gets a failover command ({kind:?}) that the step does not call for");
                self.world.checks.record_violation(self.world.now, why);
                Ok(())
            }
        };
        result.map_err(ValkeyError::Server)
    }

    /// Function libraries are not simulated.
    async fn load_functions(&mut self, _: &Target, _: &NodeId, _: &NodeFacts) {}

    async fn detach(&mut self, replicas: &[Target], primary: &Target) {
        self.world.detach_replicas(replicas, primary);
    }

    async fn suspend_fork_guard(&mut self, pod: &PodUid) -> Option<()> {
        self.world.is_guarding(pod).then_some(())
    }

    fn now(&self) -> Instant {
        self.started_at + self.waited
    }

    async fn sleep(&mut self, duration: Duration) {
        self.waited += duration;
        self.hold_back_clients();
        if let Purpose::Planned { on: replica, .. } | Purpose::CatchUp { replica } = self.purpose {
            let node = self.world.valkey.get_mut(&replica.node);
            if node.repl.up {
                node.receive_for(duration.as_millis().try_into().expect("the wait should be short"));
            }
        }
    }
}

/// Runs the executor's code to its end.
fn complete(step: impl Future<Output = NodeResult>) -> NodeResult {
    step.now_or_never().expect("simulated effects should never wait")
}

impl World {
    /// Executes a `ForceFailover` step.
    pub(super) fn force_failover(&mut self, failover: ForcedFailover<'_>) -> NodeResult {
        complete(force_failover(&mut Effects::new(self, Purpose::Forced(failover)), failover))
    }

    /// Executes a `HandOver` step. It is a violation to leave writes paused, unless a fork guard will resume them.
    pub(super) fn hand_over(
        &mut self,
        on: &Target,
        from: &Target,
        detach: &[Target],
        snapshot: &Snapshot,
    ) -> NodeResult {
        let purpose = Purpose::Planned { on, from };
        if snapshot.desired.access.has_standalone_clients {
            complete(check_hand_over(&mut Effects::new(self, purpose), on, from))?;
            self.lock_out_clients(&from.node, snapshot).map_err(StepError::Stale)?;
        }
        let mut effects = Effects::new(self, purpose);
        let result = complete(hand_over(&mut effects, on, from, detach));
        for id in effects.paused {
            if !self.is_guarding(&self.valkey.nodes[&id].uid) {
                self.checks.record_violation(self.now, format!("a planned failover leaves {id} paused"));
            }
        }
        result
    }

    /// Waits for a replica to receive its primary's writes so far. Both nodes must have been verified.
    pub(super) fn wait_for_writes(&mut self, replica: &Target, primary: &Target) -> NodeResult {
        let mut effects = Effects::new(self, Purpose::CatchUp { replica });
        complete(wait_for_writes(&mut effects, &replica.node, replica, &primary.node, primary))
    }
}
