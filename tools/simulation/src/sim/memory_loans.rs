//! Simulates the writes for a memory loan, and checks that nothing but a fork relies on borrowed memory.

use valkey_cluster_operator::model::memory_budget::MemoryBudget;
use valkey_cluster_operator::model::memory_loan::{LoanState, LoanWrite, MemorySize};
use valkey_cluster_operator::model::{Pod, PodRef, Snapshot};

use crate::sim::kubernetes::ResizeOutcome;
use crate::sim::world::World;

impl World {
    /// Makes one write for a loan. Returns an error if the Pod's resources have changed since the snapshot.
    pub(crate) fn write_loan(
        &mut self,
        pod: &PodRef,
        write: LoanWrite,
        snapshot: &Snapshot,
    ) -> Result<(), String> {
        let observed = &snapshot.kubernetes.pods[&pod.name];
        let is_rejected = observed
            .worker
            .as_ref()
            .is_some_and(|name| self.kube.workers[name].resizes == ResizeOutcome::Rejected);
        let live = self.kube.pods.get_mut(&pod.name).map(|object| &mut object.pod);
        let live = live
            .filter(|live| live.uid == observed.uid && live.terminating == observed.terminating)
            .filter(|live| live.resources == observed.resources)
            .ok_or_else(|| format!("{} has changed", pod.name))?;
        let resources = &mut live.resources;
        let open_loan = resources.loan.filter(|loan| loan.state == LoanState::Open);
        match (write, open_loan) {
            (LoanWrite::Record(loan), _) => {
                // As in a real observation, the limit excludes a loan.
                (resources.loan, live.memory_limit) =
                    (Some(loan), live.memory_limit.min(Some(loan.own.limit)));
            }
            (LoanWrite::Forget, _) => resources.loan = None,
            (LoanWrite::LowerRequest(request), _) => {
                let size = resources.requested.memory().ok_or("it has no memory limit")?;
                resources.requested = resources.requested.with_memory(MemorySize { request, ..size });
            }
            (LoanWrite::Resize(_), Some(loan)) if is_rejected => {
                resources.loan = Some(loan.entering(LoanState::Withdrawn, snapshot.now));
            }
            (LoanWrite::Resize(size), _) => {
                (resources.requested, resources.condition) = (resources.requested.with_memory(size), None);
            }
        }
        Ok(())
    }

    /// Checks a Pod whose kubelet has just lowered its memory limit to `limit` bytes.
    pub(crate) fn check_shrink(&mut self, pod: &Pod, limit: u64) {
        self.tally.increment("borrowed memory returned");
        let Some(loan) = pod.resources.loan.filter(|loan| loan.own.limit == limit) else {
            return self.checks.record_violation(self.now, format!("{} loses memory in place", pod.name));
        };
        let mut guards = self.guards.iter().filter(|((_, uid), _)| *uid == pod.uid);
        let is_used_by_guard =
            guards.any(|(_, task)| task.state.fork_limit > Some(limit) && task.guard.is_forked());
        let node = self.valkey.nodes.values().find(|node| node.uid == pod.uid);
        let backup = self.transfers.pods.backup.as_ref().filter(|backup| backup.result().is_none());
        let backup_task = backup.and_then(|backup| backup.task.as_ref());
        let is_used_by_backup =
            node.zip(backup_task).is_some_and(|(node, task)| task.loans.contains_key(&node.id));
        let own_maxmemory = MemoryBudget::new(loan.own.limit, &self.resource.desired.config).data;
        let has_larger_maxmemory = node.is_some_and(|node| node.maxmemory().usual > own_maxmemory);
        for (is_violated, user) in [
            (is_used_by_guard, "a fork"),
            (is_used_by_backup, "a backup"),
            (has_larger_maxmemory, "maxmemory"),
        ] {
            if is_violated {
                self.checks
                    .record_violation(self.now, format!("{} returns memory that {user} counts on", pod.name));
            }
        }
    }
}
