//! The `exporter` subcommand, which serves metrics for the Valkey node in the same Pod. It replaces
//! `redis_exporter` and accepts the same environment variables.
//!
//! It speaks RESP directly instead of using the `fred` client library, whose handshake includes a command that
//! the exporter's user is not allowed to run.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::future::BoxFuture;
use hyper::StatusCode;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use valkey_cluster_socket::{Socket, UNEXPECTED_REPLY};

use crate::cli::{ExporterFlags, NodeAddress};
use crate::telemetry::http::{self, Page, Pages};
use crate::valkey::protocol::node_metrics::{Detail, NodeMetrics};
use crate::valkey::protocol::resp::{Value, encode};
use valkey_cluster_core::resources::tls::any_certificate::config_accepting_any_certificate;

/// Total timeout for querying the node.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum reply size in bytes. On Valkey 9.1.2, `INFO everything` is 10 KB, plus about 100 bytes for
/// each distinct command that has been called.
const MAX_REPLY_BYTES: usize = 4 << 20;

/// Serves the node's metrics until `stop` is cancelled.
///
/// # Errors
/// If the address is in use, or TLS cannot be set up.
pub async fn run(flags: &ExporterFlags, stop: CancellationToken) -> anyhow::Result<()> {
    let address = flags.listen.0;
    let listener = http::bind_any_family(address).await.with_context(|| {
        format!("cannot listen on {address}; choose another address with --web.listen-address")
    })?;
    // Skip verification: certificates do not cover the loopback address, and no other Pod can listen on
    // it.
    let tls = flags.node.tls.then(config_accepting_any_certificate).transpose()?.map(Arc::new);
    tracing::info!(%address, node = %flags.node, "serving node metrics");
    http::serve_pages(
        listener,
        Arc::new(NodePage { flags: flags.clone(), tls, scrape_lock: Mutex::new(()) }),
        stop,
    )
    .await;
    Ok(())
}

struct NodePage {
    flags: ExporterFlags,
    tls: Option<Arc<ClientConfig>>,
    /// Serializes scrapes from all clients.
    scrape_lock: Mutex<()>,
}

impl Pages for NodePage {
    fn page<'a>(&'a self, path: &'a str, _: &'a str) -> BoxFuture<'a, Option<Page>> {
        Box::pin(async move {
            Some(match path {
                "/metrics" => Page::metrics(self.metrics().await),
                "/health" => Page::plain_text(StatusCode::OK, "ok\n"),
                _ => Page::plain_text(StatusCode::NOT_FOUND, "not found; use /metrics or /health\n"),
            })
        })
    }
}

impl NodePage {
    async fn metrics(&self) -> String {
        let _guard = self.scrape_lock.lock().await;
        let replies = match timeout(REPLY_TIMEOUT, self.scrape()).await {
            Ok(replies) => replies,
            Err(_) => Err(anyhow::anyhow!("no reply within {} s", REPLY_TIMEOUT.as_secs())),
        };
        let mut page = NodeMetrics::new(Detail::All);
        match replies {
            Ok([info, cluster]) => {
                page.add_node(None, &info, &cluster, None);
                // `None` records that this scrape had no error.
                page.add_error(None);
            }
            Err(error) => {
                let why = format!("{error:#}");
                tracing::warn!(why, "failed to scrape the node");
                page.add_unresponsive(None);
                page.add_error(Some(&why));
            }
        }
        page.text()
    }

    async fn connect(&self) -> anyhow::Result<Socket> {
        let NodeAddress { host, port, .. } = &self.flags.node;
        let stream = TcpStream::connect((host.as_str(), *port)).await.context("cannot connect")?;
        // The certificate is not verified, so the password must not leave this Pod.
        ensure!(stream.peer_addr()?.ip().is_loopback(), "the node is not in this Pod");
        match &self.tls {
            None => Ok(Socket::new(stream, MAX_REPLY_BYTES)),
            Some(tls) => {
                let name = ServerName::try_from("localhost")?;
                Socket::with_tls(stream, tls, name, MAX_REPLY_BYTES).await.context("TLS failed")
            }
        }
    }

    /// Returns the node's replies to `INFO everything` and `CLUSTER INFO`.
    async fn scrape(&self) -> anyhow::Result<[String; 2]> {
        let mut socket = self.connect().await?;
        let password = self.flags.password.as_ref().map(|password| password.0.as_str());
        if let Some(password) = password.filter(|password| !password.is_empty()) {
            let user = self.flags.user.as_deref().filter(|user| !user.is_empty()).unwrap_or("default");
            socket.send(&encode([["AUTH", user, password]])).await?;
            read_text_reply(&mut socket).await.context("the node refuses the login")?;
        }
        socket.send(&encode([["INFO", "everything"], ["CLUSTER", "INFO"]])).await?;
        Ok([
            read_text_reply(&mut socket).await.context("INFO")?,
            read_text_reply(&mut socket).await.context("CLUSTER INFO")?,
        ])
    }
}

/// Reads a string reply. Error replies keep the node's wording, which appears in a metric label.
async fn read_text_reply(socket: &mut Socket) -> anyhow::Result<String> {
    match socket.next_value().await? {
        Some(Value::Text(text)) => Ok(String::from_utf8_lossy(&text).trim_end().to_owned()),
        Some(Value::Error(error)) => bail!("{}", error.trim_end()),
        _ => bail!(UNEXPECTED_REPLY),
    }
}

#[cfg(test)]
mod tests;
