//! Monitors one node by sending `PING` and a short `INFO` over a persistent connection. It detects a
//! process exit within milliseconds, because the socket closes, and the loss of a primary's worker
//! within a second, because packets go unacknowledged. It also notices within a second when a node
//! forks, has a pending sync or a lagging replica, rejects writes or nears its memory limit, and within five when it
//! rejects connections or is reconfigured manually.
//!
//! Monitor events only trigger a pass, which then makes its own observation.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::contact::ContactLog;
use super::health_info::HealthInfo;
use super::late_replies::LateReplies;
use super::memory_watch::MemoryWatch;
use super::offsets::RecentOffsets;
use super::peer_watch::PeerWatch;
use super::reply_times::ReplyTimes;
use super::sections::SectionSchedule;
use super::symptoms::SymptomWatch;
use crate::model::backoff::doubled_delay;
use crate::util::mutex::lock;
use crate::util::ticks;
use crate::valkey::connection::{CommandTimeouts, ConnectOptions, NO_EVICT};
use crate::valkey::login;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::parse_cluster_nodes;
use crate::valkey::protocol::reply::Reply;
use crate::valkey::protocol::resp::encode;
use crate::valkey::session::{Session, SharedConnection};

static PING: LazyLock<Vec<u8>> = LazyLock::new(|| encode([["PING"]]));
static NODES: LazyLock<Vec<u8>> = LazyLock::new(|| encode([["CLUSTER", "NODES"]]));
static CLIENTS: LazyLock<Vec<u8>> = LazyLock::new(|| encode([["CLIENT", "LIST", "TYPE", "normal"]]));
static MEMORY_INFO: LazyLock<Vec<u8>> = LazyLock::new(|| encode([["INFO", "memory"]]));

/// A monitor's intervals and timeouts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MonitorSettings {
    /// Interval between `INFO` polls.
    pub interval: Duration,
    /// Interval between heartbeats to a primary that has a replica to fail over to, and between memory checks
    /// on a node that is close to its limit.
    pub heartbeat: Duration,
    /// See [`ConnectOptions::ack_timeout`]. The timeout starts at the first retransmission, which Linux
    /// sends within 0.42 s (measured). A busy node does not trigger it, because its kernel still
    /// acknowledges packets.
    pub ack_timeout: Duration,
    /// A reply that takes this long shortens the cluster's ping interval. That leaves 0.35 s until `ack_timeout` can
    /// close the connection, which is how long a ping takes to be sent and become overdue.
    pub late: Duration,
    /// Timeout for connecting, and for each reply.
    pub timeout: Duration,
    /// Replies that take at least this long count as slow. For comparison, an `INFO` that arrives while the node
    /// runs a 500 ms command waits 250 ms on average.
    pub slow: Duration,
    /// Initial reconnect delay. It doubles after each attempt, up to `max_startup_retry_delay` or
    /// `max_retry_delay`.
    pub initial_retry_delay: Duration,
    /// Maximum reconnect delay while the node may still be starting.
    pub max_startup_retry_delay: Duration,
    /// How long `max_startup_retry_delay` applies, counted from the connection loss or the first
    /// attempt.
    pub startup_period: Duration,
    /// Maximum reconnect delay once `startup_period` has elapsed.
    pub max_retry_delay: Duration,
}

impl Default for MonitorSettings {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(1),
            heartbeat: Duration::from_millis(250),
            ack_timeout: Duration::from_millis(250),
            late: Duration::from_millis(100),
            timeout: Duration::from_secs(2),
            slow: Duration::from_millis(250),
            initial_retry_delay: Duration::from_millis(20),
            max_startup_retry_delay: Duration::from_millis(100),
            startup_period: Duration::from_secs(15),
            max_retry_delay: Duration::from_secs(2),
        }
    }
}

impl MonitorSettings {
    fn retry_delay(&self, attempt: u32, retrying_for: Duration) -> Duration {
        let max_delay = if retrying_for < self.startup_period {
            self.max_startup_retry_delay
        } else {
            self.max_retry_delay
        };
        doubled_delay(self.initial_retry_delay, attempt, max_delay)
    }
}

/// An event from a monitor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event<C, M> {
    /// The member's cluster.
    pub cluster: C,
    /// The monitored member.
    pub member: M,
    /// The change that the monitor detected.
    pub change: Change,
    /// When the change was detected.
    pub at: Instant,
}

/// A change in a monitored node's state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// The monitor has connected or reconnected.
    Up,
    /// The connection was lost.
    Lost(ValkeyError),
    /// The node became slow (`true`) or recovered (`false`).
    Slow(bool),
    /// The node started a fork, lost its primary or a watched peer, was reconfigured, rejected connections, started or
    /// stopped accepting writes, has a full sync waiting for a fork or a replica that is behind, evicted clients, or is
    /// close to its memory limit.
    Unsettled,
}

/// Tracks which of a node's recent replies were slow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct LatencyWindow {
    /// One bit per reply, with the newest in the lowest bit.
    slow: u16,
    /// Whether the node counts as slow. Set at `SLOW_THRESHOLD` slow replies and cleared at `RECOVERY_THRESHOLD`.
    is_slow: bool,
}

impl LatencyWindow {
    /// Number of recent replies to track.
    const WINDOW_SIZE: u16 = 10;
    /// A node becomes slow at this many slow replies. One long script or a brief load spike stays below
    /// it.
    const SLOW_THRESHOLD: u32 = 6;
    /// A slow node recovers once it has no more than this many slow replies.
    const RECOVERY_THRESHOLD: u32 = 2;

    /// Records a reply. Returns the new value of `is_slow` if it changed.
    fn record(&mut self, slow: bool) -> Option<bool> {
        self.slow = (self.slow << 1 | u16::from(slow)) & ((1 << Self::WINDOW_SIZE) - 1);
        let was_slow = self.is_slow;
        let slow_count = self.slow.count_ones();
        self.is_slow =
            slow_count >= Self::SLOW_THRESHOLD || was_slow && slow_count > Self::RECOVERY_THRESHOLD;
        (self.is_slow != was_slow).then_some(self.is_slow)
    }
}

/// State shared between a monitor and the reconcile passes.
pub(super) struct Link {
    /// The options for the monitor's next connection.
    pub(super) access: ConnectOptions,
    /// The monitor's most recent connection.
    pub(super) connection: Option<SharedConnection>,
    /// The node's memory, as far as passes need to know about it.
    pub(super) memory: MemoryWatch,
    /// The node's last offsets as a primary.
    pub(super) offsets: RecentOffsets,
    pub(super) reply_times: ReplyTimes,
    pub(super) symptoms: SymptomWatch,
    /// Whether to read `CLUSTER NODES` while the node is a primary.
    pub(super) watches_peers: bool,
}

/// Monitors one node until it is dropped.
pub(crate) struct HealthMonitor {
    pub(crate) addr: SocketAddr,
    pub(super) link: Arc<Mutex<Link>>,
    pub(crate) settings: MonitorSettings,
    /// Updated on each `INFO` reply, so that the node's last known state is available if the connection is lost.
    pub(super) contact: Arc<Mutex<ContactLog>>,
    /// Limits concurrent connection attempts across all monitors.
    pub(crate) connect_permits: Arc<Semaphore>,
    /// The start of the polling schedule. Monitors with the same start form a batch and poll at the same
    /// moments.
    pub(crate) first_tick: Instant,
    /// Shared with the other monitors of the cluster.
    pub(super) late_replies: Arc<Mutex<LateReplies>>,
}

impl HealthMonitor {
    /// Connects, monitors the node, reports changes, and connects again after a loss.
    pub(crate) async fn run(self, mut report: impl FnMut(Change)) {
        loop {
            // Box the login future, so that the long-lived task does not reserve memory for it.
            let mut node = Box::pin(self.connect_with_retries()).await;
            lock(&self.link).connection = Some(node.shared.clone());
            report(Change::Up);
            let Err(why) = self.poll(&mut node, &mut report).await;
            drop(node);
            lock(&self.link).reply_times.record_wait(Instant::now());
            report(Change::Lost(why));
        }
    }

    fn access(&self) -> ConnectOptions {
        let access = lock(&self.link).access.clone();
        let limits =
            CommandTimeouts { connect: self.settings.timeout, reply: self.settings.timeout, ..access.limits };
        ConnectOptions { limits, ack_timeout: Some(self.settings.ack_timeout), ..access }
    }

    async fn connect_with_retries(&self) -> Session {
        let start_time = Instant::now();
        let mut attempt = 0;
        loop {
            // Ignore the error: `acquire` only fails on a closed semaphore, and this one is never closed.
            let permit = self.connect_permits.acquire().await;
            let outcome = login::try_all(self.addr, &self.access()).await;
            drop(permit);
            match outcome {
                Ok(node) => return node,
                Err(_) => sleep(self.settings.retry_delay(attempt, start_time.elapsed())).await,
            }
            attempt += 1;
        }
    }

    /// Returns the most recent tick of this monitor's batch.
    fn last_tick(&self) -> Instant {
        ticks::last_tick(self.first_tick, self.settings.heartbeat.min(self.settings.interval))
    }

    /// Checks a node between `INFO` polls. A primary is pinged, so that the TCP acknowledgement timeout detects a
    /// dead worker sooner. A node that is close to its limit is asked for its memory instead.
    async fn send_heartbeats(
        &self,
        node: &mut Session,
        until: Instant,
        report: &mut impl FnMut(Change),
    ) -> Result<(), ValkeyError> {
        loop {
            let next = self.last_tick() + self.settings.heartbeat;
            if next >= until {
                return Ok(());
            }
            node.idle_until(next).await?;
            if lock(&self.link).memory.is_near_limit() {
                let info = self.read_info(node, &MEMORY_INFO).await?;
                if lock(&self.link).memory.record(&info) {
                    report(Change::Unsettled);
                }
            } else {
                self.health_check(node, &PING).await?;
            }
        }
    }

    /// Reports the changes that `INFO` shows, until the connection fails.
    async fn poll(
        &self,
        node: &mut Session,
        report: &mut impl FnMut(Change),
    ) -> Result<Infallible, ValkeyError> {
        let mut latency = LatencyWindow::default();
        let mut previous = None;
        let (mut sections, mut peers) = (SectionSchedule::default(), PeerWatch::default());
        let mut poll_due_at = Instant::now();
        let mut is_evictable = true;
        loop {
            let next_poll = self.last_tick() + self.settings.interval;
            // This connection may be older than the permission for the command.
            if is_evictable && lock(&self.link).access.no_evict {
                is_evictable = node.call(&encode([NO_EVICT])).await?.is_err();
            }
            let command = sections.next_command(&lock(&self.link).memory);
            let mut info = self.read_info(node, &encode([command])).await?;
            if self.watch_symptoms(node, &info).await? {
                report(Change::Unsettled);
            }
            info.keep_unread_sections(previous.as_ref());
            sections.record(&info);
            lock(&self.contact).record_reply(&info, Instant::now());
            let has_memory_changed = lock(&self.link).memory.record(&info);
            let has_replica_behind = lock(&self.link).offsets.record(&info, Instant::now());
            if has_memory_changed || has_replica_behind || info.needs_pass(previous.as_ref()) {
                report(Change::Unsettled);
            }
            if let Some(slow) = latency.record(poll_due_at.elapsed() >= self.settings.slow) {
                report(Change::Slow(slow));
            }
            if info.is_primary && lock(&self.link).watches_peers {
                let reply = self.health_check(node, &NODES).await?;
                if reply.text().and_then(parse_cluster_nodes).is_ok_and(|nodes| peers.record(&nodes)) {
                    report(Change::Unsettled);
                }
            }
            poll_due_at = next_poll.max(Instant::now());
            if info.has_replica || lock(&self.link).memory.is_near_limit() {
                self.send_heartbeats(node, poll_due_at, report).await?;
            }
            previous = Some(info);
            node.idle_until(poll_due_at).await?;
        }
    }

    /// Records what a reply shows about the clients, and returns whether that has changed.
    async fn watch_symptoms(&self, node: &mut Session, info: &HealthInfo) -> Result<bool, ValkeyError> {
        let Some(counters) = info.counters() else { return Ok(false) };
        let may_have_waiters = info.is_primary && info.has_blocked_clients;
        if may_have_waiters && lock(&self.link).symptoms.record_blocked_clients(counters, Instant::now()) {
            let reply = self.health_check(node, &CLIENTS).await?;
            lock(&self.link).symptoms.record_clients(&reply.lossy_text().unwrap_or_default(), Instant::now());
        }
        Ok(lock(&self.link).symptoms.record(counters, Instant::now()))
    }

    async fn read_info(&self, node: &mut Session, command: &[u8]) -> Result<HealthInfo, ValkeyError> {
        let reply = self.health_check(node, command).await?;
        Ok(HealthInfo::parse(&reply.lossy_text().unwrap_or_default()))
    }

    /// Returns the reply to a health check, or `Nil` for an error reply such as `LOADING` or `BUSY`, which still shows
    /// that the node is alive.
    async fn health_check(&self, node: &mut Session, command: &[u8]) -> Result<Reply, ValkeyError> {
        lock(&self.link).reply_times.record_wait(Instant::now());
        let mut call = pin!(node.call(command));
        let response = if let Ok(response) = timeout(self.settings.late, &mut call).await {
            response
        } else {
            lock(&self.late_replies).record();
            call.await
        };
        match response? {
            Err(why) if !why.is_connection_error() => Ok(Reply::Nil),
            response => response.inspect(|_| lock(&self.link).reply_times.record_reply(Instant::now())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconnect_backoff_has_two_caps() {
        let settings = MonitorSettings::default();
        let delay_ms =
            |attempt, trying_s| settings.retry_delay(attempt, Duration::from_secs(trying_s)).as_millis();
        assert_eq!(
            [delay_ms(0, 0), delay_ms(1, 0), delay_ms(2, 0), delay_ms(3, 0), delay_ms(40, 1)],
            [20, 40, 80, 100, 100]
        );
        assert_eq!([delay_ms(5, 20), delay_ms(7, 20), delay_ms(4_000_000_000, 60)], [640, 2000, 2000]);
    }

    #[test]
    fn slow_detection_has_hysteresis() {
        let mut latency = LatencyWindow::default();
        let mut record = |replies: &str| {
            let changes = replies.chars().map(|c| match latency.record(c == 's') {
                None => '-',
                Some(true) => 'S',
                Some(false) => 'F',
            });
            changes.collect::<String>()
        };
        assert_eq!(record("sssss.....sssss"), "---------------", "brief spikes should be ignored");
        assert_eq!(record("ss.s.s.s.s."), "S----------", "slowness should be reported once");
        assert_eq!(record("....."), "----F");
        assert_eq!(record("ss...ss.."), "---------");
    }
}
