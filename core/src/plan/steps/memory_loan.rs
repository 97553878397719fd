//! Builds the step that opens a [memory loan](crate::model::memory_loan). The rules that start a fork propose it
//! along with that fork, which then waits for the memory.

use crate::model::memory_loan::{Loan, LoanState, LoanWrite};
use crate::model::{ApiStep, Proposal, Reason};
use crate::plan::analysis::memory_loans::bytes_to_borrow;
use crate::view::{ClusterView, Member};

/// Returns the step that records a loan for the member's next fork, if it needs one and can get it.
pub(crate) fn borrow_step(v: &ClusterView<'_>, m: &Member<'_>, reason: Reason) -> Option<Proposal> {
    let bytes = bytes_to_borrow(v, m)?;
    let own = m.pod.resources.requested.memory()?;
    let loan = Loan { own, bytes, state: LoanState::Open, since: v.snapshot.now };
    let step = ApiStep::BorrowMemory { pod: m.pod.reference(), write: LoanWrite::Record(loan) };
    Some(Proposal::new(step, reason, "its fork would throttle writes"))
}
