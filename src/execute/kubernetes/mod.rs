//! Dispatches the steps that write to the API server, and implements the cluster-wide steps.

mod addresses;
mod generated_secrets;
mod in_sync;
mod memory_loan;
mod objects;
mod pod_patches;
pub(super) mod pods;
pub(crate) mod purge_keys;
mod resize;
pub(crate) mod system_secret;
mod transfers;

use std::sync::Arc;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;

use super::Executor;
use super::valkey::guard;
use crate::api::ValkeyCluster;
use crate::api::annotations::DEFAULTS;
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::model::pod::RoleLabel;
use crate::model::{ApiStep, Failure, Object, Outcome, PodName, PodRef, PodUid, PublishedCertificates};
use crate::resources::{self, PodPlan, labels};
use crate::state::status_queue::StatusQueue;
use crate::status::write_for_step;
use crate::util::mutex::lock;

impl Executor<'_> {
    pub(super) async fn run_api_step(&self, step: &ApiStep) -> Outcome {
        if creates_object(step) {
            match self.owner.get_or_try_init(|| self.owner_exists()).await {
                Ok(true) => {}
                Ok(false) => return Outcome::Stale("the ValkeyCluster was deleted".to_owned()),
                Err(error) => return Outcome::Failed(api_failure(&error)),
            }
        }
        if matches!(step, ApiStep::MarkFormed | ApiStep::PurgeKeys { .. }) {
            // These steps write the status, so an older queued status update must not overwrite it
            // afterwards.
            let queue = lock(&self.memory).published.withdraw_queued_status();
            drop(queue.lock_and_take().await);
        }
        let result = match step {
            ApiStep::MarkFormed => self.mark_formed().await,
            ApiStep::RecordInSync(changes) => Box::pin(self.record_in_sync(changes)).await,
            ApiStep::Apply(Object::Secret) => self.create_system_secret().await,
            ApiStep::Apply(Object::ConfigMap) => {
                self.apply(&resources::build_config_map(&self.snapshot.desired), &[]).await
            }
            ApiStep::Apply(Object::Service) => self.apply_services().await,
            ApiStep::Apply(Object::Policy) => self.apply_policies().await,
            ApiStep::Apply(Object::Budget) => self.apply_disruption_budgets().await,
            ApiStep::Apply(Object::Endpoints) => self.apply_endpoint_slices().await,
            ApiStep::ApplyService { target, kind, known, route, .. } => {
                self.apply_node_service(*target, (*kind, route.as_ref()), *known).await
            }
            ApiStep::RouteService { target, route, .. } => self.route_service(*target, route.as_ref()).await,
            ApiStep::PublishUnready { target, publish, .. } => self.publish_unready(*target, *publish).await,
            ApiStep::DeleteService { name } => self.delete_node_service(name).await,
            ApiStep::PublishCertificates(certificates) => {
                self.run_if_all_pods_observed(self.publish_certificates(certificates)).await
            }
            ApiStep::WriteUserSecret { user, change } => Box::pin(self.write_user_secret(user, change)).await,
            ApiStep::DropPreviousPassword => {
                self.run_if_all_pods_observed(self.drop_previous_password()).await
            }
            ApiStep::RotatePasswords => self.rotate_passwords().await,
            ApiStep::CreatePod { name, shard, index, worker, constraints, failures } => {
                let hostname = worker.as_ref().and_then(|w| self.snapshot.kubernetes.preferred_hostname(w));
                self.create_pod(PodPlan {
                    name: name.clone(),
                    shard: *shard,
                    index: *index,
                    worker: worker.clone(),
                    worker_hostname: hostname,
                    ids: self.ctx.pod_ids(&self.snapshot.desired.key.namespace),
                    constraints: constraints.clone(),
                    failures: *failures,
                })
                .await
            }
            ApiStep::DeletePod { pod, only_if } => self.delete_pod(&pod.name, &pod.uid, *only_if).await,
            ApiStep::ResizePod { pod, from } => Box::pin(self.resize_pod(pod, from)).await,
            ApiStep::CompleteResize { pod } => self.complete_resize(pod).await,
            ApiStep::BorrowMemory { pod, write } | ApiStep::ReturnMemory { pod, write } => {
                self.write_loan(pod, *write).await
            }
            ApiStep::SetGate { pod, ready } => self.set_gate(&pod.name, &pod.uid, *ready).await,
            ApiStep::SetRole { pod: PodRef { name, uid, .. }, role } => {
                self.set_label(name, uid, labels::ROLE, role.map(RoleLabel::as_str)).await
            }
            ApiStep::SetAntiAffinityLabel { pod: PodRef { name, uid, .. }, counts: is_counted } => {
                self.set_label(name, uid, labels::ANTI_AFFINITY, is_counted.then_some("true")).await
            }
            ApiStep::SetMetadata { pod, .. } => self.apply_spec_metadata(&pod.name, &pod.uid).await,
            ApiStep::NotifyKubelet { pod: PodRef { name, uid, .. }, of: certificates_version } => {
                self.set_annotation(name, uid, labels::CERTIFICATES, certificates_version.as_str()).await
            }
            ApiStep::SaveOriginalSetting { pod: PodRef { name, uid, .. }, before: original_values } => {
                self.save_original_settings(name, uid, original_values).await
            }
            ApiStep::PurgeKeys { on, shape: layout } => self.purge_keys(on, layout).await,
            ApiStep::StartTransfer(task) => self.start_transfer(task).await,
            ApiStep::StopTransfer { kind, uid, at_once } => self.stop_transfer(*kind, uid, *at_once).await,
            ApiStep::CutOver { uid, follow } => self.set_follow_mode(uid, *follow).await,
        };
        result.unwrap_or_else(|error| Outcome::Failed(api_failure(&error)))
    }

    /// Whether the `ValkeyCluster` still exists, and its deletion has not begun since the snapshot. Queries the
    /// API server, because a lagging or stalled watch still shows deleted objects.
    async fn owner_exists(&self) -> kube::Result<bool> {
        let key = &self.snapshot.desired.key;
        let Some(live) = self.api::<ValkeyCluster>().get_metadata_opt(&key.name).await? else {
            return Ok(false);
        };
        let is_newly_deleted = live.metadata.deletion_timestamp.is_some() && !self.snapshot.desired.deleting;
        Ok(!is_newly_deleted && live.uid().as_deref() == Some(key.uid.as_str()))
    }

    fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.ctx.clients.api.clone(), &self.snapshot.desired.key.namespace)
    }

    /// Runs a write that can break authentication between nodes, but only if the snapshot contains
    /// every Pod. A node missing from the snapshot may still use the old certificates or password.
    async fn run_if_all_pods_observed(
        &self,
        effect: impl Future<Output = kube::Result<Outcome>>,
    ) -> kube::Result<Outcome> {
        let selector = ListParams::default().labels(&labels::pod_selector(&self.snapshot.desired.key));
        let live = self.api::<Pod>().list_metadata(&selector).await?.items;
        let owned = live
            .iter()
            .filter(|pod| owning_cluster(*pod).is_some_and(|o| o.uid == self.snapshot.desired.key.uid));
        let live: Vec<(PodName, PodUid)> =
            owned.filter_map(|pod| Some((PodName::new(pod.name_any()), PodUid::new(pod.uid()?)))).collect();
        if let Err(why) = guard::check_all_pods_seen(
            &self.snapshot.kubernetes.pods,
            live.iter().map(|(name, uid)| (name, uid)),
        ) {
            return Ok(Outcome::Stale(why));
        }
        effect.await
    }

    /// Writes the certificate Secret, conditional on the `resourceVersion` that the plan was based on.
    async fn publish_certificates(&self, certificates: &PublishedCertificates) -> kube::Result<Outcome> {
        let (known_certificates, version) = {
            let memory = lock(&self.memory);
            (
                memory.credentials.certificates.known_certificates(),
                memory.credentials.certificates.version().map(str::to_owned),
            )
        };
        let Some(mut updated) = resources::tls::secret::build_certificate_secret(
            &self.snapshot.desired,
            &known_certificates,
            certificates,
        ) else {
            return Ok(Outcome::Stale("the certificates have since changed".to_owned()));
        };
        // Use server-side apply even to create the Secret, so that later applies prune the fields they
        // omit, in particular old certificate files.
        updated.metadata.resource_version = version;
        let params = PatchParams::apply(labels::OPERATOR).force();
        let written = self.api::<Secret>().patch(&updated.name_any(), &params, &Patch::Apply(&updated)).await;
        match written {
            Ok(secret) => {
                lock(&self.memory)
                    .credentials
                    .certificates
                    .store_node_secret(&secret, &self.snapshot.desired.key);
                Ok(Outcome::Done)
            }
            Err(kube::Error::Api(s)) if s.is_conflict() => {
                Ok(Outcome::Stale("the certificate Secret has just changed".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// Records that the formation has started, and with which defaults: first on the system user Secret, which
    /// survives a lost status, then in the status.
    async fn mark_formed(&self) -> kube::Result<Outcome> {
        let key = &self.snapshot.desired.key;
        let cluster_api = self.api::<PartialObjectMeta<ValkeyCluster>>();
        let live = cluster_api.get_opt(&key.name).await?;
        let Some(live) = live.filter(|live| live.uid().as_deref() == Some(key.uid.as_str())) else {
            return Ok(Outcome::Stale("the ValkeyCluster has since been deleted".to_owned()));
        };
        let defaults = self.snapshot.desired.defaults;
        let copy = defaults.map(|defaults| defaults.encode());
        let formed_patch =
            json!({ "metadata": { "annotations": { labels::FORMED: "true", DEFAULTS: copy } } });
        self.api::<Secret>()
            .patch_metadata(&labels::secret_name(&key.name), &patch_params(), &Patch::Merge(&formed_patch))
            .await?;
        // Conditional on the version just read, so that a recreated `ValkeyCluster` is not marked as
        // formed.
        let fields = json!({ "formed": true, "defaults": defaults });
        if write_for_step(&cluster_api, &key.name, live.resource_version(), fields, &self.status_queue())
            .await?
            .is_none()
        {
            return Ok(Outcome::Stale("the ValkeyCluster has just changed".to_owned()));
        }
        let published = &mut lock(&self.memory).published;
        (published.formed, published.written_at) = (true, Some(tokio::time::Instant::now()));
        published.amend(|status| (status.formed, status.defaults) = (true, defaults));
        Ok(Outcome::Done)
    }

    fn status_queue(&self) -> Arc<StatusQueue> {
        Arc::clone(&lock(&self.memory).published.queue)
    }
}

/// Whether the step can create an object.
fn creates_object(step: &ApiStep) -> bool {
    matches!(
        step,
        ApiStep::Apply(_)
            | ApiStep::ApplyService { .. }
            | ApiStep::PublishCertificates(_)
            | ApiStep::CreatePod { .. }
            | ApiStep::WriteUserSecret { .. }
            | ApiStep::StartTransfer(_)
    )
}

/// Returns the API server's error, without the context that the client adds.
fn api_failure(error: &kube::Error) -> Failure {
    match error {
        kube::Error::Api(status) => Failure::from_api(&status.message),
        other => {
            let causes = std::iter::successors(Some(other as &dyn std::error::Error), |error| error.source());
            format!("the API server cannot be reached: {}", causes.last().unwrap_or(other)).into()
        }
    }
}

/// Returns patch parameters with the operator as the field manager.
fn patch_params() -> PatchParams {
    PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() }
}
