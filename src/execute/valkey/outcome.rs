//! Error and result types for steps that run on a Valkey node.

use crate::model::{Outcome, Target};
use crate::valkey::protocol::error::ValkeyError;

/// Why a step was not executed.
#[derive(Debug)]
pub enum StepError {
    /// The state has changed since planning, or could not be read. The next pass plans again.
    Stale(String),
    /// A command failed.
    Failed(String),
}

impl From<StepError> for Outcome {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Stale(why) => Self::Stale(why),
            StepError::Failed(why) => Self::Failed(why.into()),
        }
    }
}

/// The result of a step on a node: `Ok` if the step succeeded.
pub type NodeResult = Result<(), StepError>;

pub(crate) fn stale_error(target: &Target, why: &str) -> StepError {
    StepError::Stale(format!("{}: {why}", target.pod))
}

pub(crate) fn unreachable_error(target: &Target, e: &ValkeyError) -> StepError {
    StepError::Stale(format!("{} could not be queried: {e}", target.pod))
}

/// Returns the error for a command that the node rejected or did not complete.
pub(crate) fn refusal_error(target: &Target, e: &ValkeyError) -> StepError {
    StepError::Failed(format!("{}: {e}", target.pod))
}
