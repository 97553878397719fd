//! Retries storage requests: for a few seconds until the storage first responds, since the endpoint may
//! be wrong, and for minutes after that.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::failure::Failure;
use super::outage::OutageDetector;

/// Timeout for the storage's first response. It is short enough that a wrong endpoint is reported within 15 s,
/// including the Pod's startup.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(9);
/// How long to retry a request once the storage has responded.
const RETRY_TIMEOUT: Duration = Duration::from_mins(5);
/// Initial backoff, which doubles after each failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// Maximum backoff. It is short because a node drops a stalled snapshot reader after 20 s.
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// Tracks whether the storage has responded, which determines how long to retry.
#[derive(Debug, Default)]
pub(super) struct RetryPolicy {
    has_responded: AtomicBool,
    pub(super) outages: Arc<OutageDetector>,
}

impl RetryPolicy {
    pub(super) fn already_responded() -> Self {
        Self { has_responded: AtomicBool::new(true), ..Self::default() }
    }

    pub(super) fn mark_responded(&self) {
        self.has_responded.store(true, Relaxed);
    }

    fn has_responded(&self) -> bool {
        self.has_responded.load(Relaxed)
    }

    /// Retries a request until it succeeds, fails permanently or times out.
    pub(super) async fn retry<T>(&self, request: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
        self.outages.note_start();
        let result = self.repeat(request).await;
        self.outages.note_end();
        result
    }

    async fn repeat<T>(&self, request: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
        let (began, mut pause, mut last_failure) = (Instant::now(), INITIAL_BACKOFF, Failure::no_response());
        loop {
            let failure = tokio::select! {
                biased;
                () = self.first_contact_timeout(began + FIRST_CONTACT_TIMEOUT) => return Err(last_failure),
                result = request() => match result {
                    Ok(result) => return Ok(result),
                    Err(failure) => failure,
                },
            };
            if !failure.is_transient(self.has_responded()) {
                return Err(failure);
            }
            if began.elapsed() >= RETRY_TIMEOUT {
                // Treat the storage as if it had never responded, so that later requests, such as cleanups,
                // give up after `FIRST_CONTACT_TIMEOUT`.
                self.has_responded.store(false, Relaxed);
                return Err(failure);
            }
            tracing::warn!(failure = failure.summary(), ?pause, "retrying a storage request");
            self.outages.note_failed_attempt(failure.summary());
            sleep(pause).await;
            (pause, last_failure) = (MAX_BACKOFF.min(pause * 2), failure);
        }
    }

    /// Completes at `deadline` if the storage has not responded by then, and otherwise stays pending.
    async fn first_contact_timeout(&self, deadline: Instant) {
        sleep_until(deadline).await;
        if self.has_responded() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Retries a request that has a latency of `latency` and fails until `fails_for` has elapsed. Returns
    /// whether it succeeded, and the elapsed seconds.
    async fn outcome(retry_policy: &RetryPolicy, latency: Duration, fails_for: Duration) -> (bool, u64) {
        let began = Instant::now();
        let request = async || {
            let fails = began.elapsed() < fails_for;
            sleep(latency).await;
            if fails { Err(Failure::no_response()) } else { Ok(()) }
        };
        (retry_policy.retry(request).await.is_ok(), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_endpoint_fails_fast() {
        for latency in [Duration::ZERO, Duration::from_mins(2)] {
            assert_eq!(outcome(&RetryPolicy::default(), latency, Duration::MAX).await, (false, 9));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn outage_is_reported_while_it_lasts() {
        let policy = RetryPolicy::already_responded();
        for (latency_s, fails_for_s, expected) in [(0, 45, "failing (no response)"), (45, 0, "unresponsive")]
        {
            let request = outcome(&policy, Duration::from_secs(latency_s), Duration::from_secs(fails_for_s));
            let outage_at = async |seconds| {
                sleep(Duration::from_secs(seconds)).await;
                policy.outages.outage()
            };
            let (_, early, late) = tokio::join!(request, outage_at(5), outage_at(40));
            assert!(early.is_none() && late.unwrap().contains(expected));
            assert_eq!(policy.outages.outage(), None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn retries_for_minutes_after_first_response() {
        let retry_policy = RetryPolicy::already_responded();
        assert_eq!(outcome(&retry_policy, Duration::ZERO, Duration::from_mins(4)).await, (true, 241));
        assert_eq!(outcome(&retry_policy, Duration::from_secs(6), Duration::from_secs(1)).await, (true, 12));
        assert_eq!(outcome(&retry_policy, Duration::ZERO, Duration::MAX).await, (false, 301));
        assert_eq!(outcome(&retry_policy, Duration::ZERO, Duration::MAX).await, (false, 9));
    }
}
