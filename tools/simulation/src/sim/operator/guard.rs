//! Runs the executor's real guards (precondition checks) against the simulated nodes' state at
//! execution time.

use std::collections::BTreeSet;
use std::net::IpAddr;

use valkey_cluster_operator::execute::valkey::failover_guard::{AddressOwner, FailoverFacts};
use valkey_cluster_operator::execute::valkey::guard::{self, Checked, NodeFacts};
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
        guard::check_identity(&facts, on)?;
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
            match facts.and_then(|f| guard::check_meet(&own, &f, &verified_ips)) {
                Ok(Checked::Proceed(())) => addresses.push(peer.ip),
                Ok(Checked::AlreadyDone) => {}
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
            if guard::check_forget(&facts, id, all_empty)? == Checked::AlreadyDone {
                continue;
            }
            let listed_ip = facts.others.iter().find(|n| n.id == *id).and_then(|n| n.ip);
            if listed_ip.and_then(|ip| self.reachable_node(ip)).is_some_and(|n| n.id == *id) {
                return Err(format!("node {id} is alive"));
            }
            forgetting.push(facts.own.id);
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
        let worker = object.pod.worker.as_ref().and_then(|w| self.kube.workers.get(w));
        match only_if {
            DeletionPrecondition::Unreachable if worker.is_none_or(|w| !w.worker.is_given_up()) => {
                Err("its worker is reachable again".to_owned())
            }
            DeletionPrecondition::Unreachable | DeletionPrecondition::Unresponsive => {
                if node.is_some() {
                    Err("its node still responds".to_owned())
                } else {
                    Ok(())
                }
            }
            DeletionPrecondition::NotRunning if object.pod.phase != Phase::Running => Ok(()),
            DeletionPrecondition::NotRunning => Err("its server has started".to_owned()),
            _ => self.check_removal(only_if, &read_facts(node.ok_or("its node could not be queried")?)),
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
            DeletionPrecondition::Unused => guard::check_unused(facts),
            DeletionPrecondition::Isolated => guard::check_isolated(facts),
            DeletionPrecondition::Empty => guard::check_empty(facts),
            DeletionPrecondition::Obsolete => guard::check_obsolete(facts),
            DeletionPrecondition::Retired { others } | DeletionPrecondition::Replaced { others } => {
                let retired = matches!(only_if, DeletionPrecondition::Retired { .. });
                let (primary, ip) =
                    if retired { guard::check_retired(facts)? } else { guard::check_replica(facts)? };
                let source = self.reachable_node(ip).filter(|n| n.cluster == 0);
                let source = source.ok_or_else(|| format!("its primary {primary} could not be queried"))?;
                guard::check_holds_data(&read_facts(source), &primary)?;
                // Count the primary's actual replicas, regardless of their shard labels.
                let other_nodes = self.valkey.nodes.values().filter(|n| n.id != facts.own.id);
                let linked = other_nodes.filter(|n| n.repl.up && n.repl.partner.as_ref() == Some(&primary));
                let online = linked.count();
                guard::check_enough_copies(online, others)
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
        ping_sent: if e.answers { 0 } else { -1000 },
        slots: e.slots.clone(),
        open_slots: Vec::new(),
    }
}
