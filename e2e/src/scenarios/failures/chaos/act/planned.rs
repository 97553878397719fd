//! Starts the chaos schedule's planned work, such as drains and backups, and the disruptions that
//! interfere with it, such as a frozen operator or an exhausted quota.

use std::time::Duration;

use anyhow::{Context as _, Result};
use kube::api::EvictParams;
use sandbox::{Container, RunningContainer};
use serde_json::json;
use valkey_cluster_operator::model::transfer::TransferKind;
use valkey_cluster_operator::resources::labels;

use super::{FaultInjector, Remedy, RoundState, not_found};
use crate::harness::operator::operator_install;
use crate::harness::wait::eventually;
use crate::harness::{fault_guard, quota};
use crate::scenarios::failures::chaos::schedule::Work;
use crate::scenarios::transfer::steps::request_backup;

/// Timeout for a requested backup to start. Other work in the round may delay it beyond this.
const BACKUP_START_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum time that a backup runs before it is frozen, in milliseconds.
const MAX_FREEZE_DELAY_MS: u64 = 1500;

impl FaultInjector<'_> {
    /// Starts one planned change or disruption, or returns the reason for skipping it.
    pub(super) async fn planned(&self, work: Work, state: &mut RoundState) -> Result<Option<String>> {
        match work {
            Work::Drain(index, time) => {
                let worker = self.worker(index)?;
                self.start_drain(&worker, time).await?;
                state.add_fault(time, Remedy::Cordon(worker));
            }
            Work::Evict(target) => {
                let Some((name, _)) = self.find(target).await? else { return Ok(Some(not_found(target))) };
                self.cluster.pod_api().evict(&name, &EvictParams::default()).await?;
            }
            Work::Backup => drop(request_backup(self.cluster).await?),
            Work::FreezeBackup(time) => {
                let backup = self.start_backup().await?;
                // Freeze the backup at a random point.
                tokio::time::sleep(Duration::from_millis(rand::random_range(0..MAX_FREEZE_DELAY_MS))).await;
                state.add_fault(time, Remedy::Machine(fault_guard::suspend_server(self.sandbox, backup)?));
            }
            Work::FreezeOperator(time) => {
                let Ok(leader) = self.operator_leader().await else {
                    return Ok(Some("there is no operator leader".to_owned()));
                };
                state.add_fault(time, Remedy::Machine(fault_guard::suspend_server(self.sandbox, leader)?));
            }
            Work::PauseCluster(time) => {
                self.change(json!({ "paused": true })).await?;
                state.add_fault(time, Remedy::Pause);
            }
            Work::Quota(time) => {
                quota::limit_pods(self.context, &self.cluster.namespace, 0).await?;
                state.add_fault(time, Remedy::Quota);
            }
            Work::Balance(is_enabled) => {
                let eager_balance = json!({ "by": "Traffic", "tolerancePercent": 15, "windowSeconds": 10 });
                self.change(json!({ "balance": is_enabled.then_some(eager_balance) })).await?;
            }
        }
        Ok(None)
    }

    /// Cordons a worker and runs `kubectl drain` in the background for up to `time`. The drain may not
    /// finish.
    async fn start_drain(&self, worker: &str, time: Duration) -> Result<()> {
        self.context.kubectl(&["cordon", worker]).await?;
        let pod_selector = format!("--pod-selector={}={}", labels::CLUSTER, self.cluster.name);
        let timeout = format!("--timeout={}s", time.as_secs());
        let (kubernetes, worker) = (self.context.kubernetes().clone(), worker.to_owned());
        tokio::task::spawn_blocking(move || kubernetes.kubectl(&["drain", &worker, &pod_selector, &timeout]));
        Ok(())
    }

    /// Requests a backup, and returns its process.
    async fn start_backup(&self) -> Result<RunningContainer> {
        request_backup(self.cluster).await?;
        let pod = labels::transfer_pod_name(&self.cluster.name, TransferKind::Backup);
        eventually("the backup to run", BACKUP_START_TIMEOUT, async || {
            let spec = self.cluster.pod_api().get(&pod).await?.spec.unwrap_or_default();
            let name = &spec.containers.first().context("the Pod has no container")?.name;
            self.sandbox.find(&Container { namespace: &self.cluster.namespace, pod: &pod, name }).await
        })
        .await
    }

    async fn operator_leader(&self) -> Result<RunningContainer> {
        let pod = &operator_install::leader_pod(&self.context.client).await?;
        let (namespace, name) = (operator_install::NAMESPACE, operator_install::CONTAINER);
        self.sandbox.find(&Container { namespace, pod, name }).await
    }
}
