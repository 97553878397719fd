//! The checks before an import ends: the writers have stopped, and both sides have the same data.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::protocol::rdb::quoted_key;

use super::lane::Lane;
use super::sample::{Sample, SampledKey, Sampler};
use super::sources::Sources;
use super::watch::{Sighting, SourceState, Watch};
use crate::error::{Error, Result};
use crate::load::Targets;

/// How long a stream may make no progress before the comparison stops waiting for it.
const STALLED: Duration = Duration::from_secs(5);
/// The same for the stream of a silent source, which only applies what has arrived.
const DRAINED: Duration = Duration::from_millis(500);
/// Time between two looks at whether the streams have caught up.
const POLL: Duration = Duration::from_millis(2);
/// The pause after a comparison that has failed.
const AGAIN: Duration = Duration::from_secs(2);

/// What has become of a request to cut over.
pub(super) enum Verdict {
    /// It is too early to tell.
    Undecided,
    /// The import goes on following, for this reason.
    Refused(String),
    /// The streams are held, and may end.
    Done(Outcome),
}

/// What a cutover has found.
#[derive(Default)]
pub(super) struct Outcome {
    /// What was compared; `None` if the source could not be asked.
    pub(super) comparison: Option<String>,
    /// Why it would have been refused.
    pub(super) objection: Option<String>,
}

/// One request to cut over.
pub(super) struct CutOver<'a> {
    sources: &'a Sources<'a>,
    targets: &'a Targets<'a>,
    lanes: &'a [Lane],
    /// How long there has to be no write.
    idle: Duration,
    /// The offset of each source when it was first seen after the request.
    asked_at: Vec<Option<u64>>,
    /// The keys that have differed. Another sample might miss them.
    different: BTreeSet<SampledKey>,
    /// Why the last comparison has failed, and when.
    failure: Option<(String, Instant)>,
}

impl<'a> CutOver<'a> {
    pub(super) fn begin(
        sources: &'a Sources<'a>,
        targets: &'a Targets<'a>,
        lanes: &'a [Lane],
        idle: Duration,
    ) -> Self {
        for lane in lanes {
            lane.is_cutting.store(true, SeqCst);
        }
        let asked_at = vec![None; lanes.len()];
        Self { sources, targets, lanes, idle, asked_at, different: BTreeSet::new(), failure: None }
    }

    /// Decides with sightings that were made after the request.
    pub(super) fn decide(
        &mut self,
        sightings: &[Sighting],
        is_forced: bool,
        watch: &mut Watch<'_>,
    ) -> Result<Verdict> {
        for (asked_at, sighting) in self.asked_at.iter_mut().zip(sightings) {
            *asked_at = asked_at.or(sighting.state.map(|state| state.offset));
        }
        if is_forced {
            let mut outcome = self.compare(watch)?;
            // Nobody has waited for the next write, so the last one counts even if it was before the request.
            if self
                .lanes
                .iter()
                .map(Lane::last_write)
                .any(|(offset, seen)| offset > 0 && seen.elapsed() < self.idle)
            {
                let written =
                    format!("the source received a write within the last {} s", self.idle.as_secs());
                outcome.objection = outcome.objection.or(Some(written));
            }
            return Ok(Verdict::Done(outcome));
        }
        if let Some(problem) = sightings.iter().find_map(|sighting| sighting.problem.clone()) {
            return Ok(Verdict::Refused(problem));
        }
        if let Some(verdict) = self.wait_for_writers() {
            return Ok(verdict);
        }
        if let Some((why, _)) = self.failure.as_ref().filter(|(_, at)| at.elapsed() < AGAIN) {
            return Ok(Verdict::Refused(why.clone()));
        }
        let outcome = self.compare(watch)?;
        // The streams have caught up meanwhile, and may have had a write.
        let verdict = match (self.wait_for_writers(), outcome.objection.clone()) {
            (None, None) => return Ok(Verdict::Done(outcome)),
            (Some(verdict), _) => verdict,
            (None, Some(why)) => {
                self.failure = Some((why.clone(), Instant::now()));
                Verdict::Refused(why)
            }
        };
        self.lanes.iter().for_each(Lane::release);
        Ok(verdict)
    }

    /// Returns `None` if no source has had a write for long enough.
    fn wait_for_writers(&self) -> Option<Verdict> {
        if self.is_written() {
            return Some(Verdict::Refused(
                "the source is still being written to; stop its writers".to_owned(),
            ));
        }
        self.lanes.iter().any(|lane| lane.last_write().1.elapsed() < self.idle).then_some(Verdict::Undecided)
    }

    /// Whether a recent write was made after the request. Earlier ones may still be on their way.
    fn is_written(&self) -> bool {
        self.lanes.iter().zip(&self.asked_at).any(|(lane, asked_at)| {
            let (offset, seen) = lane.last_write();
            seen.elapsed() < self.idle && asked_at.is_some_and(|asked_at| offset > asked_at)
        })
    }

    /// Compares both sides, and leaves the streams held at the offsets at which it has counted the keys.
    fn compare(&mut self, watch: &mut Watch<'_>) -> Result<Outcome> {
        let mut sampler = Sampler::new(self.sources, self.targets);
        let are_all_replying = watch.look()?.iter().all(|sighting| sighting.state.is_some());
        let sample = if are_all_replying { sampler.draw() } else { Ok(Sample::default()) };
        let sightings = self.catch_up(watch)?;
        let doubt = self.sources.check_unchanged()?;
        let problem = sightings.iter().find_map(|sighting| sighting.problem.clone()).or(doubt);
        let Some(states) = self.states_if_reached(&sightings) else {
            let objection =
                problem.unwrap_or_else(|| "the latest writes from the source have not arrived".to_owned());
            return Ok(Outcome { comparison: None, objection: Some(objection) });
        };
        let sample = sample.and_then(|sample| {
            self.different = sampler.compare_again(&(&self.different | &sample.different))?;
            Ok(Sample { different: self.different.clone(), ..sample })
        });
        let sample = match sample {
            Ok(sample) => sample,
            Err(Error::Interrupted(why) | Error::Refused(why)) => {
                return Ok(Outcome {
                    comparison: None,
                    objection: problem.or(Some(format!("values cannot be compared ({why})"))),
                });
            }
            Err(other) => return Err(other),
        };
        let counts = Counts {
            at_source: states.iter().map(|state| state.keys).sum(),
            in_cluster: self.targets.count_keys()?,
            has_exclusions: !self.sources.filter.excluded.is_empty(),
        };
        let comparison = format!("{}; {}", counts.describe(), describe_sample(&sample));
        let difference = (!counts.agree() || !sample.different.is_empty())
            .then(|| format!("the data differs ({comparison}); to copy it again, delete the import Pod"));
        Ok(Outcome { comparison: Some(comparison), objection: problem.or(difference) })
    }

    /// Lets each stream run exactly to the offset that its source has now.
    fn catch_up(&self, watch: &mut Watch<'_>) -> Result<Vec<Sighting>> {
        // First, so that no stream is beyond that offset.
        for lane in self.lanes {
            lane.hold_at(0);
        }
        let sightings = watch.look()?;
        for (lane, sighting) in self.lanes.iter().zip(&sightings) {
            // Whatever has arrived from a silent source is applied.
            lane.hold_at(sighting.state.map_or(u64::MAX, |state| state.offset));
        }
        for (lane, sighting) in self.lanes.iter().zip(&sightings) {
            let (end, patience) = sighting.state.map_or((u64::MAX, DRAINED), |state| (state.offset, STALLED));
            let (mut applied, mut moved) = (lane.applied(), Instant::now());
            while applied < Some(end) && moved.elapsed() < patience {
                sleep(POLL);
                if lane.applied() != applied {
                    (applied, moved) = (lane.applied(), Instant::now());
                }
            }
        }
        Ok(sightings)
    }

    fn states_if_reached(&self, sightings: &[Sighting]) -> Option<Vec<SourceState>> {
        let pairs = self.lanes.iter().zip(sightings);
        pairs
            .map(|(lane, sighting)| sighting.state.filter(|state| lane.applied() == Some(state.offset)))
            .collect()
    }
}

impl Drop for CutOver<'_> {
    fn drop(&mut self) {
        for lane in self.lanes {
            lane.is_cutting.store(false, SeqCst);
        }
    }
}

/// The numbers of keys at one offset of each source.
struct Counts {
    at_source: u64,
    in_cluster: u64,
    /// Whether the spec leaves out keys, which only a scan of the whole source could count.
    has_exclusions: bool,
}

impl Counts {
    fn agree(&self) -> bool {
        self.in_cluster == self.at_source || (self.has_exclusions && self.in_cluster < self.at_source)
    }

    fn describe(&self) -> String {
        let excluded = if self.has_exclusions { " including excluded ones" } else { "" };
        format!("{} keys at the source{excluded}, {} in the cluster", self.at_source, self.in_cluster)
    }
}

fn describe_sample(sample: &Sample) -> String {
    match sample.different.first() {
        Some(key) => format!(
            "{} of the sampled keys differ, such as {}",
            sample.different.len(),
            quoted_key(&key.name)
        ),
        None if sample.is_forbidden => {
            "values were not compared because the source user is not allowed to read keys".to_owned()
        }
        None => format!("all {} sampled keys are equal", sample.compared),
    }
}
