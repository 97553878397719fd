//! Generates CPU load by running busy-loop scripts on every primary. To an autoscaler this looks like
//! real traffic, because each new shard takes a share of the load.
//!
//! The number of loop iterations is adjusted every second, so that the primaries' measured CPU usage adds up to the
//! target. A fixed number would miss the target: each new primary brings its own overhead, and shared cores vary in
//! speed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};

use crate::harness::valkey_cluster::Cluster;
use ledger::resp::{Access, Connection};

/// Loops for the number of iterations given as its argument.
const SCRIPT: &str = "local x = 0; for i = 1, tonumber(ARGV[1]) do x = x + i end; return 1";
/// Interval between script runs on each primary.
const PERIOD: Duration = Duration::from_millis(100);
/// Timeout for one script run, allowing for a busy machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of script iterations ("steps") used for calibration, which takes a few tenths of a second.
const CALIBRATION_STEPS: u64 = 20_000_000;

/// The fraction of the difference between target and measured CPU usage that each adjustment corrects.
const GAIN: f64 = 0.7;

/// CPU load that continues until this is dropped.
pub(crate) struct CpuLoad {
    /// The total load, in millicores.
    millicores: Arc<AtomicU32>,
    task: JoinHandle<()>,
}

impl Drop for CpuLoad {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl CpuLoad {
    /// Calibrates the script on this machine and starts with zero load.
    ///
    /// # Errors
    /// If a node cannot be reached.
    pub(crate) async fn start(cluster: &Cluster) -> Result<Self> {
        let access = cluster.access().await?;
        // Connect as the default user, since the operator's user has no permission to run scripts.
        let access = access.with_login(ledger::resp::Credentials::default());
        let first = *primaries(cluster).await?.first().context("there is no primary")?;
        let steps_per_cpu_second = steps_per_second(&access, first).await?;
        let millicores = Arc::new(AtomicU32::new(0));
        let task = tokio::spawn(generate_load(
            cluster.clone(),
            access,
            steps_per_cpu_second,
            Arc::clone(&millicores),
        ));
        Ok(Self { millicores, task })
    }

    /// Sets the total CPU usage of all primaries, including their other work, in millicores.
    pub(crate) fn set(&self, millicores: u32) {
        self.millicores.store(millicores, Ordering::Relaxed);
    }
}

/// Returns the number of script iterations per CPU second.
async fn steps_per_second(access: &Access, addr: SocketAddr) -> Result<f64> {
    let mut connection = Connection::open(access, addr, REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
    let before = cpu_seconds(&mut connection).await?;
    run_script(&mut connection, CALIBRATION_STEPS).await?;
    let seconds = cpu_seconds(&mut connection).await? - before;
    #[expect(clippy::cast_precision_loss, reason = "a measurement")]
    Ok(CALIBRATION_STEPS as f64 / seconds.max(0.001))
}

/// Returns the CPU time that the server has used, in seconds.
async fn cpu_seconds(connection: &mut Connection) -> Result<f64> {
    let reply = connection.call(&["INFO", "cpu"], REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
    let text = reply.text().context("the INFO reply should be text")?.to_owned();
    let value = |name: &str| text.lines().find_map(|l| l.strip_prefix(name)?.trim().parse::<f64>().ok());
    let (user, system) =
        value("used_cpu_user:").zip(value("used_cpu_sys:")).context("INFO cpu is incomplete")?;
    Ok(user + system)
}

async fn run_script(connection: &mut Connection, steps: u64) -> Result<()> {
    connection
        .call(&["EVAL", SCRIPT, "0", &steps.to_string()], REPLY_TIMEOUT)
        .await
        .map_err(anyhow::Error::msg)?;
    Ok(())
}

/// Runs the scripts forever. After every ten runs, compares the primaries' CPU usage with the target in
/// `millicores` and adjusts the work. The adjustment is skipped if a connection failed meanwhile.
async fn generate_load(
    cluster: Cluster,
    access: Access,
    steps_per_cpu_second: f64,
    millicores: Arc<AtomicU32>,
) {
    let mut ticker = interval(PERIOD);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut connections: Vec<(SocketAddr, Connection)> = Vec::new();
    // The CPU that the scripts should use on all primaries together, in cores.
    let mut script_cores = 0.0;
    loop {
        let target_cores = f64::from(millicores.load(Ordering::Relaxed)) / 1000.0;
        let (began, primary_count, before) =
            (Instant::now(), connections.len(), total_cpu_seconds(&mut connections).await);
        for _ in 0..10 {
            ticker.tick().await;
            run_on_primaries(&mut connections, script_cores * steps_per_cpu_second).await;
        }
        if let (Ok(before), Ok(after)) = (before, total_cpu_seconds(&mut connections).await)
            && connections.len() == primary_count
        {
            let used_cores = (after - before) / began.elapsed().as_secs_f64();
            script_cores = (script_cores + GAIN * (target_cores - used_cores)).clamp(0.0, 2.0 * target_cores);
        }
        // Shards come and go: open connections to new primaries once a second.
        let Ok(current_primaries) = primaries(&cluster).await else { continue };
        connections.retain(|(addr, _)| current_primaries.contains(addr));
        for addr in current_primaries {
            if !connections.iter().any(|(known, _)| *known == addr)
                && let Ok(connection) = Connection::open(&access, addr, REPLY_TIMEOUT).await
            {
                connections.push((addr, connection));
            }
        }
    }
}

async fn total_cpu_seconds(connections: &mut [(SocketAddr, Connection)]) -> Result<f64> {
    let mut total = 0.0;
    for (_, connection) in connections {
        total += cpu_seconds(connection).await?;
    }
    Ok(total)
}

/// Runs the script once on each connection, splitting one `PERIOD`'s worth of iterations evenly among them.
/// A failed connection is dropped, and reopened later if its node is still a primary.
async fn run_on_primaries(connections: &mut Vec<(SocketAddr, Connection)>, steps_per_second: f64) {
    if connections.is_empty() {
        return;
    }
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a few million steps"
    )]
    let steps = (steps_per_second * PERIOD.as_secs_f64() / connections.len() as f64) as u64;
    let runs = std::mem::take(connections).into_iter().map(async |(addr, mut connection)| {
        let result = run_script(&mut connection, steps).await;
        result.ok().map(|()| (addr, connection))
    });
    *connections = futures::future::join_all(runs).await.into_iter().flatten().collect();
}

/// Returns the addresses of the primaries.
async fn primaries(cluster: &Cluster) -> Result<Vec<SocketAddr>> {
    let check = cluster.check().await?;
    Ok(check.shards().iter().filter_map(|shard| shard.primary_addr).collect())
}
