//! Discovers the slot owners by polling reachable nodes with `CLUSTER SLOTS`, and publishes the result
//! to the lanes (the writers).
//!
//! The result is only a hint for lanes that are stuck on an unreachable node, and redirects remain
//! authoritative. Any single node's reply is therefore published immediately, since a stale hint only
//! costs one redirect.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::resp::{Access, Connection, Endpoint, SlotMap};

/// The polling interval while all lanes are making progress.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval while a lane is stalled. It is short, because waiting for the new owner's address
/// adds to the measured write gap.
const FAST_INTERVAL: Duration = Duration::from_millis(4);
/// Number of nodes queried per round. Nodes with a pending request are skipped.
const NODES_PER_ROUND: usize = 3;
/// How long a node that is no longer in the slot map may be unreachable before polling it stops.
const FORGET_AFTER: Duration = Duration::from_mins(1);

/// Translates an announced endpoint into an address that is reachable from here.
pub type AddressMap = Arc<dyn Fn(&Endpoint) -> Option<SocketAddr> + Send + Sync>;

/// Resolves announced endpoints to addresses.
#[derive(Clone, Default)]
pub(crate) struct Resolver(pub Option<AddressMap>);

impl Resolver {
    /// Returns the address of an endpoint: from the map if there is one, otherwise by resolving the
    /// host.
    pub(crate) async fn locate(&self, endpoint: &Endpoint) -> Option<SocketAddr> {
        if let Some(map) = &self.0 {
            return map(endpoint);
        }
        if let Ok(ip) = endpoint.host.parse() {
            return Some(SocketAddr::new(ip, endpoint.port));
        }
        tokio::net::lookup_host((endpoint.host.as_str(), endpoint.port)).await.ok()?.next()
    }
}

/// The slot owners, as one node reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SlotOwners {
    /// Maps each range's first slot to its last slot and its owner.
    owners: BTreeMap<u16, (u16, SocketAddr)>,
}

impl SlotOwners {
    /// Returns the address of the slot's owner.
    pub(crate) fn owner(&self, slot: u16) -> Option<SocketAddr> {
        let (_, (last, addr)) = self.owners.range(..=slot).next_back()?;
        (*last >= slot).then_some(*addr)
    }
}

/// Counts the stalled lanes.
#[derive(Debug, Default)]
pub(crate) struct StalledLanes {
    lanes: AtomicUsize,
    stall_started: Notify,
}

impl StalledLanes {
    /// Registers a stalled lane until the guard is dropped.
    pub(crate) fn enter(self: &Arc<Self>) -> StallGuard {
        if self.lanes.fetch_add(1, Ordering::Relaxed) == 0 {
            self.stall_started.notify_one();
        }
        StallGuard(Arc::clone(self))
    }

    /// Returns whether any lane is stalled.
    fn any_stalled(&self) -> bool {
        self.lanes.load(Ordering::Relaxed) > 0
    }
}

/// Counts a lane as stalled until it is dropped. See [`StalledLanes::enter`].
#[derive(Debug)]
pub(crate) struct StallGuard(Arc<StalledLanes>);

impl Drop for StallGuard {
    fn drop(&mut self) {
        self.0.lanes.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The channels between the lanes and the topology task.
#[derive(Clone, Debug)]
pub(crate) struct TopologyChannels {
    pub current: watch::Receiver<SlotOwners>,
    pub stalled: Arc<StalledLanes>,
    /// Reports redirect targets to the topology task, since all previously known nodes may be about to
    /// disappear.
    pub redirects: mpsc::UnboundedSender<SocketAddr>,
}

/// A node that is polled for the slot map.
struct Node {
    addr: SocketAddr,
    connection: Option<Connection>,
    unreachable_since: Option<Instant>,
}

enum TaskResult {
    Queried(Node, Result<(SlotOwners, BTreeSet<SocketAddr>), String>),
    Resolved(BTreeSet<SocketAddr>),
}

/// The task that polls the nodes for the slot map.
pub(crate) struct Topology {
    seeds: Vec<String>,
    access: Access,
    resolver: Resolver,
    request_timeout: Duration,
    hints: watch::Sender<SlotOwners>,
    stalled: Arc<StalledLanes>,
    redirects: (mpsc::UnboundedSender<SocketAddr>, mpsc::UnboundedReceiver<SocketAddr>),
    /// Nodes without a pending request, in the order in which they will be queried.
    idle: VecDeque<Node>,
    /// All polled nodes, with or without a pending request.
    known: BTreeSet<SocketAddr>,
    in_slot_map: BTreeSet<SocketAddr>,
    /// Pending node queries and seed lookups.
    running: FuturesUnordered<BoxFuture<'static, TaskResult>>,
    last_reply_at: Option<Instant>,
    last_failure: watch::Sender<String>,
}

impl Topology {
    /// Creates the task with these seeds (`host:port`, names are resolved). `request_timeout` is the timeout
    /// for each request.
    pub(crate) fn new(
        seeds: Vec<String>,
        access: Access,
        resolver: Resolver,
        request_timeout: Duration,
    ) -> Self {
        Self {
            seeds,
            access,
            resolver,
            request_timeout,
            hints: watch::Sender::default(),
            stalled: Arc::default(),
            redirects: mpsc::unbounded_channel(),
            idle: VecDeque::new(),
            known: BTreeSet::new(),
            in_slot_map: BTreeSet::new(),
            running: FuturesUnordered::new(),
            last_reply_at: None,
            last_failure: watch::Sender::default(),
        }
    }

    /// Returns the lanes' end of the channels.
    pub(crate) fn hints(&self) -> TopologyChannels {
        let (stalled, redirects) = (Arc::clone(&self.stalled), self.redirects.0.clone());
        TopologyChannels { current: self.hints.subscribe(), stalled, redirects }
    }

    /// Subscribes to the latest request error, which is reported if no seed ever replies.
    pub(crate) fn last_failure(&self) -> watch::Receiver<String> {
        self.last_failure.subscribe()
    }

    /// Polls the nodes until `stop` is cancelled.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let stalled = Arc::clone(&self.stalled);
        let mut due = Instant::now();
        self.resolve_seeds();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                Some(finished) = self.running.next() => self.handle_result(finished),
                () = stalled.stall_started.notified() => due = Instant::now(),
                Some(addr) = self.redirects.1.recv() => {
                    if self.add_nodes(&BTreeSet::from([addr])) {
                        due = Instant::now();
                    }
                }
                () = sleep_until(due) => {
                    self.query_nodes();
                    due = Instant::now() + self.poll_interval();
                }
            }
        }
    }

    fn poll_interval(&self) -> Duration {
        match (self.stalled.any_stalled(), self.last_reply_at) {
            (true, _) => FAST_INTERVAL,
            (false, None) => 10 * FAST_INTERVAL,
            (false, Some(_)) => IDLE_INTERVAL,
        }
    }

    fn query_nodes(&mut self) {
        let now = Instant::now();
        if self.last_reply_at.is_none_or(|at| now - at > 2 * IDLE_INTERVAL) && self.running.is_empty() {
            self.resolve_seeds();
        }
        for _ in 0..NODES_PER_ROUND {
            let Some(node) = self.idle.pop_front() else { return };
            let (access, resolver, request_timeout) =
                (self.access.clone(), self.resolver.clone(), self.request_timeout);
            self.running.push(Box::pin(query_node(node, access, resolver, request_timeout)));
        }
    }

    fn resolve_seeds(&mut self) {
        let seeds = self.seeds.clone();
        let failure = self.last_failure.clone();
        self.running.push(Box::pin(async move {
            let mut seed_addrs = BTreeSet::new();
            for seed in &seeds {
                match tokio::net::lookup_host(seed.as_str()).await {
                    Ok(addrs) => seed_addrs.extend(addrs),
                    Err(error) => drop(failure.send_replace(format!("{seed}: {error}"))),
                }
            }
            TaskResult::Resolved(seed_addrs)
        }));
    }

    /// Handles a finished seed lookup or node query, and publishes the slot map if it changed.
    fn handle_result(&mut self, finished: TaskResult) {
        match finished {
            TaskResult::Resolved(addrs) => {
                self.add_nodes(&addrs);
            }
            TaskResult::Queried(node, Ok((hint, addrs))) => {
                self.add_nodes(&addrs);
                self.in_slot_map = addrs;
                self.last_reply_at = Some(Instant::now());
                if hint.owners.is_empty() {
                    let reason = format!("{} reports no assigned slots: form the cluster first", node.addr);
                    self.last_failure.send_replace(reason);
                }
                self.hints.send_if_modified(|current| {
                    let changed = *current != hint;
                    *current = hint;
                    changed
                });
                self.idle.push_back(node);
            }
            TaskResult::Queried(node, Err(reason)) => {
                self.last_failure.send_replace(format!("{}: {reason}", node.addr));
                let expired = node.unreachable_since.is_some_and(|since| since.elapsed() > FORGET_AFTER);
                if expired && !self.in_slot_map.contains(&node.addr) {
                    self.known.remove(&node.addr);
                } else {
                    self.idle.push_back(node);
                }
            }
        }
    }

    /// Adds the given nodes and returns whether any were new.
    fn add_nodes(&mut self, addrs: &BTreeSet<SocketAddr>) -> bool {
        let before = self.known.len();
        for addr in addrs {
            if self.known.insert(*addr) {
                self.idle.push_front(Node { addr: *addr, connection: None, unreachable_since: None });
            }
        }
        self.known.len() > before
    }
}

async fn query_node(
    mut node: Node,
    access: Access,
    resolver: Resolver,
    request_timeout: Duration,
) -> TaskResult {
    let result = fetch_slot_map(&mut node, &access, &resolver, request_timeout).await;
    if result.is_ok() {
        node.unreachable_since = None;
    } else {
        node.connection = None;
        node.unreachable_since.get_or_insert_with(Instant::now);
    }
    TaskResult::Queried(node, result)
}

/// Returns the slot owners that `node` reports, and the addresses of all primaries and replicas in its reply.
async fn fetch_slot_map(
    node: &mut Node,
    access: &Access,
    resolver: &Resolver,
    request_timeout: Duration,
) -> Result<(SlotOwners, BTreeSet<SocketAddr>), String> {
    let mut connection = match node.connection.take() {
        Some(connection) => connection,
        None => {
            Connection::open(access, node.addr, request_timeout).await.map_err(|fault| fault.to_string())?
        }
    };
    let reply =
        connection.call(&["CLUSTER", "SLOTS"], request_timeout).await.map_err(|fault| fault.to_string())?;
    if let Some(error) = reply.error() {
        return Err(error.to_owned());
    }
    let map = SlotMap::read(&reply, &node.addr.ip().to_string())?;
    node.connection = Some(connection);
    let (mut hint, mut addrs) = (SlotOwners::default(), BTreeSet::new());
    for range in map.ranges() {
        if let Some(addr) = resolver.locate(&range.primary).await {
            hint.owners.insert(range.first, (range.last, addr));
            addrs.insert(addr);
        }
        for replica in &range.replicas {
            addrs.extend(resolver.locate(replica).await);
        }
    }
    Ok((hint, addrs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_respects_range_bounds() {
        let addr: SocketAddr = "127.0.0.1:7000".parse().unwrap();
        let hint = SlotOwners { owners: BTreeMap::from([(10, (20, addr))]) };
        assert_eq!([9, 10, 20, 21].map(|slot| hint.owner(slot)), [None, Some(addr), Some(addr), None]);
    }

    #[tokio::test]
    async fn address_map_takes_precedence() {
        let inside = Endpoint { host: "10.201.1.7".into(), port: 6379 };
        assert_eq!(Resolver::default().locate(&inside).await, Some("10.201.1.7:6379".parse().unwrap()));
        let map: AddressMap =
            Arc::new(|endpoint| (endpoint.port == 6379).then(|| "127.0.0.1:1".parse().unwrap()));
        assert_eq!(Resolver(Some(map)).locate(&inside).await, Some("127.0.0.1:1".parse().unwrap()));
    }

    #[test]
    fn guards_track_stalled_lanes() {
        let stalled = Arc::new(StalledLanes::default());
        let (a, b) = (stalled.enter(), stalled.enter());
        drop(a);
        assert!(stalled.any_stalled());
        drop(b);
        assert!(!stalled.any_stalled());
    }
}
