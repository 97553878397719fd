//! Problems, warnings and their remedies.

use std::fmt;

use super::ids::NodeId;

/// A problem, and what to do about it. It is displayed as one message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Advice {
    /// What is wrong.
    pub problem: String,
    /// The next step; empty if there is none.
    pub next: String,
    /// What the message has between the two.
    separator: &'static str,
    /// A remark on the problem, with which the message ends.
    pub remark: String,
}

impl Advice {
    /// Pairs a problem with its next step. The message joins them with a semicolon.
    pub fn new(problem: impl Into<String>, next: impl Into<String>) -> Self {
        Self { problem: problem.into(), next: next.into(), separator: "; ", remark: String::new() }
    }

    /// Joins the two parts of the message with another separator. After a full stop, the next step is capitalised.
    #[must_use]
    pub fn joined_by(self, separator: &'static str) -> Self {
        Self { separator, ..self }
    }

    /// Presents the problem as the cause of `effect`.
    #[must_use]
    pub fn causing(self, effect: &str) -> Self {
        Self { problem: format!("{effect}: {}", self.problem), ..self }
    }

    /// Combines two messages into one, whose next step is that of the `last`.
    #[must_use]
    pub fn followed_by(self, last: Self) -> Self {
        Self { problem: format!("{self}; {}", last.problem), ..last }
    }

    /// Adds a remark on the problem.
    #[must_use]
    pub fn with_remark(self, remark: impl Into<String>) -> Self {
        Self { remark: remark.into(), ..self }
    }
}

/// Text without a separate next step, such as an error from another program.
impl<T: Into<String>> From<T> for Advice {
    fn from(problem: T) -> Self {
        Self::new(problem, "")
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut next = self.next.chars();
        let Some(first) = next.next() else { return write!(f, "{}{}", self.problem, self.remark) };
        let first = if self.separator == ". " { first.to_ascii_uppercase() } else { first };
        write!(f, "{}{}{first}{}{}", self.problem, self.separator, next.as_str(), self.remark)
    }
}

/// A warning that is announced only once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// The text for users.
    pub advice: Advice,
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
