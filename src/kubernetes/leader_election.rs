//! Leader election: decides whether this process may act, by compare-and-swap on one Lease.
//!
//! The algorithm is that of client-go (<https://pkg.go.dev/k8s.io/client-go/tools/leaderelection>).
//! Every write contains the resourceVersion that was read. A record counts as expired when this
//! process has seen it unchanged for its whole duration by its own monotonic clock; the timestamps
//! of other machines are never compared.
//!
//! It differs in one point: an unreachable API server ends the right to act, not the process. The
//! process keeps its connections to the Valkey nodes and continues as soon as it holds the lease
//! again. It ends only when it sees another holder.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::Api;
use kube::api::{ObjectMeta, PostParams};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::model::LeadershipState;
use crate::telemetry::Metrics;
use crate::util::mutex::lock;

/// Name and timing of the lease.
#[derive(Clone, Debug)]
pub struct LeaseSettings {
    /// Name of the Lease.
    pub name: String,
    /// Name of this process in the election. With the same name after a restart, it is the same
    /// candidate.
    pub identity: String,
    /// Other processes take over after this time without a renewal.
    pub duration: Duration,
    /// This process stops acting after this time without a successful renewal. It is shorter than
    /// `duration`: the difference is the time that a running effect has to end.
    pub renew_deadline: Duration,
    /// Time between two attempts. One attempt may take at most twice as long.
    pub retry: Duration,
}

impl LeaseSettings {
    /// Uses the default timing: a duration of 15 s, a renewal within 10 s, an attempt every 2 s.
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

/// Until when this process may act. Cheap to clone; every guard checks it directly before its
/// effect.
#[derive(Clone, Debug)]
pub struct Leadership {
    validity: watch::Receiver<Validity>,
    contact: Arc<ApiContact>,
}

/// When the API server last answered about the Lease. That tells a process on which side of a cut
/// it is.
#[derive(Debug, Default)]
struct ApiContact {
    /// The start of the last attempt that has renewed the Lease, or has found its holder.
    last: Mutex<Option<Instant>>,
    /// Starts the next attempt early.
    is_wanted: Notify,
}

/// Shortest time between two attempts.
const EARLY_RETRY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
enum Validity {
    /// Never held.
    Standby,
    /// Held, and to be renewed before this moment.
    Until(Instant),
    /// No election, for development.
    Always,
}

impl Leadership {
    /// Returns a leadership without an election, which is always valid, for development and tests.
    pub fn always() -> Self {
        // The sender can be dropped: a receiver keeps the last value.
        Self { validity: watch::channel(Validity::Always).1, contact: Arc::default() }
    }

    /// Returns whether an effect may be started now.
    pub fn holds_lease(&self) -> bool {
        self.state() == LeadershipState::Leader
    }

    /// Returns the current role of this process.
    pub fn state(&self) -> LeadershipState {
        match *self.validity.borrow() {
            Validity::Standby => LeadershipState::Standby,
            Validity::Until(deadline) if Instant::now() < deadline => LeadershipState::Leader,
            Validity::Until(_) => LeadershipState::LeaseExpired,
            Validity::Always => LeadershipState::Leader,
        }
    }

    /// Returns the time since the start of the last attempt that the API server has answered. Without
    /// an election there is no other side, and it is zero.
    pub fn api_silence(&self) -> Duration {
        if matches!(*self.validity.borrow(), Validity::Always) {
            return Duration::ZERO;
        }
        lock(&self.contact.last).map_or(Duration::MAX, |began| began.elapsed())
    }

    /// Renews or reads the Lease now instead of at the next attempt.
    pub fn ask_api_now(&self) {
        self.contact.is_wanted.notify_one();
    }

    /// Waits until the lease is held for the first time. This takes forever while another process
    /// holds it, so the caller has to limit it.
    pub async fn acquired(&mut self) {
        if self.validity.wait_for(|v| !matches!(v, Validity::Standby)).await.is_err() {
            // The election ended without success. Another branch of the caller reports the reason.
            std::future::pending::<()>().await;
        }
    }
}

/// How an election ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The process was asked to stop. The lease was released if it was held.
    Stopped,
    /// The lease was held, and now another process holds it.
    Lost {
        /// Name of the other process.
        holder: String,
    },
    /// The API server has refused the credentials of this process for [`REFUSED_FOR_GOOD`].
    Unauthorized,
}

/// How long the API server must have replied only with 401 until the credentials count as invalid.
/// The token of a Pod stays invalid if its `ServiceAccount` was deleted, even if that is created
/// again.
pub const REFUSED_FOR_GOOD: Duration = Duration::from_secs(30);

/// Result of one attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Attempt {
    Held,
    HeldBy(String),
    /// Another process has written the Lease between the read and the write.
    Raced,
}

/// Candidate in the leader election.
pub struct Election {
    api: Api<Lease>,
    settings: LeaseSettings,
    metrics: Metrics,
    validity: watch::Sender<Validity>,
    contact: Arc<ApiContact>,
    seen: Seen,
}

/// Last change of the record, and when it was seen by the monotonic clock of this process.
#[derive(Default)]
struct Seen {
    record: Option<(Option<String>, Option<MicroTime>)>,
    at: Option<Instant>,
}

impl Election {
    /// Creates a candidate, and the handle that shows whether it may act.
    pub fn new(api: Api<Lease>, settings: LeaseSettings, metrics: Metrics) -> (Self, Leadership) {
        let (validity, receiver) = watch::channel(Validity::Standby);
        let contact = Arc::<ApiContact>::default();
        let leadership = Leadership { validity: receiver, contact: Arc::clone(&contact) };
        (Self { api, settings, metrics, validity, contact, seen: Seen::default() }, leadership)
    }

    /// Takes part in the election until `stop`, until the lease is lost, or until the credentials
    /// are refused for good.
    ///
    /// Cancel `stop` only after everything that acts has ended: the lease is then released, and the
    /// next holder starts at its next attempt.
    pub async fn run(mut self, stop: CancellationToken) -> Ended {
        let (mut logged_holder, mut refused_since) = (None, None);
        loop {
            let began = Instant::now();
            let attempt = timeout(self.settings.retry * 2, self.attempt()).await;
            let is_refused = matches!(&attempt, Ok(Err(kube::Error::Api(status))) if status.code == 401);
            refused_since = is_refused.then(|| refused_since.unwrap_or(began));
            if refused_since.is_some_and(|since| began - since >= REFUSED_FOR_GOOD) {
                return Ended::Unauthorized;
            }
            match attempt {
                Ok(Ok(Attempt::Held)) => self.held(began),
                Ok(Ok(Attempt::HeldBy(holder))) => {
                    if self.was_held() {
                        self.metrics.set_leader(false);
                        self.validity.send_replace(Validity::Standby);
                        return Ended::Lost { holder };
                    }
                    *lock(&self.contact.last) = Some(began);
                    if logged_holder.as_ref() != Some(&holder) {
                        tracing::info!(%holder, lease = %self.settings.name, "waiting for leadership");
                        logged_holder = Some(holder);
                    }
                }
                Ok(Ok(Attempt::Raced)) => {}
                Ok(Err(error)) => self.failed(&error.to_string()),
                Err(_) => self.failed("the API server did not respond in time"),
            }
            let wanted_early = async {
                tokio::time::sleep_until(began + EARLY_RETRY).await;
                self.contact.is_wanted.notified().await;
            };
            tokio::select! {
                () = tokio::time::sleep_until(began + self.settings.retry) => {}
                () = wanted_early => {}
                () = stop.cancelled() => break,
            }
        }
        self.release().await;
        Ended::Stopped
    }

    fn was_held(&self) -> bool {
        !matches!(*self.validity.borrow(), Validity::Standby)
    }

    fn held(&self, began: Instant) {
        if !self.was_held() {
            tracing::info!(lease = %self.settings.name, identity = %self.settings.identity, "became leader");
        }
        *lock(&self.contact.last) = Some(began);
        // Count from before the write: the record cannot be older than that.
        self.validity.send_replace(Validity::Until(began + self.settings.renew_deadline));
        self.metrics.set_leader(true);
    }

    fn failed(&self, error: &str) {
        let valid = match *self.validity.borrow() {
            Validity::Until(deadline) => Instant::now() < deadline,
            Validity::Standby | Validity::Always => false,
        };
        self.metrics.set_leader(valid);
        if valid || !self.was_held() {
            tracing::warn!(error, lease = %self.settings.name, "failed to renew the lease");
        } else {
            tracing::warn!(error, lease = %self.settings.name, "lease expired, changes are suspended");
        }
    }

    /// Makes one read and at most one write.
    async fn attempt(&mut self) -> kube::Result<Attempt> {
        let Some(mut lease) = self.api.get_opt(&self.settings.name).await? else {
            return self.create().await;
        };
        let mut spec = lease.spec.take().unwrap_or_default();
        self.seen.look(&spec);
        let ours = spec.holder_identity.as_deref() == Some(self.settings.identity.as_str());
        if let Some(holder) = spec.holder_identity.as_ref().filter(|h| !ours && !h.is_empty())
            && !self.seen.expired(&spec, self.settings.duration)
        {
            return Ok(Attempt::HeldBy(holder.clone()));
        }
        let now = MicroTime(jiff::Timestamp::now());
        if !ours {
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
                self.seen.look(&written.spec.unwrap_or_default());
                Ok(Attempt::Held)
            }
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => {
                Ok(Attempt::Raced)
            }
            Err(error) => Err(error),
        }
    }

    async fn create(&self) -> kube::Result<Attempt> {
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
            Ok(_) => Ok(Attempt::Held),
            Err(kube::Error::Api(s)) if s.is_already_exists() || s.is_conflict() => Ok(Attempt::Raced),
            Err(error) => Err(error),
        }
    }

    /// Releases the lease, so that the next holder does not have to wait until it expires.
    async fn release(&self) {
        if !self.was_held() {
            return;
        }
        self.validity.send_replace(Validity::Standby);
        self.metrics.set_leader(false);
        match timeout(self.settings.retry * 2, self.give_back()).await {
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

    async fn give_back(&self) -> kube::Result<()> {
        let mut lease = self.api.get(&self.settings.name).await?;
        match lease.spec.as_mut() {
            Some(spec) if spec.holder_identity.as_deref() == Some(self.settings.identity.as_str()) => {
                spec.holder_identity = Some(String::new());
                spec.renew_time = Some(MicroTime(jiff::Timestamp::now()));
            }
            // Another process already has it.
            Some(_) | None => return Ok(()),
        }
        self.api.replace(&self.settings.name, &PostParams::default(), &lease).await.map(drop)
    }
}

impl Seen {
    fn look(&mut self, spec: &LeaseSpec) {
        let record = (spec.holder_identity.clone(), spec.renew_time.clone());
        if self.record.as_ref() != Some(&record) {
            self.record = Some(record);
            self.at = Some(Instant::now());
        }
    }

    /// Returns whether the record was unchanged for its whole duration (`usual` if it contains
    /// none).
    fn expired(&self, spec: &LeaseSpec, usual: Duration) -> bool {
        let stated = spec.lease_duration_seconds.and_then(|s| u64::try_from(s).ok()).filter(|s| *s > 0);
        let duration = stated.map_or(usual, Duration::from_secs);
        self.at.is_some_and(|at| at.elapsed() > duration)
    }
}

fn whole_seconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_secs()).unwrap_or(i32::MAX)
}
