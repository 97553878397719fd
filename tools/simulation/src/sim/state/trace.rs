//! The log of a run, and its summary.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::step::StepKind;

/// The log. Lines are kept only if they will be printed.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Trace {
    /// Whether logging is enabled.
    pub(crate) on: bool,
    /// The lines so far.
    pub text: String,
    /// The parts of the summary that are complete.
    pub summary: String,
    /// The part of the summary that is in progress.
    pub(crate) part: SummaryPart,
    /// The state that was logged last, kept so that repeats can be omitted.
    pub(crate) last_state: String,
    /// The pass that was logged last, kept so that repeats can be omitted.
    pub(crate) last_pass: String,
}

/// One part of the summary, covering everything since the cluster last settled.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct SummaryPart {
    /// The number of completed steps of each kind.
    pub steps: BTreeMap<StepKind, u32>,
    /// The reasons why steps were blocked.
    pub refusals: BTreeSet<String>,
    /// The reasons of the Warning events.
    pub warnings: BTreeSet<String>,
    /// The suggested fixes that the simulated user applied.
    pub remedies: Vec<String>,
}

impl Trace {
    /// Returns a trace with logging enabled.
    pub fn on() -> Self {
        Self { on: true, summary: "start\n".to_owned(), ..Self::default() }
    }
}
