//! A client that sends a fixed share of its requests to a few hot slots. It waits for each pipeline to
//! complete before sending the next, so the busiest shard limits its throughput.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ledger::resp::{Reply, SLOTS, key_slot};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::harness::load::bulk_data::random_text;
use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::TICK;

/// Number of requests per pipeline.
const PIPELINE_SIZE: usize = 60;
/// Distance between the *cold* slots, which share the requests that do not go to the hot slots.
const COLD_SLOT_STRIDE: u16 = 32;
/// Reply timeout, after which the client refreshes its slot map.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Size of each value, in bytes.
const VALUE_BYTES: usize = 30_000;
/// A script that takes about 0.2 ms. The shebang makes Valkey attribute its CPU time to the key's slot.
const SCRIPT: &str =
    "#!lua\nlocal x = 0; for i = 1, 20000 do x = x + i end; return redis.call('INCR', KEYS[1])";

/// What each request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requests {
    /// Runs a script, as fast as the nodes allow.
    Scripts,
    /// Reads or occasionally writes a value, at a total of 45 MB/s.
    Values,
}

/// The hot slots and their share of the requests. The rest is spread over all shards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Skew {
    pub(crate) slots: &'static [u16],
    pub(crate) percent: usize,
}

/// The running client, which stops on drop.
pub(crate) struct SkewedLoad {
    skew: watch::Sender<Skew>,
    reply_count: watch::Receiver<usize>,
    task: JoinHandle<()>,
}

impl Drop for SkewedLoad {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl SkewedLoad {
    /// Starts the client.
    pub(crate) fn start(cluster: &Cluster, requests: Requests, skew: Skew) -> Self {
        let ((skew, skew_updates), (counter, reply_count)) = (watch::channel(skew), watch::channel(0));
        let cluster = cluster.clone();
        let task = tokio::spawn(async move {
            // Errors are expected during slot migrations. The write checker measures their impact.
            while send_until_slots_move(&cluster, requests, &skew_updates, &counter).await.is_err() {
                sleep(TICK).await;
            }
        });
        Self { skew, reply_count, task }
    }

    /// Changes the skew, starting with the next pipeline.
    pub(crate) fn set(&self, skew: Skew) {
        self.skew.send_replace(skew);
    }

    /// Measures the requests per second over the given period.
    pub(crate) async fn rate(&self, time: Duration) -> Result<f64> {
        let (before, began) = (*self.reply_count.borrow(), Instant::now());
        sleep(time).await;
        let reply_count = u32::try_from(*self.reply_count.borrow() - before)?;
        Ok(f64::from(reply_count) / began.elapsed().as_secs_f64())
    }
}

/// Sends pipelines until a request fails, typically because its slot has moved. `ASK` redirects are ignored.
async fn send_until_slots_move(
    cluster: &Cluster,
    requests: Requests,
    skew_updates: &watch::Receiver<Skew>,
    counter: &watch::Sender<usize>,
) -> Result<()> {
    let mut pipelines = Pipelines::new(cluster, REPLY_TIMEOUT).await?;
    let mut pace = interval(Duration::from_millis(if requests == Requests::Values { 40 } else { 1 }));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        pace.tick().await;
        let (skew, pipelines_sent) = (*skew_updates.borrow(), *counter.borrow() / PIPELINE_SIZE);
        let commands: Vec<_> =
            slots_of(skew, pipelines_sent).map(|slot| command(requests, slot, pipelines_sent)).collect();
        let replies = pipelines.send(&commands).await?;
        let error = replies.iter().filter_map(Reply::error).find(|error| !error.starts_with("ASK"));
        ensure!(error.is_none(), "{error:?}");
        counter.send_modify(|count| *count += PIPELINE_SIZE);
    }
}

/// Returns the slots for the next pipeline, given the number of pipelines already sent.
fn slots_of(skew: Skew, pipelines_sent: usize) -> impl Iterator<Item = u16> {
    let hot = PIPELINE_SIZE * skew.percent / 100;
    // The multiplier 197 is coprime with the number of cold slots, so every cold slot is visited. It is
    // also large enough for each pipeline to reach every shard.
    let cold = (0..PIPELINE_SIZE - hot).map(move |n| {
        (pipelines_sent * (PIPELINE_SIZE - hot) + n) * 197 % usize::from(SLOTS / COLD_SLOT_STRIDE)
    });
    let cold = cold.filter_map(|n| u16::try_from(n).ok()).map(|n| n * COLD_SLOT_STRIDE);
    skew.slots.iter().copied().cycle().take(hot).chain(cold)
}

/// Returns a fixed key that hashes to `slot`.
fn key_in(slot: u16) -> &'static str {
    static KEYS: LazyLock<BTreeMap<u16, String>> = LazyLock::new(|| {
        let keys = (0..300_000).map(|n| format!("skewed:{n}"));
        keys.map(|key| (key_slot(&key), key)).collect()
    });
    KEYS.get(&slot).map_or("", String::as_str)
}

/// Builds one request. With `Requests::Values`, the first 20 pipelines write, to populate the keys.
/// After that, every tenth pipeline writes and the others read.
fn command(requests: Requests, slot: u16, pipelines_sent: usize) -> Command<'static> {
    let key = key_in(slot);
    let argv = match requests {
        Requests::Scripts => vec!["EVAL", SCRIPT, "1", key],
        Requests::Values if pipelines_sent < 20 || pipelines_sent.is_multiple_of(10) => {
            vec!["SET", key, random_text(VALUE_BYTES)]
        }
        Requests::Values => vec!["GET", key],
    };
    Command { slot, argv }
}
