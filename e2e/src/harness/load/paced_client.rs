//! A client for a single-shard cluster that sends commands at a fixed data rate, and follows failovers.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ledger::resp::Reply;
use tokio::time::{Instant, sleep_until};

use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// The size of a pipeline's arguments, in bytes. It is small enough for the client buffers of a 128Mi node.
const PIPELINE_BYTES: usize = 64 << 10;
/// Timeout for a pipeline's replies. Writes are paused during a fork on a full node.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a pipeline is retried.
const RETRY_TIMEOUT: Duration = Duration::from_mins(2);
/// Prefixes of the errors after which an application retries a command.
const TRANSIENT_ERRORS: [&str; 7] =
    ["MOVED", "CLUSTERDOWN", "NOREPLICAS", "UNBLOCKED", "READONLY", "LOADING", "BUSY"];

/// A command and its arguments.
pub(crate) type Argv = Vec<String>;

/// Returns a command with these words.
pub(crate) fn argv(words: &[&str]) -> Argv {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Sends commands to the primary of a single-shard cluster. A command may run twice.
pub(crate) struct PacedClient<'a> {
    cluster: &'a Cluster,
    pipelines: Option<Pipelines>,
    /// The most bytes of arguments to send per second.
    pub(crate) bytes_per_second: u32,
}

impl<'a> PacedClient<'a> {
    pub(crate) fn new(cluster: &'a Cluster, bytes_per_second: u32) -> Self {
        Self { cluster, pipelines: None, bytes_per_second }
    }

    /// Sends the commands, and returns how many the node rejected because its memory was full.
    ///
    /// # Errors
    /// If a command fails for another reason, or the cluster stays unavailable.
    pub(crate) async fn send_all(&mut self, commands: impl IntoIterator<Item = Argv>) -> Result<usize> {
        let (mut commands, mut rejected) = (commands.into_iter().peekable(), 0);
        while commands.peek().is_some() {
            let (mut pipeline, mut bytes) = (Vec::new(), 0);
            while bytes < PIPELINE_BYTES
                && let Some(command) = commands.next()
            {
                bytes += command.iter().map(String::len).sum::<usize>();
                pipeline.push(command);
            }
            let next_at =
                Instant::now() + Duration::from_secs(1) * u32::try_from(bytes)? / self.bytes_per_second;
            for error in self.send(&pipeline).await?.iter().filter_map(Reply::error) {
                ensure!(error.starts_with("OOM"), "a command failed: {error}");
                rejected += 1;
            }
            sleep_until(next_at).await;
        }
        Ok(rejected)
    }

    /// Sends one pipeline without pacing, and returns its replies.
    ///
    /// # Errors
    /// If the cluster stays unavailable.
    pub(crate) async fn send(&mut self, pipeline: &[Argv]) -> Result<Vec<Reply>> {
        let command = |argv| Command { slot: 0, argv };
        let commands: Vec<Command<'_>> =
            pipeline.iter().map(|words| command(words.iter().map(String::as_str).collect())).collect();
        eventually("the primary to accept commands", RETRY_TIMEOUT, async || {
            let mut pipelines = match self.pipelines.take() {
                Some(pipelines) => pipelines,
                None => Pipelines::new(self.cluster, REPLY_TIMEOUT).await?,
            };
            let replies = pipelines.send(&commands).await?;
            for error in replies.iter().filter_map(Reply::error) {
                ensure!(!TRANSIENT_ERRORS.iter().any(|prefix| error.starts_with(prefix)), "{error}");
            }
            self.pipelines = Some(pipelines);
            Ok(replies)
        })
        .await
    }

    /// Sends one command without pacing, and returns its reply.
    ///
    /// # Errors
    /// If the cluster stays unavailable.
    pub(crate) async fn call(&mut self, words: &[&str]) -> Result<Reply> {
        self.send(&[argv(words)]).await?.pop().context("there is no reply")
    }
}
