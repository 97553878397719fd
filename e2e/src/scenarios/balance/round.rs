//! Runs one rebalancing round and verifies it with the nodes' counters. A *round* is the set of slot migrations
//! that the operator proposes in `Report` mode and carries out in `Automatic` mode.

use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{Stream, StreamExt as _};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use kube::runtime::{WatchStreamExt as _, watcher};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::model::balance::{Measure, mul_div};
use valkey_cluster_operator::valkey::protocol::Info;

use crate::harness::context::{Suite, TestContext};
use crate::harness::load::skewed_load::Skew;
use crate::harness::load::write_load::Load;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;

/// Timeout for each wait.
pub(super) const LIMIT: Duration = Duration::from_mins(3);
/// The period over which the operator measures load: the shortest `windowSeconds` that the spec allows.
pub(super) const WINDOW: Duration = Duration::from_secs(10);
/// Simulates six hot hash tags: six slots in the first of three shards get half of the requests.
pub(super) const HOT_TAGS: Skew = Skew { slots: &[101, 902, 1703, 2504, 3305, 4106], percent: 50 };
/// The maximum time between acknowledged writes to a key. The scaling scenarios use the same limit.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);
/// The maximum load on the busiest shard after a round, as a percentage of the mean.
const MAX_LOAD_PERCENT: u64 = 115;
/// The `Ready` reasons that indicate an unresponsive primary or replica.
const UNRESPONSIVE_REASONS: [&str; 2] = ["PrimaryBusy", "MissingReplicas"];

/// A cluster that starts with three shards of one replica each, and balances its load by `measure`.
pub(super) struct BalancedCluster<'c> {
    pub(super) context: &'c TestContext,
    pub(super) cluster: Cluster,
    measure: Measure,
    /// The value of `spec.resources.limits`.
    limits: Value,
}

impl<'c> BalancedCluster<'c> {
    /// Creates the cluster in `Report` mode with the given resource limits.
    pub(super) async fn new(context: &'c TestContext, measure: Measure, limits: Value) -> Result<Self> {
        let cluster = context.cluster(spec(3, &limits, Some((measure, "Report")))).await?;
        cluster.ready(cluster.applied, LIMIT).await?;
        Ok(Self { context, cluster, measure, limits })
    }

    /// Sets the number of shards and the mode; `None` removes `spec.balance`.
    pub(super) async fn set(&self, shards: u16, mode: Option<&str>) -> Result<()> {
        self.cluster.change(spec(shards, &self.limits, mode.map(|mode| (self.measure, mode)))).await?;
        self.cluster.ready(Instant::now(), LIMIT).await.map(drop)
    }

    /// Waits for the `Unbalanced` condition to have `reason`, and checks that no slot has moved,
    /// which would have set `status.balance`.
    /// Returns the condition's message.
    pub(super) async fn wait_for_unbalanced(&self, reason: &str) -> Result<String> {
        let has_reason = |cr: &ValkeyCluster| condition(cr, "Unbalanced").is_some_and(|c| c.reason == reason);
        self.cluster.wait_for_status(reason, LIMIT, has_reason).await?;
        let cr = self.cluster.get().await?;
        let record = cr.status.as_ref().and_then(|status| status.balance.as_ref());
        ensure!(record.is_none(), "slots moved despite {reason}: {record:?}");
        Ok(condition(&cr, "Unbalanced").context("the condition has disappeared")?.message.clone())
    }

    /// Like [`BalancedCluster::measure_round`], but also checks that the write gap stays below [`MAX_WRITE_GAP`].
    pub(super) async fn run_round(&self) -> Result<()> {
        let gap = self.measure_round().await?;
        ensure!(gap < self.context.bound(MAX_WRITE_GAP), "the longest gap is {gap:?}");
        Ok(())
    }

    /// Starts the proposed round under write load, and checks that the cluster stays Ready, loses no
    /// writes and ends up balanced. Returns the longest write gap.
    pub(super) async fn measure_round(&self) -> Result<Duration> {
        self.wait_for_unbalanced("ReportOnly").await?;
        self.cluster.ready(Instant::now(), LIMIT).await?;
        let before = self.busiest_percent().await?;
        let (took, gap) = tokio::select! {
            round = self.approve_round() => round?,
            why = self.until_not_ready() => bail!("the cluster was not Ready during the round: {why}"),
        };
        self.context
            .say(format_args!("before the {:.1} s round: {before} % of the mean", took.as_secs_f64()));
        self.check_balanced("after the round").await.map(|()| gap)
    }

    /// Starts the proposed round by switching to `Automatic` mode, and returns its duration and the
    /// longest write gap.
    async fn approve_round(&self) -> Result<(Duration, Duration)> {
        let load = Load::start(self.context, &self.cluster).await?;
        self.set(3, Some("Automatic")).await?;
        let has_round_ended = |cr: &ValkeyCluster| {
            cr.status
                .as_ref()
                .and_then(|status| status.balance.as_ref())
                .is_some_and(|b| b.reached_at.is_some())
        };
        let took = self.cluster.wait_for_status("the end of the round", LIMIT, has_round_ended).await?;
        Ok((took, load.stop_and_check_data(self.context, "round", 2).await?.longest_gap()))
    }

    /// Watches the cluster, and returns the reason and the message once it is not Ready.
    ///
    /// Concurrent scenarios can make a node briefly unresponsive, regardless of the round. If `Ready` reports
    /// such a node, that reason and any that follow are ignored until the cluster is Ready again. The write
    /// load still measures the write gaps and the number of in-sync copies meanwhile.
    async fn until_not_ready(&self) -> String {
        let mut changes = pin!(self.changes());
        let mut saw_slow_node = false;
        loop {
            let Some(Ok(cr)) = changes.next().await else { continue };
            match condition(&cr, "Ready").filter(|ready| ready.status != "True") {
                None => saw_slow_node = false,
                Some(ready) if self.reports_slow_node(ready) => saw_slow_node = true,
                Some(_) if saw_slow_node => {}
                Some(ready) => return format!("{}: {}", ready.reason, ready.message),
            }
        }
    }

    /// Checks that every shard's load is below `MAX_LOAD_PERCENT` of the mean. `when` labels the output.
    pub(super) async fn check_balanced(&self, when: &str) -> Result<()> {
        let percent = self.busiest_percent().await?;
        self.context
            .say(format_args!("{when}: the busiest shard has {percent} % of the mean {}", self.measure));
        ensure!(percent < MAX_LOAD_PERCENT, "{when} the busiest shard has {percent} % of the mean");
        Ok(())
    }

    /// Checks that the operator no longer sees an imbalance and stops updating the status. The full
    /// suite waits long enough for a second round to start.
    pub(super) async fn check_settled(&self) -> Result<()> {
        // A node's writes may be throttled while it forks to migrate slots, and `WritesSlowed` stays for a while
        // afterwards. Wait for it to clear, or its removal would count as a status change.
        self.cluster
            .wait_for_status("write throttling to end", LIMIT, |cr| condition(cr, "WritesSlowed").is_none())
            .await?;
        let before = self.cluster.get().await?;
        ensure!(condition(&before, "Unbalanced").is_none(), "the cluster is still unbalanced");
        let watch_duration = WINDOW * if self.context.suite == Suite::Full { 13 } else { 1 };
        match timeout(watch_duration, self.until_status_changes(&before)).await {
            Ok(now) => bail!("the status has changed from {} to {}", json!(before.status), json!(now.status)),
            Err(_elapsed) => Ok(()),
        }
    }

    /// Watches the cluster, and returns it on its next update. Once a node has been unresponsive (see
    /// [`BalancedCluster::until_not_ready`]), only balance-related changes count.
    async fn until_status_changes(&self, before: &ValkeyCluster) -> ValkeyCluster {
        let balance_status =
            |cr: &ValkeyCluster| cr.status.as_ref().and_then(|status| status.balance.clone());
        let mut changes = pin!(self.changes());
        let mut saw_slow_node = false;
        loop {
            let Some(Ok(cr)) = changes.next().await else { continue };
            saw_slow_node |= condition(&cr, "Ready").is_some_and(|ready| self.reports_slow_node(ready));
            let has_changed = if saw_slow_node {
                balance_status(&cr) != balance_status(before) || condition(&cr, "Unbalanced").is_some()
            } else {
                cr.resource_version() != before.resource_version()
            };
            if has_changed {
                return cr;
            }
        }
    }

    /// Streams the current cluster object and each update. The watch resumes after errors.
    fn changes(&self) -> impl Stream<Item = watcher::Result<ValkeyCluster>> + use<> {
        watcher(self.cluster.api(), watcher::Config::default()).default_backoff().applied_objects()
    }

    /// Whether `Ready` reports an unresponsive node that concurrent scenarios may have slowed down.
    fn reports_slow_node(&self, ready: &Condition) -> bool {
        self.context.shares_machine && UNRESPONSIVE_REASONS.contains(&ready.reason.as_str())
    }

    /// Returns the busiest primary's load as a percentage of the mean. Memory is read once, and CPU time and
    /// traffic are measured over half of `WINDOW`.
    async fn busiest_percent(&self) -> Result<u64> {
        let mut loads = self.counters().await?;
        if self.measure != Measure::Memory {
            sleep(WINDOW / 2).await;
            loads = self.counters().await?.into_iter().zip(loads).map(|(now, before)| now - before).collect();
        }
        let busiest = loads.iter().copied().max().unwrap_or(0);
        Ok(mul_div(100 * u64::try_from(loads.len())?, busiest, loads.iter().sum()))
    }

    /// Reads the balancing measure from each primary: total CPU time, total client traffic or current
    /// data size.
    async fn counters(&self) -> Result<Vec<u64>> {
        let mut counters = Vec::new();
        for primary in self.cluster.primaries().await? {
            let mut server = Server::of_pod(&self.cluster, &primary).await?;
            let info =
                Info::parse(server.call(&["INFO"]).await?.text().context("the INFO reply is not text")?)?;
            let number = |name| info.number::<u64>(name);
            counters.push(match self.measure {
                Measure::Cpu => info.main_thread_us(false).context("INFO has no main-thread CPU time")?,
                Measure::Traffic => {
                    number("total_net_input_bytes")? + number("total_net_output_bytes")?
                        - number("total_net_repl_output_bytes")?
                }
                Measure::Memory => number("used_memory_dataset")?,
            });
        }
        Ok(counters)
    }
}

fn spec(shards: u16, limits: &Value, balance: Option<(Measure, &str)>) -> Value {
    let mut spec = json!({ "shards": shards, "replicas": 1, "resources": { "limits": limits } });
    if let (Some((measure, mode)), Some(spec)) = (balance, spec.as_object_mut()) {
        let measure = if measure == Measure::Cpu { json!("CPU") } else { json!(measure) };
        spec.insert(
            "balance".to_owned(),
            json!({ "by": measure, "mode": mode, "windowSeconds": WINDOW.as_secs() }),
        );
    }
    spec
}

pub(super) fn condition<'c>(cr: &'c ValkeyCluster, type_: &str) -> Option<&'c Condition> {
    cr.status.as_ref()?.conditions.iter().find(|c| c.type_ == type_)
}
