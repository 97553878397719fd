//! Failed steps: why they failed, and when they are retried.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::backoff::{Attempts, Backoff};
use super::ids::Moment;
use super::step::{Step, StepKind};

/// The cause of a failure, as far as a decision or a next step depends on it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FailureKind {
    /// A `ResourceQuota` rejected the object.
    QuotaExceeded,
    /// The Pod's service account does not exist.
    MissingServiceAccount,
    /// The Pod's CPU or memory was rejected, for example by a `LimitRange`.
    ResourcesRejected,
    /// Any other cause.
    Other,
}

impl FailureKind {
    /// Classifies an error message of the API server, which answers all of these with the same status code.
    pub fn of_api_error(message: &str) -> Self {
        if message.contains("exceeded quota") {
            Self::QuotaExceeded
        } else if message.contains("looking up service account") {
            Self::MissingServiceAccount
        } else if message.contains("cpu") || message.contains("memory") {
            Self::ResourcesRejected
        } else {
            Self::Other
        }
    }
}

/// The error of a failed step. Plain text converts to one of kind [`FailureKind::Other`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Failure {
    /// The text for users.
    pub message: String,
    /// The cause.
    pub kind: FailureKind,
}

impl Failure {
    /// Creates the failure for an error message of the API server.
    pub fn from_api(message: &str) -> Self {
        Self { message: message.to_owned(), kind: FailureKind::of_api_error(message) }
    }
}

impl<Text: Into<String>> From<Text> for Failure {
    fn from(message: Text) -> Self {
        Self { message: message.into(), kind: FailureKind::Other }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The failure of a step.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StepFailure {
    /// The kind of the step.
    pub kind: StepKind,
    /// What the step does, as returned by [`Step::activity`].
    pub activity: String,
    /// The error.
    pub error: Failure,
    /// See [`Step::is_for_address`].
    pub is_for_address: bool,
}

impl StepFailure {
    /// Creates a failure record for `step`.
    pub fn new(step: &Step, error: &Failure) -> Self {
        let is_for_address = step.is_for_address();
        Self { kind: step.kind(), activity: step.activity(), error: error.clone(), is_for_address }
    }
}

impl fmt::Display for StepFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failed: {}", self.activity, self.error)
    }
}

/// Retry backoff for failed steps. It is kept in memory only, since losing it merely causes an earlier
/// retry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailureBackoff {
    failed: BTreeMap<String, (Attempts, Failure)>,
}

impl FailureBackoff {
    const BACKOFF: Backoff =
        Backoff { threshold: 1, initial: Duration::from_millis(500), max: Duration::from_secs(30) };

    /// Records that the step failed.
    pub fn record_failure(&mut self, step: &Step, now: Moment, error: Failure) {
        let key = step.backoff_key();
        let mut attempts = self.failed.get(&key).map_or_default(|(attempts, _)| *attempts);
        attempts.record(now);
        self.failed.insert(key, (attempts, error));
    }

    /// Resets the step's backoff.
    pub fn record_success(&mut self, step: &Step) {
        self.failed.remove(&step.backoff_key());
    }

    /// Resets all backoffs. Called after a spec change, which may have fixed any of the failures.
    pub fn clear(&mut self) {
        self.failed.clear();
    }

    /// Removes the failures that a `ResourceQuota` has caused.
    pub fn clear_quota_failures(&mut self) {
        self.failed.retain(|_, (_, error)| error.kind != FailureKind::QuotaExceeded);
    }

    /// If the step is in backoff, returns the time until its retry, and its last error.
    pub fn pending_retry(&self, step: &Step, now: Moment) -> Option<(Duration, &Failure)> {
        // Computing the key of a step is expensive, and usually no step has failed.
        let (attempts, error) =
            if self.failed.is_empty() { None } else { self.failed.get(&step.backoff_key()) }?;
        Some((attempts.remaining_delay(Self::BACKOFF, now)?, error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_api_errors_are_classified() {
        let quota = "pods \"p\" is forbidden: exceeded quota: q, requested: limits.memory=1Gi";
        let account = "pods \"p\" is forbidden: error looking up service account ns/a: not found";
        let limit = "pods \"p\" is forbidden: maximum cpu usage per Container is 1, but limit is 2";
        assert_eq!(
            [quota, account, limit, "denied"].map(|message| Failure::from_api(message).kind),
            [
                FailureKind::QuotaExceeded,
                FailureKind::MissingServiceAccount,
                FailureKind::ResourcesRejected,
                FailureKind::Other
            ]
        );
        assert_eq!(Failure::from("the key \"exceeded quota\" is too large").kind, FailureKind::Other);
    }
}
