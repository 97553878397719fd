//! Applications with public client libraries read and write over TLS, verifying every node's hostname,
//! during a planned failover, a scale-out and a rolling update. They see no errors and lose no writes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use sandbox::build_cache::Cache;
use serde_json::json;

use super::host_names::networking_spec;
use crate::harness::certificates::Pki;
use crate::harness::context::TestContext;
use crate::harness::load::client_programs::{Application, ClientStats, LIBRARIES};
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::rollout::pod_template::run_planned_failover;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "valkey-py, go-redis and ioredis verify host names and see no errors during a failover, a \
            scale-out and a rolling update",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(4);
/// Timeout for an application to resume writing after a change.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Enough writes to reach every shard, since the keys are spread evenly over the slots.
const WRITES_PER_CHECK: u64 = 200;

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("runs applications in a worker's network")?;
    let cache = Cache::open()?;
    let mut programs = Vec::new();
    for library in &LIBRARIES {
        programs.push((library, library.program(&cache, &context.progress)?));
    }
    let namespace = context.namespace().await?;
    let pki = Arc::new(Pki::new(&namespace, "demo")?);
    pki.issue(&context.client, pki.first()).await?;
    let mut cluster = Cluster::existing(context.kubernetes(), &context.client, &namespace, "demo");
    cluster.pki = Some(Arc::clone(&pki));
    context.register_cluster(&cluster);
    apply_and_wait(&cluster, &pki, 3, "no").await?;

    let host = format!("valkey-demo.{namespace}.svc.cluster.local");
    let mut applications = Vec::new();
    for (library, program) in &programs {
        applications.push(Application::start(library, sandbox, program, &host, &pki.first().pem)?);
    }
    let mut report = ApplicationReport::new(context);
    report.record_after("connection", &mut applications).await?;
    run_planned_failover(context, &cluster).await?;
    report.record_after("hand-over", &mut applications).await?;
    apply_and_wait(&cluster, &pki, 4, "no").await?;
    report.record_after("scale-out", &mut applications).await?;
    apply_and_wait(&cluster, &pki, 4, "yes").await?;
    report.record_after("rolling upgrade", &mut applications).await?;
    report.verify(applications).await
}

/// Applies a spec and waits until the cluster is healthy. `restarted_at` sets `spec.restartedAt`, so a new value
/// replaces all Pods.
async fn apply_and_wait(cluster: &Cluster, pki: &Pki, shards: usize, restarted_at: &str) -> Result<()> {
    let began = Instant::now();
    let networking = networking_spec(pki, "Hostname");
    let spec =
        json!({ "shards": shards, "replicas": 1, "restartedAt": restarted_at, "networking": networking });
    cluster.change(spec).await?;
    cluster.ready(began, LIMIT).await?;
    cluster.wait_healthy(shards, 1, LIMIT).await?;
    Ok(())
}

/// Prints each application's statistics, and collects its errors and lost writes.
pub(crate) struct ApplicationReport<'s> {
    context: &'s TestContext,
    violations: Vec<String>,
}

impl<'s> ApplicationReport<'s> {
    pub(crate) fn new(context: &'s TestContext) -> Self {
        Self { context, violations: Vec::new() }
    }

    /// Stops the applications, and checks that none saw an error or lost a write.
    pub(crate) async fn verify(mut self, applications: Vec<Application>) -> Result<()> {
        for application in applications {
            let name = application.name;
            self.add("last read", name, application.end().await?);
        }
        ensure!(
            self.violations.is_empty(),
            "applications saw errors or lost writes:\n{}",
            self.violations.join("\n")
        );
        Ok(())
    }

    /// Waits until all applications resume writing after a change, and records their statistics.
    pub(crate) async fn record_after(&mut self, what: &str, applications: &mut [Application]) -> Result<()> {
        for application in applications {
            let stats = application.stats_after(WRITES_PER_CHECK, RECOVERY_TIMEOUT).await?;
            self.add(what, application.name, stats);
        }
        Ok(())
    }

    fn add(&mut self, what: &str, name: &str, stats: ClientStats) {
        let ClientStats { writes, lost, errors, longest_ms } = stats;
        let count: u64 = errors.values().sum();
        let line = format!(
            "{what}, {name}: {writes} writes, {lost} lost, {count} errors, longest command {longest_ms} ms"
        );
        self.context.say(&line);
        if lost + count > 0 {
            self.violations.push(format!("{line}: {errors:?}"));
        }
    }
}
