//! Checks that the namespace meets the prerequisites for member Pods and restores. Does no I/O.

use valkey_cluster_core::model::advice::Advice;

use kube::ResourceExt as _;

use super::facts::ClusterFacts;
use super::{Finding, Level};
use crate::trials::Trial;

pub(super) fn check_needs(found: &ClusterFacts) -> Vec<Finding> {
    let name = &found.cluster.name_any();
    let mut all = vec![check_new_pod(name, &found.new_pod)];
    all.extend(
        found
            .member_needs
            .iter()
            .filter_map(|trial| check_reference(name, "needed for the Valkey Pods", trial)),
    );
    all.extend(
        found
            .restore_needs
            .iter()
            .filter_map(|trial| check_reference(name, "needed for spec.restore", trial)),
    );
    all
}

fn check_new_pod(name: &str, trial: &Trial) -> Finding {
    match trial {
        Trial::Allowed => Finding::new(name, Level::Ok, "a replacement Pod can be created"),
        Trial::Refused(why) | Trial::Doubtful(why) => Finding::new(
            name,
            Level::Warning,
            format!("the next repair, rolling update or drain cannot create its Pod: {why}"),
        )
        .with_next_step(
            "raise the quota or LimitRange, create what is missing, or make the spec comply with the policy \
             that rejects the Pod",
        ),
        Trial::NotTried(why) => Finding::new(name, Level::Unchecked, format!("replacement Pod: {why}")),
    }
}

/// Returns the finding for one prerequisite of `subject`; `None` if it is met.
pub(super) fn check_reference(name: &str, subject: &str, trial: &Trial<Advice>) -> Option<Finding> {
    let (level, Advice { problem, next }) = match trial {
        Trial::Allowed => return None,
        Trial::NotTried(why) => return Some(Finding::new(name, Level::Unchecked, why.as_str())),
        Trial::Refused(why) => (Level::Failure, why),
        Trial::Doubtful(why) => (Level::Warning, why),
    };
    Some(Finding::new(name, level, format!("{subject}: {problem}")).with_next_step(next))
}
