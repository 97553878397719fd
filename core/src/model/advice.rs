//! Problems, warnings and their remedies.

use std::fmt;

use super::ids::NodeId;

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

/// A fix that a message suggests, in a form that a program can apply. The simulation applies these to verify that
/// they work. Advice that needs human judgement, such as which keys to delete, has no variant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// Raise the memory limit by an unspecified amount.
    RaiseMemoryLimit,
    /// Raise the memory limit to this many bytes.
    RaiseMemoryLimitTo(u64),
    /// Raise `spec.shards` by an unspecified amount.
    RaiseShards,
    /// Raise `spec.shards` by this number.
    RaiseShardsBy(u16),
    /// Set `spec.shards` back to this number.
    RevertShardsTo(u16),
    /// Add a worker node.
    AddWorker,
    /// Uncordon a worker node.
    UncordonWorker,
    /// Correct `spec.image`.
    CorrectImage,
    /// Keep a stale copy's data with `valkey.io/accept-loss`, or replace it with `valkey.io/refill`.
    ResolveStaleCopy {
        /// The value for either annotation.
        node: NodeId,
        /// Whether the shard can be reloaded from a backup.
        can_refill: bool,
    },
}
