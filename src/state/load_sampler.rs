//! Measures a cluster's load in the background, so that measuring never delays a failover.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::model::balance::{BalanceSettings, Load, LoadObservation, LoadSample, LoadWindow, Reading};
use crate::model::{Moment, Shard};
use crate::util::parallel;
use crate::valkey::load::{read_counters, sample_key_sizes};
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{ConnectOptions, Connector};

/// Maximum number of primaries queried concurrently.
const CONCURRENCY: usize = 8;

/// Measurement settings and targets, updated by each pass.
#[derive(Clone, Debug)]
pub struct LoadSamplerConfig {
    /// `spec.balance`.
    pub settings: BalanceSettings,
    /// Whether the nodes run with `io-threads`.
    pub has_io_threads: bool,
    /// The address of each primary.
    pub primaries: BTreeMap<Shard, SocketAddr>,
    /// Connection options.
    pub access: ConnectOptions,
}

/// Measures one cluster's load until dropped.
#[derive(Debug)]
pub struct LoadSampler {
    /// When measuring started.
    since: Moment,
    config: watch::Sender<LoadSamplerConfig>,
    latest: watch::Receiver<Option<Arc<Load>>>,
    task: JoinHandle<()>,
}

impl LoadSampler {
    /// Starts measuring, taking the first sample immediately.
    pub fn start(config: LoadSamplerConfig, connector: Arc<dyn Connector>, since: Moment) -> Self {
        let ((config, config_updates), (results, latest)) = (watch::channel(config), watch::channel(None));
        Self {
            since,
            config,
            latest,
            task: tokio::spawn(run_sampling_loop(config_updates, results, connector)),
        }
    }

    /// Whether this sampler uses the metric and window that `settings` specifies.
    pub fn matches_settings(&self, settings: &BalanceSettings) -> bool {
        let current = self.config.borrow().settings;
        (current.by, current.window_ms) == (settings.by, settings.window_ms)
    }

    /// Updates the configuration for future samples and returns the latest result.
    pub fn update_and_observe(&self, config: LoadSamplerConfig) -> LoadObservation {
        self.config.send_replace(config);
        LoadObservation { since: self.since, latest: self.latest.borrow().clone() }
    }
}

impl Drop for LoadSampler {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Samples the primaries forever, and publishes the load over the sliding window after each sample.
async fn run_sampling_loop(
    config_updates: watch::Receiver<LoadSamplerConfig>,
    results: watch::Sender<Option<Arc<Load>>>,
    connector: Arc<dyn Connector>,
) {
    let mut window = LoadWindow::new(config_updates.borrow().settings.by);
    let began = Instant::now();
    loop {
        let now = Moment(i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX));
        let config = config_updates.borrow().clone();
        let sample = sample_primaries(&config, connector.as_ref(), &mut window, now).await;
        window.record(sample.inspect_err(|why| tracing::debug!(%why, "failed to read the load")).ok());
        results.send_replace(window.load());
        sleep(Duration::from_millis(window.interval_ms(&config.settings).unsigned_abs())).await;
    }
}

/// Reads all primaries' counters, and also samples key sizes if the window needs them.
async fn sample_primaries(
    config: &LoadSamplerConfig,
    connector: &dyn Connector,
    window: &mut LoadWindow,
    now: Moment,
) -> Result<LoadSample, ValkeyError> {
    let needs_sizes = window.needs_key_sizes(&config.settings, now) && !config.primaries.is_empty();
    let reads =
        config.primaries.values().map(|addr| read_primary(config, connector, *addr, needs_sizes).boxed());
    let results = parallel::join_limited(reads.collect(), CONCURRENCY).await;
    let (readings, sizes): (Vec<_>, Vec<_>) = results.into_iter().collect::<Result<_, _>>()?;
    if needs_sizes {
        window.record_key_sizes(sizes.into_iter().flatten().collect(), now);
    }
    Ok(config.primaries.keys().copied().zip(readings).collect())
}

/// Returns a primary's load counters and, if `needs_sizes` is set, each slot's mean sampled key size in bytes.
async fn read_primary(
    config: &LoadSamplerConfig,
    connector: &dyn Connector,
    addr: SocketAddr,
    needs_sizes: bool,
) -> Result<(Reading, Vec<(u16, u64)>), ValkeyError> {
    let node = connector.connect(addr, &config.access).await?;
    let reading = read_counters(node.as_ref(), config.has_io_threads).await?;
    let sizes = if needs_sizes { sample_key_sizes(node.as_ref(), &reading).await? } else { Vec::new() };
    Ok((reading, sizes))
}
