//! Checks that the namespace meets the prerequisites for member Pods and restores. Does no I/O.

use valkey_cluster_core::model::advice::Advice;

use kube::ResourceExt as _;

use super::facts::ClusterFacts;
use super::{Finding, Level};
use crate::check_result::CheckResult;

/// Reports whether a replacement Pod can be created, and any unmet prerequisite of the Pods or of `spec.restore`.
pub(super) fn check_prerequisites(facts: &ClusterFacts) -> Vec<Finding> {
    let name = &facts.cluster.name_any();
    let mut findings = vec![check_new_pod(name, &facts.new_pod)];
    findings.extend(
        facts
            .member_needs
            .iter()
            .filter_map(|outcome| prerequisite_finding(name, "needed for the Valkey Pods", outcome)),
    );
    findings.extend(
        facts
            .restore_needs
            .iter()
            .filter_map(|outcome| prerequisite_finding(name, "needed for spec.restore", outcome)),
    );
    findings
}

fn check_new_pod(name: &str, outcome: &CheckResult) -> Finding {
    match outcome {
        CheckResult::Allowed => Finding::new(name, Level::Ok, "a replacement Pod can be created"),
        CheckResult::Refused(why) | CheckResult::Doubtful(why) => Finding::new(
            name,
            Level::Warning,
            format!("the next repair, rolling update or drain cannot create its Pod: {why}"),
        )
        .with_next_step(
            "raise the quota or LimitRange, create what is missing, or make the spec comply with the policy \
             that rejects the Pod",
        ),
        CheckResult::Skipped(why) => Finding::new(name, Level::Unchecked, format!("replacement Pod: {why}")),
    }
}

/// Returns the finding for one prerequisite of `subject`; `None` if it is met.
pub(super) fn prerequisite_finding(
    name: &str,
    subject: &str,
    outcome: &CheckResult<Advice>,
) -> Option<Finding> {
    let (level, Advice { problem, next, .. }) = match outcome {
        CheckResult::Allowed => return None,
        CheckResult::Skipped(why) => return Some(Finding::new(name, Level::Unchecked, why.as_str())),
        CheckResult::Refused(why) => (Level::Failure, why),
        CheckResult::Doubtful(why) => (Level::Warning, why),
    };
    Some(Finding::new(name, level, format!("{subject}: {problem}")).with_next_step(next))
}
