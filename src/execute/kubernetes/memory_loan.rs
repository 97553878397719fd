//! Writes the steps of a [memory loan](crate::model::memory_loan) to a Pod. Each write is conditional on the version
//! of the Pod that was just compared with the snapshot, so an operator with an outdated view changes nothing.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::resize::{ResizeReply, stale_outcome};
use crate::execute::Executor;
use crate::model::memory_loan::{Loan, LoanState, LoanWrite, MemorySize};
use crate::model::rollout::Resources;
use crate::model::{Failure, Outcome, PodRef, WorkerName};
use crate::observe::pod_resources::pod_resources;
use crate::resources::labels;
use crate::resources::worker::free_memory::{can_preempt, free_memory, pods_on};

/// How long a loan waits for those of other clusters before it is left to the next pass. Each takes two requests.
const LENDING_WAIT: Duration = Duration::from_secs(1);

impl Executor<'_> {
    /// Makes one write for a loan, if the Pod's resources are still as observed.
    pub(super) async fn write_loan(&self, pod: &PodRef, write: LoanWrite) -> kube::Result<Outcome> {
        let Some(live) = self.read_unchanged(pod).await? else { return Ok(stale_outcome(pod)) };
        match write {
            LoanWrite::Record(loan) => self.record_loan(pod, &live, Some(loan)).await,
            LoanWrite::Forget => self.record_loan(pod, &live, None).await,
            LoanWrite::Resize(size) => self.resize_for_loan(pod, &live, size).await,
            LoanWrite::LowerRequest(bytes) => self.lower_request(pod, &live, bytes).await,
        }
    }

    /// Lowers the Pod's memory request. If admission does not allow that, the request stands and the loan ends.
    async fn lower_request(&self, pod: &PodRef, live: &Pod, request: u64) -> kube::Result<Outcome> {
        let Some(before) = pod_resources(live).requested.memory() else { return Ok(stale_outcome(pod)) };
        let resources = Resources::default().with_memory(MemorySize { request, ..before });
        match self.request_resize(live, &resources).await? {
            ResizeReply::Conflict => Ok(stale_outcome(pod)),
            ResizeReply::Accepted(resized) if pod_resources(&resized).requested.memory() == Some(before) => {
                tracing::info!(pod = %pod.name, "an admission webhook keeps the larger memory request");
                self.record_loan(pod, &resized, None).await
            }
            ResizeReply::Accepted(_) => Ok(Outcome::Done),
            ResizeReply::Rejected(why) => {
                tracing::info!(pod = %pod.name, why, "cannot lower the memory request");
                self.record_loan(pod, live, None).await
            }
        }
    }

    /// Grows or shrinks the Pod. If it may not grow, the loan is withdrawn, which is not a failure.
    async fn resize_for_loan(&self, pod: &PodRef, live: &Pod, size: MemorySize) -> kube::Result<Outcome> {
        let open_loan = pod_resources(live).loan.filter(|loan| loan.state == LoanState::Open);
        let resources = Resources::default().with_memory(size);
        let reply = match open_loan {
            Some(loan) => self.grow(live, loan, &resources).await?,
            None => self.request_resize(live, &resources).await?,
        };
        match (reply, open_loan) {
            (ResizeReply::Conflict, _) => Ok(stale_outcome(pod)),
            (ResizeReply::Accepted(_), None) => Ok(Outcome::Done),
            (ResizeReply::Rejected(why), None) => Ok(Outcome::Failed(Failure::from_api(&why))),
            (ResizeReply::Accepted(resized), Some(loan)) => {
                let Some(withdrawn) = loan.after_mismatch(&pod_resources(&resized).requested) else {
                    return Ok(Outcome::Done);
                };
                // Unconditional: without this record, the Pod would keep the limit that it was given.
                self.set_annotation(&pod.name, &pod.uid, labels::MEMORY_LOAN, &json!(withdrawn).to_string())
                    .await
            }
            (ResizeReply::Rejected(why), Some(loan)) => {
                tracing::info!(pod = %pod.name, why, "cannot borrow memory");
                self.record_loan(pod, live, Some(loan.entering(LoanState::Withdrawn, self.snapshot.now)))
                    .await
            }
        }
    }

    /// Requests the resources for a loan, unless a dry run shows that the Pod would get another limit. The record
    /// would then be wrong until it is corrected, and this process may stop before that.
    async fn grow(&self, live: &Pod, loan: Loan, resources: &Resources) -> kube::Result<ResizeReply> {
        match self.preview_resize(live, resources).await? {
            ResizeReply::Accepted(pod) if loan.after_mismatch(&pod_resources(&pod).requested).is_some() => {
                Ok(ResizeReply::Rejected("an admission webhook would change the memory limit".to_owned()))
            }
            ResizeReply::Accepted(_) => self.grow_without_preempting(live, loan, resources).await,
            refusal => Ok(refusal),
        }
    }

    /// Requests the resources for a loan, unless Kubernetes might preempt other Pods to provide them.
    async fn grow_without_preempting(
        &self,
        live: &Pod,
        loan: Loan,
        resources: &Resources,
    ) -> kube::Result<ResizeReply> {
        let Ok(_lending) = tokio::time::timeout(LENDING_WAIT, self.ctx.lending.lock()).await else {
            return Ok(ResizeReply::Conflict);
        };
        match self.obstacle_to_growing(live, loan.bytes).await? {
            Some(why) => Ok(ResizeReply::Rejected(why.to_owned())),
            None => self.request_resize(live, resources).await,
        }
    }

    /// Returns why the Pod must not ask its worker for `bytes` more.
    async fn obstacle_to_growing(&self, live: &Pod, bytes: u64) -> kube::Result<Option<&'static str>> {
        let name = live.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).unwrap_or_default();
        let Some(worker) = self.ctx.worker(&WorkerName::new(name)) else {
            return Ok(Some("its worker is unknown"));
        };
        let client = &self.ctx.clients.api;
        match Api::<Pod>::all(client.clone()).list(&ListParams::default().fields(&pods_on(name))).await {
            Ok(pods) if free_memory(&worker, &pods.items) >= bytes => Ok(None),
            Ok(_) => Ok(Some("its worker has too little free memory")),
            // An operator that is limited to some namespaces does not see the other Pods.
            Err(kube::Error::Api(status)) if status.is_forbidden() => {
                let version = client.apiserver_version().await?.git_version;
                Ok(can_preempt(live, &version)
                    .then_some("it could preempt Pods that the operator may not list"))
            }
            Err(error) => Err(error),
        }
    }

    async fn record_loan(&self, pod: &PodRef, live: &Pod, loan: Option<Loan>) -> kube::Result<Outcome> {
        let record = loan.map(|loan| json!(loan).to_string());
        let annotated = self.annotate_if_unchanged(live, json!({ labels::MEMORY_LOAN: record })).await?;
        Ok(annotated.map_or_else(|| stale_outcome(pod), |_| Outcome::Done))
    }

    /// Reads the Pod. Returns `None` if it is gone, or if its resources or its termination differ from the snapshot.
    async fn read_unchanged(&self, pod: &PodRef) -> kube::Result<Option<Pod>> {
        let Some(observed) = self.snapshot.kubernetes.pods.get(&pod.name) else { return Ok(None) };
        let live = self.api::<Pod>().get_opt(pod.name.as_str()).await?;
        Ok(live.filter(|live| {
            live.uid().as_deref() == Some(pod.uid.as_str())
                && live.metadata.deletion_timestamp.is_some() == observed.terminating
                && pod_resources(live) == observed.resources
        }))
    }
}
