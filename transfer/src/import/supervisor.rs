//! Monitors the sources and targets during an import, and performs the cutover.

use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::Follow;

use super::cut_over::{CutOver, Outcome, Verdict};
use super::following::Following;
use super::lane::Lane;
use super::sources::Sources;
use super::watch::{ObservedSource, Watch};
use crate::error::{Error, Result};
use crate::load::{Screen, Targets};
use crate::node::IO_TIMEOUT;
use crate::parallel::locked;
use crate::progress::Progress;

/// Interval for checking whether the streams have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Interval for polling the sources. The import can delay a source's shutdown by this long.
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
    pub(super) screen: &'a Screen<'a>,
    pub(super) lanes: &'a [Lane],
    pub(super) progress: &'a Progress,
}

/// The result of the last check that the primaries are unchanged.
struct Checked {
    at: Instant,
    targets_replied_at: Instant,
    /// Why the sources could not be confirmed as primaries.
    warning: Option<String>,
}

impl Checked {
    fn now() -> Self {
        Self { at: Instant::now(), targets_replied_at: Instant::now(), warning: None }
    }
}

impl Supervisor<'_> {
    /// Supervises an import without follow mode until its streams have ended.
    pub(super) fn wait_for_snapshots(self, have_ended: impl Fn() -> bool) -> Result<()> {
        let (mut watch, mut checked) = (Watch::new(self.sources), Checked::now());
        while !have_ended() {
            let began = Instant::now();
            self.check_primaries(&mut checked)?;
            self.poll(&mut watch, self.has_snapshots())?;
            wait_for_next_poll(began, &have_ended);
        }
        Ok(())
    }

    /// Supervises an import until the cutover. Returns `None` if the streams end first.
    pub(super) fn follow(
        self,
        following: &Following<'_>,
        have_ended: impl Fn() -> bool,
    ) -> Result<Option<Outcome>> {
        let (mut watch, mut checked, mut cut_over) = (Watch::new(self.sources), Checked::now(), None);
        while !have_ended() {
            let began = Instant::now();
            self.check_primaries(&mut checked)?;
            let has_snapshots = self.has_snapshots();
            let follow = (following.follow)();
            if follow == Follow::On || !has_snapshots {
                cut_over = None;
            } else if cut_over.is_none() {
                cut_over = Some(CutOver::begin(self.sources, self.targets, self.lanes, following.idle));
            }
            watch.share_replicas(&mut locked(&following.findings));
            let observations = self.poll(&mut watch, has_snapshots)?;
            if has_snapshots {
                following.note_copied();
                self.progress.follow(self.lag_of(&observations));
            }
            let verdict = match &mut cut_over {
                Some(cut_over) => cut_over.decide(&observations, follow == Follow::ForcedOff, &mut watch)?,
                None => Verdict::Undecided,
            };
            let refusal = match verdict {
                Verdict::Done(outcome) => return Ok(Some(outcome)),
                Verdict::Refused(why) => Some(why),
                Verdict::Undecided => None,
            };
            let problem = observations.into_iter().find_map(|observed| observed.problem);
            following.report(self.progress, problem.or_else(|| checked.warning.clone()), refusal);
            wait_for_next_poll(began, &have_ended);
        }
        Ok(None)
    }

    fn has_snapshots(self) -> bool {
        self.lanes.iter().all(|lane| lane.applied().is_some())
    }

    /// Polls the sources, and disconnects from any that are shutting down. Once all snapshots are read,
    /// fails if they contained unloadable keys.
    fn poll(self, watch: &mut Watch<'_>, has_snapshots: bool) -> Result<Vec<ObservedSource>> {
        let observations = watch.poll()?;
        for (lane, observed) in self.lanes.iter().zip(&observations) {
            lane.set_stay_disconnected(must_disconnect(lane, observed));
        }
        if has_snapshots {
            self.screen.check()?;
        }
        Ok(observations)
    }

    /// Fails if a source or target has changed. Does nothing unless a check is due.
    fn check_primaries(self, checked: &mut Checked) -> Result<()> {
        if checked.at.elapsed() >= PRIMARY_CHECK_INTERVAL {
            checked.at = Instant::now();
            self.check_targets(&mut checked.targets_replied_at)?;
            checked.warning = self.sources.check_unchanged()?;
        }
        Ok(())
    }

    /// Fails if a target has failed over or has been unresponsive for too long.
    fn check_targets(self, replied: &mut Instant) -> Result<()> {
        if self.targets.check_responsive()? {
            *replied = Instant::now();
        } else if replied.elapsed() > IO_TIMEOUT {
            return Err(Error::Interrupted("a primary of the new cluster is not responding".to_owned()));
        }
        Ok(())
    }

    /// Returns the total replication lag in bytes, or `None` unless all sources are responsive and
    /// streaming.
    fn lag_of(self, observations: &[ObservedSource]) -> Option<u64> {
        let pairs = self.lanes.iter().zip(observations);
        let lag_of = |(lane, observed): (&Lane, &ObservedSource)| {
            let state = observed.state.filter(|_| lane.is_connected())?;
            Some(state.offset.saturating_sub(lane.applied()?))
        };
        pairs.map(lag_of).sum()
    }
}

fn wait_for_next_poll(last: Instant, have_ended: impl Fn() -> bool) {
    while last.elapsed() < SOURCE_POLL_INTERVAL && !have_ended() {
        sleep(POLL_INTERVAL);
    }
}

/// Whether a stream has to disconnect, because its source would otherwise wait for it before shutting down.
fn must_disconnect(lane: &Lane, observed: &ObservedSource) -> bool {
    let Some(waited) = observed.shutting_down_for else { return false };
    waited >= MAX_SHUTDOWN_DELAY || lane.applied() >= observed.state.map(|state| state.offset)
}
