//! Watches the sources and the targets while the streams of an import run, and makes the cut-over.

use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::Follow;

use super::cut_over::{CutOver, Outcome, Verdict};
use super::following::Following;
use super::lane::Lane;
use super::sources::Sources;
use super::watch::{Sighting, Watch};
use crate::error::{Error, Result};
use crate::load::{Screen, Targets};
use crate::node::SILENCE;
use crate::parallel::locked;
use crate::progress::Progress;

/// Time between two looks at whether the streams have ended.
const POLL: Duration = Duration::from_millis(10);
/// Time between two looks at the sources. One that shuts down waits that long for the import.
const LOOK: Duration = Duration::from_millis(200);
/// Time between two checks of who the primaries are.
const CHECK: Duration = Duration::from_secs(1);
/// How long a source that shuts down may have to wait, so that the import gets its last writes.
const LAST_WRITES: Duration = Duration::from_secs(1);

/// One attempt, as its streams and their supervisor share it.
#[derive(Clone, Copy)]
pub(super) struct Supervisor<'a> {
    pub(super) sources: &'a Sources<'a>,
    pub(super) targets: &'a Targets<'a>,
    pub(super) screen: &'a Screen<'a>,
    pub(super) lanes: &'a [Lane],
    pub(super) progress: &'a Progress,
}

impl Supervisor<'_> {
    /// Returns at the cut-over, or with `None` once the streams have ended by themselves.
    pub(super) fn run(
        self,
        following: Option<&Following<'_>>,
        have_ended: impl Fn() -> bool,
    ) -> Result<Option<Outcome>> {
        let (mut watch, mut cut_over) = (Watch::new(self.sources), None);
        let (mut checked, mut targets_replied, mut doubt) = (Instant::now(), Instant::now(), None);
        while !have_ended() {
            let began = Instant::now();
            if checked.elapsed() >= CHECK {
                checked = began;
                self.check_targets(&mut targets_replied)?;
                doubt = self.sources.check_unchanged()?;
            }
            let has_snapshots = self.lanes.iter().all(|lane| lane.applied().is_some());
            let follow = following.map_or(Follow::On, |following| (following.follow)());
            if follow == Follow::On || !has_snapshots {
                cut_over = None;
            } else if let (None, Some(following)) = (&cut_over, following) {
                cut_over = Some(CutOver::begin(self.sources, self.targets, self.lanes, following.idle));
            }
            if let Some(following) = following {
                watch.share_replicas(&mut locked(&following.findings));
            }
            let sightings = watch.look()?;
            for (lane, sighting) in self.lanes.iter().zip(&sightings) {
                lane.set_unwelcome(has_to_leave(lane, sighting));
            }
            if has_snapshots {
                self.screen.check()?;
            }
            if let Some(following) = following {
                if has_snapshots {
                    following.note_copied();
                    self.progress.follow(self.lag_of(&sightings));
                }
                let verdict = match &mut cut_over {
                    Some(cut_over) => cut_over.decide(&sightings, follow == Follow::ForcedOff, &mut watch)?,
                    None => Verdict::Undecided,
                };
                let refusal = match verdict {
                    Verdict::Done(outcome) => return Ok(Some(outcome)),
                    Verdict::Refused(why) => Some(why),
                    Verdict::Undecided => None,
                };
                let problem =
                    sightings.into_iter().find_map(|sighting| sighting.problem).or_else(|| doubt.clone());
                following.report(self.progress, problem, refusal);
            }
            while began.elapsed() < LOOK && !have_ended() {
                sleep(POLL);
            }
        }
        Ok(None)
    }

    /// Returns an error if a target has failed over, or if one has not replied for too long.
    fn check_targets(self, replied: &mut Instant) -> Result<()> {
        if self.targets.reply_unchanged()? {
            *replied = Instant::now();
        } else if replied.elapsed() > SILENCE {
            return Err(Error::Interrupted("a primary of the new cluster does not reply".to_owned()));
        }
        Ok(())
    }

    /// Returns the bytes that are not applied yet; `None` unless all sources reply and send their writes.
    fn lag_of(self, sightings: &[Sighting]) -> Option<u64> {
        let pairs = self.lanes.iter().zip(sightings);
        let lag_of = |(lane, sighting): (&Lane, &Sighting)| {
            let state = sighting.state.filter(|_| lane.is_connected())?;
            Some(state.offset.saturating_sub(lane.applied()?))
        };
        pairs.map(lag_of).sum()
    }
}

/// Whether a stream has to disconnect, because its source would otherwise wait for it before shutting down.
fn has_to_leave(lane: &Lane, sighting: &Sighting) -> bool {
    let Some(waited) = sighting.shutting_down_for else { return false };
    waited >= LAST_WRITES || lane.applied() >= sighting.state.map(|state| state.offset)
}
