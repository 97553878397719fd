//! Measures slot sizes in the background, so that measuring never delays a failover.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use tokio::task::JoinSet;

use crate::model::Snapshot;
use crate::model::balance::{PerSlot, Reading, SizeObservation, SizeSurvey};
use crate::util::parallel;
use crate::valkey::load::read_sizes;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{ConnectOptions, Connector};

/// Maximum number of primaries queried concurrently.
const CONCURRENCY: usize = 8;

/// A primary's counters, and pairs of a slot and the mean size in bytes of a few keys sampled from it.
type Sample = (Reading, Vec<(u16, u64)>);

/// Measures one cluster's slot sizes. Dropping it cancels any measurement in progress.
#[derive(Debug, Default)]
pub struct SizeSampler {
    survey: SizeSurvey,
    /// The measurement task, if one is running.
    running: JoinSet<Vec<Result<Sample, ValkeyError>>>,
}

impl SizeSampler {
    /// Returns the latest sizes and starts measuring the primaries that are due. `port` is their client
    /// port.
    pub fn update_and_observe(
        &mut self,
        snapshot: &Snapshot,
        connector: &Arc<dyn Connector>,
        port: u16,
        access: &ConnectOptions,
    ) -> SizeObservation {
        for sample in self.running.try_join_next().and_then(Result::ok).unwrap_or_default() {
            match sample {
                Ok((reading, sizes)) => self.survey.record(&reading, &PerSlot::from_iter(sizes)),
                Err(why) => tracing::warn!(%why, "failed to measure slot sizes"),
            }
        }
        let due = if self.running.is_empty() { self.survey.take_due(snapshot) } else { Vec::new() };
        if !due.is_empty() {
            let primaries = due.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
            self.running.spawn(measure_primaries(primaries, Arc::clone(connector), access.clone()));
        }
        self.survey.observe(snapshot)
    }
}

async fn measure_primaries(
    primaries: Vec<SocketAddr>,
    connector: Arc<dyn Connector>,
    access: ConnectOptions,
) -> Vec<Result<Sample, ValkeyError>> {
    let reads = primaries.iter().map(|addr| read_primary(connector.as_ref(), *addr, &access).boxed());
    parallel::join_limited(reads.collect(), CONCURRENCY).await
}

async fn read_primary(
    connector: &dyn Connector,
    addr: SocketAddr,
    access: &ConnectOptions,
) -> Result<Sample, ValkeyError> {
    read_sizes(connector.connect(addr, access).await?.as_ref()).await
}
