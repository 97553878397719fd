//! Measures how long routine changes take under write load. The baseline is the last release, with the same kind of
//! addresses. Both operators are development builds.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use sandbox::images::{Profile, build_operator};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::operator_image::switch_operator;
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::kill_server;
use crate::harness::load::outage_report::{LIMIT, median};
use crate::harness::load::test_data::write_keys;
use crate::harness::operator::previous_release::{LAST_RELEASE, released_program};
use crate::harness::quota;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::patch;

pub(super) const MEASUREMENT: Measurement = Measurement {
    name: "changes",
    run: Run::WithDevBuilds(|context, table| run(context, table).boxed_local()),
};

/// Number of samples per median. Each sample uses a new cluster.
const ROUNDS: usize = 3;
const KEYS: usize = 20_000;
const VALUE_BYTES: usize = 200;
/// Writes per second on each connection of the write checker, the test client that detects lost writes.
const WRITES_PER_SECOND: f64 = 50.0;
/// Two tags of the same image, so that switching replaces all Pods without changing the version.
const IMAGES: [&str; 2] = ["docker.io/valkey/valkey:9.1.2", "docker.io/valkey/valkey:9.1"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Change {
    Update,
    /// A rolling update while a quota allows only one extra Pod.
    UpdateWithinQuota,
    ScaleOut,
    Crash,
}

/// The changes to measure, with their descriptions.
const COMPARISONS: [(Change, &str); 4] = [
    (Change::Update, "rolling update"),
    (Change::UpdateWithinQuota, "rolling update with quota for one extra Pod"),
    (Change::ScaleOut, "3 to 4 shards"),
    (Change::Crash, "Ready after a primary crashes"),
];

#[derive(Default, Debug)]
struct Times {
    /// The time from creating each cluster until it was Ready.
    creations: Vec<Duration>,
    changes: BTreeMap<Change, Vec<Duration>>,
}

impl Times {
    fn add(&mut self, change: Change, time: Duration) {
        self.changes.entry(change).or_default().push(time);
    }

    fn median(&self, change: Change) -> Duration {
        median(self.changes.get(&change).cloned().unwrap_or_default())
    }
}

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let baseline_program = block_in_place(|| released_program(None, &context.progress))?;
    let current_program = block_in_place(|| build_operator(Profile::Dev, &context.progress))?;
    for addresses in ["Pod", "Service"] {
        let networking = json!({ "addresses": addresses });
        switch_operator(context, &baseline_program).await?;
        let baseline = measure(context, &networking).await?;
        switch_operator(context, &current_program).await?;
        let times = measure(context, &networking).await?;
        let row = |description, time| Row::new(format!("{description}, {addresses} addresses"), time);
        let compare = |description, time, earlier| {
            let row = row(description, time).against(format!("the operator of {LAST_RELEASE:.7}"), earlier);
            table.add(row.with_goal(Goal::RatioAtMost(1.2)));
        };
        let creation = median(times.creations.clone());
        compare("creation", creation, median(baseline.creations.clone()));
        for (change, description) in COMPARISONS {
            compare(description, times.median(change), baseline.median(change));
        }
        let update = row("rolling update", times.median(Change::Update));
        table.add(update.against("its creation", creation).with_goal(Goal::RatioAtMost(2.0)));
    }
    Ok(())
}

async fn measure(context: &TestContext, networking: &Value) -> Result<Times> {
    let mut times = Times::default();
    for _ in 0..ROUNDS {
        let spec = json!({ "shards": 3, "replicas": 1, "image": IMAGES[0], "networking": networking });
        let cluster = context.cluster(spec).await?;
        times.creations.push(cluster.ready(cluster.applied, LIMIT).await?);
        write_keys(context, &cluster, KEYS, VALUE_BYTES).await?;
        times.add(Change::Update, time_change_under_load(context, &cluster, Change::Update).await?);
        // The cluster's six members, plus one extra Pod.
        quota::limit_pods(context, &cluster.namespace, 7).await?;
        times.add(
            Change::UpdateWithinQuota,
            time_change_under_load(context, &cluster, Change::UpdateWithinQuota).await?,
        );
        quota::remove_limit(context, &cluster.namespace).await?;
        times.add(Change::Crash, time_change_under_load(context, &cluster, Change::Crash).await?);
        times.add(Change::ScaleOut, time_change_under_load(context, &cluster, Change::ScaleOut).await?);
        context.clean().await?;
    }
    context.say(format_args!("{networking}: {times:.1?}"));
    Ok(times)
}

/// Makes the change, and returns the time until the cluster is Ready again.
async fn time_change_under_load(
    context: &TestContext,
    cluster: &Cluster,
    change: Change,
) -> Result<Duration> {
    let nodes = eventually("the previous change's Pods to be gone", LIMIT, async || {
        ensure!(cluster.pods().await?.len() == 6, "old Pods still exist");
        Ok(cluster.addresses().await?.into_values().collect::<Vec<_>>())
    })
    .await?;
    let mut application = cluster.application();
    application.rate = Some(WRITES_PER_SECOND);
    let checker = context.kubernetes().start_write_checker(application, &nodes, 0).await?;
    checker.wait_for_writes().await?;

    let mut began = Instant::now();
    match change {
        Change::Update => patch(cluster, json!({ "image": IMAGES[1] })).await?,
        Change::UpdateWithinQuota => patch(cluster, json!({ "image": IMAGES[0] })).await?,
        Change::ScaleOut => patch(cluster, json!({ "shards": 4 })).await?,
        Change::Crash => {
            kill_server(context, cluster, &cluster.primary_of(0).await?).await?;
            began = Instant::now();
            cluster
                .wait_for_status("the crash", LIMIT, |cr| {
                    cr.status.as_ref().is_some_and(|status| status.ready_shards < 3)
                })
                .await?;
        }
    }
    let time = cluster.ready(began, LIMIT).await?;
    let report = checker.stop().await?;
    ensure!(
        change == Change::Crash || report.lost() == 0,
        "acknowledged writes were lost: {}",
        report.summary()
    );
    Ok(time)
}
