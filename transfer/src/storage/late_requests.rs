//! Sends a late request a second time, on a new connection, and uses whichever response arrives first. A storage
//! service occasionally leaves one request unanswered while all others succeed.

use std::sync::Mutex;
use std::time::Duration;

use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse};
use reqwest::Method;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::http_client::ClientSettings;
use crate::parallel::locked;

/// How long a request may take before it counts as late, as Amazon's S3 performance guide advises.
const MIN_PATIENCE: Duration = Duration::from_secs(2);
/// The most repeated requests in flight. On a saturated link, more would only slow the first attempts down.
const MAX_REPEATS: usize = 2;
/// Uploads of this many bytes are timed separately, because bandwidth rather than latency decides their duration.
const LARGE_BODY_BYTES: usize = 1 << 20;

/// An HTTP client that repeats each late read or upload once.
#[derive(Debug)]
pub(super) struct RepeatingClient {
    client: HttpClient,
    settings: ClientSettings,
    repeats: Semaphore,
    /// How long the last small request took.
    small_took: Mutex<Duration>,
    /// How long the last large upload took.
    large_took: Mutex<Duration>,
}

impl RepeatingClient {
    pub(super) fn connect(settings: ClientSettings) -> object_store::Result<Self> {
        Ok(Self {
            client: settings.connect()?,
            settings,
            repeats: Semaphore::new(MAX_REPEATS),
            small_took: Mutex::default(),
            large_took: Mutex::default(),
        })
    }

    /// Sends the request. It is late once it has taken twice as long as the last one, so storage that is always slow
    /// gets few repeats. A deletion is never repeated, because it could hit a file that was written since.
    pub(super) async fn execute(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if ![Method::GET, Method::PUT].contains(request.method()) {
            return self.client.execute(request).await;
        }
        let is_large = request.body().content_length() >= LARGE_BODY_BYTES;
        let last_took = if is_large { &self.large_took } else { &self.small_took };
        let patience = MIN_PATIENCE.max(*locked(last_took) * 2);
        let first = timed(&self.client, request.clone());
        let (response, took) = tokio::select! {
            biased;
            result = first => result?,
            Some(repeated) = self.repeat(request, patience) => repeated,
        };
        *locked(last_took) = took;
        Ok(response)
    }

    /// Sends the request after `delay`. Returns `None` if that gets no response either.
    async fn repeat(&self, request: HttpRequest, delay: Duration) -> Option<(HttpResponse, Duration)> {
        sleep(delay).await;
        let _permit = self.repeats.acquire().await.ok()?;
        tracing::info!(path = request.uri().path(), ?delay, "repeating a late storage request");
        // Use a new client, because the pooled connections may lead to the same stalled server.
        let client = self.settings.connect().ok()?;
        timed(&client, request).await.ok()
    }
}

async fn timed(client: &HttpClient, request: HttpRequest) -> Result<(HttpResponse, Duration), HttpError> {
    let began = Instant::now();
    Ok((client.execute(request).await?, began.elapsed()))
}
