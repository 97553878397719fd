//! Marks clusters that may need a forced failover as urgent. Their reconcile passes skip the queue and
//! bypass the API client's rate limit.

use std::collections::BTreeMap;
use std::sync::Mutex;

use tokio_util::sync::CancellationToken;

use crate::util::mutex::lock;

tokio::task_local! {
    /// The urgency signal of the pass running in the current task.
    static CURRENT_SIGNAL: UrgencySignal;
}

/// Marks a pass as urgent, either before it starts or while it runs.
#[derive(Clone, Debug, Default)]
pub struct UrgencySignal(CancellationToken);

impl UrgencySignal {
    /// Waits until the pass is urgent.
    pub async fn wait_until_urgent(&self) {
        self.0.cancelled().await;
    }

    /// Runs a pass with this signal in scope for its API requests.
    pub async fn scope<T>(self, pass: impl Future<Output = T>) -> T {
        CURRENT_SIGNAL.scope(self, pass).await
    }
}

/// Waits until the current task's pass is urgent. Never returns outside a pass.
pub(super) async fn current_pass_is_urgent() {
    CURRENT_SIGNAL.try_with(UrgencySignal::clone).unwrap_or_default().wait_until_urgent().await;
}

/// The signals of all clusters, by UID.
#[derive(Debug, Default)]
pub struct Urgency(Mutex<BTreeMap<String, UrgencySignal>>);

impl Urgency {
    /// Marks this cluster's next pass as urgent, and also the running pass if there is one.
    pub fn raise(&self, uid: &str) {
        if let Some(signal) = lock(&self.0).get(uid) {
            signal.0.cancel();
        }
    }

    /// Returns the signal for the next pass over this cluster.
    pub fn signal(&self, uid: &str) -> UrgencySignal {
        lock(&self.0).entry(uid.to_owned()).or_default().clone()
    }

    /// Called when a pass begins. If the pass is already urgent, gives later passes a new, unraised signal:
    /// this pass will see whatever made it urgent, so they need not be urgent too.
    pub fn begin_pass(&self, uid: &str) {
        if let Some(signal) = lock(&self.0).get_mut(uid).filter(|signal| signal.0.is_cancelled()) {
            *signal = UrgencySignal::default();
        }
    }

    /// Removes the signal of a deleted cluster.
    pub fn forget(&self, uid: &str) {
        lock(&self.0).remove(uid);
    }
}
