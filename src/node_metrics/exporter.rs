//! The subcommand `exporter`: metrics of the Valkey node in the same Pod, as a replacement for
//! `redis_exporter`. It takes the same variables.
//!
//! It does not use the client of the operator, which greets with a command that the user of the
//! exporter may not run.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::future::BoxFuture;
use hyper::StatusCode;
use rustls::pki_types::ServerName;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

use crate::cli::{ExporterFlags, NodeAddress};
use crate::telemetry::http::{self, Page, Pages};
use crate::valkey::protocol::node_metrics::{Detail, NodeMetrics};
use valkey_cluster_core::resources::tls::any_certificate::config_accepting_any_certificate;

/// Time that the node has for all replies.
const REPLY: Duration = Duration::from_secs(2);
/// Most bytes that are read from the node. `INFO everything` of Valkey 9.1.2 has 10 KB, and some
/// 100 bytes more for each command that was called.
const LONGEST: u64 = 4 << 20;

/// Serves the metrics of the node until `stop`.
///
/// # Errors
/// If the address is in use, or TLS cannot be set up.
pub async fn run(flags: &ExporterFlags, stop: CancellationToken) -> anyhow::Result<()> {
    let address = flags.listen.0;
    let listener = http::bind_any_family(address).await.with_context(|| {
        format!("cannot listen on {address}; choose another address with --web.listen-address")
    })?;
    // No certificate names the loopback address, and no other Pod can be there.
    let tls = flags.node.tls.then(config_accepting_any_certificate).transpose()?;
    let tls = tls.map(|config| TlsConnector::from(Arc::new(config)));
    tracing::info!(%address, node = %flags.node, "serving node metrics");
    http::serve_pages(listener, Arc::new(NodePage { flags: flags.clone(), tls, turn: Mutex::new(()) }), stop)
        .await;
    Ok(())
}

struct NodePage {
    flags: ExporterFlags,
    tls: Option<TlsConnector>,
    /// One scrape at a time, whoever asks.
    turn: Mutex<()>,
}

impl Pages for NodePage {
    fn page<'a>(&'a self, path: &'a str, _: &'a str) -> BoxFuture<'a, Option<Page>> {
        Box::pin(async move {
            Some(match path {
                "/metrics" => Page::metrics(self.metrics().await),
                "/health" => Page::sentence(StatusCode::OK, "ok\n"),
                _ => Page::sentence(StatusCode::NOT_FOUND, "not found; use /metrics or /health\n"),
            })
        })
    }
}

impl NodePage {
    async fn metrics(&self) -> String {
        let _turn = self.turn.lock().await;
        let replies = match timeout(REPLY, self.ask()).await {
            Ok(replies) => replies,
            Err(_) => Err(anyhow::anyhow!("no reply within {} s", REPLY.as_secs())),
        };
        let mut page = NodeMetrics::new(Detail::All);
        match replies {
            Ok([info, cluster]) => {
                page.add_node(None, &info, &cluster);
                page.add_error(None);
            }
            Err(error) => {
                let why = format!("{error:#}");
                tracing::warn!(why, "failed to scrape the node");
                page.add_silent(None);
                page.add_error(Some(&why));
            }
        }
        page.text()
    }

    async fn ask(&self) -> anyhow::Result<[String; 2]> {
        let NodeAddress { host, port, .. } = &self.flags.node;
        let stream = TcpStream::connect((host.as_str(), *port)).await.context("cannot connect")?;
        // The certificate is not verified, and the password is for this Pod only.
        ensure!(stream.peer_addr()?.ip().is_loopback(), "the node is not in this Pod");
        match &self.tls {
            None => self.replies(stream).await,
            Some(tls) => {
                let name = ServerName::try_from("localhost")?;
                self.replies(tls.connect(name, stream).await.context("TLS failed")?).await
            }
        }
    }

    async fn replies(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> anyhow::Result<[String; 2]> {
        let (read, mut write) = tokio::io::split(stream);
        let mut read = BufReader::new(read.take(LONGEST));
        let password = self.flags.password.as_ref().map(|password| password.0.as_str());
        if let Some(password) = password.filter(|password| !password.is_empty()) {
            let user = self.flags.user.as_deref().filter(|user| !user.is_empty()).unwrap_or("default");
            write.write_all(encode_command(&["AUTH", user, password]).as_bytes()).await?;
            write.flush().await?;
            read_text_reply(&mut read).await.context("the node refuses the login")?;
        }
        let asked = [encode_command(&["INFO", "everything"]), encode_command(&["CLUSTER", "INFO"])].concat();
        write.write_all(asked.as_bytes()).await?;
        write.flush().await?;
        Ok([
            read_text_reply(&mut read).await.context("INFO")?,
            read_text_reply(&mut read).await.context("CLUSTER INFO")?,
        ])
    }
}

/// Returns a command as it is sent.
fn encode_command(words: &[&str]) -> String {
    let word = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
    format!("*{}\r\n{}", words.len(), words.iter().map(word).collect::<String>())
}

/// Reads a reply that is a text.
async fn read_text_reply(read: &mut (impl AsyncBufRead + Unpin)) -> anyhow::Result<String> {
    let mut line = String::new();
    read.read_line(&mut line).await?;
    let line = line.trim_end();
    match line.split_at_checked(1) {
        Some(("+", text)) => Ok(text.to_owned()),
        Some(("-", error)) => bail!("{error}"),
        Some(("$", length)) => {
            let length: u64 = length.parse().ok().filter(|n| *n < LONGEST).context("an unexpected length")?;
            let mut text = Vec::new();
            // The text ends with a line break.
            read.take(length + 2).read_to_end(&mut text).await?;
            ensure!(text.len() as u64 == length + 2, "the reply is incomplete");
            Ok(String::from_utf8_lossy(&text).trim_end().to_owned())
        }
        _ => bail!("an unexpected reply"),
    }
}

#[cfg(test)]
mod tests;
