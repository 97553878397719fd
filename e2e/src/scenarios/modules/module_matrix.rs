//! Tests modules on Valkey 8.1 and 9.1: every kind of cluster change, on nodes whose memory is nearly empty or
//! mostly full, plus edge cases. The test module's keys are called *notes*.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;

use super::life::Lifecycle;
use super::module_cluster::{ModuleCluster, Modules};
use super::removal;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{running_server, suspend_server};
use crate::harness::load::pipelines::Pipelines;
use crate::harness::server::Server;
use crate::scenarios::full_nodes::cases::{Case, LIMIT, run_selected};
use crate::scenarios::full_nodes::trial::{CaseRun, spec_with_memory_limit};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "module keys survive on 8.1 and 9.1, on full nodes, without replicas, and when first \
            written during the module's removal",
    run: |context| run(context).boxed_local(),
};

/// The Valkey minor versions, newest last.
const VERSIONS: [&str; 2] = ["8.1", "9.1"];

#[derive(Clone, Copy)]
enum CaseKind {
    /// Every kind of change, on nodes that are nearly empty or filled with notes.
    Lifecycle { is_full: bool },
    /// Tries to remove a module that still has keys, in a cluster without replicas.
    NoReplicas,
    /// Writes the module's first keys while it is being removed.
    LateKeys,
    /// Removes a module that has no keys.
    NoKeys,
    /// A full sync to a replica that already has notes, with or without a memory limit.
    SecondSync { has_memory_limit: bool },
}

/// One test case, on one Valkey minor version.
struct Row {
    kind: CaseKind,
    version: &'static str,
}

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("loads a module image onto the workers")?;
    let lifecycles = [false, true].map(|is_full| CaseKind::Lifecycle { is_full });
    let syncs = [true, false].map(|has_memory_limit| CaseKind::SecondSync { has_memory_limit });
    let kinds = lifecycles
        .into_iter()
        .chain([CaseKind::NoReplicas, CaseKind::LateKeys, CaseKind::NoKeys])
        .chain(syncs);
    let rows: Vec<Row> = kinds.flat_map(|kind| VERSIONS.map(|version| Row { kind, version })).collect();
    run_selected(context, &rows).await
}

impl Case for Row {
    fn name(&self) -> String {
        let kind = match self.kind {
            CaseKind::Lifecycle { is_full: false } => "life-empty",
            CaseKind::Lifecycle { is_full: true } => "life-full",
            CaseKind::NoReplicas => "removal-alone",
            CaseKind::LateKeys => "removal-late",
            CaseKind::NoKeys => "removal-unused",
            CaseKind::SecondSync { has_memory_limit: true } => "resync-limited",
            CaseKind::SecondSync { has_memory_limit: false } => "resync-unlimited",
        };
        format!("{kind}-{}", self.version)
    }

    /// The CI suite runs this scenario only if it is selected by name, and should then run every case.
    fn runs_in_ci(&self) -> bool {
        true
    }

    fn limit(&self) -> Duration {
        if matches!(self.kind, CaseKind::Lifecycle { .. }) { LIMIT } else { Duration::from_mins(1) }
    }

    async fn run(&self, trial: &CaseRun<'_>) -> Result<()> {
        let (version, [_, newest]) = (self.version, VERSIONS);
        match self.kind {
            CaseKind::Lifecycle { is_full } => {
                Lifecycle { version, upgrade: (version != newest).then_some(newest), is_full }
                    .run(trial)
                    .await
            }
            CaseKind::NoReplicas => removal::without_replicas(trial, version).await,
            CaseKind::LateKeys => removal::with_late_keys(trial, version).await,
            CaseKind::NoKeys => removal::without_keys(trial, version).await,
            CaseKind::SecondSync { has_memory_limit } => second_sync(trial, version, has_memory_limit).await,
        }
    }
}

/// Forces a second full sync by making a replica that has data fall behind the replication backlog. With
/// this module, as with the JSON and Bloom filter modules, a replica cannot load a full sync while
/// keeping its old keys. The shard must still recover.
async fn second_sync(trial: &CaseRun<'_>, version: &str, has_memory_limit: bool) -> Result<()> {
    let spec = if has_memory_limit {
        spec_with_memory_limit(1, 1, "256Mi")
    } else {
        json!({ "shards": 1, "replicas": 1 })
    };
    let spec = Modules::Note.applied_to(&spec);
    let ModuleCluster { cluster, mut notes, .. } = ModuleCluster::create(trial, version, &spec).await?;
    let mut pipelines = Pipelines::new(&cluster, trial.limit).await?;
    notes.write_batch(&mut pipelines, 1).await?;
    let name = cluster.primary_of(0).await?;
    let mut primary = Server::of_pod(&cluster, &name).await?;
    let replica = running_server(trial.context, &cluster, &cluster.replica_of(0, &name).await?).await?;
    let suspended = suspend_server(trial.context.require_sandbox("suspends a server")?, replica)?;
    primary.call(&["CLIENT", "KILL", "TYPE", "replica"]).await?;
    let [replica_offset, syncs] = primary.info(["master_repl_offset", "sync_full"]).await?;
    while primary.info(["repl_backlog_first_byte_offset"]).await? <= [replica_offset + 1] {
        notes.write_batch(&mut pipelines, 0).await?;
    }
    suspended.repair()?;
    trial.wait_until_healthy(&cluster).await?;
    notes.ensure_on_all_copies(&cluster).await?;
    let [after] = primary.info(["sync_full"]).await?;
    ensure!(after > syncs, "there was no full sync");
    trial.record_measurement(format_args!("{} notes after {} full syncs", notes.count(), after - syncs));
    Ok(())
}
