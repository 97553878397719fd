//! State for the simulated user who applies the fixes that the status suggests.

use std::collections::BTreeMap;

use valkey_cluster_operator::model::advice::Remedy;
use valkey_cluster_operator::report::types::Problem;

/// The simulated user's state.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct AdviceFollower {
    /// The index of the suggested remedy to apply, modulo the number of suggestions.
    pub choice: usize,
    /// The problem in the status, and the tick at which it appeared.
    pub current_problem: Option<(String, i64)>,
    /// The problems handled so far, each with the remedy that was applied.
    pub remedied: Vec<(String, String)>,
}

/// The fixes that the stored status suggests, as values instead of message text.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Suggestions {
    /// The problems that the `Degraded` condition lists.
    pub problems: Vec<Problem>,
    /// The remedies in `status.refused`.
    pub for_refusals: Vec<Remedy>,
    /// The remedies for each step error that the simulation has returned, by error message. The status only
    /// quotes the message, so its remedies are looked up here.
    pub for_errors: BTreeMap<String, Vec<Remedy>>,
}

impl Suggestions {
    /// Records the remedies for an error, and returns its message.
    pub(crate) fn record_error(
        &mut self,
        error: &impl ToString,
        remedies: impl IntoIterator<Item = Remedy>,
    ) -> String {
        self.for_errors.insert(error.to_string(), remedies.into_iter().collect());
        error.to_string()
    }

    /// Returns the remedies of the listed problems, and of the errors that they quote.
    pub(crate) fn for_problems(&self) -> Vec<Remedy> {
        let mut all = Vec::new();
        for problem in &self.problems {
            all.extend_from_slice(&problem.remedies);
            for (error, remedies) in &self.for_errors {
                if problem.advice.problem.contains(error) {
                    all.extend_from_slice(remedies);
                }
            }
        }
        all
    }
}
