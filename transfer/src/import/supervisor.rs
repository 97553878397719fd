//! Monitors the sources and targets during an import, and performs the cutover.

use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::Follow;

use super::cut_over::{CheckResults, CutOver, CutOverDecision};
use super::following::FollowState;
use super::lane::StreamState;
use super::sources::Sources;
use super::watch::{ObservedSource, SourceMonitor};
use crate::error::{Error, Result};
use crate::load::{KeyValidator, Targets};
use crate::node::IO_TIMEOUT;
use crate::parallel::locked;
use crate::progress::Progress;

/// Interval for checking whether the streams have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Interval for polling the sources. It is short because a source that is shutting down waits for the import,
/// as for a replica, until a poll notices the shutdown and disconnects.
const SOURCE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval for checking that the primaries are unchanged.
const PRIMARY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time to delay a source's shutdown in order to receive its last writes.
const MAX_SHUTDOWN_DELAY: Duration = Duration::from_secs(1);

/// The context of one import attempt, shared by the streams and the supervisor.
#[derive(Clone, Copy)]
pub(super) struct Supervisor<'a> {
    pub(super) sources: &'a Sources<'a>,
    pub(super) targets: &'a Targets<'a>,
    /// Filters the keys, and collects those that the cluster cannot load.
    pub(super) validator: &'a KeyValidator<'a>,
    pub(super) stream_states: &'a [StreamState],
    pub(super) progress: &'a Progress,
}

/// The result of the last check that the primaries are unchanged.
struct PrimaryCheck {
    at: Instant,
    targets_replied_at: Instant,
    /// Why the sources could not be confirmed as primaries.
    warning: Option<String>,
}

impl PrimaryCheck {
    fn now() -> Self {
        Self { at: Instant::now(), targets_replied_at: Instant::now(), warning: None }
    }
}

impl Supervisor<'_> {
    /// Supervises an import without follow mode until its streams have ended.
    pub(super) fn wait_for_snapshots(self, have_ended: impl Fn() -> bool) -> Result<()> {
        let (mut monitor, mut last_check) = (SourceMonitor::new(self.sources), PrimaryCheck::now());
        while !have_ended() {
            let began = Instant::now();
            self.check_primaries(&mut last_check)?;
            self.poll(&mut monitor, self.has_snapshots())?;
            wait_for_next_poll(began, &have_ended);
        }
        Ok(())
    }

    /// Supervises an import until the cutover. Returns `None` if the streams end first.
    pub(super) fn follow(
        self,
        following: &FollowState<'_>,
        have_ended: impl Fn() -> bool,
    ) -> Result<Option<CheckResults>> {
        let (mut monitor, mut last_check, mut cut_over) =
            (SourceMonitor::new(self.sources), PrimaryCheck::now(), None);
        while !have_ended() {
            let began = Instant::now();
            self.check_primaries(&mut last_check)?;
            let has_snapshots = self.has_snapshots();
            let follow = (following.follow)();
            // Any value but `Follow::On` requests the cutover, which can only begin once the snapshots are loaded.
            if follow == Follow::On || !has_snapshots {
                cut_over = None;
            } else if cut_over.is_none() {
                cut_over =
                    Some(CutOver::begin(self.sources, self.targets, self.stream_states, following.idle_time));
            }
            monitor.sync_replica_count(&mut locked(&following.findings));
            let observations = self.poll(&mut monitor, has_snapshots)?;
            if has_snapshots {
                following.note_copied();
                self.progress.follow(self.lag_bytes(&observations));
            }
            let verdict = match &mut cut_over {
                Some(cut_over) => {
                    cut_over.decide(&observations, follow == Follow::ForcedOff, &mut monitor)?
                }
                None => CutOverDecision::Undecided,
            };
            let refusal = match verdict {
                CutOverDecision::Done(outcome) => return Ok(Some(outcome)),
                CutOverDecision::Refused(why) => Some(why),
                CutOverDecision::Undecided => None,
            };
            let problem = observations.into_iter().find_map(|observed| observed.problem);
            following.report(self.progress, problem.or_else(|| last_check.warning.clone()), refusal);
            wait_for_next_poll(began, &have_ended);
        }
        Ok(None)
    }

    /// Whether every stream has loaded its snapshot.
    fn has_snapshots(self) -> bool {
        self.stream_states.iter().all(|stream_state| stream_state.applied().is_some())
    }

    /// Polls the sources, and disconnects from any that are shutting down. Once all snapshots are read,
    /// fails if they contained unloadable keys.
    fn poll(self, monitor: &mut SourceMonitor<'_>, has_snapshots: bool) -> Result<Vec<ObservedSource>> {
        let observations = monitor.poll()?;
        for (stream_state, observed) in self.stream_states.iter().zip(&observations) {
            stream_state.set_stay_disconnected(must_disconnect(stream_state, observed));
        }
        if has_snapshots {
            self.validator.check()?;
        }
        Ok(observations)
    }

    /// Fails if a source or target has changed. Does nothing unless a check is due.
    fn check_primaries(self, last_check: &mut PrimaryCheck) -> Result<()> {
        if last_check.at.elapsed() >= PRIMARY_CHECK_INTERVAL {
            last_check.at = Instant::now();
            self.check_targets(&mut last_check.targets_replied_at)?;
            last_check.warning = self.sources.check_unchanged()?;
        }
        Ok(())
    }

    /// Fails if a target has failed over or has been unresponsive for too long.
    fn check_targets(self, replied_at: &mut Instant) -> Result<()> {
        if self.targets.check_responsive()? {
            *replied_at = Instant::now();
        } else if replied_at.elapsed() > IO_TIMEOUT {
            return Err(Error::Interrupted("a primary of the new cluster is not responding".to_owned()));
        }
        Ok(())
    }

    /// Returns the total replication lag in bytes, or `None` unless all sources are responsive and
    /// streaming.
    fn lag_bytes(self, observations: &[ObservedSource]) -> Option<u64> {
        let pairs = self.stream_states.iter().zip(observations);
        let lag_bytes = |(stream_state, observed): (&StreamState, &ObservedSource)| {
            let state = observed.state.filter(|_| stream_state.is_connected())?;
            Some(state.offset.saturating_sub(stream_state.applied()?))
        };
        pairs.map(lag_bytes).sum()
    }
}

fn wait_for_next_poll(last: Instant, have_ended: impl Fn() -> bool) {
    while last.elapsed() < SOURCE_POLL_INTERVAL && !have_ended() {
        sleep(POLL_INTERVAL);
    }
}

/// Whether a stream must disconnect so that its source can shut down. It stays connected until it has applied
/// the source's last writes, for at most `MAX_SHUTDOWN_DELAY`.
fn must_disconnect(stream_state: &StreamState, observed: &ObservedSource) -> bool {
    let Some(waited) = observed.shutting_down_for else { return false };
    waited >= MAX_SHUTDOWN_DELAY || stream_state.applied() >= observed.state.map(|state| state.offset)
}
