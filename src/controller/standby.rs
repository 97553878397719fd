//! Limits a process that is not the leader to forced failovers of dead primaries.
//!
//! A forced failover depends only on the evidence of Valkey, the votes of the other primaries
//! decide, and a repeated request is safe. So if the leader fails together with a primary, the
//! failover does not wait for a leader election.
//!
//! A process that has never been the leader gives the leader a head start: two processes that ask
//! different replicas at the same time could split the votes.

use std::time::Duration;

use crate::kubernetes::leader_election::LeadershipState;
use crate::model::step::votes_decide;
use crate::model::{Moment, ObservationHistory, Plan};

/// Head start of the leader after a primary has failed, in milliseconds. The leader needs about
/// 100 ms.
const FIRST_MS: i64 = 300;
/// Minimum time between two observations of a cluster that another process changes. It is still
/// observed, so that it is known how long a member has been unreachable when the leader changes.
const LOOK: Duration = Duration::from_secs(1);
/// The same for a cluster that was never complete, and so has no clients.
const LOOK_AT_NEW: Duration = Duration::from_secs(5);
/// Time between two observations during the head start of the leader.
const SOON: Duration = Duration::from_millis(50);

/// Removes the steps that this process may not execute. Returns whether a dead primary is left to
/// the leader for now.
pub fn restrict(plan: &mut Plan, standing: LeadershipState, past: &ObservationHistory, now: Moment) -> bool {
    if standing == LeadershipState::Leader {
        return false;
    }
    plan.steps.retain(|p| votes_decide(&p.step));
    let alone = past.primary_missing_since.is_some_and(|since| now.since(since) >= FIRST_MS);
    let held = standing == LeadershipState::Standby && !alone && !plan.steps.is_empty();
    if held {
        plan.steps.clear();
    }
    held
}

/// Returns how long a triggered process skips a cluster, because the changes of the leader trigger
/// every process.
///
/// Returns `None` if a connection was lost or a slot owner is missing, and for a process that is
/// the leader or cannot know whether there is one.
pub fn rest(
    standing: LeadershipState,
    since: Option<Duration>,
    missing: bool,
    is_new: bool,
) -> Option<Duration> {
    let at_ease = standing == LeadershipState::Standby && !missing;
    let interval = if is_new { LOOK_AT_NEW } else { LOOK };
    let rest = interval.saturating_sub(since.filter(|_| at_ease)?);
    // The status triggers no pass when the cluster becomes complete.
    (!rest.is_zero()).then_some(rest.min(LOOK))
}

/// Returns the delay until the next pass. `pause` is the delay that the leader would use.
pub fn pause(standing: LeadershipState, held: bool, pause: Duration) -> Duration {
    match standing {
        _ if held => SOON,
        LeadershipState::Standby => pause.max(LOOK),
        LeadershipState::Leader | LeadershipState::LeaseExpired => pause,
    }
}

#[cfg(test)]
mod tests;
