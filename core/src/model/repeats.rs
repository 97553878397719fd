//! Detects changes that keep being reverted: the same step succeeds repeatedly, although neither the
//! spec nor the members have changed.

use std::collections::BTreeMap;

use super::backoff::doubled_delay;
use super::{Moment, Proposal, Reason, Step, StepKind};

/// How many times a step may run before backoff starts. A lagging watch also causes a few repeats.
const BACKOFF_THRESHOLD: u32 = 5;
/// The repeat count at which a step is reported. The backoff up to that point totals 15 s.
const REPORT_THRESHOLD: u32 = 10;
/// The first delay in milliseconds. It doubles with each repeat.
const INITIAL_DELAY_MS: i64 = 500;
/// The longest delay in milliseconds.
const MAX_DELAY_MS: i64 = 30_000;
/// A change is considered stable after this many milliseconds without a repeat.
const STABLE_AFTER_MS: i64 = 75_000;

/// Counts how often each step that corrects drift has recently succeeded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Repeats {
    /// A hash of the cluster state, such as the spec and the members. When it changes, repeating a step is
    /// legitimate, so counting starts over.
    context_hash: u64,
    series: BTreeMap<Step, RepeatCount>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RepeatCount {
    count: u32,
    last: Moment,
}

impl Repeats {
    /// Forgets changes that are now stable. After a failover or any other change in `context_hash`,
    /// forgets all changes, so that a repair is never delayed.
    pub fn observe(&mut self, context_hash: u64, now: Moment) {
        let previous_hash = std::mem::replace(&mut self.context_hash, context_hash);
        self.series.retain(|_, series| {
            previous_hash == self.context_hash && now.since(series.last) < STABLE_AFTER_MS
        });
    }

    /// Records a step that has succeeded.
    pub fn record(&mut self, proposal: &Proposal, now: Moment) {
        if corrects_drift(proposal) {
            let series =
                self.series.entry(proposal.step.clone()).or_insert(RepeatCount { count: 0, last: now });
            *series = RepeatCount { count: series.count.saturating_add(1), last: now };
        }
    }

    /// Whether the step must wait before it is repeated.
    pub fn is_in_backoff(&self, proposal: &Proposal, context_hash: u64, now: Moment) -> bool {
        let Some(series) = self.series.get(&proposal.step) else { return false };
        let Some(doublings) = series.count.checked_sub(BACKOFF_THRESHOLD) else { return false };
        corrects_drift(proposal)
            && now.since(series.last) < doubled_delay(INITIAL_DELAY_MS, doublings, MAX_DELAY_MS)
            && self.context_hash == context_hash
    }

    /// Returns a step that keeps being undone.
    pub fn reverted_step(&self) -> Option<&Step> {
        self.series.iter().find(|(_, series)| series.count >= REPORT_THRESHOLD).map(|(step, _)| step)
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
