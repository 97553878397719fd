//! Detects changes that keep being reverted: the same step succeeds repeatedly, although neither the
//! spec nor the members have changed.
//!
//! A write to the API server is also repeated while the cache has not seen it. It is therefore reported only if it is
//! needed again after the cache was found to be current.

use std::collections::BTreeMap;
use std::time::Duration;

use super::backoff::{Attempts, Backoff};
use super::{ApiStep, Moment, Proposal, Reason, Step, StepKind};

/// A few repeats are not delayed, because a lagging watch also causes them.
const BACKOFF: Backoff =
    Backoff { threshold: 5, initial: Duration::from_millis(500), max: Duration::from_secs(30) };
/// The repeat count at which a step is reported. The backoff up to that point totals 15 s.
const REPORT_THRESHOLD: u32 = 10;
/// A change is considered stable after this long without a repeat.
const STABLE_AFTER: Duration = Duration::from_secs(75);
/// The time between checks of a cache that is behind. Two checks fit into the delay before the reported repeat.
const CACHE_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Counts how often each step that corrects drift has recently succeeded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Repeats {
    /// A hash of the cluster state, such as the spec and the members. When it changes, repeating a step is
    /// legitimate, so counting starts over.
    context_hash: u64,
    series: BTreeMap<Step, Series>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Series {
    attempts: Attempts,
    evidence: Evidence,
}

/// What is known about why a step is repeated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Evidence {
    /// The cache has not been compared with the API server.
    #[default]
    Missing,
    /// The cache was not known to be current at this time.
    CacheBehind(Moment),
    /// The cache has seen the last write.
    CacheCurrent,
    /// The step was needed again although its effect had been observed.
    Undone,
}

impl Repeats {
    /// Forgets changes that are now stable. After a failover or any other change in `context_hash`,
    /// forgets all changes, so that a repair is never delayed.
    pub fn observe(&mut self, context_hash: u64, now: Moment) {
        let previous_hash = std::mem::replace(&mut self.context_hash, context_hash);
        self.series.retain(|_, series| {
            previous_hash == self.context_hash && now.duration_since(series.attempts.last) < STABLE_AFTER
        });
    }

    /// Records a step that has succeeded.
    pub fn record(&mut self, proposal: &Proposal, now: Moment) {
        if !corrects_drift(proposal) {
            return;
        }
        let series = self.series.entry(proposal.step.clone()).or_default();
        series.attempts.record(now);
        // Valkey nodes are read without a cache.
        if matches!(proposal.step, Step::Node(_)) || series.evidence == Evidence::CacheCurrent {
            series.evidence = Evidence::Undone;
        }
    }

    /// Returns a write whose next repeat would be reported if the cache were known to have seen it.
    pub fn step_to_verify(&self, now: Moment) -> Option<&ApiStep> {
        self.series.iter().find_map(|(step, series)| {
            let Step::Api(step) = step else { return None };
            let is_due = match series.evidence {
                Evidence::Missing => true,
                Evidence::CacheBehind(at) => now.duration_since(at) >= CACHE_CHECK_INTERVAL,
                Evidence::CacheCurrent | Evidence::Undone => false,
            };
            (is_due && series.attempts.count >= REPORT_THRESHOLD - 1).then_some(step)
        })
    }

    /// Records whether the cache matches the API server for the objects that this step writes.
    pub fn record_cache_check(&mut self, step: ApiStep, is_current: bool, now: Moment) {
        if let Some(series) = self.series.get_mut(&Step::Api(step)) {
            series.evidence = if is_current { Evidence::CacheCurrent } else { Evidence::CacheBehind(now) };
        }
    }

    /// Whether the step must wait before it is repeated.
    pub fn is_in_backoff(&self, proposal: &Proposal, context_hash: u64, now: Moment) -> bool {
        let Some(series) = self.series.get(&proposal.step) else { return false };
        corrects_drift(proposal)
            && series.attempts.remaining_delay(BACKOFF, now).is_some()
            && self.context_hash == context_hash
    }

    /// Returns a step that keeps being undone.
    pub fn reverted_step(&self) -> Option<&Step> {
        let is_reverted = |series: &Series| {
            series.attempts.count >= REPORT_THRESHOLD && series.evidence == Evidence::Undone
        };
        self.series.iter().find(|(_, series)| is_reverted(series)).map(|(step, _)| step)
    }
}

/// Whether the step sets something that should not change again by itself. Fence resets are excluded,
/// because a fence may trip any number of times.
fn corrects_drift(proposal: &Proposal) -> bool {
    match proposal.step.kind() {
        StepKind::KeepServing => proposal.why == Reason::Settings,
        StepKind::Apply
        | StepKind::ApplyService
        | StepKind::RouteService
        | StepKind::PublishUnready
        | StepKind::DeleteService
        | StepKind::PublishCertificates
        | StepKind::SaveOriginalSetting
        | StepKind::ResizePod
        | StepKind::SetRole
        | StepKind::SetAntiAffinityLabel
        | StepKind::SetMetadata
        | StepKind::RotatePasswords
        | StepKind::Configure
        | StepKind::SetUser
        | StepKind::RemoveUser
        | StepKind::UpdateReplicationPassword
        | StepKind::Library => true,
        _ => false,
    }
}
