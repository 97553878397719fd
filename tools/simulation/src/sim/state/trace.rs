//! The log of a run, and its summary.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::step::StepKind;

/// The log. Lines are kept only if they will be printed.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Trace {
    pub(crate) on: bool,
    /// The lines so far.
    pub text: String,
    /// The parts of the summary that are complete.
    pub summary: String,
    pub(crate) part: Part,
    pub(crate) last_state: String,
    pub(crate) last_pass: String,
}

/// What has happened since the cluster was last at rest.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Part {
    /// How often each kind of step was done.
    pub steps: BTreeMap<StepKind, u32>,
    /// The reasons of blocked steps.
    pub refusals: BTreeSet<String>,
    /// The reasons of events that warn.
    pub warnings: BTreeSet<String>,
    /// What a user has done on the advice of the status.
    pub remedies: Vec<String>,
}

impl Trace {
    /// Returns a log that keeps its lines.
    pub fn on() -> Self {
        Self { on: true, summary: "start\n".to_owned(), ..Self::default() }
    }
}
