//! Tests that backup errors are reported promptly, and that interrupted backups still complete.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use certificates::Ca;
use futures::FutureExt;
use serde_json::{Value, json};

use super::steps::{
    LIMIT, back_up, condition, contents_when_ready, create_filled_cluster, patch, request_backup,
    restoring_spec, wait_for_backup, wait_for_transfer_pod,
};
use crate::harness::backup_storage::{BackupStorage, KEY_ID, SECRETS, write_secret};
use crate::harness::contents::Contents;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{kill_operator, kill_server};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::operator::operator_install::{NAMESPACE, SELECTOR, leader_pod};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "misconfigured storage is reported within seconds, and backups survive kills, failovers \
            and a scale-in",
    run: |context| run(context).boxed_local(),
};

/// Timeout for the status to report misconfigured storage.
const REPORT_TIMEOUT: Duration = Duration::from_secs(15);

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let cluster = create_filled_cluster(context, &namespace, json!({ "shards": 3, "replicas": 1 })).await?;
    check_misconfigured_storage(context, &cluster, &bucket).await?;
    // Enough data for a backup to take several seconds.
    BulkData::of(Values::Strings(20_000)).fill(&cluster, FillLevel::Bytes(300_000_000)).await?;
    let before = Contents::of(&cluster).await?;
    let backup = json!({ "storage": bucket.spec, "keep": { "last": 2 }, "verify": false });
    cluster.change(json!({ "shards": 3, "replicas": 1, "backup": backup })).await?;
    back_up(&cluster).await?;
    check_interruptions(context, &cluster).await?;
    let restored = context.apply(&namespace, "restored", restoring_spec(1, 0, &bucket)).await?;
    before.ensure_equal(&contents_when_ready(&restored).await?)?;
    check_schedule_and_retention(&cluster, &bucket).await?;
    ensure_no_secret_leaks(context, &namespace).await
}

async fn check_misconfigured_storage(
    context: &TestContext,
    cluster: &Cluster,
    bucket: &BackupStorage,
) -> Result<()> {
    let namespace = &cluster.namespace;
    let login = json!({ "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": "wrong" });
    write_secret(context, namespace, "wrong", login).await?;
    write_secret(context, namespace, "other-ca", json!({ "ca.crt": Ca::new("other")?.pem })).await?;
    let tiny_volume = BackupStorage::volume(context, namespace, "small", Some(8192)).await?;
    // Kubernetes may take until its next periodic sync to bind the claim. Wait here, so that this time does
    // not count towards `REPORT_TIMEOUT`.
    let bound = "--for=jsonpath={.status.phase}=Bound";
    context.kubectl(&["wait", "-n", namespace, bound, "pvc/small", "--timeout=60s"]).await?;
    let bucket_with = |field: &str, value: &str| -> Result<Value> {
        let mut spec = bucket.spec.clone();
        *spec.pointer_mut(&format!("/s3/{field}")).context("no such field")? = value.into();
        Ok(spec)
    };
    for (storage, expected_text) in [
        (bucket_with("bucket", "nowhere")?, "NoSuchBucket"),
        (bucket_with("secretName", "wrong")?, "SignatureDoesNotMatch"),
        (bucket_with("secretName", "missing")?, "the Secret missing does not exist"),
        (bucket_with("caSecretName", "other-ca")?, "certificate"),
        (tiny_volume.spec.clone(), "No space left"),
        (json!({ "persistentVolumeClaim": { "claimName": "missing" } }), "\"missing\" not found"),
    ] {
        cluster.change(json!({ "shards": 3, "replicas": 1, "backup": { "storage": storage } })).await?;
        let began = Instant::now();
        let message = eventually(
            &format!("BackupReady to say {expected_text}"),
            context.bound(REPORT_TIMEOUT),
            async || {
                let cr = cluster.get().await?;
                let ready = condition(&cr, "BackupReady").context("there is no such condition")?;
                ensure!(
                    ready.status == "False" && ready.message.contains(expected_text),
                    "the condition's message is: {}",
                    ready.message
                );
                Ok(ready.message.clone())
            },
        )
        .await?;
        context.say(format_args!("after {:.1} s: {message}", began.elapsed().as_secs_f64()));
        cluster.ready(began, LIMIT).await?;
    }
    Ok(())
}

/// A disruption during a backup.
#[derive(Clone, Copy, Debug)]
enum Interruption {
    /// The backup Pod is deleted.
    PodDeleted,
    OperatorKilled,
    /// Shard 0's replica, which the backup reads from, is killed.
    SourceKilled,
    PrimaryDeleted,
    ScaleIn,
}

async fn check_interruptions(context: &TestContext, cluster: &Cluster) -> Result<()> {
    use Interruption::{OperatorKilled, PodDeleted, PrimaryDeleted, ScaleIn, SourceKilled};
    for interruption in [PodDeleted, OperatorKilled, SourceKilled, PrimaryDeleted, ScaleIn] {
        let primary = cluster.primary_of(0).await?;
        let replica = cluster.replica_of(0, &primary).await?;
        let request = request_backup(cluster).await?;
        let pod = wait_for_transfer_pod(cluster, "backup").await?;
        match interruption {
            PodDeleted => cluster.delete_pod(&pod).await?,
            OperatorKilled => kill_operator(context, &leader_pod(&context.client).await?).await?,
            SourceKilled => kill_server(context, cluster, &replica).await?,
            PrimaryDeleted => cluster.delete_pod(&primary).await?,
            ScaleIn => patch(cluster, json!({ "spec": { "shards": 2 } })).await?,
        }
        let took = wait_for_backup(cluster, &request).await.with_context(|| format!("{interruption:?}"))?;
        context
            .say(format_args!("{interruption:?}: the backup is complete after {:.1} s", took.as_secs_f64()));
        cluster.wait_healthy(cluster.get().await?.spec.shards.try_into()?, 1, LIMIT).await?;
        cluster.ready(Instant::now(), LIMIT).await?;
    }
    Ok(())
}

async fn check_schedule_and_retention(cluster: &Cluster, bucket: &BackupStorage) -> Result<()> {
    let before = bucket.backups()?;
    patch(cluster, json!({ "spec": { "backup": { "schedule": "* * * * *" } } })).await?;
    eventually("two scheduled backups to replace the others", LIMIT, async || {
        let now = bucket.backups()?;
        ensure!(
            now.len() == 2 && !now.iter().any(|name| before.contains(name)),
            "the stored backups are {now:?}"
        );
        Ok(())
    })
    .await
}

async fn ensure_no_secret_leaks(context: &TestContext, namespace: &str) -> Result<()> {
    let objects = context.kubectl(&["get", "vkc,pods,events", "-n", namespace, "-o", "yaml"]).await?;
    let logs = context.kubectl(&["logs", "-n", NAMESPACE, "-l", SELECTOR, "--tail=-1"]).await?;
    for secret in SECRETS {
        ensure!(
            !objects.contains(secret) && !logs.contains(secret),
            "{secret} leaked into an object or the operator's log"
        );
    }
    Ok(())
}
