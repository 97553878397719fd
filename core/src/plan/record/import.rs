//! `status.restore.import`: the state of an import that keeps replicating from its source server.

use crate::api::convert::api_count;
use crate::api::import_status::{ImportStatus, ReadinessReport};
use crate::model::transfer::{Findings, ImportReport, Readiness};

/// Converts the import Pod's report to a status. Without a report, keeps the previous status but clears
/// its transient problems.
pub(super) fn import_status(
    report: Option<ImportReport>,
    before: Option<ImportStatus>,
) -> Option<ImportStatus> {
    let Some(ImportReport {
        findings: Findings { readiness, replicas },
        source_problem,
        refusal,
        last_restart,
    }) = report
    else {
        return before.map(|before| ImportStatus { source_problem: None, cut_over_refused: None, ..before });
    };
    let readiness = ReadinessReport {
        cross_slot_commands: api_count(readiness.cross_slot_commands),
        cross_slot_transactions: api_count(readiness.cross_slot_transactions),
        unsupported_commands: api_count(readiness.unsupported_commands),
        examples: readiness.examples,
    };
    let source_replicas = replicas.into_iter().map(|(address, count)| (address, count.into())).collect();
    Some(ImportStatus { readiness, source_replicas, source_problem, cut_over_refused: refusal, last_restart })
}

/// Reads the import's findings (cluster-incompatible commands, and the source's replicas) back from the
/// status, so that the next import Pod can continue from them.
pub(super) fn recorded_findings(status: &ImportStatus) -> Findings {
    let readiness = Readiness {
        cross_slot_commands: status.readiness.cross_slot_commands.unsigned_abs(),
        cross_slot_transactions: status.readiness.cross_slot_transactions.unsigned_abs(),
        unsupported_commands: status.readiness.unsupported_commands.unsigned_abs(),
        examples: status.readiness.examples.clone(),
    };
    let replicas = status
        .source_replicas
        .iter()
        .map(|(address, count)| (address.clone(), u16::try_from(*count).unwrap_or(0)));
    Findings { readiness, replicas: replicas.collect() }
}
