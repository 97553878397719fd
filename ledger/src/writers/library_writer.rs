//! Client lanes, which write through the `redis` crate's cluster client with default settings, as an
//! application would. A lane is a writer for one key. Client lanes are reported alongside the plain lanes,
//! which do their own routing, but only their lost writes count towards the limits, because the library
//! retries internally.

use std::time::Duration;

use redis::cluster::ClusterClientBuilder;
use redis::cluster_async::ClusterConnection;
use redis::{ErrorKind as LibraryKind, RedisError};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::errors::ErrorKind;
use crate::options::Lane;
use crate::progress_counters::Recorder;
use crate::resp::Credentials;
use crate::writers::relay::Relays;

/// Delay between attempts to create the client.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// Timeout for one library call, including its retries.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for the reply to the last write after the write checker is stopped.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Creates `redis` cluster clients.
#[derive(Clone)]
pub(crate) struct ClientFactory {
    /// Seed nodes, as `host:port`.
    pub seeds: Vec<String>,
    pub credentials: Credentials,
    /// Set only if the library cannot connect to the nodes directly.
    pub relays: Option<Relays>,
}

impl ClientFactory {
    async fn connect(&self) -> Result<ClusterConnection, RedisError> {
        let seeds: Vec<_> = self.seeds.iter().map(|seed| format!("redis://{seed}")).collect();
        let mut builder = ClusterClientBuilder::new(seeds);
        if let Some(password) = &self.credentials.password {
            builder = builder.password(password);
        }
        if let Some(user) = &self.credentials.user {
            builder = builder.username(user);
        }
        if let Some(relays) = &self.relays {
            builder = builder.async_dns_resolver(relays.clone());
        }
        builder.build()?.get_async_connection().await
    }
}

/// A lane that writes through the client library.
pub(crate) struct ClientLane {
    pub lane: Lane,
    pub factory: ClientFactory,
    pub recorder: Recorder,
    pub interval: Duration,
}

impl ClientLane {
    /// Writes until `stop` is cancelled. The first write is due at `due`.
    pub(crate) async fn run(mut self, mut due: Instant, stop: CancellationToken) -> Self {
        // Writes increment one field of a hash. Switch to a new field after each write with an unknown
        // outcome, so that such a write cannot mask the loss of a later one. Plain lanes use one field per
        // connection instead, but the library hides its connections.
        let (mut field, mut connection, mut started_at) = (1_u32, None, None);
        while !stop.is_cancelled() {
            tokio::select! {
                () = sleep_until(due) => {}
                () = stop.cancelled() => break,
            }
            let first_attempt = *started_at.get_or_insert_with(Instant::now);
            let result = tokio::select! {
                result = self.attempt(&mut connection, field) => result,
                () = grace_period_expired(&stop) => {
                    self.recorder.failed(ErrorKind::Timeout, "stopped while the library was busy", Some(field));
                    break;
                }
            };
            match result {
                Ok(value) => {
                    self.recorder.acknowledged(field, value, first_attempt.elapsed());
                    started_at = None;
                    due = (due + self.interval).max(Instant::now());
                }
                Err(AttemptError { kind, message, sent }) => {
                    self.recorder.failed(kind, &message, sent.then_some(field));
                    field += u32::from(sent);
                    due = Instant::now() + Duration::from_millis(1);
                }
            }
        }
        self.recorder.record.ended(self.recorder.now());
        self
    }

    async fn attempt(&self, cached: &mut Option<ClusterConnection>, field: u32) -> Result<i64, AttemptError> {
        let mut connection = match cached.take() {
            Some(connection) => connection,
            None => match self.factory.connect().await {
                Ok(connection) => connection,
                Err(error) => {
                    sleep(RECONNECT_DELAY).await;
                    return Err(AttemptError::failed(&error, false));
                }
            },
        };
        let mut command = redis::cmd("HINCRBY");
        command.arg(&self.lane.key).arg(field).arg(1);
        let Ok(result) = tokio::time::timeout(CALL_TIMEOUT, command.query_async(&mut connection)).await
        else {
            // The library is stuck. Drop the client, so that the next attempt recreates it.
            let message = format!("the library did not respond within {CALL_TIMEOUT:?}");
            return Err(AttemptError { kind: ErrorKind::Timeout, message, sent: true });
        };
        *cached = Some(connection);
        result.map_err(|error| AttemptError::failed(&error, true))
    }
}

/// Resolves `STOP_GRACE_PERIOD` after `stop` is cancelled, which gives the last write time to get its
/// reply.
async fn grace_period_expired(stop: &CancellationToken) {
    stop.cancelled().await;
    sleep(STOP_GRACE_PERIOD).await;
}

struct AttemptError {
    kind: ErrorKind,
    message: String,
    /// Whether the write may have reached a node, so that its outcome is unknown.
    sent: bool,
}

impl AttemptError {
    fn failed(error: &RedisError, sent: bool) -> Self {
        let kind = match error.kind() {
            _ if error.is_timeout() => ErrorKind::Timeout,
            _ if error.is_connection_refusal() => ErrorKind::Refused,
            LibraryKind::Server(_) | LibraryKind::Extension => {
                ErrorKind::from_reply(error.code().unwrap_or_default())
            }
            _ if error.is_connection_dropped() => ErrorKind::Reset,
            _ => ErrorKind::Other,
        };
        Self { kind, message: error.to_string(), sent }
    }
}
