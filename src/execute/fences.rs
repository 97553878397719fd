//! Forwards a plan's fence instructions to the tasks that renew the [fences](crate::model::fence).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::model::fence::{FenceOrder, RENEW_WITHOUT_LEASE_MS};
use crate::model::{Plan, Snapshot};
use crate::plan::analysis::fences::fast::may_renew_fences;
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::valkey::fence::{Renewal, RenewalPermit};

/// Arms, disarms or stops renewing each of the cluster's fences, according to the plan.
pub(super) fn update_fences(ctx: &Ctx, snapshot: &Snapshot, plan: &Plan, memory: &mut ClusterMemory) {
    let Some(access) = memory.access() else { return };
    let permit = permit(ctx, snapshot);
    let mut renewals = BTreeMap::new();
    for pod in snapshot.kubernetes.pods.values() {
        let renewal = match (plan.fences.get(&pod.uid), pod.ip) {
            (Some(FenceOrder::Arm(fence)), Some(ip)) => {
                let addr = SocketAddr::new(ip, ctx.ports.client);
                Some(Renewal { addr, access: access.clone(), fence: *fence, permit: Arc::clone(&permit) })
            }
            // An armed fence trips when it is no longer renewed.
            (Some(FenceOrder::LetTrip), _) | (Some(FenceOrder::Arm(_)), None) => None,
            // A fence without an entry is disarmed.
            (None, _) => continue,
        };
        renewals.insert(pod.uid.clone(), renewal);
    }
    let _runtime = ctx.runtimes.fences.enter();
    memory.connections.fences.update(renewals);
}

/// Returns the check that must pass before each fence renewal. It fails if the Lease is not renewed, or if
/// another worker becomes unreachable after planning: the operator itself may be partitioned, and its next
/// pass may hang.
///
/// Without the Lease, a plan only arms the fences of primaries whose replicas were seen replicating. The
/// check then fails as soon as that observation is stale.
fn permit(ctx: &Ctx, snapshot: &Snapshot) -> RenewalPermit {
    let leadership = ctx.leadership.clone();
    let has_lost_host =
        ctx.monitors.interrupt_on_new_host_loss(&snapshot.desired.key, &snapshot.monitors.unacknowledged);
    let max_staleness = Duration::from_millis(RENEW_WITHOUT_LEASE_MS.unsigned_abs());
    if !may_renew_fences(snapshot) {
        let planned_at = Instant::now();
        return Arc::new(move || planned_at.elapsed() <= max_staleness && !has_lost_host());
    }
    Arc::new(move || {
        leadership.holds_lease() && leadership.api_silence() <= max_staleness && !has_lost_host()
    })
}
