//! Evaluates the replies of all nodes: whether the cluster is healthy, and which node has which
//! role.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::cluster_nodes::ViewLine;
use super::info::Listed;
use super::probe::{Answer, NodeFacts};
use crate::resp::{Endpoint, SLOTS};

/// The replies of all nodes at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterCheck {
    /// The result of querying each node.
    pub seen: BTreeMap<SocketAddr, Answer>,
}

/// A slot owner and its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The shard id, which a failover does not change. The node id of the owner if no node of the
    /// shard answers.
    pub id: String,
    /// The node id of the owner.
    pub primary: String,
    /// The address at which the owner was queried; `None` if it did not answer.
    pub primary_addr: Option<SocketAddr>,
    /// How many slots it owns.
    pub slots: usize,
    /// All replicas of the owner that answered.
    pub replicas: Vec<Replica>,
}

/// A replica of a slot owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its node id.
    pub id: String,
    /// The address at which it was queried.
    pub addr: SocketAddr,
    /// Why it is not in sync; `None` if it is.
    pub behind: Option<String>,
}

/// The expected shape of the cluster, in addition to being healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The number of primaries with slots.
    pub shards: Option<usize>,
    /// The number of replicas in sync of each shard.
    pub replicas: Option<usize>,
    /// The value of cluster-node-timeout on every node, in milliseconds.
    pub node_timeout_ms: Option<u64>,
}

impl Shard {
    /// Returns the number of copies that are up to date: the primary and its replicas in sync. Zero
    /// if the primary did not answer, because it is then unknown what its replicas lack.
    pub fn copies(&self) -> usize {
        if self.primary_addr.is_none() {
            return 0;
        }
        1 + self.replicas.iter().filter(|replica| replica.behind.is_none()).count()
    }
}

impl ClusterCheck {
    /// Returns the nodes that answered.
    pub fn answered(&self) -> impl Iterator<Item = (SocketAddr, &NodeFacts, &ViewLine)> {
        self.seen.iter().filter_map(|(addr, seen)| match seen {
            Answer::Answered(facts) => facts.view.myself().map(|me| (*addr, facts.as_ref(), me)),
            Answer::Silent(_) => None,
        })
    }

    /// Returns the slot owners with their replicas, sorted by shard id. An owner that did not
    /// answer is taken from the views of the others.
    pub fn shards(&self) -> Vec<Shard> {
        let mut shards: BTreeMap<&str, Shard> = BTreeMap::new();
        for (addr, facts, me) in self.answered().filter(|(_, _, me)| me.primary && !me.slots.is_empty()) {
            shards.insert(&me.id, self.shard(me, facts.shard.clone(), Some(addr)));
        }
        let answering: BTreeSet<_> = self.answered().map(|(_, _, me)| me.id.as_str()).collect();
        for line in self.answered().flat_map(|(_, facts, _)| &facts.view.lines) {
            if line.primary && !line.slots.is_empty() && !answering.contains(line.id.as_str()) {
                let follower =
                    self.answered().find(|(_, _, me)| me.replica_of.as_deref() == Some(line.id.as_str()));
                let id = follower.map_or_else(|| line.id.clone(), |(_, facts, _)| facts.shard.clone());
                shards.entry(&line.id).or_insert_with(|| self.shard(line, id, None));
            }
        }
        let mut shards: Vec<_> = shards.into_values().collect();
        shards.sort_by(|a, b| a.id.cmp(&b.id));
        shards
    }

    fn shard(&self, owner: &ViewLine, id: String, primary_addr: Option<SocketAddr>) -> Shard {
        let listed = primary_addr.and_then(|addr| match self.seen.get(&addr) {
            Some(Answer::Answered(facts)) => Some(&facts.replication),
            Some(Answer::Silent(_)) | None => None,
        });
        let followers =
            self.answered().filter(|(_, _, me)| me.replica_of.as_deref() == Some(owner.id.as_str()));
        let replicas = followers.map(|(addr, facts, me)| {
            // A node that announces a Service replicates from the address at which it was asked.
            let asked = Endpoint { host: addr.ip().to_string(), port: addr.port() };
            let places = [me.place.as_ref(), Some(&asked)];
            let online =
                listed.is_some_and(|primary| places.iter().any(|place| is_online(*place, &primary.replicas)));
            let own = facts.replication.behind();
            let behind = own.or((!online).then_some("is not listed online by its primary"));
            Replica { id: me.id.clone(), addr, behind: behind.map(str::to_owned) }
        });
        let replicas = replicas.collect();
        Shard { id, primary: owner.id.clone(), primary_addr, slots: owner.slot_count(), replicas }
    }

    /// Returns the number of slots that exactly one node reports as its own.
    pub fn covered(&self) -> usize {
        self.owner_counts().into_iter().filter(|count| *count == 1).count()
    }

    /// Returns for each slot how many nodes report it as their own. The sampler asks for this
    /// several times in each check.
    fn owner_counts(&self) -> Vec<u16> {
        let mut counts = vec![0; usize::from(SLOTS)];
        for (first, last) in self.owners().flat_map(|(_, me)| &me.slots) {
            let range = counts.get_mut(usize::from(*first)..=usize::from(*last));
            range.into_iter().flatten().for_each(|count| *count += 1);
        }
        counts
    }

    fn owners(&self) -> impl Iterator<Item = (SocketAddr, &ViewLine)> {
        self.answered().filter(|(_, _, me)| me.primary).map(|(addr, _, me)| (addr, me))
    }

    /// Returns whether all nodes answered, know each other without problems, and agree on roles and
    /// slots.
    pub fn formed(&self) -> bool {
        !self.seen.is_empty() && self.unreachable().is_empty() && self.disagreements().is_empty()
    }

    /// Returns all problems as sentences. Empty for a healthy cluster.
    pub fn problems(&self) -> Vec<String> {
        let parts = [
            self.unreachable(),
            self.disagreements(),
            self.coverage(),
            self.lag(),
            self.epochs(),
            self.states(),
        ];
        parts.concat()
    }

    /// Returns [`ClusterCheck::problems`] and the differences from `expected`.
    pub fn problems_against(&self, expected: &Expected) -> Vec<String> {
        let mut problems = self.problems();
        let shards = self.shards();
        if let Some(wanted) = expected.shards.filter(|wanted| *wanted != shards.len()) {
            problems.push(format!("{} shards own slots, expected {wanted}", shards.len()));
        }
        if let Some(wanted) = expected.replicas {
            for shard in shards.iter().filter(|shard| shard.copies() != wanted + 1) {
                let (id, copies) = (short_id(&shard.id), shard.copies());
                problems.push(format!("shard {id} has {copies} copies in sync, expected {}", wanted + 1));
            }
        }
        if let Some(wanted) = expected.node_timeout_ms {
            for (addr, facts, _) in
                self.answered().filter(|(_, facts, _)| facts.node_timeout_ms != Some(wanted))
            {
                let value =
                    facts.node_timeout_ms.map_or_else(|| "unreadable".to_owned(), |ms| ms.to_string());
                problems.push(format!("cluster-node-timeout on {addr} is {value}, expected {wanted}"));
            }
        }
        problems
    }

    fn unreachable(&self) -> Vec<String> {
        let unreachable = self.seen.iter().filter_map(|(addr, seen)| match seen {
            Answer::Silent(why) => Some(format!("{addr} is not responding: {why}")),
            Answer::Answered(_) => None,
        });
        unreachable.collect()
    }

    fn disagreements(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let all: BTreeMap<&str, (SocketAddr, &ViewLine)> =
            self.answered().map(|(addr, _, me)| (me.id.as_str(), (addr, me))).collect();
        for (viewer, facts, _) in self.answered() {
            for (id, (addr, me)) in &all {
                match facts.view.of(id) {
                    None => problems.push(format!("{viewer} does not know {addr}")),
                    Some(line) => problems.extend(differences(viewer, *addr, line, me)),
                }
            }
            for unmatched in facts.view.lines.iter().filter(|line| !all.contains_key(line.id.as_str())) {
                let place =
                    unmatched.place.as_ref().map_or_else(|| "no address".to_owned(), Endpoint::to_string);
                let (id, flags) = (short_id(&unmatched.id), unmatched.trouble.join(","));
                problems.push(format!(
                    "{viewer} knows {id} at {place}, which did not respond with that ID ({flags})"
                ));
            }
        }
        problems
    }

    fn coverage(&self) -> Vec<String> {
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
            let twice: Vec<_> = self.owners().filter(|(_, me)| is_owner(me)).map(|(addr, _)| addr).collect();
            problems.push(format!("{count} slots have several owners, e.g. {slot}: {twice:?}"));
        }
        for (addr, _, me) in self.answered().filter(|(_, _, me)| !me.open.is_empty()) {
            problems.push(format!("{addr} has migrating slots: {}", me.open.join(" ")));
        }
        problems
    }

    fn lag(&self) -> Vec<String> {
        let shards = self.shards();
        let mut problems = Vec::new();
        for shard in &shards {
            for Replica { addr, behind, .. } in &shard.replicas {
                problems.extend(behind.iter().map(|why| format!("replica {addr} {why}")));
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

    fn epochs(&self) -> Vec<String> {
        let mut by_epoch: BTreeMap<u64, Vec<SocketAddr>> = BTreeMap::new();
        for (addr, _, me) in self.answered().filter(|(_, _, me)| me.primary && !me.slots.is_empty()) {
            by_epoch.entry(me.epoch).or_default().push(addr);
        }
        let shared = by_epoch.into_iter().filter(|(_, addrs)| addrs.len() > 1);
        shared
            .map(|(epoch, addrs)| format!("config epoch {epoch} is shared by the primaries {addrs:?}"))
            .collect()
    }

    fn states(&self) -> Vec<String> {
        let bad = self.answered().filter(|(_, facts, _)| !facts.state_ok);
        bad.map(|(addr, _, _)| format!("{addr} reports that the cluster state is not ok")).collect()
    }
}

/// Returns how the view that `viewer` has of the node at `addr` differs from what that node reports
/// about itself.
fn differences(viewer: SocketAddr, addr: SocketAddr, line: &ViewLine, me: &ViewLine) -> Vec<String> {
    let mut differences = Vec::new();
    if !line.trouble.is_empty() {
        differences.push(format!("{viewer} sees {addr} as {}", line.trouble.join(",")));
    }
    if !line.myself && !line.linked {
        differences.push(format!("{viewer} has no bus link to {addr}"));
    }
    if line.primary != me.primary || line.replica_of != me.replica_of {
        differences.push(format!("{viewer} and {addr} disagree on the role or primary of {addr}"));
    }
    if line.slots != me.slots {
        differences.push(format!(
            "{viewer} sees {} slots at {addr}, it owns {}",
            line.slot_count(),
            me.slot_count()
        ));
    }
    if line.primary && line.epoch != me.epoch {
        differences.push(format!("{viewer} sees config epoch {} at {addr}, it has {}", line.epoch, me.epoch));
    }
    differences
}

/// Returns whether the primary lists this replica as online. The port matters only if several
/// replicas share an IP address: during a switch to TLS, the announced port depends on the
/// connection that asks.
fn is_online(place: Option<&Endpoint>, listed: &[Listed]) -> bool {
    let Some(place) = place else { return false };
    let here: Vec<_> = listed.iter().filter(|l| l.ip == place.host).collect();
    here.iter().any(|l| l.state == "online" && (here.len() == 1 || l.port == place.port))
}

/// Returns the first eight characters of an id, which is enough for messages.
pub(crate) fn short_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}
