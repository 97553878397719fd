//! Notices that the storage has stopped serving requests, long before their retries give up.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::parallel::locked;

/// How long requests may fail before that is reported.
const FAILING_FOR: Duration = Duration::from_secs(10);
/// How long no request may complete before that is reported, even if none has failed.
const SILENT_FOR: Duration = Duration::from_secs(30);

/// Tracks the requests of one storage.
#[derive(Debug, Default)]
pub struct OutageDetector(Mutex<Requests>);

#[derive(Debug, Default)]
struct Requests {
    pending: usize,
    /// Since when requests have been pending without any of them completing.
    stalled_since: Option<Instant>,
    /// The last failed attempt in that time.
    last_failure: Option<String>,
}

impl OutageDetector {
    pub(super) fn note_start(&self) {
        let mut requests = locked(&self.0);
        requests.pending += 1;
        requests.stalled_since.get_or_insert_with(Instant::now);
    }

    pub(super) fn note_failed_attempt(&self, summary: String) {
        locked(&self.0).last_failure = Some(summary);
    }

    pub(super) fn note_end(&self) {
        let mut requests = locked(&self.0);
        let pending = requests.pending.saturating_sub(1);
        *requests = Requests { pending, stalled_since: (pending > 0).then(Instant::now), last_failure: None };
    }

    /// Returns a message for the user while the storage is out of order.
    pub(crate) fn outage(&self) -> Option<String> {
        let requests = locked(&self.0);
        let stalled_for = requests.stalled_since?.elapsed();
        let state = match &requests.last_failure {
            Some(failure) if stalled_for >= FAILING_FOR => format!("failing ({failure})"),
            None if stalled_for >= SILENT_FOR => "slow or unresponsive".to_owned(),
            Some(_) | None => return None,
        };
        Some(format!(
            "the storage is {state}; check the storage service and the network, and the load continues once it responds"
        ))
    }
}
