//! Stages incidents and harmless events under a real Prometheus, with the alerts and the scrape interval as shipped.
//! Each incident has its own cluster, and must raise exactly its own alert in time.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use futures::future::try_join_all;
use serde_json::{Value, json};
use valkey_cluster_operator::api::annotations::VERIFY_BACKUP;
use valkey_cluster_operator::api::verification_status::VerificationStatus;

use super::alerts::wait_for_earlier_cleanup;
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{cordon_worker, kill_server, suspend_bucket};
use crate::harness::prometheus::Prometheus;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::wait_until_settled;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::{back_up, patch, wait_for_journal};

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "incidents raise their alerts in time, and a rolling update, a drain, a crash and a full cache raise none",
    run: |context| run(context).boxed_local(),
};

/// The longest time from failing writes to the page.
const PAGE_LIMIT: Duration = Duration::from_mins(3);
/// The longest time from the start of an incident to its warning.
const WARNING_LIMIT: Duration = Duration::from_mins(5);
/// Timeout for every other wait.
const LIMIT: Duration = Duration::from_mins(3);
/// The time between a client's requests.
const CLIENT_PAUSE: Duration = Duration::from_millis(500);
/// The time between two crashes.
const CRASH_INTERVAL: Duration = Duration::from_mins(1);
const WRITES_FAILING: &str = "ValkeyWritesFailing";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Incident {
    Full,
    Script,
    Replicas,
    Waitaof,
    Crashes,
    Password,
    Damage,
}

impl Incident {
    const ALL: [Self; 7] = [
        Self::Full,
        Self::Script,
        Self::Replicas,
        Self::Waitaof,
        Self::Crashes,
        Self::Password,
        Self::Damage,
    ];

    fn cluster_name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Returns the alert, and its `reason` label.
    fn alert(self) -> (&'static str, &'static str) {
        match self {
            Self::Full => (WRITES_FAILING, "MemoryFull"),
            Self::Script => (WRITES_FAILING, "NodeBusy"),
            Self::Replicas => (WRITES_FAILING, "TooFewReplicas"),
            Self::Waitaof => (WRITES_FAILING, "WritesUnconfirmed"),
            Self::Crashes => ("ValkeyRepeatedFailures", ""),
            Self::Password => ("ValkeyLoginsFailing", ""),
            Self::Damage => ("ValkeyBackupDamaged", ""),
        }
    }
}

struct Stage<'a> {
    context: &'a TestContext,
    prometheus: Prometheus,
    bucket: BackupStorage,
    volume: BackupStorage,
}

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("runs Prometheus next to the control plane")?;
    let namespace = context.namespace().await?;
    wait_for_earlier_cleanup(context).await?;
    let stage = Stage {
        context,
        prometheus: tokio::task::block_in_place(|| Prometheus::start(sandbox, 1, &context.progress))?,
        bucket: BackupStorage::bucket(context, &namespace).await?,
        volume: BackupStorage::volume(context, &namespace, "backups", None).await?,
    };
    stage.prometheus.scrape_operator(&context.client).await?;
    let config = json!({ "maxmemory": "16mb", "maxmemory-policy": "allkeys-lru" });
    let cache =
        context.apply(&namespace, "cache", json!({ "shards": 3, "replicas": 1, "config": config })).await?;
    cache.ready(cache.applied, LIMIT).await?;
    cause_harmless_events(context, &cache).await?;

    let mut clusters = Vec::new();
    for incident in Incident::ALL {
        let cluster = context.apply(&namespace, &incident.cluster_name(), stage.spec(incident)).await?;
        cluster.ready(cluster.applied, LIMIT).await?;
        clusters.push((incident, cluster));
    }
    tokio::select! {
        checked = try_join_all(clusters.iter().map(|(incident, cluster)| stage.check(*incident, cluster))) => checked?,
        result = keep_writing(&cache, &[]) => bail!("the full cache has stopped accepting writes: {result:?}"),
    };
    let expected = Incident::ALL.map(|incident| (incident.alert().0.to_owned(), incident.cluster_name()));
    let fired = stage.prometheus.fired().await?;
    ensure!(fired == BTreeSet::from(expected), "these alerts have fired: {fired:?}");
    // The harness compares the copies and journals of all clusters that are left.
    context.forget_clusters();
    Ok(())
}

/// Fills the cache, restarts it, drains one of its workers and kills one of its primaries.
async fn cause_harmless_events(context: &TestContext, cache: &Cluster) -> Result<()> {
    fill(cache).await?;
    ensure!(Server::primary(cache, 0).await?.info(["evicted_keys"]).await? > [0], "the cache is not full");
    patch(cache, json!({ "spec": { "restartedAt": "now" } })).await?;
    wait_until_settled(cache).await?;
    let worker = cache.workers().await?.into_values().next().context("the cache has no Pod")?;
    let cordon = cordon_worker(context, &worker).await?;
    context.kubectl(&["drain", &worker, "--pod-selector=valkey.io/cluster=cache", "--timeout=170s"]).await?;
    cordon.repair()?;
    wait_until_settled(cache).await?;
    kill_server(context, cache, &cache.primary_of(0).await?).await?;
    cache.wait_healthy(3, 1, LIMIT).await?;
    wait_until_settled(cache).await.map(drop)
}

/// Writes 30 MB to shard 0, whether or not it accepts them. The hash tag `{b}` is in that shard.
async fn fill(cluster: &Cluster) -> Result<()> {
    let (mut server, value) = (Server::primary(cluster, 0).await?, "x".repeat(10_000));
    for number in 0..3000 {
        server.attempt(&["SET", &format!("{{b}}{number}"), &value]).await?;
    }
    Ok(())
}

/// Keeps writing new keys to shard 0, each followed by `then` unless that is empty.
async fn keep_writing(cluster: &Cluster, then: &[&str]) -> Result<()> {
    let (mut server, value) = (Server::primary(cluster, 0).await?, "x".repeat(10_000));
    for number in 0_u32.. {
        server.attempt(&["SET", &format!("{{b}}new{number}"), &value]).await?;
        if !then.is_empty() {
            server.attempt(then).await?;
        }
        tokio::time::sleep(CLIENT_PAUSE).await;
    }
    Ok(())
}

impl Stage<'_> {
    fn spec(&self, incident: Incident) -> Value {
        let mut spec = json!({ "shards": 1, "replicas": 0 });
        let changes = match incident {
            Incident::Full => {
                json!({ "config": { "maxmemory": "16mb", "maxmemory-policy": "volatile-lru" } })
            }
            Incident::Waitaof => json!({ "backup": self.bucket.continuous_backup("demo") }),
            Incident::Damage => json!({ "backup": { "storage": self.volume.spec, "keep": { "last": 1 } } }),
            Incident::Crashes => json!({ "replicas": 1 }),
            Incident::Script | Incident::Replicas | Incident::Password => json!({}),
        };
        json_patch::merge(&mut spec, &changes);
        spec
    }

    /// Causes an incident, and waits for its alert.
    async fn check(&self, incident: Incident, cluster: &Cluster) -> Result<()> {
        let ((alert, reason), began) = (incident.alert(), Instant::now());
        let query = format!(
            r#"count(ALERTS{{alertstate="firing", alertname="{alert}", cluster="{}", reason="{reason}"}})"#,
            cluster.name
        );
        let limit = if alert == WRITES_FAILING { PAGE_LIMIT } else { WARNING_LIMIT };
        let fired = eventually(alert, limit, async || {
            tokio::time::sleep(CLIENT_PAUSE).await;
            self.prometheus.value(&query, 1).await
        });
        let cause = async {
            self.cause(incident, cluster).await?;
            std::future::pending().await
        };
        tokio::select! { result = fired => result, result = cause => result }
            .with_context(|| format!("{incident:?}"))?;
        self.context
            .say(format_args!("{incident:?}: {alert} {reason} after {} s", began.elapsed().as_secs()));
        match incident {
            Incident::Script => Server::of_pod(cluster, &only_pod(cluster).await?)
                .await?
                .call(&["SCRIPT", "KILL"])
                .await
                .map(drop),
            Incident::Damage => self.wait_for_replacement(cluster).await,
            _ => Ok(()),
        }
    }

    /// Waits until a backup has passed that is newer than the damaged one.
    async fn wait_for_replacement(&self, cluster: &Cluster) -> Result<()> {
        eventually("a new backup to pass its verification", LIMIT, async || {
            let backups = cluster.get().await?.status.and_then(|status| status.backup).unwrap_or_default();
            let VerificationStatus { kept, damaged, .. } = backups.verification;
            ensure!(kept > damaged && kept == self.volume.backups()?.pop(), "{kept:?} has passed");
            Ok(())
        })
        .await
    }

    /// Causes an incident. Some of them last until the future is dropped.
    async fn cause(&self, incident: Incident, cluster: &Cluster) -> Result<()> {
        match incident {
            Incident::Full => {
                fill(cluster).await?;
                keep_writing(cluster, &[]).await
            }
            Incident::Script => {
                // The call times out, but the script keeps running.
                let reply =
                    Server::primary(cluster, 0).await?.attempt(&["EVAL", "while true do end", "0"]).await;
                ensure!(reply.is_err(), "the script has ended with {reply:?}");
                Ok(())
            }
            Incident::Replicas => {
                patch(cluster, json!({ "spec": { "config": { "min-replicas-to-write": "1" } } })).await?;
                keep_writing(cluster, &[]).await
            }
            Incident::Waitaof => {
                wait_for_journal(cluster).await?;
                let _outage = suspend_bucket(&self.bucket)?;
                keep_writing(cluster, &["WAITAOF", "0", "1", "2000"]).await
            }
            Incident::Crashes => loop {
                kill_server(self.context, cluster, &cluster.primary_of(0).await?).await?;
                tokio::time::sleep(CRASH_INTERVAL).await;
            },
            Incident::Password => keep_writing(cluster, &["AUTH", "app", "an old password"]).await,
            Incident::Damage => self.damage_backup(cluster).await,
        }
    }

    /// Damages the second backup, after checking that retention has kept the first, verified one.
    async fn damage_backup(&self, cluster: &Cluster) -> Result<()> {
        let kept = async || {
            cluster.get().await?.status.and_then(|s| s.backup?.verification.kept).context("none has passed")
        };
        let good = eventually("the first backup to be verified", LIMIT, kept).await?;
        back_up(cluster).await?;
        let stored = self.volume.backups()?;
        ensure!(
            stored.len() == 2 && stored.contains(&good),
            "the storage has {stored:?}, and {good} has passed"
        );
        let damaged = stored.last().context("there is no backup")?;
        std::fs::write(self.volume.last_data_file(damaged)?, "other bytes")?;
        patch(cluster, json!({ "metadata": { "annotations": { VERIFY_BACKUP: "latest" } } })).await?;
        Ok(())
    }
}

async fn only_pod(cluster: &Cluster) -> Result<String> {
    cluster.pods().await?.into_keys().next().context("the cluster has no Pod")
}
