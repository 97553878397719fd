//! Resizes Pods in place: a shard's replicas first, then its primary. The rule for settings then raises
//! `maxmemory`.
//!
//! A resize disrupts nothing, so all shards proceed at once. A Pod whose resize fails counts as outdated.
//! An unfinished resize is undone by recording the excess as a loan, which the rule for loans then returns.

use crate::model::memory_loan::LoanWrite;
use crate::model::rollout::Resize;
use crate::model::{ApiStep, Plan, Proposal, Reason, Stage};
use crate::view::{ClusterView, Member};

pub(crate) fn resize_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for member in v.all_members().filter(|m| m.is_staying() && v.snapshot.is_resizing(m.pod)) {
        let pod = member.pod.reference();
        plan.wait(Some(pod.shard), Stage::ResizingPods, format!("Resizing {} in place", pod.name));
        match v.snapshot.rollout.resizes.get(&pod.uid) {
            Some(Resize::Due(from)) if !waits_for_replicas(v, member) => {
                let step = ApiStep::ResizePod { pod, from: from.clone() };
                plan.steps.push(Proposal::new(step, Reason::Upgrade, "spec.resources has changed"));
            }
            Some(Resize::Applied) => {
                let step = ApiStep::CompleteResize { pod };
                plan.steps.push(Proposal::new(step, Reason::Upgrade, "its container has the new resources"));
            }
            // Without a report, it is unknown whether the data fits.
            Some(Resize::Undo(loan)) if member.node().is_some() => {
                let step = ApiStep::ReturnMemory { pod, write: LoanWrite::Record(*loan) };
                plan.steps.push(Proposal::new(step, Reason::Upgrade, "its resize is being undone"));
            }
            _ => {}
        }
    }
    plan
}

/// Whether the member is a primary, and one of its replicas has yet to get the new resources.
fn waits_for_replicas(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let shard = member.pod.shard;
    if v.primary(shard).is_none_or(|(primary, _)| primary.pod.uid != member.pod.uid) {
        return false;
    }
    let mut replicas = v.staying(shard).map(|m| m.pod).filter(|pod| pod.uid != member.pod.uid);
    replicas.any(|pod| {
        v.snapshot.is_resizing(pod) && v.snapshot.rollout.resizes.get(&pod.uid) != Some(&Resize::Applied)
    })
}
