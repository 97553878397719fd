//! A cluster with the `Safe` failover mode and a continuous backup, whose guarantees are checked after
//! each recovery.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kube::ResourceExt as _;
use ledger::resp::{Reply, tag_for};
use sandbox::Sandbox;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::api::journal_status::CONTINUOUS_BACKUP_READY;
use valkey_cluster_operator::model::{Shard, Slots};

use super::writers::Writers;
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::transfer::steps::{condition, patch};

/// Timeout for recovery, which may include restoring a lost shard from the backup (a refill) and taking a
/// new backup, on a busy machine.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(5);
/// The annotation by which a user consents to a refill. Its value is the node ID of a stale copy, whose data the
/// operator then replaces with the confirmed writes from the backup.
const REFILL_ANNOTATION: &str = "valkey.io/refill";

/// The cluster under test, with all the writes that it has confirmed so far.
pub(super) struct SafeCluster {
    pub(super) cluster: Cluster,
    /// The confirmed writes of each shard, in shard order.
    shards: Vec<ConfirmedSet>,
    replicas: u16,
    /// The running clients of each shard.
    pub(super) writers: Vec<Writers>,
}

/// A Valkey set in one shard, and the values that it must contain.
struct ConfirmedSet {
    key: String,
    values: BTreeSet<String>,
}

/// The result of verifying a cluster's writes.
pub(super) struct Verdict {
    /// A human-readable summary of the write counts.
    pub(super) counts: String,
    /// The broken guarantees.
    pub(super) violations: Vec<String>,
}

impl SafeCluster {
    /// Creates a cluster named after its shard and replica counts.
    pub(super) async fn apply(
        context: &TestContext,
        namespace: &str,
        bucket: &BackupStorage,
        (shards, replicas): (u16, u16),
    ) -> Result<Self> {
        let name = format!("safe-{shards}x{replicas}");
        let spec = json!({ "shards": shards, "replicas": replicas, "failoverPolicy": { "mode": "Safe" },
            "backup": bucket.continuous_backup(&name) });
        let mut sets = Vec::new();
        for shard in 0..shards {
            let slot = Slots::share(shard, shards).iter().next().context("the shard has no slots")?;
            sets.push(ConfirmedSet { key: format!("{{{}}}writes", tag_for(slot)), values: BTreeSet::new() });
        }
        let cluster = context.apply(namespace, &name, spec).await?;
        Ok(Self { cluster, shards: sets, replicas, writers: Vec::new() })
    }

    /// Starts the clients once the cluster is Ready, and waits until their writes are confirmed.
    pub(super) async fn start_writers(&mut self, context: &TestContext, sandbox: &Sandbox) -> Result<()> {
        self.cluster.ready(Instant::now(), RECOVERY_TIMEOUT).await?;
        for (shard, set) in (0..).zip(&self.shards) {
            self.writers.push(Writers::start(sandbox, &self.cluster, Shard(shard), &set.key));
        }
        self.wait_for_recovery(context).await
    }

    /// Waits until the cluster is healthy. The status may be stale after a fault, so every shard must
    /// also be fully replicated and confirm new writes.
    pub(super) async fn wait_for_recovery(&self, context: &TestContext) -> Result<()> {
        let began = Instant::now();
        eventually(&format!("{} to be healthy", self.cluster.name), RECOVERY_TIMEOUT, async || {
            let cr = self.cluster.get().await?;
            self.consent_to_refill(context, &cr).await?;
            for name in ["Ready", CONTINUOUS_BACKUP_READY] {
                let current =
                    condition(&cr, name).with_context(|| format!("{name} is missing or outdated"))?;
                ensure!(current.status == "True", "{name} is {}: {}", current.status, current.message);
            }
            for (shard, writers) in self.writers.iter().enumerate() {
                ensure!(writers.has_confirmation_since(began), "shard {shard} confirms no writes");
            }
            self.cluster.wait_healthy(self.shards.len(), self.replicas.into(), Duration::ZERO).await.map(drop)
        })
        .await
    }

    /// If the status asks for consent to restore a shard from the backup, gives it by annotation, as a
    /// user would.
    async fn consent_to_refill(&self, context: &TestContext, cr: &ValkeyCluster) -> Result<()> {
        let Some(status) = &cr.status else { return Ok(()) };
        let Some((_, rest)) = status.message.split_once(&format!("{REFILL_ANNOTATION}=")) else {
            return Ok(());
        };
        let node: String = rest.chars().take_while(char::is_ascii_hexdigit).collect();
        if cr.annotations().get(REFILL_ANNOTATION) == Some(&node) {
            return Ok(());
        }
        context.say(format_args!("{}: setting {REFILL_ANNOTATION}={node}", self.cluster.name));
        patch(&self.cluster, json!({ "metadata": { "annotations": { REFILL_ANNOTATION: node } } })).await
    }

    /// Stops the clients and verifies their writes, along with those confirmed in earlier rounds.
    pub(super) async fn verify(&mut self) -> Result<Verdict> {
        let histories: Vec<_> = self.writers.drain(..).map(|writers| writers.history()).collect();
        let (name, mut violations) = (&self.cluster.name, Vec::new());
        let (mut acknowledged, mut confirmed, mut lost) = (0, 0, 0);
        for ((shard, set), history) in (0..).zip(&mut self.shards).zip(histories) {
            violations.extend(
                history.split_brain_violations().iter().map(|violation| format!("two writers: {violation}")),
            );
            acknowledged += history.terms.values().map(Vec::len).sum::<usize>();
            confirmed += history.confirmed.len();
            set.values.extend(history.confirmed.into_keys());
            let missing = set.count_missing(&self.cluster, shard).await?;
            if missing > 0 {
                violations.push(format!("shard {shard} of {name} lacks {missing} confirmed writes"));
            }
            lost += missing;
        }
        let counts = format!("{name}: {acknowledged} writes, {confirmed} confirmed, {lost} of those lost");
        Ok(Verdict { counts, violations })
    }
}

impl ConfirmedSet {
    async fn count_missing(&self, cluster: &Cluster, shard: u16) -> Result<usize> {
        let read = async || Server::primary(cluster, shard).await?.call(&["SMEMBERS", &self.key]).await;
        let stored = eventually("the primary to list its values", DEFAULT_TIMEOUT, read).await?;
        let stored: BTreeSet<&str> =
            stored.items().unwrap_or_default().iter().filter_map(Reply::text).collect();
        Ok(self.values.iter().filter(|value| !stored.contains(value.as_str())).count())
    }
}
