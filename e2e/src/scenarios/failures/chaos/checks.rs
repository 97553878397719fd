//! What must hold for a cluster with a journal whenever the writes have stopped.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;
use valkey_cluster_operator::api::StatusReason;

use crate::harness::comparison::compare_with_primaries;
use crate::harness::comparison::data::ClusterData;
use crate::harness::contents::Contents;
use crate::harness::context::TestContext;
use crate::harness::load::mixed_workload::PERMANENT_PREFIX;
use crate::harness::load::test_data::KEY_PREFIX;
use crate::harness::valkey_cluster::Cluster;

/// The reasons with which the operator says that a copy of the data is wrong. No fault in a run damages a copy, so
/// each is either a false alarm or a bug that a later change hid from the comparison.
const ALARMS: [StatusReason; 2] = [StatusReason::RestoreIncomplete, StatusReason::CopiesDiffer];

/// Checks one cluster again and again.
pub(super) struct Checks<'a> {
    context: &'a TestContext,
    cluster: &'a Cluster,
    /// The keys that no client changes, as of the last confirmation. A comparison alone would miss their loss once a
    /// new backup lacks them too.
    permanent: Contents,
    /// The number of comparisons so far.
    pub(super) comparisons: usize,
}

impl<'a> Checks<'a> {
    /// Reads the cluster's first keys, which must be confirmed.
    pub(super) async fn new(context: &'a TestContext, cluster: &'a Cluster) -> Result<Self> {
        let permanent = permanent_keys(ClusterData::of(cluster).await?.primaries.contents);
        Ok(Self { context, cluster, permanent, comparisons: 0 })
    }

    /// Compares the replicas and a restore with the primaries, and those with their earlier keys.
    ///
    /// # Errors
    /// If anything differs, or the operator has raised an alarm.
    pub(super) async fn run(&mut self) -> Result<()> {
        let comparison = compare_with_primaries(self.cluster).await?;
        self.context.say(comparison.summary());
        let permanent = permanent_keys(comparison.data.contents);
        self.permanent.ensure_subset_of(&permanent).context("the primaries have lost confirmed keys")?;
        self.permanent = permanent;
        self.comparisons += 1;
        self.ensure_no_alarm().await
    }

    async fn ensure_no_alarm(&self) -> Result<()> {
        let events: Api<Event> = Api::namespaced(self.context.client.clone(), &self.cluster.namespace);
        for reason in ALARMS {
            let raised = events.list(&ListParams::default().fields(&format!("reason={reason}"))).await?;
            let messages: Vec<String> =
                raised.into_iter().map(|event| event.message.unwrap_or_default()).collect();
            ensure!(messages.is_empty(), "no data differs, but the operator reported {reason}: {messages:?}");
        }
        Ok(())
    }
}

fn permanent_keys(mut contents: Contents) -> Contents {
    contents.retain(|name| name.starts_with(KEY_PREFIX) || name.starts_with(PERMANENT_PREFIX));
    contents
}
