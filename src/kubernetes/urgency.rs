//! Marks the clusters that may need a forced failover. Their passes wait neither for ordinary
//! passes nor for the rate limit of the API client.

use std::collections::BTreeMap;
use std::sync::Mutex;

use tokio_util::sync::CancellationToken;

use crate::util::mutex::lock;

tokio::task_local! {
    /// The signal of the pass that the current task runs.
    static OF_PASS: Signal;
}

/// Tells a pass that it is urgent, from its start or from some moment on.
#[derive(Clone, Debug, Default)]
pub struct Signal(CancellationToken);

impl Signal {
    /// Waits until the pass is urgent.
    pub async fn raised(&self) {
        self.0.cancelled().await;
    }

    /// Runs a pass, whose requests see this signal.
    pub async fn scope<T>(self, pass: impl Future<Output = T>) -> T {
        OF_PASS.scope(self, pass).await
    }
}

/// Waits until the pass of the current task is urgent; forever outside of a pass.
pub(super) async fn current_pass_is_urgent() {
    OF_PASS.try_with(Signal::clone).unwrap_or_default().raised().await;
}

/// The signals of all clusters, by UID.
#[derive(Debug, Default)]
pub struct Urgency(Mutex<BTreeMap<String, Signal>>);

impl Urgency {
    /// Makes the running pass over this cluster urgent, and the next one.
    pub fn raise(&self, uid: &str) {
        if let Some(signal) = lock(&self.0).get(uid) {
            signal.0.cancel();
        }
    }

    /// Returns the signal for the next pass over this cluster.
    pub fn signal(&self, uid: &str) -> Signal {
        lock(&self.0).entry(uid.to_owned()).or_default().clone()
    }

    /// Records that a pass begins. It observes the cause, so that the one after it is not urgent
    /// for the same cause.
    pub fn begin_pass(&self, uid: &str) {
        if let Some(signal) = lock(&self.0).get_mut(uid).filter(|signal| signal.0.is_cancelled()) {
            *signal = Signal::default();
        }
    }

    /// Removes the signal of a deleted cluster.
    pub fn forget(&self, uid: &str) {
        lock(&self.0).remove(uid);
    }
}
