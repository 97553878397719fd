//! A problem together with its fix.

use std::fmt;

/// Separates multiple problems in a condition message.
pub const PROBLEM_SEPARATOR: &str = "; also: ";

/// A problem, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// What is wrong.
    pub problem: String,
    /// The next step; empty if there is none.
    pub next: String,
}

impl Advice {
    /// Pairs a problem with its next step.
    pub fn new(problem: impl Into<String>, next: impl Into<String>) -> Self {
        Self { problem: problem.into(), next: next.into() }
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.next.is_empty() {
            return f.write_str(&self.problem);
        }
        write!(f, "{}; {}", self.problem, self.next)
    }
}

/// A warning that is announced only once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// The text for users.
    pub message: String,
    /// Identifies the warning in `status.reported`, regardless of its wording.
    pub id: String,
}
