//! Runs several reconciliation passes on a cluster described in the syntax of the planner's test cases.

use testkit::plan_world::{change_world, execute, parse_world};
use testkit::report::report;
use valkey_cluster_core::api::{State, ValkeyClusterStatus};
use valkey_cluster_core::model::copy_sample::KeyDifference;
use valkey_cluster_core::model::{
    ApiStep, Failure, NodeStep, ObservationHistory, Observed, Outcome, Proposal, Snapshot, Step, StepKind,
    StepResult,
};
use valkey_cluster_core::plan::record::recorded_state;
use valkey_cluster_core::view::history::record_snapshot;

use super::clusters::plan_for;

/// Number of passes for a change to take full effect. Each pass advances the clock by one second.
const PASSES_TO_SETTLE: usize = 6;

/// A simulated cluster, with the status and the events that its reconciliation passes have produced.
pub(crate) struct SimulatedCluster {
    pub(crate) snapshot: Snapshot,
    pub(crate) status: ValkeyClusterStatus,
    /// The reasons of all events so far.
    pub(crate) events: Vec<String>,
    /// If set, creating a backup, restore or other transfer Pod fails with this error.
    pub(crate) transfer_pod_error: Option<&'static str>,
    /// What comparisons find. All other replicas equal their primaries.
    pub(crate) differences: Vec<KeyDifference>,
    /// The number of comparisons so far.
    pub(crate) comparisons: usize,
}

impl SimulatedCluster {
    /// Returns a cluster after its first pass.
    pub(crate) fn new(lines: &[&str]) -> Self {
        let (snapshot, status) = (parse_world(lines).unwrap(), ValkeyClusterStatus::default());
        let mut this = Self {
            snapshot,
            status,
            events: Vec::new(),
            transfer_pod_error: None,
            differences: Vec::new(),
            comparisons: 0,
        };
        this.pass();
        this
    }

    pub(crate) fn change(&mut self, lines: &[&str]) {
        change_world(&mut self.snapshot, lines).unwrap();
    }

    /// Runs one pass: plans, executes the steps that the test world supports, and reports. Returns the
    /// planned steps, except for comparisons, which are counted.
    pub(crate) fn pass(&mut self) -> Vec<Step> {
        let mut history = self.snapshot.history.clone();
        record_snapshot(&mut history, &self.snapshot);
        self.snapshot.history = history;
        let (observed, transfer_pod_error) = (self.snapshot.clone(), self.transfer_pod_error);
        let plan = plan_for(&observed);
        let result = |proposal: &Proposal| {
            let outcome = match (&proposal.step, transfer_pod_error) {
                (Step::Api(ApiStep::StartTransfer(_)), Some(why)) => Outcome::Failed(Failure::from_api(why)),
                (Step::Node(NodeStep::CompareCopies { replicas, .. }), _) => {
                    let is_compared =
                        |d: &&KeyDifference| replicas.iter().any(|replica| replica.node == d.replica);
                    let found: Vec<_> = self.differences.iter().filter(is_compared).cloned().collect();
                    if found.is_empty() { Outcome::Done } else { Outcome::CopiesDiffer(found) }
                }
                (step, _) if execute(&mut self.snapshot, step) => Outcome::Done,
                _ => Outcome::Stale("it is not simulated".to_owned()),
            };
            StepResult { proposal: proposal.clone(), outcome }
        };
        let step_results: Vec<StepResult> = plan.steps.iter().map(result).collect();
        for StepResult { proposal, outcome } in &step_results {
            if proposal.step.kind() == StepKind::CompareCopies {
                self.snapshot.history.record_outcome(&proposal.step, outcome, observed.now);
            }
        }
        let report = report(&observed, &plan, &step_results, Some(&self.status));
        self.events.extend(report.events.into_iter().map(|event| event.reason));
        self.status = serde_json::from_value(serde_json::to_value(report.status).unwrap()).unwrap();
        self.snapshot.recorded = recorded_state(&self.status);
        self.wait(1);
        let (comparisons, steps): (Vec<Step>, Vec<Step>) = plan
            .steps
            .into_iter()
            .map(|proposal| proposal.step)
            .partition(|step| step.kind() == StepKind::CompareCopies);
        self.comparisons += comparisons.len();
        steps
    }

    /// Applies these changes and runs `PASSES_TO_SETTLE` passes. Returns the planned steps that start, stop or cut over
    /// a transfer (such as a backup or restore), as text.
    pub(crate) fn after(&mut self, lines: &[&str]) -> Vec<String> {
        self.change(lines);
        let is_transfer = |step: &Step| {
            use ApiStep::{CutOver, StartTransfer, StopTransfer};
            matches!(step, Step::Api(StartTransfer(_) | StopTransfer { .. } | CutOver { .. }))
        };
        (0..PASSES_TO_SETTLE)
            .flat_map(|_| self.pass())
            .filter(is_transfer)
            .map(|step| step.to_string())
            .collect()
    }

    pub(crate) fn wait(&mut self, seconds: i64) {
        self.snapshot.now = self.snapshot.now.plus_ms(seconds * 1000);
    }

    /// Clears the operator's in-memory state.
    pub(crate) fn restart_operator(&mut self) {
        self.snapshot.history = ObservationHistory::default();
        self.snapshot.valkey.applied.clear();
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.status.state == Some(State::Ready)
    }

    /// Returns a condition as `<status> <reason>: <message>`, or an empty string if it is absent.
    pub(crate) fn condition(&self, type_: &str) -> String {
        let matching = self.status.conditions.iter().find(|condition| condition.type_ == type_);
        matching.map_or_default(|c| format!("{} {}: {}", c.status, c.reason, c.message))
    }

    pub(crate) fn count_events(&self, reason: &str) -> usize {
        self.events.iter().filter(|event| *event == reason).count()
    }

    /// Returns the nodes on which this user has key access, such as `n0-0 n0-1`.
    pub(crate) fn nodes_open_to(&self, user: &str) -> String {
        let nodes = self.snapshot.valkey.nodes.values().filter_map(Observed::reported);
        let open =
            nodes.filter(|node| node.users.as_ref().unwrap().get(user).is_some_and(|l| l.contains("~*")));
        open.map(|node| node.id.as_str()).collect::<Vec<_>>().join(" ")
    }
}
