//! Reads the state of a [memory loan](crate::model::memory_loan) from a Pod's resources.

use std::collections::BTreeMap;

use crate::model::Moment;
use crate::model::memory_loan::{Loan, LoanStage, LoanState, MemorySize};
use crate::model::quantity::{MEMORY, format_binary, parse_whole_units};
use crate::model::rollout::{PodResources, Resources};

impl Resources {
    /// Returns the memory limit and request, if there is a limit.
    pub fn memory(&self) -> Option<MemorySize> {
        let bytes = |amounts: &BTreeMap<String, String>| parse_whole_units(amounts.get(MEMORY)?);
        let limit = bytes(&self.limits)?;
        Some(MemorySize { limit, request: bytes(&self.requests).unwrap_or(limit) })
    }

    /// Returns these resources with another memory limit and request.
    #[must_use]
    pub fn with_memory(&self, size: MemorySize) -> Self {
        let mut resized = self.clone();
        resized.limits.insert(MEMORY.to_owned(), format_binary(size.limit));
        resized.requests.insert(MEMORY.to_owned(), format_binary(size.request));
        resized
    }
}

impl PodResources {
    /// Returns the Pod's loan and how far it has come.
    pub fn loan_stage(&self) -> Option<(Loan, LoanStage)> {
        let loan = self.loan?;
        let (requested, applied) = (self.requested_limit(), self.applied_limit());
        let is_open = loan.state == LoanState::Open;
        let request = self.requested.memory().map(|size| size.request);
        let has_grown_request = loan.bytes > 0 && request == Some(loan.grown().request);
        let stage = if requested == Some(loan.own.limit) {
            match (is_open, applied > requested) {
                (true, _) => LoanStage::Recorded,
                (false, _) if has_grown_request => LoanStage::RequestOwed,
                (false, true) => LoanStage::Shrinking,
                (false, false) => LoanStage::Repaid,
            }
        } else if requested == Some(loan.grown().limit) {
            match (is_open, applied >= requested) {
                (true, true) => LoanStage::Usable,
                (true, false) => LoanStage::Growing,
                (false, _) => LoanStage::Owed,
            }
        } else if has_grown_request {
            LoanStage::RequestOwed
        } else {
            LoanStage::Superseded
        };
        Some((loan, stage))
    }

    /// Whether the Pod has a loan that has yet to be repaid.
    pub fn has_outstanding_loan(&self) -> bool {
        self.loan_stage().is_some_and(|(_, stage)| stage != LoanStage::Repaid)
    }

    /// Returns the memory limit that a fork may use thanks to an open loan, in bytes: the lower of the requested and
    /// the applied limit.
    pub fn borrowed_limit(&self) -> Option<u64> {
        let loan = self.loan.filter(|loan| loan.state == LoanState::Open)?;
        self.requested_limit().min(self.applied_limit()).filter(|limit| *limit > loan.own.limit)
    }

    /// Returns the memory limit of the running container, in bytes; `None` if the kubelet reports none.
    pub fn applied_limit(&self) -> Option<u64> {
        Some(self.applied.as_ref()?.memory()?.limit)
    }

    fn requested_limit(&self) -> Option<u64> {
        Some(self.requested.memory()?.limit)
    }

    /// Returns the resources in the Pod spec as they are without the loan.
    pub(super) fn requested_without_loan(&self) -> Resources {
        self.loan.map_or_else(|| self.requested.clone(), |loan| self.requested.with_memory(loan.own))
    }
}

impl Loan {
    /// Returns the closed loan that takes a Pod from the `requested` memory limit down to the `desired` one.
    pub(super) fn of_excess(requested: &Resources, desired: &Resources, now: Moment) -> Option<Self> {
        let own = desired.to_request().memory()?;
        let bytes = requested.memory()?.limit.checked_sub(own.limit).filter(|bytes| *bytes > 0)?;
        Some(Self { own, bytes, state: LoanState::Closed, since: now })
    }

    /// Returns the size that repays the loan of a Pod with the `requested` resources. A memory request that someone
    /// else has set meanwhile is kept, provided that it is below the limit and so keeps the quality-of-service class.
    pub fn repayment(self, requested: &Resources) -> MemorySize {
        let request = requested.memory().map(|size| size.request);
        let foreign = request.filter(|request| *request != self.grown().request && *request < self.own.limit);
        MemorySize { request: foreign.unwrap_or(self.own.request), ..self.own }
    }

    /// Returns the record after the API server has answered the request for this loan with the `actual` resources,
    /// if they are not the requested ones. An admission webhook may have set any limit, which is then returned too.
    pub fn after_mismatch(self, actual: &Resources) -> Option<Self> {
        let limit = actual.memory().map_or(self.own.limit, |size| size.limit);
        (limit != self.grown().limit).then(|| Self {
            bytes: limit.saturating_sub(self.own.limit),
            state: LoanState::Withdrawn,
            ..self
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grown_request_is_owed_under_any_foreign_limit() {
        let stage = |bytes, limit, request| {
            let own = MemorySize { limit: 1000, request: 400 };
            let loan = Some(Loan { own, bytes, state: LoanState::Withdrawn, since: Moment(0) });
            let requested = Resources::default().with_memory(MemorySize { limit, request });
            PodResources { requested, loan, ..PodResources::default() }.loan_stage().unwrap().1
        };
        for limit in [950, 1000, 1200, 2000] {
            assert_eq!(stage(500, limit, 900), LoanStage::RequestOwed, "{limit}");
        }
        assert_eq!([400, 700].map(|request| stage(500, 2000, request)), [LoanStage::Superseded; 2]);
        assert_eq!([500, 0].map(|bytes| stage(bytes, 1000, 400)), [LoanStage::Repaid; 2]);
    }

    #[test]
    fn repayment_keeps_foreign_request() {
        let own = MemorySize { limit: 1000, request: 400 };
        let loan = Loan { own, bytes: 500, state: LoanState::Closed, since: Moment(0) };
        let repay =
            |request| loan.repayment(&Resources::default().with_memory(MemorySize { limit: 1500, request }));
        assert_eq!([900, 700, 1200].map(|request| repay(request).request), [400, 700, 400]);
    }
}
