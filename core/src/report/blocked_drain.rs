//! The notice for a blocked drain: a disruption budget prevents the eviction of a member, and the
//! operator cannot replace that member.

use std::collections::BTreeSet;

use super::types::{Problem, short_list};
use crate::api::StatusReason;
use crate::model::{Advice, Phase, Snapshot};
use crate::resources::disruption_budgets::min_available;
use crate::view::{ClusterView, Member};

/// Names the draining workers, the Pods that block them, and the fix, which may be that of one of the `problems`.
pub(super) fn blocked_drain(v: &ClusterView<'_>, problems: &[Problem]) -> Option<Advice> {
    let blocking: Vec<&Member<'_>> = v.all_members().filter(|m| blocks_drain(v, m)).collect();
    if blocking.is_empty() {
        return None;
    }
    let remedy = remedy(v.snapshot, problems)?;
    let workers: BTreeSet<String> =
        blocking.iter().filter_map(|m| m.pod.worker.as_ref()).map(ToString::to_string).collect();
    let problem = format!(
        "The drain of {} is waiting for {}, which cannot be evicted until a replacement is in sync",
        short_list(workers.into_iter().collect()),
        short_list(blocking.iter().map(|m| m.pod.name.to_string()).collect()),
    );
    let next = format!("{remedy}. If data loss is acceptable, set spec.podDisruptionBudget.mode to Disabled");
    Some(Advice::new(problem, next))
}

/// Whether the member is on a draining worker, and its shard's budget prevents its eviction.
fn blocks_drain(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let s = v.snapshot;
    if !s.desired.budget || !is_running(m) || !s.worker_of(m.pod).is_some_and(|worker| worker.draining) {
        return false;
    }
    let others = v.members(m.pod.shard).iter().filter(|other| other.pod.uid != m.pod.uid);
    let ready = others.filter(|other| is_running(other) && other.is_in_service() && !other.pod.unready);
    ready.count() < usize::from(min_available(&s.desired, m.pod.shard))
}

fn is_running(member: &Member<'_>) -> bool {
    member.pod.phase == Phase::Running && !member.pod.terminating
}

/// Returns how to unblock the replacement Pod; `None` if nothing prevents it from starting.
fn remedy(s: &Snapshot, problems: &[Problem]) -> Option<String> {
    if s.desired.paused {
        return Some("resume reconciliation".to_owned());
    }
    if !s.has_schedulable_worker() {
        return Some("add or uncordon a worker that the spec allows".to_owned());
    }
    problems.iter().find_map(|problem| {
        let advice = advice_for(&problem.reason)?;
        Some(format!("{advice} (see {} in the Degraded condition)", problem.reason))
    })
}

/// Returns what to do about a problem; `None` if it does not keep a new member from starting.
pub(super) fn advice_for(reason: &StatusReason) -> Option<&'static str> {
    use StatusReason::{
        CrashLoop, ImagePullBackOff, NoWorker, Other, PodCreateFailed, PodNotStarted, PodUnschedulable,
        SlowStart,
    };
    match reason {
        NoWorker | PodUnschedulable => Some("add a worker with capacity for another Pod"),
        PodCreateFailed => Some("raise the quota, or fix the policy that rejects the new Pod"),
        ImagePullBackOff | CrashLoop | PodNotStarted | SlowStart | Other(_) => {
            Some("fix whatever prevents the new Pod from starting")
        }
        _ => None,
    }
}
