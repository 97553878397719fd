//! Applications configured with only the Service name and credentials survive changes and faults. Each
//! runs a busy client, an idle client and a subscriber. All must recover unaided and never read a wrong
//! value. They log in as the presets' `app` user, which must be able to clear a cache and is never denied a command.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use futures::future::{join_all, try_join_all};
use sandbox::Sandbox;
use sandbox::build_cache::Cache;
use serde_json::json;

use super::application::{Application, write_read_only_keys};
use super::changes::{Change, LIMIT, wait_until_settled, worker_to_lose};
use super::libraries::LIBRARIES;
use super::preset_user::{create_with_preset_users, ensure_app_is_never_denied};
use super::topology::{announced_hosts, ensure_announces};
use crate::harness::context::{Suite, TestContext};
use crate::harness::load::client_library::Library;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "busy, idle and subscribed clients of public libraries with default settings recover from every change",
    run: |context| run(context).boxed_local(),
};

/// The target for a client's longest interruption (gap) during a planned change. Exceeding it is only
/// reported, because the programs compete with the cluster for CPU.
const TARGET_GAP: Duration = Duration::from_secs(2);
/// The maximum gap for a planned change. Anything longer means that the library waited for a timeout.
const MAX_GAP: Duration = Duration::from_secs(20);
/// Timeout for a client to recover from a change. Lettuce's command timeout is one minute.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// How often a program may be started until its subscriber happens to connect to a node on the worker that
/// will be powered off. With three workers, each start has a one-in-three chance.
const MAX_STARTS: usize = 40;
/// Idle connections that `crowd_other_workers` opens per node: more than all the programs open to any node.
const IDLE_CONNECTIONS: usize = 150;

/// A library with its built program.
struct TestedLibrary {
    library: &'static Library,
    /// The changes for which the library uses the settings that the manual recommends.
    needs_tuning_for: &'static [Change],
    program: PathBuf,
    application: Option<Application>,
}

impl TestedLibrary {
    /// Starts the program, unless it is already running with the right settings for `change`.
    async fn prepare(&mut self, sandbox: &Sandbox, cluster: &Cluster, change: Change) -> Result<()> {
        let is_tuned = self.needs_tuning_for.contains(&change);
        self.application.take_if(|running| running.is_tuned != is_tuned);
        if self.application.is_none() {
            let started = Application::start(sandbox, (self.library, &self.program), is_tuned, cluster);
            self.application = Some(started.await?);
        }
        Ok(())
    }

    /// Starts the program as for the first change, and checks that it can clear a cache.
    async fn check_clearing(&mut self, sandbox: &Sandbox, cluster: &Cluster) -> Result<()> {
        self.prepare(sandbox, cluster, Change::Restart).await?;
        let application = self.application.as_ref().context("the program is not running")?;
        application.check_clearing(self.library.name).await.context(self.library.name)
    }

    /// Restarts the program until its subscriber connects to a node on `worker`.
    async fn subscribe_on(&mut self, sandbox: &Sandbox, cluster: &Cluster, worker: &str) -> Result<()> {
        for _ in 0..MAX_STARTS {
            self.prepare(sandbox, cluster, Change::LostWorker).await?;
            if let Some(application) = &self.application
                && application.is_subscribed_on(cluster, worker).await?
            {
                return Ok(());
            }
            self.application = None;
        }
        bail!("{} never subscribes on {worker}", self.library.name)
    }
}

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("runs applications in a worker's network")?;
    let changes: &[Change] = match context.suite {
        Suite::Ci => &[Change::Restart, Change::DeletedPrimary],
        Suite::Full => &Change::ALL,
    };
    let (cache, mut participants) = (Cache::open()?, Vec::new());
    for (library, needs_tuning_for) in LIBRARIES.into_iter().take(context.times(2, LIBRARIES.len())) {
        let program = tokio::task::block_in_place(|| library.program(&cache, &context.progress))?;
        participants.push(TestedLibrary { library, needs_tuning_for, program, application: None });
    }
    let cluster = create_cluster(context).await?;
    write_read_only_keys(&cluster).await?;

    let cleared = try_join_all(participants.iter_mut().map(|p| p.check_clearing(sandbox, &cluster))).await;
    ensure_app_is_never_denied(context, &cluster).await.and(cleared)?;

    let mut violations = Vec::new();
    for &change in changes {
        try_join_all(participants.iter_mut().map(|p| p.prepare(sandbox, &cluster, change))).await?;
        if change == Change::LostWorker {
            let worker = worker_to_lose(context).await?;
            let _idle_connections = crowd_other_workers(&cluster, &worker).await?;
            let subscriptions = participants.iter_mut().map(|p| p.subscribe_on(sandbox, &cluster, &worker));
            try_join_all(subscriptions).await?;
        }
        // Discard the gaps and errors from startup.
        join_all(participants.iter().flat_map(|p| &p.application).map(|a| a.take_impact(RECOVERY_TIMEOUT)))
            .await;
        let hosts = announced_hosts(&cluster).await?;
        let fault = change.make(context, &cluster).await?;
        violations.extend(find_violations(context, change, &mut participants).await);
        if let Some(fault) = fault {
            fault.repair()?;
            if change == Change::Drain {
                wait_for_even_spread(&cluster).await?;
            }
            wait_until_settled(&cluster).await?;
        }
        ensure_app_is_never_denied(context, &cluster).await.context(change.name())?;
        if matches!(change, Change::Restart | Change::DeletedPrimary) {
            ensure_announces(&cluster, &hosts, &format!("after a {}", change.name())).await?;
        }
    }
    ensure!(violations.is_empty(), "applications noticed faults:\n{}", violations.join("\n"));
    Ok(())
}

/// Waits until the operator has moved Pods back to the uncordoned worker, so that no worker has more than
/// two of the six. The moves start after a minute, and must not overlap with the next change under test.
async fn wait_for_even_spread(cluster: &Cluster) -> Result<()> {
    eventually("Pods to return to the drained worker", LIMIT, async || {
        let workers = cluster.workers().await?;
        let pods_on = |worker: &String| workers.values().filter(|other| *other == worker).count();
        ensure!(workers.values().all(|worker| pods_on(worker) <= 2), "the Pods are on {workers:?}");
        Ok(())
    })
    .await
}

/// Creates a cluster with the presets' users. TLS is off, since it needs non-default client settings.
async fn create_cluster(context: &TestContext) -> Result<Cluster> {
    let namespace = context.namespace().await?;
    let mut cluster = Cluster::existing(context.kubernetes(), &context.client, &namespace, "demo");
    create_with_preset_users(context, &mut cluster, json!({ "shards": 3, "replicas": 1 })).await?;
    Ok(cluster)
}

/// Opens idle connections to the nodes of all other workers. Lettuce subscribes on the node with the
/// fewest clients, so this steers it to `worker`.
async fn crowd_other_workers(cluster: &Cluster, worker: &str) -> Result<Vec<Server>> {
    let (workers, mut connections) = (cluster.workers().await?, Vec::new());
    for (pod, address) in cluster.addresses().await? {
        if workers.get(&pod).is_some_and(|other| other != worker) {
            connections
                .extend(try_join_all((0..IDLE_CONNECTIONS).map(|_| Server::at(cluster, address))).await?);
        }
    }
    Ok(connections)
}

/// Prints the impact on each application and returns the violations. An application that has not
/// recovered is stopped, so that it does not affect the result of the next change.
async fn find_violations(
    context: &TestContext,
    change: Change,
    participants: &mut [TestedLibrary],
) -> Vec<String> {
    let check_participant = async |participant: &mut TestedLibrary| {
        let application = participant.application.as_ref()?;
        let impact = application.take_impact(RECOVERY_TIMEOUT).await;
        let settings = if application.is_tuned { " (tuned)" } else { "" };
        let line = format!("{}, {}{settings}: {impact}", change.name(), participant.library.name);
        let exceeds = |limit| change.is_planned() && impact.longest_gap() > limit;
        context.say(format_args!("{line}{}", if exceeds(TARGET_GAP) { " (goal missed)" } else { "" }));
        if !impact.stuck_clients.is_empty() {
            participant.application = None;
            return Some(format!("{line}; not recovered: {}", impact.stuck_clients.join(", ")));
        }
        if !impact.wrong_values.is_empty() {
            return Some(format!("{line}; wrong values: {:?}", impact.wrong_values));
        }
        exceeds(MAX_GAP).then_some(line)
    };
    join_all(participants.iter_mut().map(check_participant)).await.into_iter().flatten().collect()
}
