//! Executes the steps that write to the API server.

use valkey_cluster_operator::execute::valkey::guard;
use valkey_cluster_operator::model::step::DeletionPrecondition;
use valkey_cluster_operator::model::{ApiStep, Object, PodRef, Snapshot, SpreadMode};
use valkey_cluster_operator::resources;
use valkey_cluster_operator::resources::addresses::services::service_name;

use super::StepError;
use crate::sim::evictions::desired_budgets;
use crate::sim::kubernetes::NewPod;
use crate::sim::world::World;

impl World {
    pub(super) fn run_api_step(&mut self, step: &ApiStep, snapshot: &Snapshot) -> Result<(), StepError> {
        let (stale, desired) = (StepError::Stale, &snapshot.desired);
        match step {
            ApiStep::MarkFormed => self.resource.formation_started = true,
            ApiStep::RecordInSync(changes) => self.record_in_sync(changes)?,
            ApiStep::Apply(Object::Budget) => self.kube.budgets = desired_budgets(snapshot),
            ApiStep::Apply(object) => {
                self.kube.drifted.remove(object);
                if *object == Object::ConfigMap {
                    self.kube.config_file = Some(resources::valkey_conf::valkey_conf(&snapshot.desired));
                }
            }
            ApiStep::ApplyService { target, known, route, .. } => {
                self.apply_service(*target, *known, route.clone()).map_err(stale)?;
            }
            ApiStep::RouteService { target, route, .. } => {
                self.route_service(*target, route.clone(), snapshot).map_err(stale)?;
            }
            ApiStep::PublishUnready { target, publish, .. } => {
                self.services.all.entry(*target).and_modify(|service| service.publishes_unready = *publish);
            }
            ApiStep::DeleteService { name } => {
                self.services.all.retain(|target, _| service_name(&desired.key.name, *target) != *name);
            }
            ApiStep::NotifyKubelet { pod, of } => self.notify_kubelet(&pod.name, of),
            ApiStep::PublishCertificates(published) => {
                self.check_all_pods_seen(snapshot)?;
                self.publish_certificates(published);
            }
            ApiStep::CreatePod { .. } => self.create(step, snapshot)?,
            ApiStep::ResizePod { pod, from } => self.request_resize(pod, from, snapshot).map_err(stale)?,
            ApiStep::CompleteResize { pod } => self.complete_resize(pod, snapshot).map_err(stale)?,
            ApiStep::BorrowMemory { pod, write } | ApiStep::ReturnMemory { pod, write } => {
                self.write_loan(pod, *write, snapshot).map_err(stale)?;
            }
            ApiStep::DeletePod { pod: PodRef { name, uid, shard }, only_if } => {
                self.check_delete_precondition(name, uid, *only_if).map_err(stale)?;
                self.check_deletion(name, uid, (*shard, *only_if), desired);
                if matches!(only_if, DeletionPrecondition::Retired { .. }) {
                    self.check_single_removal(uid, *shard);
                }
                if *only_if == DeletionPrecondition::Unreachable {
                    // A force deletion removes the object immediately. The Pod's process, if any, keeps
                    // running.
                    self.kube.pods.remove(name);
                } else {
                    self.kube.delete(name, self.now, &mut self.rng);
                }
            }
            ApiStep::SetGate { pod: PodRef { name, uid, .. }, ready } => {
                let object = self.kube.pods.get_mut(name).filter(|o| o.pod.uid == *uid);
                object.ok_or_else(|| stale(format!("{name} is gone")))?.pod.gate = Some(*ready);
            }
            ApiStep::SaveOriginalSetting { pod: PodRef { name, uid, .. }, before } => {
                let object = self.kube.pods.get_mut(name).filter(|o| o.pod.uid == *uid);
                let originals =
                    &mut object.ok_or_else(|| stale(format!("{name} is gone")))?.pod.original_config;
                for (key, value) in before {
                    match value {
                        Some(value) => drop(originals.entry(key.clone()).or_insert_with(|| value.clone())),
                        None => drop(originals.remove(key)),
                    }
                }
            }
            ApiStep::SetRole { pod: PodRef { name, uid, .. }, role } => {
                let object = self.kube.pods.get_mut(name).filter(|o| o.pod.uid == *uid);
                object.ok_or_else(|| stale(format!("{name} is gone")))?.pod.role_label = *role;
            }
            ApiStep::SetMetadata { pod: PodRef { name, uid, .. }, added } => {
                let object = self.kube.pods.get_mut(name).filter(|o| o.pod.uid == *uid);
                let pod = &mut object.ok_or_else(|| stale(format!("{name} is gone")))?.pod;
                (pod.applied_metadata, pod.mislabelled) = (added.clone(), false);
            }
            ApiStep::SetAntiAffinityLabel { pod: PodRef { name, uid, .. }, counts } => {
                let object = self.kube.pods.get_mut(name).filter(|o| o.pod.uid == *uid);
                object
                    .ok_or_else(|| stale(format!("{name} is gone")))?
                    .pod
                    .placement
                    .has_anti_affinity_label = *counts;
            }
            ApiStep::PurgeKeys { on, shape } => self.purge(on, shape)?,
            ApiStep::StartTransfer(task) => self.start_transfer(task).map_err(stale)?,
            ApiStep::StopTransfer { kind, uid, at_once } => self.stop_transfer(*kind, uid, *at_once),
            ApiStep::CutOver { uid, follow } => self.set_import_follow_mode(uid, *follow).map_err(stale)?,
            ApiStep::WriteUserSecret { user, change } => {
                self.write_user_secret(user, change).map_err(stale)?;
            }
            ApiStep::RotatePasswords => self.system_secret.renew(),
            ApiStep::DropPreviousPassword => {
                self.check_all_pods_seen(snapshot)?;
                self.system_secret.drop_previous();
            }
        }
        Ok(())
    }

    /// Runs the real executor's check that the snapshot is not missing any current Pod.
    fn check_all_pods_seen(&self, snapshot: &Snapshot) -> Result<(), StepError> {
        let live = self.kube.pods.iter().map(|(name, o)| (name, &o.pod.uid));
        guard::check_all_pods_seen(&snapshot.kubernetes.pods, live).map_err(StepError::Stale)
    }

    /// Executes a `CreatePod` step, and checks that the new Pod respects the limits on rolling updates.
    fn create(&mut self, step: &ApiStep, snapshot: &Snapshot) -> Result<(), StepError> {
        let ApiStep::CreatePod { name, shard, index, worker, constraints, failures } = step else {
            return Ok(());
        };
        if self.kube.pods.contains_key(name) {
            return Err(StepError::Stale(format!("{name} already exists")));
        }
        let desired = &snapshot.spec_of(*shard);
        self.kube.check_quota().and(self.kube.admit_pod(desired)).map_err(StepError::Failed)?;
        if constraints.prestarted {
            self.check_prestart(name);
        } else {
            self.check_disruption(*shard);
        }
        self.check_canary(*shard, &desired.template.image, snapshot);
        let new = NewPod {
            name: name.clone(),
            shard: *shard,
            index: *index,
            revision: resources::pod_revision(desired),
            template: resources::pod::template_hash(desired),
            image: desired.template.image.clone(),
            worker: worker.clone(),
            constraints: constraints.clone(),
            strict_workers: desired.template.scheduling.node.shard == SpreadMode::Required,
            strict_zones: desired.template.scheduling.zone.shard == SpreadMode::Required,
            failures: *failures,
            applied_metadata: resources::metadata::encode_added(&desired.template.metadata),
            encrypted: desired.template.tls.is_some(),
            memory_limit: resources::valkey_conf::memory_limit(desired),
            resources: (&desired.template.resources).into(),
        };
        self.kube.create(new, self.now);
        Ok(())
    }
}
