//! Runs the executor's real guards (precondition checks) against the simulated nodes' state at
//! execution time.

use std::collections::BTreeSet;
use std::net::IpAddr;

use valkey_cluster_operator::execute::valkey::failover_guard::{AddressOwner, FailoverFacts};
use valkey_cluster_operator::execute::valkey::guard::{self, NodeFacts};
use valkey_cluster_operator::model::step::DeletionPrecondition;
use valkey_cluster_operator::model::{NodeId, Phase, PodName, PodUid, Shard, Target};
use valkey_cluster_operator::valkey::protocol::{Direction, Flag, NodeLine, OpenSlot};

use crate::sim::valkey::{Entry, Node};
use crate::sim::world::World;

/// Explains which precondition of a skipped step no longer holds.
pub(crate) type SkipReason = String;

impl World {
    /// Returns the target node's state, if it responds with the expected node ID.
    pub(crate) fn verified_facts(&self, on: &Target) -> Result<NodeFacts, SkipReason> {
        let node = self.reachable_node(on.ip).filter(|n| n.cluster == 0);
        let facts = read_facts(node.ok_or_else(|| format!("{} does not answer", on.pod))?);
        self.mutant.guarded("identity", guard::check_identity(&facts, on), || ())?;
        Ok(facts)
    }

    /// Returns the addresses of the `peers` that node `on` may be introduced to with `CLUSTER MEET`, and why
    /// the first rejected peer was rejected. Peers that need no introduction are left out.
    pub(crate) fn meetable_addresses(
        &self,
        on: &Target,
        peers: &[Target],
    ) -> Result<(Vec<IpAddr>, Option<SkipReason>), SkipReason> {
        let own = self.verified_facts(on)?;
        let peer_facts: Vec<(&Target, Result<NodeFacts, SkipReason>)> =
            peers.iter().map(|t| (t, self.verified_facts(t))).collect();
        let verified_ips: BTreeSet<IpAddr> =
            peer_facts.iter().filter(|(_, f)| f.is_ok()).map(|(t, _)| t.ip).chain([on.ip]).collect();
        let (mut addresses, mut refused) = (Vec::new(), None);
        for (peer, facts) in peer_facts {
            let verdict = facts.and_then(|f| {
                self.mutant.guarded("introduce", guard::check_meet(&own, &f, &verified_ips), || Some(()))
            });
            match verdict {
                Ok(Some(())) => addresses.push(peer.ip),
                Ok(None) => {}
                Err(why) => refused = refused.or(Some(why)),
            }
        }
        Ok((addresses, refused))
    }

    /// Collects the facts that the forced failover guard needs.
    pub(crate) fn failover_facts(
        &self,
        on: &Target,
        witnesses: &[Target],
        dead_ip: Option<IpAddr>,
        dead: &NodeId,
    ) -> Result<FailoverFacts, SkipReason> {
        let candidate = self.verified_facts(on)?;
        let link = |id: &NodeId| {
            self.valkey
                .nodes
                .get(id)
                .filter(|n| n.replica_of.is_some())
                .map(crate::sim::operator::observe::replication_link)
        };
        let others = witnesses.iter().filter_map(|t| self.verified_facts(t).ok());
        let address_owner = match dead_ip.and_then(|ip| self.reachable_node(ip)) {
            None => AddressOwner::Free,
            Some(n) if n.id == *dead => AddressOwner::SamePrimary,
            Some(_) => AddressOwner::OtherProcess,
        };
        let candidate_link = link(&candidate.own.id);
        let others = others.map(|f| (link(&f.own.id), f)).map(|(l, f)| (f, l)).collect();
        Ok(FailoverFacts { candidate, link: candidate_link, queried: witnesses.len(), others, address_owner })
    }

    /// Returns the nodes in `on` that should forget `id`, skipping those that do not respond. Fails if the
    /// guard rejects the step on any node, or if `id` still responds.
    pub(crate) fn nodes_that_may_forget(
        &self,
        id: &NodeId,
        on: &[Target],
    ) -> Result<Vec<NodeId>, SkipReason> {
        let node_facts: Vec<Result<NodeFacts, SkipReason>> =
            on.iter().map(|t| self.verified_facts(t)).collect();
        let all_empty = node_facts.iter().all(|f| f.as_ref().is_ok_and(|f| f.keys == 0));
        let mut forgetting = Vec::new();
        for facts in node_facts.into_iter().flatten() {
            let verdict = guard::check_forget(&facts, id, all_empty);
            if self.mutant.guarded("forget", verdict, || Some(()))?.is_some() {
                let listed_ip = facts.others.iter().find(|n| n.id == *id).and_then(|n| n.ip);
                let alive = listed_ip.and_then(|ip| self.reachable_node(ip)).is_some_and(|n| n.id == *id);
                let verdict = if alive { Err(format!("node {id} is alive")) } else { Ok(()) };
                self.mutant.guarded("forget: it answers", verdict, || ())?;
                forgetting.push(facts.own.id);
            }
        }
        Ok(forgetting)
    }

    pub(crate) fn check_delete_precondition(
        &self,
        name: &PodName,
        uid: &PodUid,
        only_if: DeletionPrecondition,
    ) -> Result<(), SkipReason> {
        let allows_terminating = only_if == DeletionPrecondition::Unreachable;
        let object = self
            .kube
            .pods
            .get(name)
            .filter(|o| o.pod.uid == *uid && (allows_terminating || !o.pod.terminating));
        let object = object.ok_or_else(|| format!("{name} is gone, or another Pod has the name"))?;
        let node = object.pod.ip.and_then(|ip| self.reachable_node(ip)).filter(|n| n.cluster == 0);
        match (only_if, node.map(read_facts)) {
            (DeletionPrecondition::Unreachable, _) => {
                let worker = object.pod.worker.as_ref().and_then(|w| self.kube.workers.get(w));
                let reachable = worker.is_none_or(|w| !w.worker.is_given_up());
                let verdict =
                    if reachable { Err("its worker is reachable again".to_owned()) } else { Ok(()) };
                self.mutant.guarded("delete: its worker is heard", verdict, || ())?;
                let verdict = if node.is_some() { Err("its node still responds".to_owned()) } else { Ok(()) };
                self.mutant.guarded("delete: its server answers", verdict, || ())
            }
            (DeletionPrecondition::Unresponsive, None) => Ok(()),
            (DeletionPrecondition::Unresponsive, Some(_)) => {
                let verdict = Err("its node still responds".to_owned());
                self.mutant.guarded("delete: its server answers", verdict, || ())
            }
            (DeletionPrecondition::NotRunning, _) if object.pod.phase != Phase::Running => Ok(()),
            (DeletionPrecondition::NotRunning, _) => {
                let verdict = Err("its server has started".to_owned());
                self.mutant.guarded("delete: its server has started", verdict, || ())
            }
            (only_if, facts) => {
                let facts = facts.ok_or("its node could not be queried")?;
                self.check_removal(only_if, &facts)
            }
        }
    }

    /// Checks the precondition for deleting a Pod or letting it terminate, using reports from the node
    /// and its primary.
    pub(crate) fn check_removal(
        &self,
        only_if: DeletionPrecondition,
        facts: &NodeFacts,
    ) -> Result<(), SkipReason> {
        match only_if {
            DeletionPrecondition::NotRunning
            | DeletionPrecondition::Unreachable
            | DeletionPrecondition::Unresponsive => Err("its server has started".to_owned()),
            DeletionPrecondition::Unused => self.mutant.guarded("unused", guard::check_unused(facts), || ()),
            DeletionPrecondition::Isolated => {
                self.mutant.guarded("alone", guard::check_isolated(facts), || ())
            }
            DeletionPrecondition::Empty => self.mutant.guarded("empty", guard::check_empty(facts), || ()),
            DeletionPrecondition::Obsolete => {
                self.mutant.guarded("stranded", guard::check_obsolete(facts), || ())
            }
            DeletionPrecondition::Retired { others } | DeletionPrecondition::Replaced { others } => {
                let retired = matches!(only_if, DeletionPrecondition::Retired { .. });
                let replica_check = guard::check_replica(facts);
                let verdict = if retired { guard::check_retired(facts) } else { replica_check.clone() };
                // A mutation test may disable this guard only for a replica, because the checks below need
                // the node's primary.
                let verdict = if replica_check.is_ok() {
                    self.mutant.guarded("retired", verdict, || replica_check.unwrap())
                } else {
                    verdict
                };
                let (primary, ip) = verdict?;
                let source = self.reachable_node(ip).filter(|n| n.cluster == 0);
                let source = source.ok_or_else(|| format!("its primary {primary} could not be queried"))?;
                let verdict = guard::check_holds_data(&read_facts(source), &primary);
                self.mutant.guarded("holds_data", verdict, || ())?;
                // Count the primary's actual replicas, regardless of their shard labels.
                let other_nodes = self.valkey.nodes.values().filter(|n| n.id != facts.own.id);
                let linked = other_nodes.filter(|n| n.repl.up && n.repl.partner.as_ref() == Some(&primary));
                let online = linked.count();
                self.mutant.guarded("enough_others", guard::check_enough_copies(online, others), || ())
            }
        }
    }

    /// Returns the replicas that are in sync with the shard's primary, other than the Pod `except` and Pods
    /// that are stopping. Uses the actual state rather than the observed state.
    pub(crate) fn in_sync(&self, shard: Shard, except: Option<&PodName>) -> Vec<NodeId> {
        let members = self.kube.pods.iter().filter(|(n, o)| o.pod.shard == shard && Some(*n) != except);
        let members: Vec<&Node> = members
            .filter(|(_, o)| !o.is_leaving())
            .filter_map(|(_, o)| self.valkey.nodes.get(o.process.as_ref()?))
            .collect();
        let shard_pods = self.kube.pods.values().filter(|o| o.pod.shard == shard);
        let owners =
            shard_pods.filter_map(|o| self.valkey.nodes.get(o.process.as_ref()?)).filter(|n| n.owns_slots());
        // A partitioned primary still claims its slots after a replica was elected. The highest epoch
        // wins.
        let Some(primary) = owners.max_by_key(|n| n.epoch) else { return Vec::new() };
        let copies = members.iter().filter(|n| n.repl.up && n.repl.partner.as_ref() == Some(&primary.id));
        copies.filter(|n| !n.is_marked_stale()).map(|n| n.id.clone()).collect()
    }
}

/// Returns a node's `CLUSTER NODES` output and key count.
pub(crate) fn read_facts(node: &Node) -> NodeFacts {
    let entry = Entry {
        replica_of: node.replica_of.clone(),
        slots: node.slots.clone(),
        epoch: node.epoch,
        ..Entry::new(node.ip, 0)
    };
    let mut own = node_line(&node.id, &entry);
    own.open_slots = node
        .open_slots
        .iter()
        .map(|(slot, (outgoing, other))| OpenSlot {
            slot: *slot,
            direction: if *outgoing { Direction::Migrating } else { Direction::Importing },
            other: other.clone(),
        })
        .collect();
    own.flags.insert(Flag::Myself);
    if node.is_retiring() {
        own.flags.insert(Flag::NoFailover);
    }
    let view = [own].into_iter().chain(node.peers.iter().map(|(id, e)| node_line(id, e))).collect();
    NodeFacts::new(view, u64::try_from(node.data.len()).unwrap_or(u64::MAX))
        .expect("the list should include the node itself")
}

fn node_line(id: &NodeId, e: &Entry) -> NodeLine {
    let mut flags = BTreeSet::from([if e.replica_of.is_some() { Flag::Replica } else { Flag::Primary }]);
    for (flag, is_set) in [
        (Flag::Handshake, e.handshake),
        (Flag::Failed, e.failed),
        (Flag::Suspected, e.suspected && !e.failed),
    ] {
        if is_set {
            flags.insert(flag);
        }
    }
    NodeLine {
        id: id.clone(),
        ip: e.ip,
        port: 6379,
        bus_port: 16379,
        hostname: None,
        flags,
        primary: e.replica_of.clone(),
        epoch: e.epoch,
        connected: e.connected,
        // 0 if the peer answers. Otherwise, a ping has been unanswered for a second, with 0 as the current
        // time.
        ping_sent: if e.answers() { 0 } else { -1000 },
        slots: e.slots.clone(),
        open_slots: Vec::new(),
    }
}
