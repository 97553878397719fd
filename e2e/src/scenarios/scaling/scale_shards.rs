//! Adds and removes shards under write load. Writes continue, no acknowledged write is lost, and the
//! slots end up evenly distributed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::ResourceExt;
use kube::api::ListParams;
use serde_json::{Value, json};
use valkey_cluster_operator::model::SLOTS;

use crate::harness::context::TestContext;
use crate::harness::load::functions_and_databases;
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{TICK, eventually};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "shards are added and removed under load: atomically, key by key, and together with an upgrade",
    run: |context| run(context).boxed_local(),
};

/// Timeout for a scaling operation.
pub(crate) const LIMIT: Duration = Duration::from_mins(3);

/// The maximum time between acknowledged writes to a key.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);

/// A Valkey version that predates atomic slot migration.
pub(crate) const OLD_IMAGE: &str = "docker.io/valkey/valkey:8.1.1";
const NEW_IMAGE: &str = "docker.io/valkey/valkey:9.1.2";

async fn run(context: &TestContext) -> Result<()> {
    let databases = json!({ "config": { "cluster-databases": "16" } });
    change_shards(context, "several databases", databases, (3, &[4, 3]), None).await?;
    // Only the full suite runs these. CI covers key-by-key migration above, and atomic migration in
    // `scale_out_with_journal`.
    for _ in 0..context.times(0, 1) {
        change_shards(context, "atomic", json!({}), (3, &[4]), None).await?;
        let old = json!({ "image": OLD_IMAGE });
        change_shards(context, "key by key", old, (4, &[3]), Some(NEW_IMAGE)).await?;
    }
    Ok(())
}

fn spec(shards: u16, extra_fields: &Value) -> Value {
    let mut spec = json!({ "shards": shards, "replicas": 1 });
    if let (Some(spec), Some(extra_fields)) = (spec.as_object_mut(), extra_fields.as_object()) {
        spec.extend(extra_fields.clone());
    }
    spec
}

/// Scales from `initial_shards` to each count in `targets`. Uses `kubectl scale` unless `new_image` is set,
/// in which case the image changes too and slots move between two versions. `method` labels the run in
/// messages.
async fn change_shards(
    context: &TestContext,
    method: &str,
    extra_fields: Value,
    (initial_shards, targets): (u16, &[u16]),
    new_image: Option<&str>,
) -> Result<()> {
    let cluster = context.cluster(spec(initial_shards, &extra_fields)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    check_scale_selector(&cluster, initial_shards).await?;
    functions_and_databases::load_function(&cluster).await?;
    let mut other_db_keys = 0;
    for shards in targets.iter().copied() {
        // The scale-in also has to move the keys of a second database.
        if new_image.is_none() && shards == 3 {
            other_db_keys = functions_and_databases::write_to_other_database(&cluster).await?;
            ensure!(other_db_keys > 0, "no keys were written to the non-default database");
        }
        let load = Load::start(context, &cluster).await?;
        load.mark("scale");
        let began = Instant::now();
        let changed = async {
            match new_image {
                Some(image) => scale_and_upgrade(&cluster, shards, image).await?,
                None => kubectl_scale(context, &cluster, shards).await?,
            }
            let healthy = cluster.wait_healthy(usize::from(shards), 1, LIMIT).await;
            healthy.with_context(|| format!("{method}: to {shards} shards"))
        };
        tokio::select! {
            changed = changed => drop(changed?),
            counted = keep_running_pfcount(&cluster) => counted?,
        }
        let healthy = began.elapsed();
        load.refresh_nodes(&cluster).await?;
        load.wait_for_writes().await?;
        let ready = cluster.ready(began, LIMIT).await?;
        let (report, history) = load.end(context, &format!("{method}, to {shards} shards")).await?;
        context.say(format_args!(
            "{method}, to {shards} shards: healthy after {:.1} s, Ready after {:.1} s, longest gap {} \
             ms",
            healthy.as_secs_f64(),
            ready.as_secs_f64(),
            report.longest_gap().as_millis()
        ));
        context.say(history.summary());
        ensure!(report.lost() == 0, "{} acknowledged writes are lost: {}", report.lost(), report.summary());
        let gap = report.longest_gap();
        ensure!(gap < context.bound(MAX_WRITE_GAP), "no write for {gap:?}: {}", report.summary());
        check_even_slots(&cluster, shards).await?;
        check_scale_selector(&cluster, shards).await?;
        functions_and_databases::ensure_function_on_all_primaries(&cluster).await?;
        if other_db_keys > 0 {
            let remaining = functions_and_databases::keys_in_other_database(&cluster).await?;
            ensure!(
                remaining == other_db_keys,
                "{remaining} of {other_db_keys} keys are in the other database"
            );
        }
        if let Some(image) = new_image {
            ensure_image(&cluster, image).await?;
        }
    }
    Ok(())
}

/// Keeps running `PFADD` and `PFCOUNT` until the future is dropped, reconnecting if a Pod disappears. `PFCOUNT`
/// is worth testing during a migration because it looks like a read but modifies its key.
async fn keep_running_pfcount(cluster: &Cluster) -> Result<()> {
    loop {
        if functions_and_databases::run_pfcount_forever(cluster).await.is_err() {
            tokio::time::sleep(TICK).await;
        }
    }
}

/// Changes the shard count and the image in a single update.
async fn scale_and_upgrade(cluster: &Cluster, shards: u16, image: &str) -> Result<()> {
    let began = Instant::now();
    cluster.change(spec(shards, &json!({ "image": image, "maxDisruptedShards": 3 }))).await?;
    cluster.ready(began, LIMIT).await?;
    Ok(())
}

/// Checks that every Pod that is not terminating runs `image`.
async fn ensure_image(cluster: &Cluster, image: &str) -> Result<()> {
    for (name, pod) in cluster.pods().await?.iter().filter(|(_, p)| p.metadata.deletion_timestamp.is_none()) {
        let actual = pod.spec.as_ref().and_then(|s| s.containers.first()).and_then(|c| c.image.as_deref());
        ensure!(actual == Some(image), "{name} runs {actual:?}");
    }
    Ok(())
}

/// Checks that the status lists exactly `shards` shards, whose slot counts differ by at most one.
pub(crate) async fn check_even_slots(cluster: &Cluster, shards: u16) -> Result<()> {
    let status = cluster.get().await?.status.unwrap_or_default();
    let sizes: BTreeMap<i32, u16> = status
        .topology
        .iter()
        .map(|t| {
            let slots = t.slots.parse::<valkey_cluster_operator::model::Slots>().unwrap_or_default();
            (t.shard, slots.len())
        })
        .collect();
    let share = SLOTS / shards..=SLOTS.div_ceil(shards);
    ensure!(
        sizes.len() == usize::from(shards) && sizes.values().all(|n| share.contains(n)),
        "the slots are unevenly distributed: {sizes:?}"
    );
    Ok(())
}

/// Waits until the scale subresource's selector matches exactly one Pod per shard.
pub(crate) async fn check_scale_selector(cluster: &Cluster, shards: u16) -> Result<()> {
    eventually("the scale selector to match one Pod per shard", LIMIT, async || {
        let scale = cluster.api().get_scale(&cluster.name).await?;
        let status = scale.status.unwrap_or_default();
        let selector = status.selector.unwrap_or_default();
        let pods = cluster.pod_api().list(&ListParams::default().labels(&selector)).await?;
        let names: Vec<String> = pods.items.iter().map(ResourceExt::name_any).collect();
        ensure!(
            names.len() == usize::from(shards) && status.replicas == i32::from(shards),
            "{selector} matches {names:?}, and the scale subresource reports {} shards",
            status.replicas
        );
        Ok(())
    })
    .await
}

/// Runs `kubectl scale vkc/NAME --replicas=N`.
pub(crate) async fn kubectl_scale(context: &TestContext, cluster: &Cluster, shards: u16) -> Result<()> {
    let (resource, replicas_flag) = (format!("vkc/{}", cluster.name), format!("--replicas={shards}"));
    let output = context.kubectl(&["scale", "-n", &cluster.namespace, &resource, &replicas_flag]).await?;
    ensure!(output.contains("scaled"), "kubectl scale says {output:?}");
    Ok(())
}
