//! Kubernetes API clients, with their timeouts, retries and rate limits.
//!
//! kube's default client retries a rejected eviction (429) for minutes and waits forever for a
//! response. That only suits watches, so each kind of request has its own client.
//!
//! An overloaded API server rejects requests with a `Retry-After` header, which the `watch` and `api` clients
//! honour. The `lease` client does not need to: its attempts are 2 s apart, and a dedicated API Priority and
//! Fairness level keeps them from being rejected.

use std::convert::Infallible;
use std::num::NonZeroU32;
use std::time::Duration;

use hyper::header::{RETRY_AFTER, USER_AGENT};
use hyper::{Request, Response, StatusCode};
use kube::client::Body;
use kube::client::retry::RetryPolicy;
use kube::config::{Cluster, KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};
use tower::buffer::BufferLayer;
use tower::layer::layer_fn;
use tower::retry::{Policy, RetryLayer};
use tower::util::BoxCloneService;
use tower::{BoxError, Service, ServiceBuilder, ServiceExt, service_fn};
use valkey_cluster_core::proxy::proxy_for;

use super::transport::client_builder;
use super::urgency::current_pass_is_urgent;

/// Default connect timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Default response timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Default time for which packets may go unacknowledged. It spans four attempts to send a request, and is short
/// because a failover may be waiting. A dead connection is noticed within twice this time, since a new request
/// restarts the count.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
/// Extra silence that a watch tolerates. Watches are mostly idle, and with only two keepalive probes, 10% packet loss
/// would end each twice a minute.
const WATCH_SILENCE_GRACE: Duration = Duration::from_secs(1);
/// Server-side timeout for each watch request, after which the watch resumes where it left off. It limits how long
/// a watch can hang on a peer that still acknowledges packets, such as a stuck proxy (kube's default is 295 s).
pub const WATCH_TIMEOUT: Duration = Duration::from_mins(1);
/// Extra time after [`WATCH_TIMEOUT`] before the client drops an idle watch connection.
const WATCH_GRACE: Duration = Duration::from_secs(15);
/// Maximum total `Retry-After` delay per request. The API server usually asks for 1 s. Beyond this
/// budget the error is returned, so that a pass does not stall.
const RETRY_BUDGET: Duration = Duration::from_secs(5);
/// Capacity of the rate limiter's queue. When it is full, callers wait for space.
const QUEUE_CAPACITY: usize = 1024;

/// One client for each kind of request to the API server. Cheap to clone.
#[derive(Clone)]
pub struct Clients {
    /// For watches. Uses kube's default retries and has no rate limit.
    pub watch: Client,
    /// For all other requests. Rate-limited, with a 15 s timeout. Only retries when the API server is
    /// overloaded.
    pub api: Client,
    /// For the Lease only, so that renewals never queue behind reconciliation requests.
    pub lease: Client,
}

/// Timeouts for the clients.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Connect timeout.
    pub connect: Duration,
    /// Read timeout of the `api` and `lease` clients. It applies to the start of the response and to each later read.
    pub response: Duration,
    /// How long packets may go unacknowledged before their connection is closed.
    pub silence: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self { connect: CONNECT_TIMEOUT, response: RESPONSE_TIMEOUT, silence: SILENCE_TIMEOUT }
    }
}

/// Loads the client configuration from the kubeconfig (`KUBECONFIG` or `~/.kube/config`), falling back
/// to the in-cluster service account. Proxies are only used with a kubeconfig.
///
/// # Errors
/// Fails if no configuration is found or the proxy is invalid.
pub async fn infer_config() -> anyhow::Result<Config> {
    let mut config = match read_kubeconfig().await {
        Ok((mut config, proxy)) => {
            let env_var = |name: &str| std::env::var(name).ok();
            config.proxy_url = proxy_for(&config.cluster_url, proxy.as_deref(), env_var)?;
            config
        }
        Err(kubeconfig_error) => Config::incluster().map_err(|in_cluster_error| {
            anyhow::anyhow!(
                "no API server is configured: in-cluster: ({in_cluster_error}), kubeconfig: ({kubeconfig_error}); set KUBECONFIG, or run in a Pod with a service account"
            )
        })?,
    };
    config.apply_debug_overrides();
    Ok(config)
}

/// Returns the current context's configuration, and the kubeconfig's `proxy-url` if it has one.
async fn read_kubeconfig() -> Result<(Config, Option<String>), KubeconfigError> {
    let file = Kubeconfig::read()?;
    let proxy = current_cluster(file.clone()).and_then(|cluster| cluster.proxy_url);
    Ok((Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?, proxy))
}

/// Returns the cluster of the current context.
fn current_cluster(file: Kubeconfig) -> Option<Cluster> {
    let current = file.current_context?;
    let context = file.contexts.into_iter().find(|named| named.name == current)?.context?;
    file.clusters.into_iter().find(|named| named.name == context.cluster)?.cluster
}

/// Creates the clients. `qps` limits the requests per second of the `api` client.
///
/// # Errors
/// Fails if the configured certificates or credentials are unusable.
pub fn create_clients(config: Config, qps: NonZeroU32, timeouts: Timeouts) -> anyhow::Result<Clients> {
    let config = with_user_agent(config)?;
    let mut watch_config = config.clone();
    watch_config.connect_timeout = Some(timeouts.connect);
    watch_config.read_timeout = Some(WATCH_TIMEOUT + WATCH_GRACE);
    watch_config.reset_reader_on_write = true;
    let mut request_config = config;
    request_config.default_retry = false;
    request_config.connect_timeout = Some(timeouts.connect);
    request_config.read_timeout = Some(timeouts.response);
    request_config.reset_reader_on_write = true;
    Ok(Clients {
        watch: client_builder(&watch_config, timeouts.silence + WATCH_SILENCE_GRACE)?.build(),
        api: client_builder(&request_config, timeouts.silence)?
            .with_layer(&BufferLayer::new(QUEUE_CAPACITY))
            .with_layer(&layer_fn(|inner| rate_limited(inner, qps)))
            .with_layer(&RetryLayer::new(RetryAfterPolicy { budget: RETRY_BUDGET }))
            .build(),
        lease: client_builder(&request_config, timeouts.silence)?.build(),
    })
}

impl Clients {
    /// Uses one client for all requests, for tests with a fake API server.
    pub fn all(client: &Client) -> Self {
        Self { watch: client.clone(), api: client.clone(), lease: client.clone() }
    }
}

/// Allows at most `qps` requests per one-second window, which starts with its first request. Excess requests
/// wait for the next window. The requests of an urgent reconcile pass (one that may have to force a failover)
/// do not wait, even if the pass only becomes urgent after they were queued.
///
/// A window of a full second lets the dozen requests that create a cluster go out in one burst, while
/// requests for two hundred clusters are still throttled.
pub fn rate_limited<S>(inner: S, qps: NonZeroU32) -> BoxCloneService<Request<Body>, S::Response, S::Error>
where
    S: Service<Request<Body>, Future: Send> + Clone + Send + 'static,
{
    let limiter = ServiceBuilder::new()
        .buffer(QUEUE_CAPACITY)
        .rate_limit(u64::from(qps.get()), Duration::from_secs(1))
        .service_fn(|()| std::future::ready(Ok::<(), Infallible>(())));
    // This future runs in the caller's task, so it sees the task-local urgency signal of the caller's
    // pass.
    BoxCloneService::new(service_fn(move |request| {
        let (permit, inner) = (limiter.clone().oneshot(()), inner.clone());
        async move {
            tokio::select! {
                biased;
                () = current_pass_is_urgent() => {}
                // This only fails when the runtime shuts down.
                _ = permit => {}
            }
            inner.oneshot(request).await
        }
    }))
}

/// Retries a request that an overloaded API server rejected, after its `Retry-After` delay. This is
/// safe because a rejected request has no effect.
#[derive(Clone, Debug)]
struct RetryAfterPolicy {
    /// How much longer this request may wait.
    budget: Duration,
}

impl<B> Policy<Request<Body>, Response<B>, BoxError> for RetryAfterPolicy {
    type Future = tokio::time::Sleep;

    fn retry(
        &mut self,
        request: &mut Request<Body>,
        result: &mut Result<Response<B>, BoxError>,
    ) -> Option<Self::Future> {
        let response = result.as_ref().ok().filter(|r| r.status() == StatusCode::TOO_MANY_REQUESTS)?;
        // A disruption budget also rejects evictions with 429, which the caller must see.
        if request.uri().path().ends_with("/eviction") {
            return None;
        }
        let seconds: u64 = response.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
        let delay = Duration::from_secs(seconds.max(1));
        self.budget = self.budget.checked_sub(delay)?;
        Some(tokio::time::sleep(delay))
    }

    fn clone_request(&mut self, request: &Request<Body>) -> Option<Request<Body>> {
        Policy::<_, Response<B>, _>::clone_request(&mut RetryPolicy::default(), request)
    }
}

fn with_user_agent(mut config: Config) -> anyhow::Result<Config> {
    let value = concat!(env!("CARGO_PKG_NAME"), "/", env!("CARGO_PKG_VERSION")).parse()?;
    config.headers.push((USER_AGENT, value));
    Ok(config)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Instant;

    use k8s_openapi::api::core::v1::Pod;
    use kube::Api;
    use kube::api::EvictParams;
    use kube::client::Body;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const SHORT_TIMEOUTS: Timeouts = Timeouts {
        connect: Duration::from_millis(300),
        response: Duration::from_millis(300),
        silence: SILENCE_TIMEOUT,
    };

    const BUSY_FOR_A_SECOND: &str =
        "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n";

    /// Starts a server that counts requests and sends these responses in order, repeating the last. With an
    /// empty list, it never responds. Returns its clients, the request count and the last request in lowercase.
    async fn server(
        responses: &'static [&'static str],
    ) -> (Clients, Arc<AtomicUsize>, Arc<std::sync::Mutex<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let (count, head) = (Arc::new(AtomicUsize::new(0)), Arc::new(std::sync::Mutex::new(String::new())));
        let (request_count, last_request) = (Arc::clone(&count), Arc::clone(&head));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (request_count, last_request) = (Arc::clone(&request_count), Arc::clone(&last_request));
                tokio::spawn(async move {
                    let mut buffer = vec![0; 4096];
                    while let Ok(read @ 1..) = stream.read(&mut buffer).await {
                        let index = request_count.fetch_add(1, Ordering::SeqCst);
                        *last_request.lock().unwrap() =
                            String::from_utf8_lossy(&buffer[..read]).to_lowercase();
                        let Some(response) = responses.get(index).or(responses.last()) else { continue };
                        stream.write_all(response.as_bytes()).await.unwrap();
                    }
                });
            }
        });
        let _ = valkey_cluster_core::protocol::tls_verifier::crypto_provider().install_default();
        let clients = create_clients(Config::new(url), NonZeroU32::new(50).unwrap(), SHORT_TIMEOUTS).unwrap();
        (clients, count, head)
    }

    #[tokio::test]
    async fn does_not_retry_rejected_eviction() {
        let (clients, count, last_request) = server(&[BUSY_FOR_A_SECOND]).await;
        let began = Instant::now();
        let pods: Api<Pod> = Api::namespaced(clients.api, "ns");
        let error = pods.evict("p", &EvictParams::default()).await.unwrap_err();
        assert!(matches!(&error, kube::Error::Api(status) if status.code == 429), "{error}");
        assert_eq!(count.load(Ordering::SeqCst), 1);
        assert!(began.elapsed() < Duration::from_millis(900), "an eviction should ignore Retry-After");
        let agent = format!("user-agent: valkey-cluster-operator/{}", env!("CARGO_PKG_VERSION"));
        assert!(last_request.lock().unwrap().contains(&agent), "{}", last_request.lock().unwrap());
    }

    #[tokio::test]
    async fn honours_retry_after() {
        const POD: &str = "HTTP/1.1 200 OK\r\nContent-Length: 46\r\n\r\n\
            {\"apiVersion\":\"v1\",\"kind\":\"Pod\",\"metadata\":{}}";
        let (clients, count, _) = server(&[BUSY_FOR_A_SECOND, POD]).await;
        let began = Instant::now();
        let pods: Api<Pod> = Api::namespaced(clients.api, "ns");
        pods.get("p").await.unwrap();
        assert_eq!(count.load(Ordering::SeqCst), 2);
        assert!(began.elapsed() >= Duration::from_secs(1), "the client should honour Retry-After");
    }

    #[tokio::test(start_paused = true)]
    async fn stops_retrying_when_budget_is_spent() {
        let mut policy = RetryAfterPolicy { budget: RETRY_BUDGET };
        let mut retries = |retry_after: &str| {
            let refusal = Response::builder().status(429).header(RETRY_AFTER, retry_after).body(()).unwrap();
            policy.retry(&mut Request::new(Body::empty()), &mut Ok(refusal)).is_some()
        };
        assert!(!retries("6") && !retries("soon"), "excessive or invalid delays should not be retried");
        assert!(retries("3") && retries("0") && retries("1"), "delays totalling 5 s should be retried");
        assert!(!retries("1"));
    }

    #[tokio::test]
    async fn times_out_on_unresponsive_server() {
        let (clients, _, _) = server(&[]).await;
        for client in [clients.api, clients.lease] {
            let pods: Api<Pod> = Api::namespaced(client, "ns");
            let began = Instant::now();
            let outcome = tokio::time::timeout(Duration::from_secs(10), pods.get("p")).await;
            assert!(outcome.expect("the request should time out within 10 s").is_err());
            assert!(began.elapsed() >= SHORT_TIMEOUTS.response);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rate_limit_applies_from_first_second() {
        let inner =
            tower::service_fn(|_: http::Request<Body>| async { Ok::<_, std::convert::Infallible>(()) });
        let mut service = rate_limited(inner, NonZeroU32::new(50).unwrap());
        let began = tokio::time::Instant::now();
        let mut by_second = std::collections::BTreeMap::<u64, u32>::new();
        for _ in 0..200 {
            let request = http::Request::new(Body::empty());
            service.ready().await.unwrap().call(request).await.unwrap();
            *by_second.entry(began.elapsed().as_secs()).or_default() += 1;
        }
        assert!(by_second.values().all(|n| *n <= 50), "{by_second:?}");
        assert!(began.elapsed() <= Duration::from_secs(4), "throttled too much: {:?}", began.elapsed());
    }
}
