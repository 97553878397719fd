//! Leader election: decides whether this process may act, by compare-and-swap on one Lease.
//!
//! Uses client-go's algorithm (<https://pkg.go.dev/k8s.io/client-go/tools/leaderelection>). Every write
//! is conditional on the `resourceVersion` that was read. A Lease has expired once this process has
//! seen it unchanged for its full duration on the local monotonic clock. Other machines' timestamps are
//! never used for timing.
//!
//! Unlike with client-go, the process does not exit when the API server is unreachable. It stops making
//! changes, keeps its connections to the Valkey nodes, and resumes as soon as it holds the Lease again. It only
//! exits when another process takes the Lease from it, or when its credentials are permanently rejected.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, ResourceExt};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::model::{LeadershipState, PodUid};
use crate::telemetry::Metrics;
use crate::util::mutex::lock;

/// The Lease annotation in which the leader lists the UIDs of the Valkey Pods that it is cut off from.
const CUT_OFF_ANNOTATION: &str = "valkey.io/cut-off-from";
/// The most UIDs in that annotation, which keeps it below 40 kB.
const MAX_CUT_OFF_PODS: usize = 1_000;

/// Name and timing of the lease.
#[derive(Clone, Debug)]
pub struct LeaseSettings {
    /// Name of the Lease.
    pub name: String,
    /// This process's holder identity. A process that restarts with the same identity counts as the
    /// same candidate.
    pub identity: String,
    /// Other processes take over after this time without a renewal.
    pub duration: Duration,
    /// This process stops making changes after this long without a successful renewal. It is shorter
    /// than `duration`, which gives in-flight changes time to finish.
    pub renew_deadline: Duration,
    /// Interval between attempts. An attempt times out after twice this interval.
    pub retry: Duration,
}

impl LeaseSettings {
    /// Uses the default timing: a 15 s lease duration, a 10 s renew deadline and a 2 s retry interval.
    pub fn new(name: impl Into<String>, identity: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            identity: identity.into(),
            duration: Duration::from_secs(15),
            renew_deadline: Duration::from_secs(10),
            retry: Duration::from_secs(2),
        }
    }
}

/// A handle that reports whether this process may make changes. Callers check it immediately before each
/// change. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Leadership {
    validity: watch::Receiver<LeaseValidity>,
    contact: Arc<ApiContact>,
}

/// Another process that holds the Lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherLeader {
    /// Its holder identity.
    pub identity: String,
    /// The Valkey Pods that it is cut off from.
    pub cut_off: BTreeSet<PodUid>,
}

/// Tracks when a Lease request last succeeded, which tells the process whether it is on the API
/// server's side of a network partition, and what such requests read and write.
#[derive(Debug, Default)]
struct ApiContact {
    /// Start time of the last attempt that renewed the Lease or read its holder.
    last: Mutex<Option<Instant>>,
    /// Starts the next attempt early.
    retry_now: Notify,
    /// The holder, if the last attempt found another one.
    other_leader: Mutex<Option<OtherLeader>>,
    /// What this process lists in [`CUT_OFF_ANNOTATION`] while it is the holder.
    cut_off: Mutex<BTreeSet<PodUid>>,
}

/// Minimum interval between attempts when `refresh_lease_now` requests an early one.
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Whether, and for how long, this process holds the Lease.
#[derive(Clone, Copy, Debug)]
enum LeaseValidity {
    /// Not acquired yet, or no longer held after a release or another process's takeover.
    Standby,
    /// Held until this deadline, unless renewed.
    Until(Instant),
    /// No election, for development.
    Always,
}

impl Leadership {
    /// Returns a handle that is always the leader, for development and tests.
    pub fn always() -> Self {
        // The sender can be dropped: a receiver keeps the last value.
        Self { validity: watch::channel(LeaseValidity::Always).1, contact: Arc::default() }
    }

    /// Returns whether this process may start a change now.
    pub fn holds_lease(&self) -> bool {
        self.state() == LeadershipState::Leader
    }

    /// Returns the current role of this process.
    pub fn state(&self) -> LeadershipState {
        match *self.validity.borrow() {
            LeaseValidity::Standby => LeadershipState::Standby,
            LeaseValidity::Until(deadline) if Instant::now() < deadline => LeadershipState::Leader,
            LeaseValidity::Until(_) => LeadershipState::LeaseExpired,
            LeaseValidity::Always => LeadershipState::Leader,
        }
    }

    /// Returns the time since the start of the last attempt that reached the API server. Returns zero
    /// if leader election is disabled, because there is no competing operator.
    pub fn api_silence(&self) -> Duration {
        if matches!(*self.validity.borrow(), LeaseValidity::Always) {
            return Duration::ZERO;
        }
        lock(&self.contact.last).map_or(Duration::MAX, |began| began.elapsed())
    }

    /// Returns the process that held the Lease at the last attempt. Returns `None` if that is this process, or the
    /// attempt failed.
    pub fn other_leader(&self) -> Option<OtherLeader> {
        lock(&self.contact.other_leader).clone()
    }

    /// Sets the Pods that this process is cut off from. Each renewal writes them to the Lease.
    pub fn publish_cut_off(&self, pods: BTreeSet<PodUid>) {
        *lock(&self.contact.cut_off) = pods;
    }

    /// Renews or reads the Lease now instead of at the next attempt.
    pub fn refresh_lease_now(&self) {
        self.contact.retry_now.notify_one();
    }

    /// Waits until the Lease is first acquired. Blocks for as long as another process holds it, so the
    /// caller must be able to cancel the wait.
    pub async fn wait_until_leader(&mut self) {
        if self.validity.wait_for(|v| !matches!(v, LeaseValidity::Standby)).await.is_err() {
            // The election ended without acquiring the Lease. Another branch of the caller's `select!`
            // reports why.
            std::future::pending::<()>().await;
        }
    }
}

/// How an election ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ElectionOutcome {
    /// The process was asked to stop. The lease was released if it was held.
    Stopped,
    /// The lease was held, and now another process holds it.
    Lost {
        /// Name of the other process.
        holder: String,
    },
    /// The API server has rejected this process's credentials for [`UNAUTHORIZED_TIMEOUT`].
    Unauthorized,
}

/// How long the API server must keep returning 401 before the credentials are considered permanently
/// invalid. A Pod's token stays invalid after its `ServiceAccount` is deleted, even if the account is
/// recreated.
pub const UNAUTHORIZED_TIMEOUT: Duration = Duration::from_secs(30);

/// Result of one attempt to acquire or renew the Lease.
#[derive(Clone, Debug, PartialEq, Eq)]
enum AttemptOutcome {
    /// This process holds the Lease.
    Held,
    /// Another process holds the Lease.
    HeldBy(OtherLeader),
    /// Another process has written the Lease between the read and the write.
    Raced,
}

/// Candidate in the leader election.
pub struct Election {
    api: Api<Lease>,
    settings: LeaseSettings,
    metrics: Metrics,
    validity: watch::Sender<LeaseValidity>,
    contact: Arc<ApiContact>,
    observed: ObservedLease,
}

/// The Lease's last observed holder and renew time, and when they changed on the local monotonic clock.
#[derive(Default)]
struct ObservedLease {
    record: Option<(Option<String>, Option<MicroTime>)>,
    changed_at: Option<Instant>,
}

impl Election {
    /// Creates a candidate, and the handle that shows whether it may act.
    pub fn new(api: Api<Lease>, settings: LeaseSettings, metrics: Metrics) -> (Self, Leadership) {
        let (validity, receiver) = watch::channel(LeaseValidity::Standby);
        let contact = Arc::<ApiContact>::default();
        let leadership = Leadership { validity: receiver, contact: Arc::clone(&contact) };
        (Self { api, settings, metrics, validity, contact, observed: ObservedLease::default() }, leadership)
    }

    /// Runs the election until `stop` is cancelled, the Lease is lost, or the credentials are
    /// permanently rejected.
    ///
    /// Only cancel `stop` after all tasks that make changes have finished. Cancelling releases the
    /// Lease, and the standby takes over on its next attempt.
    pub async fn run(mut self, stop: CancellationToken) -> ElectionOutcome {
        let (mut logged_holder, mut unauthorized_since) = (None, None);
        loop {
            let began = Instant::now();
            let attempt = timeout(self.settings.retry * 2, self.attempt()).await;
            let is_unauthorized = matches!(&attempt, Ok(Err(kube::Error::Api(status))) if status.code == 401);
            unauthorized_since = is_unauthorized.then(|| unauthorized_since.unwrap_or(began));
            if unauthorized_since.is_some_and(|since| began - since >= UNAUTHORIZED_TIMEOUT) {
                return ElectionOutcome::Unauthorized;
            }
            *lock(&self.contact.other_leader) = match &attempt {
                Ok(Ok(AttemptOutcome::HeldBy(leader))) => Some(leader.clone()),
                _ => None,
            };
            match attempt {
                Ok(Ok(AttemptOutcome::Held)) => self.record_renewal(began),
                Ok(Ok(AttemptOutcome::HeldBy(OtherLeader { identity: holder, .. }))) => {
                    if self.was_held() {
                        self.metrics.set_leader(false);
                        self.validity.send_replace(LeaseValidity::Standby);
                        return ElectionOutcome::Lost { holder };
                    }
                    *lock(&self.contact.last) = Some(began);
                    if logged_holder.as_ref() != Some(&holder) {
                        tracing::info!(%holder, lease = %self.settings.name, "waiting for leadership");
                        logged_holder = Some(holder);
                    }
                }
                Ok(Ok(AttemptOutcome::Raced)) => {}
                Ok(Err(error)) => self.record_failure(&error.to_string()),
                Err(_) => self.record_failure("the API server did not respond in time"),
            }
            let early_retry = async {
                tokio::time::sleep_until(began + MIN_RETRY_INTERVAL).await;
                self.contact.retry_now.notified().await;
            };
            tokio::select! {
                () = tokio::time::sleep_until(began + self.settings.retry) => {}
                () = early_retry => {}
                () = stop.cancelled() => break,
            }
        }
        self.release().await;
        ElectionOutcome::Stopped
    }

    /// Whether this process has acquired the Lease and has neither released it nor seen a takeover. Stays true
    /// after the renew deadline has passed.
    fn was_held(&self) -> bool {
        !matches!(*self.validity.borrow(), LeaseValidity::Standby)
    }

    fn record_renewal(&self, began: Instant) {
        if !self.was_held() {
            tracing::info!(lease = %self.settings.name, identity = %self.settings.identity, "became leader");
        }
        *lock(&self.contact.last) = Some(began);
        // Measure from the start of the attempt, because the renewal cannot have happened earlier.
        self.validity.send_replace(LeaseValidity::Until(began + self.settings.renew_deadline));
        self.metrics.set_leader(true);
    }

    fn record_failure(&self, error: &str) {
        let is_lease_valid = match *self.validity.borrow() {
            LeaseValidity::Until(deadline) => Instant::now() < deadline,
            LeaseValidity::Standby | LeaseValidity::Always => false,
        };
        self.metrics.set_leader(is_lease_valid);
        if is_lease_valid || !self.was_held() {
            tracing::warn!(error, lease = %self.settings.name, "failed to renew the lease");
        } else {
            tracing::warn!(error, lease = %self.settings.name, "lease expired, changes are suspended");
        }
    }

    /// Tries to acquire or renew the Lease, with one read and at most one write.
    async fn attempt(&mut self) -> kube::Result<AttemptOutcome> {
        let Some(mut lease) = self.api.get_opt(&self.settings.name).await? else {
            return self.create().await;
        };
        let mut spec = lease.spec.take().unwrap_or_default();
        self.observed.observe(&spec);
        let is_holder = spec.holder_identity.as_deref() == Some(self.settings.identity.as_str());
        if let Some(holder) = spec.holder_identity.as_ref().filter(|h| !is_holder && !h.is_empty())
            && !self.observed.has_expired(&spec, self.settings.duration)
        {
            return Ok(AttemptOutcome::HeldBy(OtherLeader {
                identity: holder.clone(),
                cut_off: read_cut_off(&lease),
            }));
        }
        write_cut_off(&mut lease, &lock(&self.contact.cut_off));
        let now = MicroTime(jiff::Timestamp::now());
        if !is_holder {
            spec.acquire_time = Some(now.clone());
            spec.lease_transitions = Some(spec.lease_transitions.unwrap_or(0).saturating_add(1));
            spec.holder_identity = Some(self.settings.identity.clone());
        }
        spec.renew_time = Some(now);
        spec.lease_duration_seconds = Some(whole_seconds(self.settings.duration));
        lease.spec = Some(spec);
        // The object contains the resourceVersion that was read: this is the compare-and-swap.
        match self.api.replace(&self.settings.name, &PostParams::default(), &lease).await {
            Ok(written) => {
                self.observed.observe(&written.spec.unwrap_or_default());
                Ok(AttemptOutcome::Held)
            }
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => {
                Ok(AttemptOutcome::Raced)
            }
            Err(error) => Err(error),
        }
    }

    async fn create(&self) -> kube::Result<AttemptOutcome> {
        let now = MicroTime(jiff::Timestamp::now());
        let lease = Lease {
            metadata: ObjectMeta { name: Some(self.settings.name.clone()), ..ObjectMeta::default() },
            spec: Some(LeaseSpec {
                holder_identity: Some(self.settings.identity.clone()),
                lease_duration_seconds: Some(whole_seconds(self.settings.duration)),
                acquire_time: Some(now.clone()),
                renew_time: Some(now),
                lease_transitions: Some(0),
                ..LeaseSpec::default()
            }),
        };
        match self.api.create(&PostParams::default(), &lease).await {
            Ok(_) => Ok(AttemptOutcome::Held),
            Err(kube::Error::Api(s)) if s.is_already_exists() || s.is_conflict() => Ok(AttemptOutcome::Raced),
            Err(error) => Err(error),
        }
    }

    /// Releases the lease, so that the next holder does not have to wait until it expires.
    async fn release(&self) {
        if !self.was_held() {
            return;
        }
        self.validity.send_replace(LeaseValidity::Standby);
        self.metrics.set_leader(false);
        match timeout(self.settings.retry * 2, self.clear_holder()).await {
            Ok(Ok(())) => tracing::info!(lease = %self.settings.name, "released the lease"),
            Ok(Err(error)) => {
                tracing::warn!(%error, lease = %self.settings.name, "failed to release the lease, it will expire");
            }
            Err(_) => {
                let error = "the API server did not respond in time";
                tracing::warn!(error, lease = %self.settings.name, "failed to release the lease, it will expire");
            }
        }
    }

    async fn clear_holder(&self) -> kube::Result<()> {
        let mut lease = self.api.get(&self.settings.name).await?;
        match lease.spec.as_mut() {
            Some(spec) if spec.holder_identity.as_deref() == Some(self.settings.identity.as_str()) => {
                spec.holder_identity = Some(String::new());
                spec.renew_time = Some(MicroTime(jiff::Timestamp::now()));
            }
            // Another process already holds the Lease.
            Some(_) | None => return Ok(()),
        }
        self.api.replace(&self.settings.name, &PostParams::default(), &lease).await.map(drop)
    }
}

impl ObservedLease {
    fn observe(&mut self, spec: &LeaseSpec) {
        let record = (spec.holder_identity.clone(), spec.renew_time.clone());
        if self.record.as_ref() != Some(&record) {
            self.record = Some(record);
            self.changed_at = Some(Instant::now());
        }
    }

    /// Returns whether the Lease has been unchanged for its full duration, or for `default_duration` if
    /// it specifies none.
    fn has_expired(&self, spec: &LeaseSpec, default_duration: Duration) -> bool {
        let lease_seconds =
            spec.lease_duration_seconds.and_then(|s| u64::try_from(s).ok()).filter(|s| *s > 0);
        let duration = lease_seconds.map_or(default_duration, Duration::from_secs);
        self.changed_at.is_some_and(|changed_at| changed_at.elapsed() > duration)
    }
}

fn read_cut_off(lease: &Lease) -> BTreeSet<PodUid> {
    lease
        .annotations()
        .get(CUT_OFF_ANNOTATION)
        .map_or_default(|uids| uids.split(',').map(PodUid::new).collect())
}

fn write_cut_off(lease: &mut Lease, pods: &BTreeSet<PodUid>) {
    let uids: Vec<&str> = pods.iter().take(MAX_CUT_OFF_PODS).map(PodUid::as_str).collect();
    if uids.is_empty() {
        lease.annotations_mut().remove(CUT_OFF_ANNOTATION);
    } else {
        lease.annotations_mut().insert(CUT_OFF_ANNOTATION.to_owned(), uids.join(","));
    }
}

fn whole_seconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_secs()).unwrap_or(i32::MAX)
}
