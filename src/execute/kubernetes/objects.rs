//! Writes the headless Services, the `ConfigMap`, the `NetworkPolicies` and the `PodDisruptionBudgets`. The
//! observation phase has already checked that existing objects with these names belong to this cluster.

use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};

use super::patch_params;
use crate::execute::Executor;
use crate::model::Outcome;
use crate::observe::surplus_budgets;
use crate::resources::{self, NamespacedObject, disruption_budgets, labels};

impl Executor<'_> {
    /// Writes an object with server-side apply.
    ///
    /// Server-side apply keeps other managers' fields, which can make the result invalid, for example
    /// through a duplicate port name. In that case a merge patch overwrites them, and removes any spec
    /// field in `exclusive_fields` that the operator does not set.
    pub(super) async fn apply<K: NamespacedObject>(
        &self,
        object: &K,
        exclusive_fields: &[&str],
    ) -> kube::Result<Outcome> {
        let (api, name) = (self.api::<K>(), object.name_any());
        let params = PatchParams::apply(labels::OPERATOR).force();
        match api.patch_metadata(&name, &params, &Patch::Apply(object)).await {
            Err(kube::Error::Api(status)) if status.is_invalid() => {
                let mut spec = json!(object).get("spec").cloned().unwrap_or_default();
                if let Some(fields) = spec.as_object_mut() {
                    for field in exclusive_fields {
                        fields.entry(*field).or_insert(Value::Null);
                    }
                }
                if api
                    .patch_metadata(&name, &patch_params(), &Patch::Merge(json!({ "spec": spec })))
                    .await
                    .is_err()
                {
                    return Err(kube::Error::Api(status));
                }
                api.patch_metadata(&name, &params, &Patch::Apply(object)).await
            }
            applied => applied,
        }
        .map(|_| Outcome::Done)
    }

    pub(super) async fn apply_services(&self) -> kube::Result<Outcome> {
        for service in
            resources::build_services(&self.snapshot.desired, self.snapshot.has_lost_all_ready_members())
        {
            self.apply(&service, &[]).await?;
        }
        Ok(Outcome::Done)
    }

    /// Applies the `NetworkPolicy` for member Pods, and applies or deletes the policy for transfer
    /// Pods.
    pub(super) async fn apply_policies(&self) -> kube::Result<Outcome> {
        let desired = &self.snapshot.desired;
        self.apply(&resources::build_network_policy(desired), &[]).await?;
        let name = labels::transfer_policy_name(&desired.key.name);
        match resources::build_transfer_policy(desired) {
            Some(object) => self.apply(&object, &[]).await,
            // Only delete a cached policy: the cache has only the operator's own objects, so a user's policy
            // with this name is safe.
            None if self.ctx.policy(&desired.key.namespace, &name).is_some() => {
                self.delete::<NetworkPolicy>(&name).await
            }
            None => Ok(Outcome::Done),
        }
    }

    /// Applies the `PodDisruptionBudgets` that have drifted from the spec, and deletes surplus budgets.
    /// Stops at the first error.
    pub(super) async fn apply_disruption_budgets(&self) -> kube::Result<Outcome> {
        let desired = &self.snapshot.desired;
        for shard in disruption_budgets::protected_shards(self.snapshot) {
            let object = disruption_budgets::build(desired, shard);
            let cached = self.ctx.budget(&desired.key.namespace, &object.name_any());
            if cached.is_none_or(|live| resources::has_drifted(&object, live.as_ref())) {
                // A budget may set only one of these fields, so remove the other if someone has added it.
                self.apply(&object, &["minAvailable", "maxUnavailable"]).await?;
            }
        }
        for name in surplus_budgets(self.ctx, self.snapshot) {
            self.delete::<PodDisruptionBudget>(&name).await?;
        }
        Ok(Outcome::Done)
    }

    pub(super) async fn delete<K: NamespacedObject>(&self, name: &str) -> kube::Result<Outcome> {
        match self.api::<K>().delete(name, &DeleteParams::default()).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() => Ok(Outcome::Done),
            Err(error) => Err(error),
        }
    }
}
