//! Creates and deletes member Pods. Each deletion is conditional on the UID and `resourceVersion` that were
//! just read to check its precondition.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{DeleteParams, PostParams, Preconditions};
use serde_json::json;
use tokio::time::Instant;

use crate::execute::Executor;
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::model::step::DeletionPrecondition;
use crate::model::{Outcome, Phase, PodName, PodRef, PodUid};
use crate::observe::kubernetes as read;
use crate::observe::pod_identity::altered_labels;
use crate::resources::pod::sidecars;
use crate::resources::{self, PodPlan, labels};
use crate::util::mutex::lock;

impl Executor<'_> {
    pub(super) async fn create_pod(&self, plan: PodPlan) -> kube::Result<Outcome> {
        // The Pod was created earlier, but the watch has not delivered it yet.
        if lock(&self.memory).expected_pods.contains_key(&plan.name) {
            return Ok(Outcome::Stale(format!("{} already exists", plan.name)));
        }
        let mut desired = self.snapshot.spec_of(plan.shard);
        if sidecars::wants_built_in_exporter(&desired)
            && let Some(image) = self.ctx.own_image().await?
        {
            desired = sidecars::with_built_in_exporter(desired, image);
        }
        for departed in &plan.constraints.departed {
            self.label_as_departed(departed).await;
        }
        let pod = resources::build_pod(&desired, self.snapshot.revision_of(plan.shard), &plan);
        match self.api::<Pod>().create(&PostParams::default(), &pod).await {
            Ok(_) => {
                lock(&self.memory).expected_pods.insert(plan.name, Instant::now());
                Ok(Outcome::Done)
            }
            Err(kube::Error::Api(s)) if s.is_already_exists() => self.handle_existing_pod(&plan.name).await,
            Err(kube::Error::Api(s)) if is_namespace_terminating(&s) => {
                lock(&self.memory).is_namespace_deleted = true;
                Ok(Outcome::Stale("the namespace is being deleted".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// Stops a Pod from repelling its replacement. A failure only affects where that runs, so it must not hold up
    /// the repair.
    async fn label_as_departed(&self, pod: &PodRef) {
        let labels = json!({ labels::DEPARTED: "true", labels::ANTI_AFFINITY: null });
        if let Err(error) =
            self.merge_pod_metadata(&pod.name, json!({ "uid": pod.uid, "labels": labels })).await
        {
            tracing::warn!(pod = %pod.name, %error, "failed to label a departed Pod");
        }
    }

    /// Handles an `AlreadyExists` error from creating a Pod.
    ///
    /// - If the Pod belongs to this cluster, the watch has not delivered it yet, and choosing another
    ///   name would create a duplicate. Missing selector labels are restored, so that the watch sees
    ///   the Pod again.
    /// - Otherwise the name is marked as taken and not used again.
    async fn handle_existing_pod(&self, name: &PodName) -> kube::Result<Outcome> {
        let live = self.api::<Pod>().get_opt(name.as_str()).await?;
        if let Some(live) = &live
            && owning_cluster(live).is_some_and(|owner| owner.uid == self.snapshot.desired.key.uid)
        {
            let labels_to_restore = altered_labels(live);
            if !labels_to_restore.is_empty() {
                self.merge_pod_metadata(name, json!({ "uid": live.uid(), "labels": labels_to_restore }))
                    .await?;
            }
            return Ok(Outcome::Stale(format!("{name} already exists")));
        }
        lock(&self.memory).taken_names.insert(name.clone());
        Ok(Outcome::Stale(format!("the name {name} is taken")))
    }

    /// Re-reads the Pod and its node to check the precondition, and deletes exactly the Pod version
    /// that was read.
    pub(super) async fn delete_pod(
        &self,
        name: &PodName,
        uid: &PodUid,
        only_if: DeletionPrecondition,
    ) -> kube::Result<Outcome> {
        let api = self.api::<Pod>();
        let Some(live) = api.get_opt(name.as_str()).await? else { return Ok(Outcome::Done) };
        if live.uid().as_deref() != Some(uid.as_str()) {
            return Ok(Outcome::Stale(format!("{name} has since been replaced")));
        }
        if let Err(why) = self.check_removable(&live, only_if).await {
            return Ok(Outcome::Stale(format!("{name} was not deleted: {why}")));
        }
        let preconditions = Preconditions { uid: live.uid(), resource_version: live.resource_version() };
        let mut params = DeleteParams::default().preconditions(preconditions);
        params.grace_period_seconds =
            grace_period(only_if, live.spec.and_then(|s| s.termination_grace_period_seconds));
        match api.delete(name.as_str(), &params).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_conflict() => {
                Ok(Outcome::Stale(format!("{name} has just changed")))
            }
            Err(error) => Err(error),
        }
    }

    /// Checks the deletion precondition against the Pod's current state and, if needed, its worker and node.
    async fn check_removable(&self, live: &Pod, only_if: DeletionPrecondition) -> Result<(), String> {
        let pod = read::observed_pod(live).ok_or("it is missing the member labels")?;
        if only_if == DeletionPrecondition::NotRunning {
            if pod.phase == Phase::Running {
                return Err("its server has started".to_owned());
            }
            return Ok(());
        }
        let (Some(ip), Some(nodes)) = (pod.ip, &self.nodes) else {
            return Err("its node could not be queried".to_owned());
        };
        if only_if == DeletionPrecondition::Unreachable {
            let worker = pod.worker.as_ref().and_then(|name| self.ctx.worker(name));
            let template = &self.snapshot.desired.template;
            let is_given_up =
                worker.is_some_and(|worker| read::worker_from_node(&worker, template).is_given_up());
            if !is_given_up {
                return Err("its worker is reachable again".to_owned());
            }
        }
        nodes.check_removable(ip, only_if).await
    }
}

/// Maximum grace period, in seconds, for a Pod whose node is unresponsive. It is short because a hung node
/// ignores SIGTERM too (seen with Valkey 9.1.2 in an infinite loop in `clusterProcessPacket`), and the other
/// nodes keep listing its ID until the Pod is gone. It still covers the 6 s that the `preStop` hook needs to
/// detect the hang.
const UNRESPONSIVE_GRACE: i64 = 15;

/// Returns the deletion grace period in seconds, or `None` to use the Pod's own.
fn grace_period(only_if: DeletionPrecondition, pod_grace_period: Option<i64>) -> Option<u32> {
    match only_if {
        // There is no kubelet to confirm a graceful shutdown.
        DeletionPrecondition::Unreachable => Some(0),
        DeletionPrecondition::Unresponsive => short_grace_period(pod_grace_period),
        _ => None,
    }
}

/// Caps the Pod's own grace period, in seconds, for a node that may be hung.
pub(crate) fn short_grace_period(pod_grace_period: Option<i64>) -> Option<u32> {
    u32::try_from(pod_grace_period.unwrap_or(UNRESPONSIVE_GRACE).min(UNRESPONSIVE_GRACE)).ok()
}

/// Whether the API server rejected the request because the namespace is being deleted (cause
/// `NamespaceTerminating`).
fn is_namespace_terminating(status: &kube::core::Status) -> bool {
    let causes = status.details.iter().flat_map(|d| &d.causes);
    causes.into_iter().any(|c| c.reason == "NamespaceTerminating")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortens_grace_period_for_unresponsive_nodes() {
        assert_eq!(grace_period(DeletionPrecondition::Unreachable, Some(300)), Some(0));
        assert_eq!(grace_period(DeletionPrecondition::Unresponsive, Some(300)), Some(15));
        assert_eq!(grace_period(DeletionPrecondition::Unresponsive, Some(5)), Some(5));
        assert_eq!(grace_period(DeletionPrecondition::Retired { others: 1 }, Some(300)), None);
    }
}
