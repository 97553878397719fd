//! Arms and renews a cluster's [fences](crate::model::fence).
//!
//! Each fence is renewed by a background task, because a pass can outlast the fence's timeout.

mod connection;

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::model::PodUid;
use crate::model::fence::RENEWAL_MS;
use crate::util::ticks::last_tick;
use connection::FenceConnection;
pub use connection::{Renewal, RenewalPermit};

/// Retry delay after a renewal failed or was not permitted.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Renewal times are rounded down to a multiple of this since `FIRST_TICK`, so that they are batched across clusters.
const TICK: Duration = Duration::from_millis(125);
static FIRST_TICK: LazyLock<Instant> = LazyLock::new(Instant::now);

/// One cluster's fences. Dropping this disarms them, as does exiting the process.
#[derive(Default)]
pub struct Fences(BTreeMap<PodUid, RenewalTask>);

/// The background task that renews one node's fence.
struct RenewalTask {
    /// Tells the task which fence to renew. `None` lets the fence trip.
    renewal: watch::Sender<Option<Renewal>>,
    _running: AbortOnDropHandle<()>,
}

impl std::fmt::Debug for Fences {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Fences {
    /// Renews the fence of each Pod mapped to `Some`, lets the fence trip for Pods mapped to `None`,
    /// and disarms all other fences.
    pub fn update(&mut self, updates: BTreeMap<PodUid, Option<Renewal>>) {
        self.0.retain(|pod, _| updates.contains_key(pod));
        for (pod, requested) in updates {
            if let Some(task) = self.0.get(&pod) {
                // A changed fence wakes the task immediately. Other changes wait for the next renewal.
                task.renewal.send_if_modified(|current| {
                    let has_changed =
                        current.as_ref().map(|r| r.fence) != requested.as_ref().map(|r| r.fence);
                    *current = requested;
                    has_changed
                });
            } else if requested.is_some() {
                let (renewal, updates) = watch::channel(requested);
                let running = AbortOnDropHandle::new(tokio::spawn(renew(updates)));
                self.0.insert(pod, RenewalTask { renewal, _running: running });
            }
        }
    }
}

/// Keeps renewing one fence while renewal is requested and permitted. When renewals stop, the last
/// connection stays open, because closing it would disarm the fence.
async fn renew(mut updates: watch::Receiver<Option<Renewal>>) {
    let mut connection = FenceConnection::default();
    loop {
        let began = last_tick(*FIRST_TICK, TICK);
        let requested = updates.borrow_and_update().clone();
        let next_attempt = match requested {
            None => None,
            Some(renewal) if !(renewal.permit)() => Some(began + RETRY_DELAY),
            Some(renewal) => match connection.renew(&renewal).await {
                Ok(()) => Some(began + Duration::from_millis(RENEWAL_MS)),
                Err(why) => {
                    tracing::debug!(addr = %renewal.addr, %why, "failed to renew a fence");
                    Some(began + RETRY_DELAY)
                }
            },
        };
        let changed = match next_attempt {
            Some(next_attempt) => timeout_at(next_attempt, updates.changed()).await.unwrap_or(Ok(())),
            None => updates.changed().await,
        };
        if changed.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
