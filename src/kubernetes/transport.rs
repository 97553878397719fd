//! The HTTP stack under each Kubernetes client, on sockets that notice when their peer falls silent.
//!
//! A NAT or load balancer that forgets a connection drops its packets without closing it. kube has no setting for
//! socket options, so this assembles its usual layers around a connector with TCP keepalives and `TCP_USER_TIMEOUT`.
//! The peer's kernel acknowledges packets however busy the API server is, so a slow server keeps its connections.
//! Every connection uses HTTP/1.1.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use hyper::body::Incoming;
use hyper::rt::{Read, Write};
use hyper::{Request, Response, Uri};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::client::legacy::{Builder, Client};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::Config;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ClientBuilder, ConfigExt};
use tower::retry::RetryLayer;
use tower::util::BoxService;
use tower::{BoxError, Service, ServiceBuilder, ServiceExt};

/// The idle time before a keepalive probe, and between probes. This is the shortest that Linux allows, so that
/// several probes must be lost before a connection is given up.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Sends authenticated requests to the API server.
pub(super) type Transport = BoxService<Request<Body>, Response<Incoming>, BoxError>;

/// Returns a client builder whose connections fail once their packets go unacknowledged for `silence`. With a proxy,
/// that applies to the connection to the proxy.
///
/// # Errors
/// If the certificates, the credentials or the proxy are unusable.
pub(super) fn client_builder(config: &Config, silence: Duration) -> Result<ClientBuilder<Transport>> {
    let tcp = tcp_connector(silence);
    let Some(proxy) = &config.proxy_url else { return builder_with(tcp, config) };
    match proxy.scheme_str() {
        Some("socks5" | "socks5h") => builder_with(SocksV5::new(proxy.clone(), tcp), config),
        Some("http") => builder_with(tunnel(proxy, tcp, config)?, config),
        Some("https") => {
            let tls = config.rustls_https_connector_with_connector(tcp)?;
            builder_with(tunnel(proxy, tls, config)?, config)
        }
        _ => bail!("the proxy's scheme is not supported: use http, https or socks5"),
    }
}

fn tcp_connector(silence: Duration) -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_keepalive(Some(PROBE_INTERVAL));
    connector.set_keepalive_interval(Some(PROBE_INTERVAL));
    connector.set_keepalive_retries(u32::try_from(silence.as_secs() / PROBE_INTERVAL.as_secs()).ok());
    // No probes are sent while a request is unacknowledged, and TCP would retransmit it for 15 minutes.
    #[cfg(target_os = "linux")]
    connector.set_tcp_user_timeout(Some(silence));
    connector
}

/// Returns a connector that tunnels through an HTTP proxy, and logs in with the credentials in its URL.
fn tunnel<C>(proxy: &Uri, connector: C, config: &Config) -> Result<Tunnel<C>> {
    let parsed = Matcher::builder().all(proxy.to_string()).build_lossy().intercept(&config.cluster_url);
    let parsed = parsed.context("a proxy requires an API server URL that starts with http:// or https://")?;
    let tunnel = Tunnel::new(parsed.uri().clone(), connector);
    Ok(match parsed.basic_auth() {
        Some(credentials) => tunnel.with_auth(credentials.clone()),
        None => tunnel,
    })
}

/// Adds TLS, timeouts, a connection pool, retries and authentication to a connector.
fn builder_with<C>(connector: C, config: &Config) -> Result<ClientBuilder<Transport>>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: std::error::Error + Send + Sync + 'static,
{
    let mut connector = TimeoutConnector::new(config.rustls_https_connector_with_connector(connector)?);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    connector.set_reset_reader_on_write(config.reset_reader_on_write);
    let pool: Client<_, Body> =
        Builder::new(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector);
    let transport = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.default_retry.then(|| RetryLayer::new(RetryPolicy::server_retry())))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(pool);
    Ok(ClientBuilder::new(transport.boxed(), &config.default_namespace))
}
