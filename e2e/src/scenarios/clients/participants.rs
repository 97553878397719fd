//! Takes a cluster and the applications of several client libraries through changes.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::{join_all, try_join_all};
use sandbox::build_cache::Cache;
use serde_json::json;

use super::application::{Application, Impact, Usage, write_read_only_keys};
use super::changes::{Change, LIMIT, wait_until_settled, worker_to_lose};
use super::preset_user::create_with_preset_users;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::FaultGuard;
use crate::harness::load::client_library::Library;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// Timeout for a client to recover from a change. Lettuce's command timeout is one minute.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// How often a program may be started until its subscriber happens to connect to a node on the worker that
/// will be powered off. With three workers, each start has a one-in-three chance.
const MAX_STARTS: usize = 40;
/// Idle connections that `crowd_other_workers` opens per node: more than all the programs open to any node.
const IDLE_CONNECTIONS: usize = 150;

/// A library with its built program.
struct Participant {
    library: &'static Library,
    /// The changes for which the library uses the settings that the manual recommends.
    needs_tuning_for: &'static [Change],
    program: PathBuf,
    application: Option<Application>,
}

/// The cluster, and how the applications use it.
type Subject<'a> = (&'a Cluster, Usage);

impl Participant {
    /// Starts the program, unless it is already running with the right settings for `change`.
    async fn start(
        &mut self,
        context: &TestContext,
        subject: Subject<'_>,
        change: Change,
    ) -> Result<&Application> {
        let is_tuned = self.needs_tuning_for.contains(&change);
        let application = match self.application.take().filter(|running| running.is_tuned == is_tuned) {
            Some(running) => running,
            None => Application::start(context, (self.library, &self.program), is_tuned, subject).await?,
        };
        Ok(self.application.insert(application))
    }

    /// Restarts the program until its subscriber connects to a node on `worker`.
    async fn subscribe_on(
        &mut self,
        context: &TestContext,
        subject: Subject<'_>,
        worker: &str,
    ) -> Result<()> {
        for _ in 0..MAX_STARTS {
            let application = self.start(context, subject, Change::LostWorker).await?;
            if application.is_subscribed_on(subject.0, worker).await? {
                return Ok(());
            }
            self.application = None;
        }
        bail!("{} never subscribes on {worker}", self.library.name)
    }

    /// An application that has not recovered is stopped, so that it does not affect the result of the next change.
    async fn take_experience(&mut self) -> Option<Experience> {
        let application = self.application.as_ref()?;
        let (is_tuned, impact) = (application.is_tuned, application.take_impact(RECOVERY_TIMEOUT).await);
        self.application.take_if(|_| !impact.stuck_clients.is_empty());
        Some(Experience { library: self.library.name, is_tuned, impact })
    }
}

/// What one library's application has noticed.
pub(crate) struct Experience {
    pub(crate) library: &'static str,
    /// Whether it used the settings that the manual recommends.
    pub(crate) is_tuned: bool,
    pub(crate) impact: Impact,
}

impl Experience {
    /// Checks that all clients have recovered, and that none has read a wrong value.
    pub(crate) fn ensure_is_unharmed(&self) -> Result<()> {
        let Impact { stuck_clients, wrong_values, .. } = &self.impact;
        ensure!(stuck_clients.is_empty(), "{self}; not recovered: {}", stuck_clients.join(", "));
        ensure!(wrong_values.is_empty(), "{self}; wrong values: {wrong_values:?}");
        Ok(())
    }
}

impl fmt::Display for Experience {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}: {}", self.library, if self.is_tuned { " (tuned)" } else { "" }, self.impact)
    }
}

/// A cluster with the presets' users, and one application for each library.
pub(crate) struct Participants {
    pub(super) cluster: Cluster,
    usage: Usage,
    all: Vec<Participant>,
}

impl Participants {
    /// Builds the programs, and creates a 3×1, or a 1×1 for standalone clients. TLS is off, since it needs non-default
    /// client settings.
    pub(crate) async fn create(
        context: &TestContext,
        libraries: impl Iterator<Item = (&'static Library, &'static [Change])>,
        usage: Usage,
    ) -> Result<Self> {
        context.require_sandbox("runs applications in a worker's network")?;
        let (cache, mut all) = (Cache::open()?, Vec::new());
        for (library, needs_tuning_for) in libraries {
            let program = tokio::task::block_in_place(|| library.program(&cache, &context.progress))?;
            all.push(Participant { library, needs_tuning_for, program, application: None });
        }
        let spec = if usage.is_standalone {
            json!({ "shards": 1, "replicas": 1, "networking": { "clientMode": "Standalone" } })
        } else {
            json!({ "shards": 3, "replicas": 1 })
        };
        let namespace = context.namespace().await?;
        let mut cluster = Cluster::existing(context.kubernetes(), &context.client, &namespace, "demo");
        create_with_preset_users(context, &mut cluster, spec).await?;
        write_read_only_keys(&cluster).await?;
        Ok(Self { cluster, usage, all })
    }

    /// Starts the programs as for a restart, and checks that each can clear a cache.
    pub(super) async fn check_clearing(&mut self, context: &TestContext) -> Result<()> {
        let subject = (&self.cluster, self.usage);
        let check = async |participant: &mut Participant| {
            let name = participant.library.name;
            participant
                .start(context, subject, Change::Restart)
                .await?
                .check_clearing(name)
                .await
                .context(name)
        };
        try_join_all(self.all.iter_mut().map(check)).await.map(drop)
    }

    /// Makes every program run with the right settings for `change`, and subscribe on the worker that it will lose.
    pub(crate) async fn prepare(&mut self, context: &TestContext, change: Change) -> Result<()> {
        let subject = (&self.cluster, self.usage);
        try_join_all(self.all.iter_mut().map(|p| p.start(context, subject, change))).await?;
        if change == Change::LostWorker {
            let worker = worker_to_lose(context).await?;
            let _idle_connections = crowd_other_workers(&self.cluster, &worker).await?;
            try_join_all(self.all.iter_mut().map(|p| p.subscribe_on(context, subject, &worker))).await?;
        }
        Ok(())
    }

    /// Waits for the applications to work, and returns what each has noticed since the last call.
    async fn take_experiences(&mut self) -> Vec<Experience> {
        join_all(self.all.iter_mut().map(Participant::take_experience)).await.into_iter().flatten().collect()
    }

    /// Makes the change, and returns what each application has noticed of it. Pass the fault to [`Self::recover`].
    pub(crate) async fn undergo(
        &mut self,
        context: &TestContext,
        change: Change,
    ) -> Result<(Vec<Experience>, Option<FaultGuard>)> {
        // Discard earlier gaps and errors, such as those from startup.
        join_all(self.all.iter().flat_map(|p| &p.application).map(|a| a.take_impact(RECOVERY_TIMEOUT))).await;
        let fault = change.make(context, &self.cluster).await?;
        Ok((self.take_experiences().await, fault))
    }

    /// Repairs the fault that `change` has left, and waits until the cluster is ready for the next change.
    pub(crate) async fn recover(&self, change: Change, fault: Option<FaultGuard>) -> Result<()> {
        let Some(fault) = fault else { return Ok(()) };
        fault.repair()?;
        if change == Change::Drain {
            wait_for_even_spread(&self.cluster).await?;
        }
        wait_until_settled(&self.cluster).await
    }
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
