//! Evaluates the nodes' replies to determine the cluster's health and each node's role.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::cluster_nodes::ViewLine;
use super::info::ListedReplica;
use super::probe::{Answer, NodeFacts};
use crate::resp::{Endpoint, SLOTS};

/// A snapshot of all nodes' replies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterCheck {
    /// The result of querying each node.
    pub answer_by_node: BTreeMap<SocketAddr, Answer>,
}

/// A slot owner and its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The shard ID, which is stable across failovers. Falls back to the primary's node ID if the whole
    /// shard is unresponsive.
    pub id: String,
    /// The primary's node ID.
    pub primary: String,
    /// The address at which the primary was queried, or `None` if it is unresponsive.
    pub primary_addr: Option<SocketAddr>,
    /// The number of slots that the shard owns.
    pub slots: usize,
    /// The responsive replicas.
    pub replicas: Vec<Replica>,
}

/// A replica of a slot owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The node ID.
    pub id: String,
    /// The address at which the replica was queried.
    pub addr: SocketAddr,
    /// Why the replica is out of sync, or `None` if it is in sync.
    pub out_of_sync_reason: Option<String>,
}

/// Expectations to check in addition to the cluster's health.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The number of primaries with slots.
    pub shards: Option<usize>,
    /// The number of in-sync replicas per shard.
    pub replicas: Option<usize>,
    /// The value of cluster-node-timeout on every node, in milliseconds.
    pub node_timeout_ms: Option<u64>,
}

impl Shard {
    /// Counts the primary and its in-sync replicas. Returns zero if the primary is unresponsive,
    /// because the replicas could then be missing writes.
    pub fn copies(&self) -> usize {
        if self.primary_addr.is_none() {
            return 0;
        }
        1 + self.replicas.iter().filter(|replica| replica.out_of_sync_reason.is_none()).count()
    }
}

impl ClusterCheck {
    /// Returns each node that answered: its address, its replies, and its own line in `CLUSTER NODES`.
    pub fn answered(&self) -> impl Iterator<Item = (SocketAddr, &NodeFacts, &ViewLine)> {
        self.answer_by_node.iter().filter_map(|(addr, answer)| match answer {
            Answer::Answered(facts) => facts.view.myself().map(|me| (*addr, facts.as_ref(), me)),
            Answer::Unresponsive(_) => None,
        })
    }

    /// Returns the shards that own slots, sorted by shard ID. Unresponsive primaries are inferred from
    /// the other nodes' views.
    pub fn shards(&self) -> Vec<Shard> {
        let mut shards: BTreeMap<&str, Shard> = BTreeMap::new();
        for (addr, facts, me) in self.answered().filter(|(_, _, me)| me.primary && !me.slots.is_empty()) {
            shards.insert(&me.id, self.shard(me, facts.shard.clone(), Some(addr)));
        }
        let responsive: BTreeSet<_> = self.answered().map(|(_, _, me)| me.id.as_str()).collect();
        for line in self.answered().flat_map(|(_, facts, _)| &facts.view.lines) {
            if line.primary && !line.slots.is_empty() && !responsive.contains(line.id.as_str()) {
                let replica =
                    self.answered().find(|(_, _, me)| me.replica_of.as_deref() == Some(line.id.as_str()));
                let id = replica.map_or_else(|| line.id.clone(), |(_, facts, _)| facts.shard.clone());
                shards.entry(&line.id).or_insert_with(|| self.shard(line, id, None));
            }
        }
        let mut shards: Vec<_> = shards.into_values().collect();
        shards.sort_by(|a, b| a.id.cmp(&b.id));
        shards
    }

    fn shard(&self, owner: &ViewLine, id: String, primary_addr: Option<SocketAddr>) -> Shard {
        let primary_replication = primary_addr.and_then(|addr| match self.answer_by_node.get(&addr) {
            Some(Answer::Answered(facts)) => Some(&facts.replication),
            Some(Answer::Unresponsive(_)) | None => None,
        });
        let replica_nodes =
            self.answered().filter(|(_, _, me)| me.replica_of.as_deref() == Some(owner.id.as_str()));
        let replicas = replica_nodes.map(|(addr, facts, me)| {
            // A node that announces a Service address still replicates from its Pod address, which is
            // where we queried it.
            let queried = Endpoint { host: addr.ip().to_string(), port: addr.port() };
            let endpoints = [me.endpoint.as_ref(), Some(&queried)];
            let online = primary_replication.is_some_and(|primary| {
                endpoints.iter().any(|endpoint| is_online(*endpoint, &primary.replicas))
            });
            let self_reported = facts.replication.out_of_sync_reason();
            let out_of_sync_reason =
                self_reported.or((!online).then_some("is not listed online by its primary"));
            Replica { id: me.id.clone(), addr, out_of_sync_reason: out_of_sync_reason.map(str::to_owned) }
        });
        let replicas = replicas.collect();
        Shard { id, primary: owner.id.clone(), primary_addr, slots: owner.slot_count(), replicas }
    }

    /// Returns the number of slots that exactly one node reports as its own.
    pub fn covered_slots(&self) -> usize {
        self.owner_counts().into_iter().filter(|count| *count == 1).count()
    }

    /// Returns the number of nodes that claim each slot. This must be cheap, since the sampler calls it
    /// several times per check.
    fn owner_counts(&self) -> Vec<u16> {
        let mut counts = vec![0; usize::from(SLOTS)];
        for (first, last) in self.responsive_primaries().flat_map(|(_, me)| &me.slots) {
            let range = counts.get_mut(usize::from(*first)..=usize::from(*last));
            range.into_iter().flatten().for_each(|count| *count += 1);
        }
        counts
    }

    /// Returns each responsive primary, with or without slots, and its own line in `CLUSTER NODES`.
    fn responsive_primaries(&self) -> impl Iterator<Item = (SocketAddr, &ViewLine)> {
        self.answered().filter(|(_, _, me)| me.primary).map(|(addr, _, me)| (addr, me))
    }

    /// Returns whether all nodes are responsive, see each other as healthy, and agree on roles and
    /// slots.
    pub fn formed(&self) -> bool {
        !self.answer_by_node.is_empty()
            && self.unresponsive_nodes().is_empty()
            && self.disagreements().is_empty()
    }

    /// Returns a description of each problem. The list is empty for a healthy cluster.
    pub fn problems(&self) -> Vec<String> {
        let by_category = [
            self.unresponsive_nodes(),
            self.disagreements(),
            self.coverage_problems(),
            self.replication_problems(),
            self.epoch_collisions(),
            self.state_problems(),
        ];
        by_category.concat()
    }

    /// Returns [`ClusterCheck::problems`] and the differences from `expected`.
    pub fn problems_against(&self, expected: &Expected) -> Vec<String> {
        let mut problems = self.problems();
        let shards = self.shards();
        if let Some(desired) = expected.shards.filter(|desired| *desired != shards.len()) {
            problems.push(format!("{} shards own slots, expected {desired}", shards.len()));
        }
        if let Some(desired) = expected.replicas {
            for shard in shards.iter().filter(|shard| shard.copies() != desired + 1) {
                let (id, copies) = (short_id(&shard.id), shard.copies());
                problems.push(format!("shard {id} has {copies} copies in sync, expected {}", desired + 1));
            }
        }
        if let Some(desired) = expected.node_timeout_ms {
            for (addr, facts, _) in
                self.answered().filter(|(_, facts, _)| facts.node_timeout_ms != Some(desired))
            {
                let value =
                    facts.node_timeout_ms.map_or_else(|| "unreadable".to_owned(), |ms| ms.to_string());
                problems.push(format!("cluster-node-timeout on {addr} is {value}, expected {desired}"));
            }
        }
        problems
    }

    fn unresponsive_nodes(&self) -> Vec<String> {
        let unresponsive_nodes = self.answer_by_node.iter().filter_map(|(addr, answer)| match answer {
            Answer::Unresponsive(why) => Some(format!("{addr} is not responding: {why}")),
            Answer::Answered(_) => None,
        });
        unresponsive_nodes.collect()
    }

    /// Lists where a node's `CLUSTER NODES` differs from what the other nodes report about themselves.
    fn disagreements(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let own_lines: BTreeMap<&str, (SocketAddr, &ViewLine)> =
            self.answered().map(|(addr, _, me)| (me.id.as_str(), (addr, me))).collect();
        for (viewer, facts, _) in self.answered() {
            for (id, (addr, me)) in &own_lines {
                match facts.view.of(id) {
                    None => problems.push(format!("{viewer} does not know {addr}")),
                    Some(line) => problems.extend(differences(viewer, *addr, line, me)),
                }
            }
            for unmatched in facts.view.lines.iter().filter(|line| !own_lines.contains_key(line.id.as_str()))
            {
                let endpoint =
                    unmatched.endpoint.as_ref().map_or_else(|| "no address".to_owned(), Endpoint::to_string);
                let (id, flags) = (short_id(&unmatched.id), unmatched.problem_flags.join(","));
                problems.push(format!(
                    "{viewer} knows {id} at {endpoint}, which did not respond with that ID ({flags})"
                ));
            }
        }
        problems
    }

    fn coverage_problems(&self) -> Vec<String> {
        let counts = self.owner_counts();
        let mut problems = Vec::new();
        let unowned = counts.iter().filter(|count| **count == 0).count();
        if unowned > 0 {
            problems.push(format!("{unowned} slots have no responsive owner"));
        }
        if let Some((slot, _)) = (0_u16..).zip(&counts).find(|(_, count)| **count > 1) {
            let count = counts.iter().filter(|count| **count > 1).count();
            let is_owner =
                |me: &ViewLine| me.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot));
            let claimants: Vec<_> =
                self.responsive_primaries().filter(|(_, me)| is_owner(me)).map(|(addr, _)| addr).collect();
            problems.push(format!("{count} slots have several owners, e.g. {slot}: {claimants:?}"));
        }
        for (addr, _, me) in self.answered().filter(|(_, _, me)| !me.migrating_slots.is_empty()) {
            problems.push(format!("{addr} has migrating slots: {}", me.migrating_slots.join(" ")));
        }
        problems
    }

    fn replication_problems(&self) -> Vec<String> {
        let shards = self.shards();
        let mut problems = Vec::new();
        for shard in &shards {
            for Replica { addr, out_of_sync_reason, .. } in &shard.replicas {
                problems.extend(out_of_sync_reason.iter().map(|why| format!("replica {addr} {why}")));
            }
        }
        let owners: BTreeSet<_> = shards.iter().map(|shard| shard.primary.as_str()).collect();
        for (addr, _, me) in self.answered() {
            if let Some(primary) = me.replica_of.as_deref().filter(|primary| !owners.contains(primary)) {
                problems.push(format!("replica {addr} follows {}, which owns no slots", short_id(primary)));
            }
        }
        problems
    }

    fn epoch_collisions(&self) -> Vec<String> {
        let mut by_epoch: BTreeMap<u64, Vec<SocketAddr>> = BTreeMap::new();
        for (addr, _, me) in self.answered().filter(|(_, _, me)| me.primary && !me.slots.is_empty()) {
            by_epoch.entry(me.epoch).or_default().push(addr);
        }
        let shared = by_epoch.into_iter().filter(|(_, addrs)| addrs.len() > 1);
        shared
            .map(|(epoch, addrs)| format!("config epoch {epoch} is shared by the primaries {addrs:?}"))
            .collect()
    }

    fn state_problems(&self) -> Vec<String> {
        let not_ok = self.answered().filter(|(_, facts, _)| !facts.state_ok);
        not_ok.map(|(addr, _, _)| format!("{addr} reports that the cluster state is not ok")).collect()
    }
}

/// Compares `viewer`'s entry for the node at `addr` with that node's own entry, and returns the
/// differences.
fn differences(viewer: SocketAddr, addr: SocketAddr, line: &ViewLine, own_line: &ViewLine) -> Vec<String> {
    let mut differences = Vec::new();
    if !line.problem_flags.is_empty() {
        differences.push(format!("{viewer} sees {addr} as {}", line.problem_flags.join(",")));
    }
    if !line.myself && !line.bus_link_up {
        differences.push(format!("{viewer} has no bus link to {addr}"));
    }
    if line.primary != own_line.primary || line.replica_of != own_line.replica_of {
        differences.push(format!("{viewer} and {addr} disagree on the role or primary of {addr}"));
    }
    if line.slots != own_line.slots {
        differences.push(format!(
            "{viewer} sees {} slots at {addr}, it owns {}",
            line.slot_count(),
            own_line.slot_count()
        ));
    }
    if line.primary && line.epoch != own_line.epoch {
        differences
            .push(format!("{viewer} sees config epoch {} at {addr}, it has {}", line.epoch, own_line.epoch));
    }
    differences
}

/// Returns whether the primary lists this replica as online. Ports are only compared if several replicas
/// share an IP, because they can differ during a switch to TLS: the port that a node reports depends on
/// whether the query used TLS.
fn is_online(endpoint: Option<&Endpoint>, listed: &[ListedReplica]) -> bool {
    let Some(endpoint) = endpoint else { return false };
    let same_ip: Vec<_> = listed.iter().filter(|l| l.ip == endpoint.host).collect();
    same_ip.iter().any(|l| l.state == "online" && (same_ip.len() == 1 || l.port == endpoint.port))
}

/// Returns the first eight characters of an id, which is enough for messages.
pub(crate) fn short_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}
