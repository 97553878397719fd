//! Cutover checks: the source's writers have stopped, and the source and target have the same data.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::quantity::format_count;
use valkey_cluster_core::protocol::rdb::quoted_key;

use super::lane::StreamState;
use super::sample::{Sample, SampledKey, Sampler};
use super::sources::Sources;
use super::watch::{ObservedSource, SourceMonitor, SourceState};
use crate::error::{Error, Result};
use crate::load::Targets;

/// How long a stream may make no progress before the comparison stops waiting for it.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Used instead of `STALL_TIMEOUT` if the source is unresponsive. It is shorter because the stream then only
/// has to apply the writes that it has already received.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval for checking whether the streams have caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Delay before retrying a failed comparison.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The decision on a cutover request.
pub(super) enum CutOverDecision {
    /// No cutover is requested, or the sources have not been idle for long enough yet.
    Undecided,
    /// The cutover is rejected for this reason, and the import keeps following.
    Refused(String),
    /// The cutover may proceed. The streams are paused and can be stopped.
    Done(CheckResults),
}

/// The results of the cutover checks.
#[derive(Default)]
pub(super) struct CheckResults {
    /// A summary of the comparison, or `None` if the data could not be compared.
    pub(super) comparison: Option<String>,
    /// The check that failed, if any. A forced cutover proceeds regardless.
    pub(super) failed_check: Option<String>,
}

/// The state of a cutover request.
pub(super) struct CutOver<'a> {
    sources: &'a Sources<'a>,
    targets: &'a Targets<'a>,
    stream_states: &'a [StreamState],
    /// How long the sources must go without writes.
    idle_time: Duration,
    /// Each source's first observed offset after the request.
    offset_at_request: Vec<Option<u64>>,
    /// Keys that differed earlier. They are always rechecked, because a new sample might miss them.
    mismatches: BTreeSet<SampledKey>,
    /// Why and when the last comparison failed.
    failure: Option<(String, Instant)>,
}

impl<'a> CutOver<'a> {
    pub(super) fn begin(
        sources: &'a Sources<'a>,
        targets: &'a Targets<'a>,
        stream_states: &'a [StreamState],
        idle_time: Duration,
    ) -> Self {
        for stream_state in stream_states {
            stream_state.is_cutting_over.store(true, SeqCst);
        }
        let offset_at_request = vec![None; stream_states.len()];
        Self {
            sources,
            targets,
            stream_states,
            idle_time,
            offset_at_request,
            mismatches: BTreeSet::new(),
            failure: None,
        }
    }

    /// Decides whether to cut over. The observations must be more recent than the request.
    pub(super) fn decide(
        &mut self,
        observations: &[ObservedSource],
        is_forced: bool,
        monitor: &mut SourceMonitor<'_>,
    ) -> Result<CutOverDecision> {
        for (offset_at_request, observed) in self.offset_at_request.iter_mut().zip(observations) {
            *offset_at_request = offset_at_request.or(observed.state.map(|state| state.offset));
        }
        if is_forced {
            let mut outcome = self.compare(monitor)?;
            // A forced cutover does not wait for the source to be idle. So any write within `idle_time` is
            // reported as a failed check, even one from before the request.
            if self
                .stream_states
                .iter()
                .map(StreamState::last_write)
                .any(|(offset, seen_at)| offset > 0 && seen_at.elapsed() < self.idle_time)
            {
                let recent_write =
                    format!("the source received a write within the last {} s", self.idle_time.as_secs());
                outcome.failed_check = outcome.failed_check.or(Some(recent_write));
            }
            return Ok(CutOverDecision::Done(outcome));
        }
        if let Some(problem) = observations.iter().find_map(|observed| observed.problem.clone()) {
            return Ok(CutOverDecision::Refused(problem));
        }
        if let Some(verdict) = self.decision_if_not_idle() {
            return Ok(verdict);
        }
        if let Some((why, _)) = self.failure.as_ref().filter(|(_, at)| at.elapsed() < RETRY_DELAY) {
            return Ok(CutOverDecision::Refused(why.clone()));
        }
        let outcome = self.compare(monitor)?;
        // Check again, because the streams may have delivered a write while catching up.
        let verdict = match (self.decision_if_not_idle(), outcome.failed_check.clone()) {
            (None, None) => return Ok(CutOverDecision::Done(outcome)),
            (Some(verdict), _) => verdict,
            (None, Some(why)) => {
                self.failure = Some((why.clone(), Instant::now()));
                CutOverDecision::Refused(why)
            }
        };
        self.stream_states.iter().for_each(StreamState::resume);
        Ok(verdict)
    }

    /// Checks, without blocking, whether the writers have stopped. Returns `None` if all sources have been idle for
    /// `idle_time`, and otherwise the decision to report.
    fn decision_if_not_idle(&self) -> Option<CutOverDecision> {
        if self.has_write_since_request() {
            return Some(CutOverDecision::Refused(
                "the source is still being written to; stop its writers".to_owned(),
            ));
        }
        self.stream_states
            .iter()
            .any(|stream_state| stream_state.last_write().1.elapsed() < self.idle_time)
            .then_some(CutOverDecision::Undecided)
    }

    /// Whether a write seen within `idle_time` was made after the cutover request. This compares offsets, so
    /// earlier writes do not count even if they arrive late.
    fn has_write_since_request(&self) -> bool {
        self.stream_states.iter().zip(&self.offset_at_request).any(|(stream_state, offset_at_request)| {
            let (offset, seen_at) = stream_state.last_write();
            seen_at.elapsed() < self.idle_time
                && offset_at_request.is_some_and(|offset_at_request| offset > offset_at_request)
        })
    }

    /// Compares the key counts and a sample of keys between the source and target. Leaves the streams paused, so
    /// the caller must resume or stop them.
    fn compare(&mut self, monitor: &mut SourceMonitor<'_>) -> Result<CheckResults> {
        let mut sampler = Sampler::new(self.sources, self.targets);
        let all_sources_reply = monitor.poll()?.iter().all(|observed| observed.state.is_some());
        let sample = if all_sources_reply { sampler.compare_sample() } else { Ok(Sample::default()) };
        let observations = self.catch_up(monitor)?;
        let warning = self.sources.check_unchanged()?;
        let problem = observations.iter().find_map(|observed| observed.problem.clone()).or(warning);
        let Some(states) = self.states_if_reached(&observations) else {
            let failed_check =
                problem.unwrap_or_else(|| "the latest writes from the source have not arrived".to_owned());
            return Ok(CheckResults { comparison: None, failed_check: Some(failed_check) });
        };
        let sample = sample.and_then(|sample| {
            self.mismatches = sampler.compare_again(&(&self.mismatches | &sample.mismatches))?;
            Ok(Sample { mismatches: self.mismatches.clone(), ..sample })
        });
        let sample = match sample {
            Ok(sample) => sample,
            Err(Error::Interrupted(why) | Error::Refused(why) | Error::Rejected { message: why, .. }) => {
                return Ok(CheckResults {
                    comparison: None,
                    failed_check: problem.or(Some(format!("values cannot be compared ({why})"))),
                });
            }
            Err(other) => return Err(other),
        };
        let counts = KeyCounts {
            at_source: states.iter().map(|state| state.keys).sum(),
            in_cluster: self.targets.count_keys()?,
            has_exclusions: !self.sources.filter.excluded.is_empty(),
        };
        let comparison = format!("{}; {}", counts.describe(), describe_sample(&sample));
        let difference = (!counts.are_consistent() || !sample.mismatches.is_empty())
            .then(|| format!("the data differs ({comparison}); to copy it again, delete the import Pod"));
        Ok(CheckResults { comparison: Some(comparison), failed_check: problem.or(difference) })
    }

    /// Lets each stream run up to its source's current offset and pauses it there. Stops waiting for a stream that
    /// makes no progress. Returns the observations that the offsets came from.
    fn catch_up(&self, monitor: &mut SourceMonitor<'_>) -> Result<Vec<ObservedSource>> {
        // Pause the streams before reading the offsets, so that no stream overshoots.
        for stream_state in self.stream_states {
            stream_state.pause_at(0);
        }
        let observations = monitor.poll()?;
        for (stream_state, observed) in self.stream_states.iter().zip(&observations) {
            // If a source is unresponsive, apply everything received so far.
            stream_state.pause_at(observed.state.map_or(u64::MAX, |state| state.offset));
        }
        for (stream_state, observed) in self.stream_states.iter().zip(&observations) {
            let (end, timeout) =
                observed.state.map_or((u64::MAX, DRAIN_TIMEOUT), |state| (state.offset, STALL_TIMEOUT));
            let (mut applied, mut progressed_at) = (stream_state.applied(), Instant::now());
            while applied < Some(end) && progressed_at.elapsed() < timeout {
                sleep(POLL_INTERVAL);
                if stream_state.applied() != applied {
                    (applied, progressed_at) = (stream_state.applied(), Instant::now());
                }
            }
        }
        Ok(observations)
    }

    /// Returns each source's offset and key count, or `None` unless every stream has been applied exactly
    /// up to its source's offset.
    fn states_if_reached(&self, observations: &[ObservedSource]) -> Option<Vec<SourceState>> {
        let pairs = self.stream_states.iter().zip(observations);
        pairs
            .map(|(stream_state, observed)| {
                observed.state.filter(|state| stream_state.applied() == Some(state.offset))
            })
            .collect()
    }
}

impl Drop for CutOver<'_> {
    fn drop(&mut self) {
        for stream_state in self.stream_states {
            stream_state.is_cutting_over.store(false, SeqCst);
        }
    }
}

/// Key counts for the source and target, taken at the same replication offsets.
struct KeyCounts {
    at_source: u64,
    in_cluster: u64,
    /// Whether the spec excludes keys. Counting those would require a full scan of the source.
    has_exclusions: bool,
}

impl KeyCounts {
    fn are_consistent(&self) -> bool {
        self.in_cluster == self.at_source || (self.has_exclusions && self.in_cluster < self.at_source)
    }

    fn describe(&self) -> String {
        let excluded = if self.has_exclusions { " including excluded ones" } else { "" };
        format!(
            "{} at the source{excluded}, {} in the cluster",
            format_count(self.at_source, "key"),
            self.in_cluster
        )
    }
}

fn describe_sample(sample: &Sample) -> String {
    match sample.mismatches.first() {
        Some(key) => format!(
            "{} of the sampled keys differ, such as {}",
            sample.mismatches.len(),
            quoted_key(&key.name)
        ),
        None if sample.is_forbidden => {
            "values were not compared because the source user is not allowed to read keys".to_owned()
        }
        None => format!("all {} sampled keys are equal", sample.compared),
    }
}
