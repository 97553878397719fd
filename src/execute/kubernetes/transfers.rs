//! Creates and deletes transfer Pods.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, PostParams, Preconditions};

use crate::api::ValkeyCluster;
use crate::execute::Executor;
use crate::model::transfer::{Follow, RestoreReason, Task, TransferKind, Work};
use crate::model::{Outcome, PodName, PodUid, RecordedState};
use crate::plan::record::recorded_state;
use crate::resources::labels::{self, transfer_pod_name};
use crate::resources::pod::transfer::build_transfer_pod;

impl Executor<'_> {
    pub(super) async fn start_transfer(&self, task: &Task) -> kube::Result<Outcome> {
        let (desired, kind) = (&self.snapshot.desired, task.work.kind());
        let is_initial_restore =
            self.snapshot.recorded.restore.as_ref().is_some_and(|r| r.reason == RestoreReason::Create);
        // The initial restore uses the Pod settings in `spec.restore`. Other tasks use those in `spec.backup`,
        // except that a verification falls back to `spec.restore`.
        let settings = match (kind, &desired.restore, &desired.backup) {
            (TransferKind::Restore, Some(restore), _) if is_initial_restore => &restore.pod,
            (_, _, Some(backup)) => &backup.pod,
            (_, Some(restore), None) if matches!(task.work, Work::Verify { .. }) => &restore.pod,
            _ => return Ok(Outcome::Stale("the spec does not ask for it".to_owned())),
        };
        if kind == TransferKind::Restore && !self.has_closed_shards().await? {
            return Ok(Outcome::Stale("the shards are open".to_owned()));
        }
        // The rewind should already be in the status. If it is missing, assume that an outdated CRD dropped the
        // field.
        if matches!(task.work, Work::CheckRewind { .. }) && self.read_recorded_state().await?.rewind.is_none()
        {
            return Ok(Outcome::Failed(
                "the installed CRD has no status.rewind; apply this release's CRD".into(),
            ));
        }
        let Some(image) = self.ctx.own_image().await? else {
            return Ok(Outcome::Failed("the operator cannot determine its own image from its Pod".into()));
        };
        let pod =
            build_transfer_pod(desired, task, settings, image, self.ctx.pod_ids(&desired.key.namespace));
        match self.api::<Pod>().create(&PostParams::default(), &pod).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_already_exists() => {
                self.handle_existing_transfer(&pod.name_any()).await
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the status still records a restore, meaning that its shards are closed to clients. During a rewind, the
    /// recorded rewind must also match the snapshot's. Bypasses the cache, because a restore starts by deleting all
    /// keys in those shards.
    async fn has_closed_shards(&self) -> kube::Result<bool> {
        let live = self.read_recorded_state().await?;
        Ok(live.restore.is_some() && (live.rewind.is_none() || live.rewind == self.snapshot.recorded.rewind))
    }

    async fn read_recorded_state(&self) -> kube::Result<RecordedState> {
        let key = &self.snapshot.desired.key;
        let live = self
            .api::<ValkeyCluster>()
            .get_opt(&key.name)
            .await?
            .filter(|live| live.uid().as_ref() == Some(&key.uid));
        Ok(live.and_then(|live| live.status).as_ref().map_or_default(recorded_state))
    }

    /// Handles an `AlreadyExists` error from creating a transfer Pod. If the operator manages the
    /// existing Pod, either the watch is lagging or the Pod is being deleted. Any other Pod is a name
    /// conflict.
    async fn handle_existing_transfer(&self, name: &str) -> kube::Result<Outcome> {
        let live = self.api::<Pod>().get_metadata_opt(name).await?;
        let is_transfer_pod = |pod: &_| {
            labels::is_managed(pod) && kube::ResourceExt::labels(pod).contains_key(labels::TRANSFER_OF)
        };
        Ok(if live.as_ref().is_none_or(is_transfer_pod) {
            Outcome::Stale(format!("{name} already exists"))
        } else {
            Outcome::Failed(format!("another Pod is already named {name}; delete it").into())
        })
    }

    /// Tells the import Pod with this UID whether to keep following its source.
    pub(super) async fn set_follow_mode(&self, uid: &PodUid, follow: Follow) -> kube::Result<Outcome> {
        let name = labels::transfer_pod_name(&self.snapshot.desired.key.name, TransferKind::Restore);
        self.set_annotation(&PodName::new(name), uid, labels::FOLLOW, follow.annotation()).await
    }

    pub(super) async fn stop_transfer(
        &self,
        kind: TransferKind,
        uid: &PodUid,
        at_once: bool,
    ) -> kube::Result<Outcome> {
        let preconditions = Preconditions { uid: Some(uid.to_string()), resource_version: None };
        let params = DeleteParams { grace_period_seconds: at_once.then_some(0), ..DeleteParams::default() };
        let name = transfer_pod_name(&self.snapshot.desired.key.name, kind);
        match self.api::<Pod>().delete(&name, &params.preconditions(preconditions)).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() => Ok(Outcome::Done),
            Err(error) => Err(error),
        }
    }
}
