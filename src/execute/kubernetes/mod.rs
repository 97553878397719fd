//! Executes steps on the API server. Each deletion carries the UID and the `resourceVersion` that
//! the guard has just read.

mod node_services;
mod objects;
pub(crate) mod purge_keys;
pub(crate) mod system_secret;
mod transfers;

use std::collections::BTreeMap;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::PartialObjectMeta;
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};

use super::Executor;
use super::valkey::guard;
use crate::api::ValkeyCluster;
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::model::pod::RoleLabel;
use crate::model::step::DeletionPrecondition;
use crate::model::transfer::TransferKind;
use crate::model::{ApiStep, Object, Outcome, PodName, PodRef, PodUid, PublishedCertificates};
use crate::observe::kubernetes as read;
use crate::observe::pod_identity::altered_labels;
use crate::resources::pod::sidecars;
use crate::resources::{self, PodPlan, labels, metadata};
use crate::util::mutex::lock;

impl Executor<'_> {
    pub(super) async fn run_api_step(&self, step: &ApiStep) -> Outcome {
        if creates_object(step) {
            match self.owner.get_or_try_init(|| self.owner_exists()).await {
                Ok(true) => {}
                Ok(false) => return Outcome::Stale("the ValkeyCluster was deleted".to_owned()),
                Err(error) => return Outcome::Failed(error_message(&error)),
            }
        }
        if matches!(step, ApiStep::MarkFormed | ApiStep::PurgeKeys { .. }) {
            // These steps write to the status. An earlier status must not arrive after them.
            let queue = lock(&self.memory).published.withdraw_queued_status();
            drop(queue.take_turn().await);
        }
        let result = match step {
            ApiStep::MarkFormed => self.mark_formed().await,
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
            ApiStep::RouteService { name, target, route } => {
                self.route_service(name, *target, route.as_ref()).await
            }
            ApiStep::DeleteService { name } => self.delete_node_service(name).await,
            ApiStep::PublishCertificates(given) => {
                self.if_all_pods_are_seen(self.publish_certificates(given)).await
            }
            ApiStep::DropPreviousPassword => self.if_all_pods_are_seen(self.drop_previous_password()).await,
            ApiStep::RotatePasswords => self.rotate_passwords().await,
            ApiStep::CreatePod { name, shard, index, worker, constraints, failures } => {
                self.create_pod(PodPlan {
                    name: name.clone(),
                    shard: *shard,
                    index: *index,
                    worker: worker.clone(),
                    worker_hostname: worker
                        .as_ref()
                        .and_then(|w| self.snapshot.kubernetes.preferred_hostname(w)),
                    ids: self.ctx.pod_ids(&self.snapshot.desired.key.namespace),
                    constraints: constraints.clone(),
                    failures: *failures,
                })
                .await
            }
            ApiStep::DeletePod { pod, only_if } => self.delete_pod(&pod.name, &pod.uid, *only_if).await,
            ApiStep::SetGate { pod, ready } => self.set_gate(&pod.name, &pod.uid, *ready).await,
            ApiStep::SetRole { pod: PodRef { name, uid, .. }, role } => {
                self.set_label(name, uid, labels::ROLE, role.map(RoleLabel::as_str)).await
            }
            ApiStep::SetAntiAffinityLabel { pod: PodRef { name, uid, .. }, counts } => {
                self.set_label(name, uid, labels::APART, counts.then_some("true")).await
            }
            ApiStep::SetMetadata { pod, .. } => self.apply_spec_metadata(&pod.name, &pod.uid).await,
            ApiStep::NotifyKubelet { pod: PodRef { name, uid, .. }, of } => {
                self.set_annotation(name, uid, labels::CERTIFICATES, of.as_str()).await
            }
            ApiStep::SaveOriginalSetting { pod: PodRef { name, uid, .. }, before } => {
                self.save_original_settings(name, uid, before).await
            }
            ApiStep::PurgeKeys { on, shape } => self.purge_keys(on, shape).await,
            ApiStep::StartTransfer(task) => self.start_transfer(task).await,
            ApiStep::StopTransfer { kind, uid, at_once } => self.stop_transfer(*kind, uid, *at_once).await,
            ApiStep::CutOver { uid, follow } => {
                let name = labels::transfer_pod_name(&self.snapshot.desired.key.name, TransferKind::Restore);
                self.set_annotation(&PodName::new(name), uid, labels::FOLLOW, follow.annotation()).await
            }
        };
        result.unwrap_or_else(|error| Outcome::Failed(error_message(&error)))
    }

    /// Whether the `ValkeyCluster` still exists. Asks the API server, because a watch that lags or
    /// has stopped still shows a deleted object.
    async fn owner_exists(&self) -> kube::Result<bool> {
        let key = &self.snapshot.desired.key;
        let live = self.api::<ValkeyCluster>().get_metadata_opt(&key.name).await?;
        let stays =
            live.filter(|l| self.snapshot.desired.deleting || l.metadata.deletion_timestamp.is_none());
        Ok(stays.is_some_and(|live| live.uid().as_deref() == Some(key.uid.as_str())))
    }

    fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.ctx.clients.api.clone(), &self.snapshot.desired.key.namespace)
    }

    /// Runs an effect that can end the trust between nodes. Lists the Pods first: a node that the
    /// snapshot lacks may still use the earlier certificates or password.
    async fn if_all_pods_are_seen(
        &self,
        effect: impl Future<Output = kube::Result<Outcome>>,
    ) -> kube::Result<Outcome> {
        let ours = ListParams::default().labels(&labels::pod_selector(&self.snapshot.desired.key));
        let live = self.api::<Pod>().list_metadata(&ours).await?.items;
        let of_it = live
            .iter()
            .filter(|p| owning_cluster(*p).is_some_and(|o| o.uid == self.snapshot.desired.key.uid));
        let live: Vec<(PodName, PodUid)> =
            of_it.filter_map(|p| Some((PodName::new(p.name_any()), PodUid::new(p.uid()?)))).collect();
        if let Err(why) = guard::check_all_pods_seen(
            &self.snapshot.kubernetes.pods,
            live.iter().map(|(name, uid)| (name, uid)),
        ) {
            return Ok(Outcome::Stale(why));
        }
        effect.await
    }

    /// Writes the Secret with the certificates, bound to the version from which the plan was made.
    async fn publish_certificates(&self, given: &PublishedCertificates) -> kube::Result<Outcome> {
        let (stock, version) = {
            let h = lock(&self.memory);
            (
                h.credentials.certificates.known_certificates(),
                h.credentials.certificates.version().map(str::to_owned),
            )
        };
        let Some(mut wanted) =
            resources::tls::secret::build_certificate_secret(&self.snapshot.desired, &stock, given)
        else {
            return Ok(Outcome::Stale("the certificates have changed meanwhile".to_owned()));
        };
        // Server-side apply from the first write on: it removes what the last apply had and this
        // one lacks, above all earlier files.
        wanted.metadata.resource_version = version;
        let params = PatchParams::apply(labels::OPERATOR).force();
        let written = self.api::<Secret>().patch(&wanted.name_any(), &params, &Patch::Apply(&wanted)).await;
        match written {
            Ok(secret) => {
                lock(&self.memory)
                    .credentials
                    .certificates
                    .store_node_secret(&secret, &self.snapshot.desired.key);
                Ok(Outcome::Done)
            }
            Err(kube::Error::Api(s)) if s.is_conflict() => {
                Ok(Outcome::Stale("the Secret with the certificates has just changed".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// Records that the formation has started: first on the Secret, which survives a lost status,
    /// then in the status.
    async fn mark_formed(&self) -> kube::Result<Outcome> {
        let key = &self.snapshot.desired.key;
        let cluster = self.api::<PartialObjectMeta<ValkeyCluster>>();
        let live = cluster.get_opt(&key.name).await?;
        let Some(live) = live.filter(|l| l.uid().as_deref() == Some(key.uid.as_str())) else {
            return Ok(Outcome::Stale("the ValkeyCluster was deleted meanwhile".to_owned()));
        };
        let mark = json!({ "metadata": { "annotations": { labels::FORMED: "true" } } });
        let merge =
            PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
        self.api::<Secret>()
            .patch_metadata(&labels::secret_name(&key.name), &merge, &Patch::Merge(&mark))
            .await?;
        // Bound to the version just read: a new `ValkeyCluster` of the same name must not get the
        // mark.
        let body = json!({ "metadata": { "resourceVersion": live.resource_version() }, "status": { "formed": true } });
        match cluster.patch_status(&key.name, &merge, &Patch::Merge(&body)).await {
            Ok(written) => {
                let published = &mut lock(&self.memory).published;
                published.formed = true;
                published.written_at = Some(tokio::time::Instant::now());
                published.queue.record_write(&written.metadata);
                Ok(Outcome::Done)
            }
            Err(kube::Error::Api(s)) if s.is_conflict() => {
                Ok(Outcome::Stale("the ValkeyCluster has just changed".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    async fn create_pod(&self, plan: PodPlan) -> kube::Result<Outcome> {
        let mut desired = self.snapshot.desired.clone();
        if sidecars::wants_own_exporter(&desired)
            && let Some(image) = self.ctx.own_image().await?
        {
            desired = sidecars::with_own_exporter(desired, image);
        }
        let pod = resources::build_pod(&desired, &self.snapshot.revision, &plan);
        match self.api::<Pod>().create(&PostParams::default(), &pod).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_already_exists() => self.handle_existing_pod(&plan.name).await,
            Err(kube::Error::Api(s)) if is_namespace_terminating(&s) => {
                lock(&self.memory).is_namespace_deleted = true;
                Ok(Outcome::Stale("the namespace is being deleted".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// Handles a Pod name that exists already.
    ///
    /// - Pod of this cluster: the watch has not shown it yet. Under another name it would be
    ///   created twice. Labels that the watch selects by are restored if they are missing, so that
    ///   it shows the Pod again.
    /// - Any other Pod: the name is not used again.
    async fn handle_existing_pod(&self, name: &PodName) -> kube::Result<Outcome> {
        let live = self.api::<Pod>().get_opt(name.as_str()).await?;
        let owner = live.as_ref().and_then(owning_cluster).map(|o| &o.uid);
        if let Some(live) = live.as_ref().filter(|_| owner == Some(&self.snapshot.desired.key.uid)) {
            let altered = altered_labels(live);
            if !altered.is_empty() {
                self.merge_pod_metadata(name, json!({ "uid": live.uid(), "labels": altered })).await?;
            }
            return Ok(Outcome::Stale(format!("{name} exists already")));
        }
        lock(&self.memory).taken_names.insert(name.clone());
        Ok(Outcome::Stale(format!("the name {name} is taken")))
    }

    /// Reads the Pod and its node again, and deletes exactly what was read.
    async fn delete_pod(
        &self,
        name: &PodName,
        uid: &PodUid,
        only_if: DeletionPrecondition,
    ) -> kube::Result<Outcome> {
        let api = self.api::<Pod>();
        let Some(live) = api.get_opt(name.as_str()).await? else { return Ok(Outcome::Done) };
        if live.uid().as_deref() != Some(uid.as_str()) {
            return Ok(Outcome::Stale(format!("{name} is another Pod by now")));
        }
        if let Err(why) = self.check_removable(&live, only_if).await {
            return Ok(Outcome::Stale(format!("{name} stays: {why}")));
        }
        let exactly = Preconditions { uid: live.uid(), resource_version: live.resource_version() };
        let mut how = DeleteParams::default().preconditions(exactly);
        how.grace_period_seconds =
            grace_period(only_if, live.spec.and_then(|s| s.termination_grace_period_seconds));
        match api.delete(name.as_str(), &how).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_conflict() => {
                Ok(Outcome::Stale(format!("{name} has just changed")))
            }
            Err(error) => Err(error),
        }
    }

    async fn check_removable(&self, live: &Pod, only_if: DeletionPrecondition) -> Result<(), String> {
        let pod = read::observed_pod(live).ok_or("it lacks the labels of a member")?;
        let running = pod.phase == crate::model::Phase::Running;
        match (only_if, running, pod.ip, &self.nodes) {
            (DeletionPrecondition::NotRunning, false, _, _) => Ok(()),
            (DeletionPrecondition::NotRunning, true, _, _) => Err("its server has started".to_owned()),
            (DeletionPrecondition::Unreachable, _, Some(ip), Some(nodes)) => {
                let worker = pod.worker.as_ref().and_then(|name| self.ctx.worker(name));
                if worker.is_none_or(|w| {
                    !read::worker_from_node(&w, &self.snapshot.desired.template).is_given_up()
                }) {
                    return Err("its worker is reachable again".to_owned());
                }
                nodes.check_removable(ip, only_if).await
            }
            (_, _, Some(ip), Some(nodes)) => nodes.check_removable(ip, only_if).await,
            (_, _, _, _) => Err("its node could not be queried".to_owned()),
        }
    }

    /// Sets the readiness gate. Conditions are merged by type, so that those of the kubelet stay.
    async fn set_gate(&self, name: &PodName, uid: &PodUid, ready: bool) -> kube::Result<Outcome> {
        let now = k8s_openapi::jiff::Timestamp::from_millisecond(self.snapshot.now.0).unwrap_or_default();
        let status = if ready { "True" } else { "False" };
        let at = self.snapshot.kubernetes.pods.get(name).and_then(|pod| pod.ip).map(labels::gate_message);
        let body = json!({
            "metadata": { "uid": uid },
            "status": { "conditions": [{
                "type": labels::READINESS_GATE, "status": status, "message": at,
                "lastTransitionTime": k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now),
            }] }
        });
        let params =
            PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
        match self.api::<Pod>().patch_status(name.as_str(), &params, &Patch::Strategic(&body)).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() || s.is_invalid() => {
                Ok(Outcome::Stale(format!("{name} is another Pod by now")))
            }
            Err(error) => Err(error),
        }
    }

    /// Sets or removes a label. Bound to the UID, so that a new Pod of the same name keeps its
    /// labels.
    async fn set_label(
        &self,
        name: &PodName,
        uid: &PodUid,
        key: &str,
        value: Option<&str>,
    ) -> kube::Result<Outcome> {
        self.merge_pod_metadata(name, json!({ "uid": uid, "labels": { key: value } })).await
    }

    /// Sets an annotation, bound to the UID.
    async fn set_annotation(
        &self,
        name: &PodName,
        uid: &PodUid,
        key: &str,
        value: &str,
    ) -> kube::Result<Outcome> {
        self.merge_pod_metadata(name, json!({ "uid": uid, "annotations": { key: value } })).await
    }

    async fn merge_pod_metadata(&self, name: &PodName, metadata: Value) -> kube::Result<Outcome> {
        let body = json!({ "metadata": metadata });
        let params =
            PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
        match self.api::<Pod>().patch_metadata(name.as_str(), &params, &Patch::Merge(&body)).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() || s.is_invalid() => {
                Ok(Outcome::Stale(format!("{name} is another Pod by now")))
            }
            Err(error) => Err(error),
        }
    }
}

impl Executor<'_> {
    /// Applies the labels and annotations of the spec, and restores the operator's own labels if
    /// they were altered. Reads the Pod again: an annotation lists what was applied before.
    async fn apply_spec_metadata(&self, name: &PodName, uid: &PodUid) -> kube::Result<Outcome> {
        let api = self.api::<Pod>();
        let Some(live) =
            api.get_opt(name.as_str()).await?.filter(|l| l.uid().as_deref() == Some(uid.as_str()))
        else {
            return Ok(Outcome::Stale(format!("{name} is another Pod by now")));
        };
        let before = live
            .annotations()
            .get(labels::ADDED_METADATA)
            .map(|note| metadata::decode_added(note))
            .unwrap_or_default();
        let mut body = metadata::metadata_patch(
            &before,
            &self.snapshot.desired.template.metadata,
            &altered_labels(&live),
        );
        if let Some(meta) = body.as_object_mut() {
            meta.insert("uid".to_owned(), json!(uid));
            meta.insert("resourceVersion".to_owned(), json!(live.resource_version()));
        }
        let merge =
            PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
        match api.patch_metadata(name.as_str(), &merge, &Patch::Merge(&json!({ "metadata": body }))).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() => {
                Ok(Outcome::Stale(format!("{name} has just changed")))
            }
            Err(error) => Err(error),
        }
    }

    /// Saves the original values of settings on the Pod, or removes them. Reads the Pod again: the
    /// first saved value is the correct one, even if a lagging watch does not show it.
    async fn save_original_settings(
        &self,
        name: &PodName,
        uid: &PodUid,
        before: &BTreeMap<String, Option<String>>,
    ) -> kube::Result<Outcome> {
        let api = self.api::<Pod>();
        let Some(live) =
            api.get_metadata_opt(name.as_str()).await?.filter(|l| l.uid().as_deref() == Some(uid.as_str()))
        else {
            return Ok(Outcome::Stale(format!("{name} is another Pod by now")));
        };
        let changes: BTreeMap<String, &Option<String>> = before
            .iter()
            .map(|(key, value)| (labels::former_value_annotation(key), value))
            .filter(|(annotation, value)| live.annotations().contains_key(annotation) != value.is_some())
            .collect();
        if changes.is_empty() {
            return Ok(Outcome::Done);
        }
        let body = json!({ "metadata": { "uid": uid, "resourceVersion": live.resource_version(),
            "annotations": changes } });
        let merge =
            PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
        match api.patch_metadata(name.as_str(), &merge, &Patch::Merge(&body)).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() => {
                Ok(Outcome::Stale(format!("{name} has just changed")))
            }
            Err(error) => Err(error),
        }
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
            | ApiStep::StartTransfer(_)
    )
}

/// Longest grace period in seconds of a Pod whose node does not reply. A node that hangs does not
/// react to SIGTERM either (seen with Valkey 9.1.2 in an endless loop in `clusterProcessPacket`),
/// and its id stays listed until the Pod is gone. The `preStop` hook needs 6 s to detect it.
const UNRESPONSIVE_GRACE: i64 = 15;

/// Returns the grace period of a deletion in seconds; `None` is that of the Pod.
fn grace_period(only_if: DeletionPrecondition, own: Option<i64>) -> Option<u32> {
    match only_if {
        // No kubelet is left to confirm an orderly end.
        DeletionPrecondition::Unreachable => Some(0),
        DeletionPrecondition::Unresponsive => short_grace_period(own),
        _ => None,
    }
}

/// Returns the grace period in seconds of a Pod whose node may hang, given the Pod's own.
pub(crate) fn short_grace_period(own: Option<i64>) -> Option<u32> {
    u32::try_from(own.unwrap_or(UNRESPONSIVE_GRACE).min(UNRESPONSIVE_GRACE)).ok()
}

/// Returns the message of the API server, without the text that the client adds.
fn error_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => {
            let causes = std::iter::successors(Some(other as &dyn std::error::Error), |error| error.source());
            format!("the API server cannot be reached: {}", causes.last().unwrap_or(other))
        }
    }
}

/// Whether the API server refused because the namespace is being deleted (cause
/// `NamespaceTerminating`).
fn is_namespace_terminating(status: &kube::core::Status) -> bool {
    let causes = status.details.iter().flat_map(|d| &d.causes);
    causes.into_iter().any(|c| c.reason == "NamespaceTerminating")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unresponsive_nodes_get_a_shorter_grace_period() {
        assert_eq!(grace_period(DeletionPrecondition::Unreachable, Some(300)), Some(0));
        assert_eq!(grace_period(DeletionPrecondition::Unresponsive, Some(300)), Some(15));
        assert_eq!(grace_period(DeletionPrecondition::Unresponsive, Some(5)), Some(5));
        assert_eq!(grace_period(DeletionPrecondition::Retired { others: 1 }, Some(300)), None);
    }
}
