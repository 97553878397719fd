//! Guards of forks: one task for each primary that copies its data. It pauses and admits the
//! writers as [`ForkGuard`](crate::model::fork_guard::ForkGuard) decides.
//!
//! A guard runs beside the passes, because it has to react within milliseconds and must go on while
//! the API server is away. It ends by itself after the copy.

mod task;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{OwnedMutexGuard, mpsc, oneshot};
use tokio::time::Instant;

use crate::model::full_sync::GuardState;
use crate::model::pacing::GuardFailure;
use crate::model::{PodUid, Target};
use crate::util::mutex::lock;
use task::{Request, Shared};

pub use crate::model::fork_guard::Order;
pub use task::Primary;

/// How long the failure of a guard is remembered. It covers the longest delay of a new Pod.
const REMEMBERED: Duration = Duration::from_mins(10);

/// Why a guard has not taken an order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The fork cannot fit.
    Failed(GuardFailure),
    /// The guard has ended, or there is none.
    Ended,
}

/// The guards of one cluster. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ForkGuards(Arc<Mutex<BTreeMap<PodUid, Guard>>>);

#[derive(Clone, Debug)]
struct Guard {
    requests: mpsc::UnboundedSender<Request>,
    shared: Arc<Shared>,
}

impl ForkGuards {
    /// Returns the guards that run, and those that have failed recently.
    pub fn states(&self) -> BTreeMap<PodUid, GuardState> {
        let mut guards = lock(&self.0);
        guards.retain(|_, guard| {
            let (state, changed) = *lock(&guard.shared.state);
            state.is_running || (state.failure.is_some() && changed.elapsed() < REMEMBERED)
        });
        guards.iter().map(|(uid, guard)| (uid.clone(), lock(&guard.shared.state).0)).collect()
    }

    /// Gives an order to the running guard of a Pod, and returns when it is in force.
    ///
    /// # Errors
    /// If no guard runs, or the fork cannot fit.
    pub async fn renew(&self, on: &PodUid, order: Order) -> Result<(), Refusal> {
        let (reply, answer) = oneshot::channel();
        let requests = lock(&self.0).get(on).map(|guard| guard.requests.clone()).ok_or(Refusal::Ended)?;
        requests.send((order, reply)).map_err(|_| Refusal::Ended)?;
        answer.await.map_err(|_| Refusal::Ended)?.map_err(Refusal::Failed)
    }

    /// Starts a guard on a connection of its own, and returns when the order is in force.
    ///
    /// # Errors
    /// If the node does not reply or is no primary, or the fork cannot fit.
    pub async fn start(&self, on: &Target, primary: Primary, order: Order) -> Result<(), Refusal> {
        let (requests, inbox) = mpsc::unbounded_channel();
        let (reply, answer) = oneshot::channel();
        // The cause of the last failure is reported until a copy succeeds.
        let failure = lock(&self.0).get(&on.uid).and_then(|guard| lock(&guard.shared.state).0.failure);
        let state = GuardState {
            shard: on.shard,
            is_running: true,
            allows_sync: false,
            slows_writers: false,
            failure,
        };
        let state = Mutex::new((state, Instant::now()));
        let shared = Arc::new(Shared { state, turn: Arc::default(), stops: AtomicBool::new(false) });
        lock(&self.0).insert(on.uid.clone(), Guard { requests, shared: Arc::clone(&shared) });
        tokio::spawn(task::guard_until_copied(on.pod.clone(), primary, shared, (order, reply), inbox));
        answer.await.map_err(|_| Refusal::Ended)?.map_err(Refusal::Failed)
    }

    /// Ends all guards because the process ends, and returns when their nodes have free writers.
    pub async fn stop(&self) {
        let guards: Vec<Guard> = lock(&self.0).values().cloned().collect();
        for guard in &guards {
            guard.shared.stops.store(true, Ordering::Relaxed);
        }
        for guard in &guards {
            guard.requests.closed().await;
        }
    }

    /// Keeps the guard of a Pod from lifting a pause for as long as the result lives. `None` if no
    /// guard runs.
    pub async fn suspend(&self, on: &PodUid) -> Option<OwnedMutexGuard<()>> {
        let shared = lock(&self.0).get(on).map(|guard| Arc::clone(&guard.shared))?;
        let turn = Arc::clone(&shared.turn).lock_owned().await;
        lock(&shared.state).0.is_running.then_some(turn)
    }
}

#[cfg(test)]
mod tests;
