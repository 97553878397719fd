//! Builds `status.problems`, which is bounded in count and size however large the cluster is.

use kube::ResourceExt as _;

use super::health::Health;
use super::types::Problem;
use crate::api::problem_status::ListedProblem;
use crate::api::{StatusReason, ValkeyCluster, ValkeyClusterStatus};

/// Maximum number of entries.
const MAX_ENTRIES: usize = 20;
/// Maximum number of entries with the same reason, so that a problem in every shard hides no others.
const MAX_PER_REASON: usize = 3;
/// Maximum length of a problem or a next step, in bytes. Errors from other programs can have any length.
const MAX_TEXT_BYTES: usize = 2000;

/// Returns the list for this pass: an invalid spec, and then the other problems without repetitions.
pub(super) fn problem_list(health: &Health<'_, '_>) -> Vec<ListedProblem> {
    let s = health.view.snapshot;
    let invalid_spec = s.desired.source.error().map(|error| Problem::new(StatusReason::InvalidSpec, error));
    let mut listed: Vec<&Problem> = Vec::new();
    for problem in invalid_spec.iter().chain(&health.problems) {
        let has_room = listed.iter().filter(|other| other.reason == problem.reason).count() < MAX_PER_REASON;
        if has_room && listed.iter().all(|other| other.advice != problem.advice) {
            listed.push(problem);
        }
    }
    let entries = listed.into_iter().take(MAX_ENTRIES).map(|problem| {
        let remedy = match &problem.reason {
            // An imbalance has its own next step, unless it only waits for the next round.
            StatusReason::Unbalanced => None,
            // Shards are not backed up while they load data, and backups resume by themselves.
            StatusReason::BackupFailed | StatusReason::JournalInterrupted if s.recorded.restore.is_some() => {
                None
            }
            reason => reason.remedy_for(&s.desired.key.name, &s.desired.key.namespace),
        };
        entry(problem, remedy)
    });
    entries.collect()
}

/// Returns the list for a spec that is too invalid for a pass. Other problems are carried over, like their conditions.
pub(super) fn invalid_spec_list(
    cr: &ValkeyCluster,
    previous: &ValkeyClusterStatus,
    error: &str,
) -> Vec<ListedProblem> {
    let problem = Problem::new(StatusReason::InvalidSpec, error);
    let remedy = problem.reason.remedy_for(&cr.name_any(), &cr.namespace().unwrap_or_default());
    let others = previous.problems.iter().filter(|other| other.reason != problem.reason.as_str()).cloned();
    [entry(&problem, remedy)].into_iter().chain(others).take(MAX_ENTRIES).collect()
}

/// Converts a problem. The general remedy applies if it has no next step of its own.
fn entry(Problem { reason, shard, advice, .. }: &Problem, general_remedy: Option<String>) -> ListedProblem {
    let next = if advice.next.is_empty() { general_remedy.unwrap_or_default() } else { advice.next.clone() };
    ListedProblem {
        reason: reason.to_string(),
        shard: shard.map(|shard| shard.0.into()),
        problem: shortened(format!("{}{}", advice.problem, advice.remark)),
        next: shortened(next),
    }
}

fn shortened(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES - '…'.len_utf8()));
        text.push('…');
    }
    text
}
