//! Runs the operator's [fork guards](crate::model::fork_guard), one task for each forking primary.
//!
//! They run in the background, because they must react within milliseconds and keep working while the
//! API server is unavailable. A task exits automatically after its fork.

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
use task::{Request, SharedGuardState};

pub use crate::model::fork_guard::GuardRequest;
pub use task::Primary;

/// How long a guard's failure is remembered. This exceeds the maximum backoff for creating a Pod, so the failure
/// is still known at the next attempt.
const FAILURE_RETENTION: Duration = Duration::from_mins(10);

/// Why a guard rejected a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GuardRefusal {
    /// There is not enough memory for the fork.
    Failed(GuardFailure),
    /// No guard is running.
    Ended,
}

/// One cluster's fork guards. Clones share the same guards.
#[derive(Clone, Debug, Default)]
pub struct ForkGuards(Arc<Mutex<BTreeMap<PodUid, Guard>>>);

#[derive(Clone, Debug)]
struct Guard {
    requests: mpsc::UnboundedSender<Request>,
    shared: Arc<SharedGuardState>,
}

impl ForkGuards {
    /// Returns the states of running and recently failed guards.
    pub fn states(&self) -> BTreeMap<PodUid, GuardState> {
        let mut guards = lock(&self.0);
        guards.retain(|_, guard| {
            let (state, changed_at) = *lock(&guard.shared.state);
            state.is_running || (state.failure.is_some() && changed_at.elapsed() < FAILURE_RETENTION)
        });
        guards.iter().map(|(uid, guard)| (uid.clone(), guard.shared.current_state())).collect()
    }

    /// Sends a request to a Pod's running guard and waits for it to take effect.
    ///
    /// # Errors
    /// If no guard is running, or there is not enough memory for the fork.
    pub async fn send_request(&self, target: &PodUid, request: GuardRequest) -> Result<(), GuardRefusal> {
        let (reply, response) = oneshot::channel();
        let requests =
            lock(&self.0).get(target).map(|guard| guard.requests.clone()).ok_or(GuardRefusal::Ended)?;
        requests.send((request, reply)).map_err(|_| GuardRefusal::Ended)?;
        response.await.map_err(|_| GuardRefusal::Ended)?.map_err(GuardRefusal::Failed)
    }

    /// Starts a guard on a dedicated connection and waits for the request to take effect.
    ///
    /// # Errors
    /// If the node is unresponsive or not a primary, or there is not enough memory for the fork.
    pub async fn start(
        &self,
        target: &Target,
        primary: Primary,
        request: GuardRequest,
    ) -> Result<(), GuardRefusal> {
        let (requests, inbox) = mpsc::unbounded_channel();
        let (reply, response) = oneshot::channel();
        // Keep reporting the last failure until a fork completes successfully.
        let failure = lock(&self.0).get(&target.uid).and_then(|guard| guard.shared.current_state().failure);
        let state = GuardState {
            shard: target.shard,
            is_running: true,
            allows_sync: false,
            fork_limit: Some(request.limits.memory),
            slows_writers: false,
            stalls_writers: false,
            failure,
        };
        let state = Mutex::new((state, Instant::now()));
        let shared = Arc::new(SharedGuardState {
            state,
            unpause_lock: Arc::default(),
            is_stopping: AtomicBool::new(false),
        });
        lock(&self.0).insert(target.uid.clone(), Guard { requests, shared: Arc::clone(&shared) });
        tokio::spawn(task::run_fork_guard(target.pod.clone(), primary, shared, (request, reply), inbox));
        response.await.map_err(|_| GuardRefusal::Ended)?.map_err(GuardRefusal::Failed)
    }

    /// Stops all guards at shutdown, and waits for their tasks to exit.
    pub async fn stop(&self) {
        let guards: Vec<Guard> = lock(&self.0).values().cloned().collect();
        for guard in &guards {
            guard.shared.is_stopping.store(true, Ordering::Relaxed);
        }
        for guard in &guards {
            guard.requests.closed().await;
        }
    }

    /// Prevents a Pod's fork guard from unpausing writes until the returned lock is dropped. Returns
    /// `None` if no guard is running.
    pub async fn suspend(&self, target: &PodUid) -> Option<OwnedMutexGuard<()>> {
        let shared = lock(&self.0).get(target).map(|guard| Arc::clone(&guard.shared))?;
        let unpause_guard = Arc::clone(&shared.unpause_lock).lock_owned().await;
        if shared.current_state().is_running { Some(unpause_guard) } else { None }
    }
}

#[cfg(test)]
mod tests;
