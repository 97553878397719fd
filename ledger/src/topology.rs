//! Discovers the slot owners by polling reachable nodes with `CLUSTER SLOTS`, and publishes the result
//! to the lanes.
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
/// The polling interval while a lane is stalled. It is below the write checker's 5 ms resolution.
const FAST_INTERVAL: Duration = Duration::from_millis(4);
/// Number of nodes queried per round. Nodes with a pending request are skipped.
const ASKED_AT_ONCE: usize = 3;
/// How long a node that is no longer in the slot map may be unreachable before it is forgotten.
const FORGET_AFTER: Duration = Duration::from_mins(1);

/// Translates an announced endpoint into an address that is reachable from here.
pub type AddressMap = Arc<dyn Fn(&Endpoint) -> Option<SocketAddr> + Send + Sync>;

/// Resolves announced endpoints to addresses.
#[derive(Clone, Default)]
pub(crate) struct Directory(pub Option<AddressMap>);

impl Directory {
    /// Returns the address of an endpoint: from the map if there is one, otherwise by resolving the
    /// host.
    pub(crate) async fn locate(&self, place: &Endpoint) -> Option<SocketAddr> {
        if let Some(map) = &self.0 {
            return map(place);
        }
        if let Ok(ip) = place.host.parse() {
            return Some(SocketAddr::new(ip, place.port));
        }
        tokio::net::lookup_host((place.host.as_str(), place.port)).await.ok()?.next()
    }
}

/// The slot owners, as one node reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hint {
    owners: BTreeMap<u16, (u16, SocketAddr)>,
}

impl Hint {
    /// Returns the address of the slot's owner.
    pub(crate) fn owner(&self, slot: u16) -> Option<SocketAddr> {
        let (_, (last, addr)) = self.owners.range(..=slot).next_back()?;
        (*last >= slot).then_some(*addr)
    }
}

/// Counts the stalled lanes.
#[derive(Debug, Default)]
pub(crate) struct Trouble {
    lanes: AtomicUsize,
    began: Notify,
}

impl Trouble {
    /// Registers a stalled lane until the guard is dropped.
    pub(crate) fn enter(self: &Arc<Self>) -> TroubleGuard {
        if self.lanes.fetch_add(1, Ordering::Relaxed) == 0 {
            self.began.notify_one();
        }
        TroubleGuard(Arc::clone(self))
    }

    fn exists(&self) -> bool {
        self.lanes.load(Ordering::Relaxed) > 0
    }
}

/// See [`Trouble::enter`].
#[derive(Debug)]
pub(crate) struct TroubleGuard(Arc<Trouble>);

impl Drop for TroubleGuard {
    fn drop(&mut self) {
        self.0.lanes.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The channels between the lanes and the topology task.
#[derive(Clone, Debug)]
pub(crate) struct Hints {
    pub current: watch::Receiver<Hint>,
    pub trouble: Arc<Trouble>,
    /// Reports redirect targets to the topology task, since all previously known nodes may be about to
    /// disappear.
    pub redirects: mpsc::UnboundedSender<SocketAddr>,
}

/// A known node.
struct Node {
    addr: SocketAddr,
    connection: Option<Connection>,
    silent_since: Option<Instant>,
}

enum Finished {
    Asked(Node, Result<(Hint, BTreeSet<SocketAddr>), String>),
    Resolved(BTreeSet<SocketAddr>),
}

/// The task that polls the nodes for the slot map.
pub(crate) struct Topology {
    seeds: Vec<String>,
    access: Access,
    directory: Directory,
    limit: Duration,
    hints: watch::Sender<Hint>,
    trouble: Arc<Trouble>,
    redirects: (mpsc::UnboundedSender<SocketAddr>, mpsc::UnboundedReceiver<SocketAddr>),
    idle: VecDeque<Node>,
    known: BTreeSet<SocketAddr>,
    mapped: BTreeSet<SocketAddr>,
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
    answered: Option<Instant>,
    last_failure: watch::Sender<String>,
}

impl Topology {
    /// Creates the task with these seeds (`host:port`, names are resolved). `limit` is the timeout
    /// for each request.
    pub(crate) fn new(seeds: Vec<String>, access: Access, directory: Directory, limit: Duration) -> Self {
        Self {
            seeds,
            access,
            directory,
            limit,
            hints: watch::Sender::default(),
            trouble: Arc::default(),
            redirects: mpsc::unbounded_channel(),
            idle: VecDeque::new(),
            known: BTreeSet::new(),
            mapped: BTreeSet::new(),
            running: FuturesUnordered::new(),
            answered: None,
            last_failure: watch::Sender::default(),
        }
    }

    /// Returns the lanes' end of the channels.
    pub(crate) fn hints(&self) -> Hints {
        let (trouble, redirects) = (Arc::clone(&self.trouble), self.redirects.0.clone());
        Hints { current: self.hints.subscribe(), trouble, redirects }
    }

    /// Subscribes to the latest request error, which is reported if no seed ever replies.
    pub(crate) fn last_failure(&self) -> watch::Receiver<String> {
        self.last_failure.subscribe()
    }

    /// Polls the nodes until `stop` is cancelled.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let trouble = Arc::clone(&self.trouble);
        let mut due = Instant::now();
        self.resolve_seeds();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                Some(finished) = self.running.next() => self.take(finished),
                () = trouble.began.notified() => due = Instant::now(),
                Some(addr) = self.redirects.1.recv() => {
                    if self.learn(&BTreeSet::from([addr])) {
                        due = Instant::now();
                    }
                }
                () = sleep_until(due) => {
                    self.ask();
                    due = Instant::now() + self.pace();
                }
            }
        }
    }

    fn pace(&self) -> Duration {
        match (self.trouble.exists(), self.answered) {
            (true, _) => FAST_INTERVAL,
            (false, None) => 10 * FAST_INTERVAL,
            (false, Some(_)) => IDLE_INTERVAL,
        }
    }

    fn ask(&mut self) {
        let now = Instant::now();
        if self.answered.is_none_or(|at| now - at > 2 * IDLE_INTERVAL) && self.running.is_empty() {
            self.resolve_seeds();
        }
        for _ in 0..ASKED_AT_ONCE {
            let Some(node) = self.idle.pop_front() else { return };
            let (access, directory, limit) = (self.access.clone(), self.directory.clone(), self.limit);
            self.running.push(Box::pin(ask_one(node, access, directory, limit)));
        }
    }

    fn resolve_seeds(&mut self) {
        let seeds = self.seeds.clone();
        let failure = self.last_failure.clone();
        self.running.push(Box::pin(async move {
            let mut found = BTreeSet::new();
            for seed in &seeds {
                match tokio::net::lookup_host(seed.as_str()).await {
                    Ok(addrs) => found.extend(addrs),
                    Err(error) => drop(failure.send_replace(format!("{seed}: {error}"))),
                }
            }
            Finished::Resolved(found)
        }));
    }

    fn take(&mut self, finished: Finished) {
        match finished {
            Finished::Resolved(addrs) => {
                self.learn(&addrs);
            }
            Finished::Asked(node, Ok((hint, addrs))) => {
                self.learn(&addrs);
                self.mapped = addrs;
                self.answered = Some(Instant::now());
                if hint.owners.is_empty() {
                    let why = format!("{} reports no assigned slots: form the cluster first", node.addr);
                    self.last_failure.send_replace(why);
                }
                self.hints.send_if_modified(|current| {
                    let news = *current != hint;
                    *current = hint;
                    news
                });
                self.idle.push_back(node);
            }
            Finished::Asked(node, Err(why)) => {
                self.last_failure.send_replace(format!("{}: {why}", node.addr));
                let old = node.silent_since.is_some_and(|since| since.elapsed() > FORGET_AFTER);
                if old && !self.mapped.contains(&node.addr) {
                    self.known.remove(&node.addr);
                } else {
                    self.idle.push_back(node);
                }
            }
        }
    }

    /// Adds the given nodes and returns whether any were new.
    fn learn(&mut self, addrs: &BTreeSet<SocketAddr>) -> bool {
        let before = self.known.len();
        for addr in addrs {
            if self.known.insert(*addr) {
                self.idle.push_front(Node { addr: *addr, connection: None, silent_since: None });
            }
        }
        self.known.len() > before
    }
}

async fn ask_one(mut node: Node, access: Access, directory: Directory, limit: Duration) -> Finished {
    let answer = slots_of(&mut node, &access, &directory, limit).await;
    if answer.is_ok() {
        node.silent_since = None;
    } else {
        node.connection = None;
        node.silent_since.get_or_insert_with(Instant::now);
    }
    Finished::Asked(node, answer)
}

async fn slots_of(
    node: &mut Node,
    access: &Access,
    directory: &Directory,
    limit: Duration,
) -> Result<(Hint, BTreeSet<SocketAddr>), String> {
    let mut connection = match node.connection.take() {
        Some(connection) => connection,
        None => Connection::open(access, node.addr, limit).await.map_err(|fault| fault.to_string())?,
    };
    let reply = connection.call(&["CLUSTER", "SLOTS"], limit).await.map_err(|fault| fault.to_string())?;
    if let Some(error) = reply.error() {
        return Err(error.to_owned());
    }
    let map = SlotMap::read(&reply, &node.addr.ip().to_string())?;
    node.connection = Some(connection);
    let (mut hint, mut addrs) = (Hint::default(), BTreeSet::new());
    for range in map.ranges() {
        if let Some(addr) = directory.locate(&range.primary).await {
            hint.owners.insert(range.first, (range.last, addr));
            addrs.insert(addr);
        }
        for replica in &range.replicas {
            addrs.extend(directory.locate(replica).await);
        }
    }
    Ok((hint, addrs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_names_the_owner_inside_its_range_only() {
        let addr: SocketAddr = "127.0.0.1:7000".parse().unwrap();
        let hint = Hint { owners: BTreeMap::from([(10, (20, addr))]) };
        assert_eq!([9, 10, 20, 21].map(|slot| hint.owner(slot)), [None, Some(addr), Some(addr), None]);
    }

    #[tokio::test]
    async fn the_address_map_has_the_last_word() {
        let inside = Endpoint { host: "10.201.1.7".into(), port: 6379 };
        assert_eq!(Directory::default().locate(&inside).await, Some("10.201.1.7:6379".parse().unwrap()));
        let map: AddressMap = Arc::new(|place| (place.port == 6379).then(|| "127.0.0.1:1".parse().unwrap()));
        assert_eq!(Directory(Some(map)).locate(&inside).await, Some("127.0.0.1:1".parse().unwrap()));
    }

    #[test]
    fn trouble_counts_lanes() {
        let trouble = Arc::new(Trouble::default());
        let (a, b) = (trouble.enter(), trouble.enter());
        drop(a);
        assert!(trouble.exists());
        drop(b);
        assert!(!trouble.exists());
    }
}
