//! Measures a cluster's load in the background, so that measuring never delays a failover.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::model::balance::{BalanceSettings, Load, LoadObservation, LoadWindow, Look, Reading};
use crate::model::{Moment, Shard};
use crate::util::parallel;
use crate::valkey::load::{read_counters, sample_key_sizes};
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{ConnectOptions, Connector};

/// Maximum number of primaries queried concurrently.
const PARALLEL: usize = 8;

/// Measurement settings and targets, updated by each pass.
#[derive(Clone, Debug)]
pub struct LoadOrder {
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
pub struct LoadWatch {
    since: Moment,
    order: watch::Sender<LoadOrder>,
    latest: watch::Receiver<Option<Arc<Load>>>,
    task: JoinHandle<()>,
}

impl LoadWatch {
    /// Starts measuring, taking the first sample immediately.
    pub fn start(order: LoadOrder, connector: Arc<dyn Connector>, since: Moment) -> Self {
        let ((order, orders), (results, latest)) = (watch::channel(order), watch::channel(None));
        Self { since, order, latest, task: tokio::spawn(measure(orders, results, connector)) }
    }

    /// Whether this watch uses the metric and window that `settings` specifies.
    pub fn measures_for(&self, settings: &BalanceSettings) -> bool {
        let own = self.order.borrow().settings;
        (own.by, own.window_ms) == (settings.by, settings.window_ms)
    }

    /// Updates the configuration for future samples and returns the latest result.
    pub fn renew(&self, order: LoadOrder) -> LoadObservation {
        self.order.send_replace(order);
        LoadObservation { since: self.since, latest: self.latest.borrow().clone() }
    }
}

impl Drop for LoadWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn measure(
    orders: watch::Receiver<LoadOrder>,
    results: watch::Sender<Option<Arc<Load>>>,
    connector: Arc<dyn Connector>,
) {
    let mut window = LoadWindow::new(orders.borrow().settings.by);
    let began = Instant::now();
    loop {
        let now = Moment(i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX));
        let order = orders.borrow().clone();
        let look = look_at_primaries(&order, connector.as_ref(), &mut window, now).await;
        window.record(look.inspect_err(|why| tracing::debug!(%why, "failed to read the load")).ok());
        results.send_replace(window.load());
        sleep(Duration::from_millis(window.interval_ms(&order.settings).unsigned_abs())).await;
    }
}

/// Reads all primaries' counters, and also samples key sizes if the window needs them.
async fn look_at_primaries(
    order: &LoadOrder,
    connector: &dyn Connector,
    window: &mut LoadWindow,
    now: Moment,
) -> Result<Look, ValkeyError> {
    let samples = window.needs_key_sizes(&order.settings, now) && !order.primaries.is_empty();
    let reads = order.primaries.values().map(|at| read_primary(order, connector, *at, samples).boxed());
    let read = parallel::join_limited(reads.collect(), PARALLEL).await;
    let (readings, sizes): (Vec<_>, Vec<_>) = read.into_iter().collect::<Result<_, _>>()?;
    if samples {
        window.record_key_sizes(sizes.into_iter().flatten().collect(), now);
    }
    Ok(order.primaries.keys().copied().zip(readings).collect())
}

async fn read_primary(
    order: &LoadOrder,
    connector: &dyn Connector,
    at: SocketAddr,
    samples: bool,
) -> Result<(Reading, Vec<(u16, u64)>), ValkeyError> {
    let node = connector.connect(at, &order.access).await?;
    let reading = read_counters(node.as_ref(), order.has_io_threads).await?;
    let sizes = if samples { sample_key_sizes(node.as_ref(), &reading).await? } else { Vec::new() };
    Ok((reading, sizes))
}
