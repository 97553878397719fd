//! Starts and stops the health monitors, and tracks their connection state and lost connections.

pub mod connection;
mod contact;
mod health_info;
mod late_replies;
mod memory_watch;
mod offsets;
mod peer_watch;
mod reply_times;
mod sections;
mod symptoms;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::connection::ConnectOptions;
use super::protocol::error::ValkeyError;
use super::session::SharedConnection;
use crate::model::Moment;
use crate::model::fence::LastContact;
use crate::model::memory_pressure::PressureLevels;
use crate::model::offset_log::OffsetSample;
use crate::model::writes::ClientSymptoms;
use crate::util::mutex::lock;
use crate::util::ticks::last_tick;
use connection::{Change, Event, HealthMonitor, Link, MonitorSettings};
use contact::ContactLog;
use late_replies::LateReplies;
use memory_watch::MemoryWatch;
use offsets::RecentOffsets;
use reply_times::ReplyTimes;
use symptoms::SymptomWatch;

/// Maximum concurrent connection attempts. This allows a thousand nodes per second without a spike at
/// startup.
const MAX_CONCURRENT_CONNECTS: usize = 64;

/// Clusters first seen within the same window are polled at the same moments, as one batch, to save
/// wake-ups. The window is short because a batch of a thousand nodes would delay failovers.
const BATCH_WINDOW: Duration = Duration::from_millis(50);

/// Returns whether the current work should be abandoned for something more urgent.
pub type Interrupt = Arc<dyn Fn() -> bool + Send + Sync>;

/// Runs one monitor per member. `C` identifies a cluster, and `M` a member within it.
pub struct HealthMonitors<C, M> {
    settings: MonitorSettings,
    connect_permits: Arc<Semaphore>,
    /// The start of the first `BATCH_WINDOW`.
    started: Instant,
    events: mpsc::UnboundedSender<Event<C, M>>,
    handles: Mutex<BTreeMap<C, BTreeMap<M, MonitorHandle>>>,
    counts: Arc<Mutex<LinkCounts>>,
    /// The number of lost connections for each cluster.
    losses: Arc<Mutex<BTreeMap<C, u64>>>,
}

/// A running monitor and the state that it shares. Dropping this stops the monitor.
struct MonitorHandle {
    batch: Batch,
    addr: SocketAddr,
    link: Arc<Mutex<Link>>,
    task: AbortHandle,
    state: Arc<Mutex<State>>,
    contact: Arc<Mutex<ContactLog>>,
}

/// What a cluster's monitors share.
#[derive(Clone)]
struct Batch {
    /// The start of their polling schedule, so that they notice a lost worker at the same time.
    first_tick: Instant,
    late_replies: Arc<Mutex<LateReplies>>,
}

/// The current state of a monitored connection.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum State {
    #[default]
    Down,
    /// The host stopped acknowledging packets, and the monitor has not reconnected.
    Unacknowledged,
    Up,
    Slow,
}

impl State {
    fn after(self, change: &Change) -> Self {
        match change {
            Change::Up | Change::Slow(false) => Self::Up,
            Change::Slow(true) => Self::Slow,
            Change::Lost(ValkeyError::Unreachable) => Self::Unacknowledged,
            Change::Lost(_) => Self::Down,
            Change::Unsettled => self,
        }
    }

    fn is_up(self) -> bool {
        matches!(self, Self::Up | Self::Slow)
    }
}

impl Drop for MonitorHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Connection counts for the metrics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LinkCounts {
    /// Number of monitored nodes.
    pub monitored: usize,
    /// Number of connected monitors.
    pub up: usize,
    /// Connections lost since startup, by [`ValkeyError::code`].
    pub lost: BTreeMap<&'static str, u64>,
}

impl<C, M> HealthMonitors<C, M>
where
    C: Ord + Clone + Send + 'static,
    M: Ord + Clone + Send + 'static,
{
    /// Creates an empty set of monitors. Every change is sent to `events`; a closed receiver is
    /// ignored.
    pub fn new(settings: MonitorSettings, events: mpsc::UnboundedSender<Event<C, M>>) -> Self {
        let connect_permits = Arc::new(Semaphore::new(MAX_CONCURRENT_CONNECTS));
        let (handles, counts, losses) = (Mutex::default(), Arc::default(), Arc::default());
        Self { settings, connect_permits, started: Instant::now(), events, handles, counts, losses }
    }

    /// Reconciles the cluster's monitors with `members`: starts missing monitors, stops obsolete ones, and
    /// restarts any whose address changed. New credentials only apply on the next reconnect, so that a working
    /// connection is not given up for one that the node might reject.
    pub fn set_members(&self, cluster: &C, members: &[(M, SocketAddr)], access: &ConnectOptions) {
        let mut clusters = lock(&self.handles);
        let links = clusters.entry(cluster.clone()).or_default();
        links.retain(|member, handle| members.iter().any(|(m, addr)| m == member && *addr == handle.addr));
        let new_batch =
            || Batch { first_tick: last_tick(self.started, BATCH_WINDOW), late_replies: Arc::default() };
        let batch = links.values().next().map_or_else(new_batch, |handle| handle.batch.clone());
        for (member, addr) in members {
            let access = options_for_member(access, *addr);
            if let Some(handle) = links.get(member) {
                lock(&handle.link).access = access;
            } else {
                links.insert(member.clone(), self.start(cluster, member, *addr, access, batch.clone()));
            }
        }
        if links.is_empty() {
            clusters.remove(cluster);
        }
    }

    /// Tells the monitors of the members in `levels` to watch their resident memory.
    pub fn set_pressure_levels(&self, cluster: &C, levels: &BTreeMap<M, PressureLevels>) {
        for (member, handle) in lock(&self.handles).get(cluster).into_iter().flatten() {
            lock(&handle.link).memory.levels = levels.get(member).copied();
        }
    }

    /// Tells the monitors whether a primary that loses a peer needs a pass.
    pub fn watch_peers(&self, cluster: &C, is_enabled: bool) {
        for handle in lock(&self.handles).get(cluster).into_iter().flat_map(BTreeMap::values) {
            lock(&handle.link).watches_peers = is_enabled;
        }
    }

    /// Tells the monitors of these members that a write is overdue for its confirmation.
    pub fn set_overdue_confirmations(&self, cluster: &C, members: &BTreeSet<M>) {
        for (member, handle) in lock(&self.handles).get(cluster).into_iter().flatten() {
            lock(&handle.link).symptoms.is_confirmation_overdue = members.contains(member);
        }
    }

    /// Tells the monitors which ping interval to set on all connected members when one replies late, in milliseconds.
    pub fn set_short_ping_interval(&self, cluster: &C, ms: Option<u32>) {
        let order = ms.map(|ms| (ms, self.shared_connections(cluster).into_values().collect()));
        if let Some(late_replies) = self.late_replies(cluster) {
            lock(&late_replies).order = order;
        }
    }

    /// Returns when a member of this cluster last replied late, on a clock that now shows `now`.
    pub fn late_reply_at(&self, cluster: &C, now: Moment) -> Option<Moment> {
        let late_at = lock(&*self.late_replies(cluster)?).late_at?;
        Some(now - late_at.elapsed())
    }

    fn late_replies(&self, cluster: &C) -> Option<Arc<Mutex<LateReplies>>> {
        Some(Arc::clone(&lock(&self.handles).get(cluster)?.values().next()?.batch.late_replies))
    }

    /// Returns the members whose memory has needed a pass since the last call.
    pub fn take_memory_changes(&self, cluster: &C) -> BTreeSet<M> {
        let mut changed = BTreeSet::new();
        for (member, handle) in lock(&self.handles).get(cluster).into_iter().flatten() {
            if std::mem::take(&mut lock(&handle.link).memory.has_changed) {
                changed.insert(member.clone());
            }
        }
        changed
    }

    /// Returns the connections to the members of this cluster.
    pub fn shared_connections(&self, cluster: &C) -> BTreeMap<SocketAddr, SharedConnection> {
        let clusters = lock(&self.handles);
        let monitors = clusters.get(cluster).into_iter().flat_map(BTreeMap::values);
        monitors.filter_map(|handle| Some((handle.addr, lock(&handle.link).connection.clone()?))).collect()
    }

    /// Drops all monitors of a deleted cluster.
    pub fn forget(&self, cluster: &C) {
        lock(&self.handles).remove(cluster);
        lock(&self.losses).remove(cluster);
    }

    /// Returns how many connections to members of this cluster were lost since it was first seen.
    pub fn losses(&self, cluster: &C) -> u64 {
        lock(&self.losses).get(cluster).copied().unwrap_or(0)
    }

    /// Returns a predicate that becomes true the next time this cluster loses a connection.
    pub fn interrupt_on_loss(&self, cluster: &C) -> Interrupt
    where
        C: Sync,
    {
        let (losses, cluster, initial_losses) =
            (Arc::clone(&self.losses), cluster.clone(), self.losses(cluster));
        Arc::new(move || lock(&losses).get(&cluster).copied().unwrap_or(0) != initial_losses)
    }

    /// Whether the connection to this member is up.
    pub fn is_up(&self, cluster: &C, member: &M) -> bool {
        lock(&self.handles)
            .get(cluster)
            .and_then(|links| links.get(member))
            .is_some_and(|handle| lock(&handle.state).is_up())
    }

    /// Returns the cluster's slow members. Returns none if at least half are slow, because the cause
    /// could then be the network or the operator itself.
    pub fn slow(&self, cluster: &C) -> BTreeSet<M> {
        let clusters = lock(&self.handles);
        let Some(links) = clusters.get(cluster) else { return BTreeSet::new() };
        let slow = links.iter().filter(|(_, handle)| *lock(&handle.state) == State::Slow);
        let slow: BTreeSet<M> = slow.map(|(member, _)| member.clone()).collect();
        if 2 * slow.len() < links.len() { slow } else { BTreeSet::new() }
    }

    /// Returns the members whose hosts have stopped acknowledging TCP packets. Nodes that are merely
    /// busy are not included.
    pub fn unacknowledged(&self, cluster: &C) -> BTreeSet<M> {
        let clusters = lock(&self.handles);
        let links = clusters.get(cluster).into_iter().flatten();
        let lost = links.filter(|(_, handle)| *lock(&handle.state) == State::Unacknowledged);
        lost.map(|(member, _)| member.clone()).collect()
    }

    /// Returns a predicate that is true while any member not in `known` has a host that is not
    /// acknowledging packets.
    pub fn interrupt_on_new_host_loss(&self, cluster: &C, known: &BTreeSet<M>) -> Interrupt {
        let clusters = lock(&self.handles);
        let others =
            clusters.get(cluster).into_iter().flatten().filter(|(member, _)| !known.contains(member));
        let states: Vec<_> = others.map(|(_, handle)| Arc::clone(&handle.state)).collect();
        Arc::new(move || states.iter().any(|state| *lock(state) == State::Unacknowledged))
    }

    /// Returns the last monitored state of each disconnected member.
    pub fn last_contacts(&self, cluster: &C) -> BTreeMap<M, LastContact> {
        let clusters = lock(&self.handles);
        let lost =
            clusters.get(cluster).into_iter().flatten().filter(|(_, handle)| !lock(&handle.state).is_up());
        lost.filter_map(|(member, handle)| Some((member.clone(), lock(&handle.contact).last?))).collect()
    }

    /// Returns each primary's last offsets, on a clock that now shows `now`.
    pub fn offsets(&self, cluster: &C, now: Moment) -> BTreeMap<M, Vec<OffsetSample>> {
        self.read_links(cluster, |link| Some(link.offsets.samples(now)))
    }

    /// Returns since when each member has owed a reply, on a clock that now shows `now`.
    pub fn unanswered_since(&self, cluster: &C, now: Moment) -> BTreeMap<M, Moment> {
        self.read_links(cluster, |link| Some(now - link.reply_times.unanswered_since?.elapsed()))
    }

    /// Returns each member's slowest recent reply.
    pub fn slowest_replies(&self, cluster: &C) -> BTreeMap<M, Duration> {
        self.read_links(cluster, |link| link.reply_times.slowest())
    }

    /// Returns what each member's counters show about its clients.
    pub fn symptoms(&self, cluster: &C) -> BTreeMap<M, ClientSymptoms> {
        self.read_links(cluster, |link| Some(link.symptoms.symptoms))
    }

    fn read_links<T>(&self, cluster: &C, read: impl Fn(&Link) -> Option<T>) -> BTreeMap<M, T> {
        let clusters = lock(&self.handles);
        let links = clusters.get(cluster).into_iter().flatten();
        links.filter_map(|(member, handle)| Some((member.clone(), read(&lock(&handle.link))?))).collect()
    }

    /// Returns the current connection counts.
    pub fn counts(&self) -> LinkCounts {
        let clusters = lock(&self.handles);
        let links = || clusters.values().flat_map(BTreeMap::values);
        let lost = lock(&self.counts).lost.clone();
        LinkCounts {
            monitored: links().count(),
            up: links().filter(|handle| lock(&handle.state).is_up()).count(),
            lost,
        }
    }

    fn start(
        &self,
        cluster: &C,
        member: &M,
        addr: SocketAddr,
        access: ConnectOptions,
        batch: Batch,
    ) -> MonitorHandle {
        let contact = Arc::<Mutex<ContactLog>>::default();
        let link = Arc::new(Mutex::new(Link {
            access,
            connection: None,
            memory: MemoryWatch::default(),
            offsets: RecentOffsets::default(),
            reply_times: ReplyTimes::default(),
            symptoms: SymptomWatch::default(),
            watches_peers: false,
        }));
        let monitor = HealthMonitor {
            contact: Arc::clone(&contact),
            addr,
            link: Arc::clone(&link),
            settings: self.settings,
            connect_permits: Arc::clone(&self.connect_permits),
            first_tick: batch.first_tick,
            late_replies: Arc::clone(&batch.late_replies),
        };
        let state = Arc::new(Mutex::new(State::default()));
        let (cluster, member, events) = (cluster.clone(), member.clone(), self.events.clone());
        let (counts, losses, shared_state) =
            (Arc::clone(&self.counts), Arc::clone(&self.losses), Arc::clone(&state));
        let report = move |change: Change| {
            let mut state = lock(&shared_state);
            *state = state.after(&change);
            drop(state);
            if let Change::Lost(why) = &change {
                *lock(&counts).lost.entry(why.code()).or_default() += 1;
                *lock(&losses).entry(cluster.clone()).or_default() += 1;
            }
            let event =
                Event { cluster: cluster.clone(), member: member.clone(), change, at: Instant::now() };
            // The receiver is only closed during shutdown.
            let _ = events.send(event);
        };
        let task = tokio::spawn(monitor.run(report)).abort_handle();
        MonitorHandle { batch, addr, link, task, state, contact }
    }
}

/// Returns the options with only this member's transport exceptions, to save memory in large clusters.
fn options_for_member(access: &ConnectOptions, addr: SocketAddr) -> ConnectOptions {
    let mut exceptions = access.exceptions.clone();
    exceptions.plain_text.retain(|ip| *ip == addr.ip());
    exceptions.separate_port_first.retain(|ip, _| *ip == addr.ip());
    ConnectOptions { exceptions, ..access.clone() }
}

#[cfg(test)]
mod tests;
