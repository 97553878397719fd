//! Throttles reconcile passes on the standby (the operator Pod without the Lease), since every change
//! that the leader makes also triggers the standby.
//!
//! A standby still observes each cluster, so that on becoming leader it knows how long a member has
//! been unreachable, and so that it can force a failover if the leader fails along with a primary.

use std::time::{Duration, Instant};

use crate::api::ValkeyCluster;
use crate::kubernetes::watch::triggers::key_of;
use crate::model::{LeadershipState, RecordedState};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;

/// Minimum interval between a standby's observations of a cluster.
pub(super) const STANDBY_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval for a cluster that is large enough to be sampled. Observing 60 nodes takes 0.1 s of CPU time. It
/// does not exceed the interval at which a standby polls a tripped fence.
const LARGE_CLUSTER_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum interval for a cluster that is still forming and so has no clients.
const NEW_CLUSTER_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the requeue delay if this pass should be skipped. Otherwise records the pass's start time.
pub(super) fn skip_pass(
    ctx: &Ctx,
    cluster: &ValkeyCluster,
    recorded: &RecordedState,
    memory: &mut ClusterMemory,
) -> Option<Duration> {
    let (now, lost_connections) =
        (Instant::now(), key_of(cluster).map_or(0, |key| ctx.monitors.losses(&key)));
    let has_failure = memory.history.observations.primary_missing_since.is_some()
        || memory.last_pass.is_some_and(|(_, previous_count)| previous_count != lost_connections);
    let since_last_pass = memory.last_pass.map(|(began, _)| now - began);
    let interval = if !recorded.formation_complete {
        NEW_CLUSTER_INTERVAL
    } else if memory.history.sampler.is_sampling() {
        LARGE_CLUSTER_INTERVAL
    } else {
        STANDBY_INTERVAL
    };
    let delay = time_to_skip(ctx.leadership.state(), since_last_pass, has_failure, interval);
    if delay.is_none() {
        memory.last_pass = Some((now, lost_connections));
    }
    delay
}

/// Returns how long to postpone a triggered pass.
///
/// Returns `None` to run the pass now. Only a standby postpones passes, and never its first one. `has_failure`
/// means that a connection was lost since the last pass or a slot owner is missing, which also rules out a delay.
fn time_to_skip(
    leadership: LeadershipState,
    since_last_pass: Option<Duration>,
    has_failure: bool,
    interval: Duration,
) -> Option<Duration> {
    if leadership != LeadershipState::Standby || has_failure {
        return None;
    }
    let remaining = interval.saturating_sub(since_last_pass?);
    // Cap the delay, because the status update at the end of formation does not trigger a pass.
    (!remaining.is_zero()).then_some(remaining.min(STANDBY_INTERVAL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standby_skips_passes_while_healthy() {
        let elapsed = Some(Duration::from_millis(400));
        assert_eq!(
            time_to_skip(LeadershipState::Standby, elapsed, false, STANDBY_INTERVAL),
            Some(Duration::from_millis(600))
        );
        assert_eq!(time_to_skip(LeadershipState::Standby, elapsed, true, STANDBY_INTERVAL), None);
        assert_eq!(time_to_skip(LeadershipState::Standby, None, false, STANDBY_INTERVAL), None);
        assert_eq!(
            time_to_skip(LeadershipState::Standby, Some(STANDBY_INTERVAL), false, STANDBY_INTERVAL),
            None
        );
        assert_eq!(
            time_to_skip(LeadershipState::Standby, Some(STANDBY_INTERVAL), false, NEW_CLUSTER_INTERVAL),
            Some(STANDBY_INTERVAL),
            "a new cluster should be observed less often"
        );
        assert_eq!(
            time_to_skip(LeadershipState::Standby, Some(STANDBY_INTERVAL), true, NEW_CLUSTER_INTERVAL),
            None
        );
        assert_eq!(
            time_to_skip(LeadershipState::Standby, Some(NEW_CLUSTER_INTERVAL), false, NEW_CLUSTER_INTERVAL),
            None
        );
        assert_eq!(time_to_skip(LeadershipState::Leader, elapsed, false, STANDBY_INTERVAL), None);
        assert_eq!(time_to_skip(LeadershipState::LeaseExpired, elapsed, false, STANDBY_INTERVAL), None);
    }
}
