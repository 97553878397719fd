//! Memory loans: a Pod is resized in place for the duration of a fork, so that its writes need no throttling.
//!
//! A loan is recorded in an annotation on its Pod, and each of its five steps is a single conditional write:
//!
//! ```text
//! record it -> grow the Pod -> close it -> shrink the Pod -> remove the record
//! ```
//!
//! A fork guard counts a loan only while it is open. The Pod shrinks only after a pass has observed the loan as
//! closed, so no later pass can start a fork on memory that is going away.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ids::Moment;

/// How long a fork waits for a Pod to grow or shrink, in milliseconds. A kubelet normally takes a second.
pub const RESIZE_TIMEOUT_MS: i64 = 5000;

/// `spec.maxBorrowedMemory`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoanLimit {
    /// A percentage of the Pod's own memory limit.
    Percent(u16),
    /// A number of bytes.
    Bytes(u64),
}

impl LoanLimit {
    /// Returns how many bytes a Pod with this memory limit may borrow.
    pub fn bytes_for(self, own_limit: u64) -> u64 {
        match self {
            Self::Percent(percent) => own_limit.saturating_mul(percent.into()) / 100,
            Self::Bytes(bytes) => bytes,
        }
    }
}

/// The memory limit and request of a container, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct MemorySize {
    /// The limit.
    pub limit: u64,
    /// The request.
    pub request: u64,
}

/// The record of a loan (`valkey.io/memory-loan`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Loan {
    /// The Pod's memory without the loan.
    pub own: MemorySize,
    /// The size of the loan, in bytes.
    pub bytes: u64,
    /// Whether forks may use the loan.
    pub state: LoanState,
    /// When the loan entered this state.
    pub since: Moment,
}

/// Whether forks may use a loan. A loan never becomes open again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum LoanState {
    /// Forks use the loan once the kubelet has applied it.
    Open,
    /// The loan has served its purpose.
    Closed,
    /// The memory was not granted, or another Pod needs it. The record stays for a while, and prevents a new loan.
    Withdrawn,
}

impl Loan {
    /// Returns the Pod's memory with the loan. The request grows too, so that the worker reserves the memory and
    /// the quality-of-service class stays the same.
    pub fn grown(&self) -> MemorySize {
        MemorySize {
            limit: self.own.limit.saturating_add(self.bytes),
            request: self.own.request.saturating_add(self.bytes),
        }
    }

    /// Returns the loan after it has entered `state`.
    #[must_use]
    pub fn entering(self, state: LoanState, now: Moment) -> Self {
        Self { state, since: now, ..self }
    }

    /// Returns how long the loan has been in its state, in milliseconds. A time in the future, from an operator with
    /// a different clock, counts like one in the past.
    pub fn age_ms(&self, now: Moment) -> i64 {
        now.since(self.since).saturating_abs()
    }
}

/// How far a loan has come, according to its record and to the Pod's memory limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoanStage {
    /// The loan is open, and the Pod spec has its own limit.
    Recorded,
    /// The loan is open, and the kubelet has yet to apply it.
    Growing,
    /// The loan is open, and the container has the memory.
    Usable,
    /// The loan is no longer open, and the Pod spec still includes it.
    Owed,
    /// The Pod spec has its own limit again, and the kubelet has yet to apply it.
    Shrinking,
    /// Only the record is left.
    Repaid,
    /// Someone else has set the limit, but the memory request still includes the loan.
    RequestOwed,
    /// Someone else has resized the Pod, and that size stands.
    Superseded,
}

/// One write to a Pod that borrows or returns memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LoanWrite {
    /// Sets the record.
    Record(Loan),
    /// Resizes the `server` container.
    Resize(MemorySize),
    /// Lowers only the memory request of the `server` container, to this many bytes. If admission prevents that,
    /// as a `LimitRange` can, the limit needs the larger request, and the record is removed instead.
    LowerRequest(u64),
    /// Removes the record.
    Forget,
}

impl fmt::Display for LoanWrite {
    /// Formats the write for logs and test cases.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(loan) => write!(f, "{:?} loan of {} MiB", loan.state, loan.bytes >> 20),
            Self::Resize(size) => write!(f, "resize to {} MiB", size.limit >> 20),
            Self::LowerRequest(bytes) => write!(f, "lower the request to {} MiB", bytes >> 20),
            Self::Forget => write!(f, "remove the record"),
        }
    }
}
