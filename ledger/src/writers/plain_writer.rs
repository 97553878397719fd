//! Plain lanes, which use no client library. A lane is one writer with its own key: it increments a counter at
//! a fixed rate and retries every write until it is acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::errors::ErrorKind;
use crate::options::Lane;
use crate::progress_counters::Recorder;
use crate::resp::Reply;
use crate::writers::router::{FailedAttempt, Router};

/// Delay before a retry. It is short because it adds to the measured write gap.
const RETRY_DELAY: Duration = Duration::from_millis(1);

/// A lane that finds its slot's owner with a `Router` instead of a client library.
pub(crate) struct PlainLane {
    pub lane: Lane,
    pub router: Router,
    pub recorder: Recorder,
    /// Time between writes.
    pub interval: Duration,
    /// How many replicas must confirm a write.
    pub copies: u16,
}

impl PlainLane {
    /// Writes until `stop` is cancelled. The first write is due at `next_write_at`.
    pub(crate) async fn run(mut self, mut next_write_at: Instant, stop: CancellationToken) -> Self {
        let (mut started_at, mut last_field) = (None, None);
        while !stop.is_cancelled() {
            tokio::select! {
                () = sleep_until(next_write_at) => {}
                () = stop.cancelled() => break,
            }
            let first_attempt = *started_at.get_or_insert_with(Instant::now);
            match self.increment().await {
                Ok((field, value)) => {
                    self.recorder.acknowledged(field, value, first_attempt.elapsed());
                    started_at = None;
                    next_write_at = (next_write_at + self.interval).max(Instant::now());
                    if let Some(previous) = last_field.replace(field).filter(|previous| *previous != field) {
                        self.check_earlier_field(previous).await;
                    }
                }
                Err(failure) => {
                    self.recorder.failed(failure.kind, &failure.message, failure.sent);
                    next_write_at =
                        Instant::now() + if failure.retry_immediately { Duration::ZERO } else { RETRY_DELAY };
                }
            }
        }
        self.recorder.record.ended(self.recorder.now());
        self
    }

    /// Makes one attempt to increment the counter. Each connection has its own field in the lane's hash.
    /// Returns that field and its new value.
    async fn increment(&mut self) -> Result<(u32, i64), FailedAttempt> {
        let key = &self.lane.key;
        let command = |field: u32| vec!["HINCRBY".into(), key.clone(), field.to_string(), "1".into()];
        let (connection_number, reply) = self.router.write(&command, self.copies).await?;
        match reply.number() {
            Some(value) => Ok((connection_number, value)),
            None => Err(unexpected_reply(&reply, Some(connection_number))),
        }
    }

    /// After reconnecting, checks that the slot's owner has the writes acknowledged on the previous
    /// connection. This is best effort, since the final read-back is authoritative.
    async fn check_earlier_field(&mut self, field: u32) {
        let key = &self.lane.key;
        let command = |_| vec!["HGET".into(), key.clone(), field.to_string()];
        let Ok((_, reply)) = self.router.call(&command).await else { return };
        let counter = reply.number().and_then(|value| u64::try_from(value).ok());
        if let Some(counter) = counter.or((reply == Reply::Nil).then_some(0)) {
            self.recorder.observed_counter(field, counter);
        }
    }
}

/// Reads all counters of a key from the owner of its slot, and retries until `deadline`.
///
/// # Errors
/// The last attempt's error, once the deadline has passed.
pub(crate) async fn read_counters(
    router: &mut Router,
    key: &str,
    deadline: Instant,
) -> Result<BTreeMap<u32, u64>> {
    loop {
        let last_error = match router.call(&|_| vec!["HGETALL".into(), key.to_owned()]).await {
            Ok((_, reply)) => match parse_counters(&reply) {
                Some(values) => return Ok(values),
                None => unexpected_reply(&reply, None).message,
            },
            Err(failure) => failure.message,
        };
        if Instant::now() >= deadline {
            bail!("{last_error}");
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Removes a key. Gives up after three attempts, because a leftover counter is harmless.
pub(crate) async fn remove_key(router: &mut Router, key: &str) {
    for _ in 0..3 {
        if router.call(&|_| vec!["UNLINK".into(), key.to_owned()]).await.is_ok() {
            return;
        }
    }
}

fn parse_counters(reply: &Reply) -> Option<BTreeMap<u32, u64>> {
    let pairs = reply.items()?.chunks(2).map(|pair| match pair {
        [field, value] => Some((field.text()?.parse().ok()?, value.text()?.parse().ok()?)),
        _ => None,
    });
    pairs.collect()
}

/// Converts an unexpected reply into a failure. `sent` is the number of the connection on which a write may
/// still have been executed.
fn unexpected_reply(reply: &Reply, sent: Option<u32>) -> FailedAttempt {
    FailedAttempt {
        kind: ErrorKind::Other,
        message: format!("unexpected reply {reply:?}"),
        sent,
        retry_immediately: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_counters_only_from_hashes() {
        let bulk = |text: &str| Reply::Bulk(text.as_bytes().to_vec());
        let reply = Reply::Array(vec![bulk("1"), bulk("791"), bulk("2"), bulk("9")]);
        assert_eq!(parse_counters(&reply), Some(BTreeMap::from([(1, 791), (2, 9)])));
        assert_eq!(parse_counters(&Reply::Array(vec![])), Some(BTreeMap::new()));
        assert_eq!(parse_counters(&Reply::Array(vec![bulk("1")])), None);
        assert_eq!(parse_counters(&Reply::Simple("QUEUED".into())), None);
    }
}
