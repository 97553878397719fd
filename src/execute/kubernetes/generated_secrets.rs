//! Writes the Secret that holds a user's generated password. Each write is conditional on the version that
//! was just read, so that it can neither replace someone else's Secret nor lose a password.

use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PostParams};
use serde_json::{Map, Value, json};

use super::patch_params;
use super::system_secret::random_password;
use crate::execute::Executor;
use crate::model::Outcome;
use crate::model::acl::User;
use crate::model::generated_secret::SecretChange;
use crate::resources::generated_secret::Binding;
use crate::util::mutex::lock;

impl Executor<'_> {
    pub(super) async fn write_user_secret(&self, user: &str, change: &SecretChange) -> kube::Result<Outcome> {
        let (desired, api) = (&self.snapshot.desired, self.api::<Secret>());
        let stale = || Ok(Outcome::Stale(format!("the Secret of {user} has just changed")));
        let Some(name) = desired.users.get(user).and_then(User::generated_secret) else { return stale() };
        let live = api.get_opt(name).await?;
        let ca = lock(&self.memory).credentials.certificates.server_ca_bundle();
        let binding = Binding { desired, user, ca: ca.as_deref() };
        let request = &self.snapshot.requests.password_rotation;
        let Some(updated) = binding.changed(live.as_ref(), change, request, &random_password()) else {
            return stale();
        };
        let written = match &live {
            None => api.create(&PostParams::default(), &updated).await,
            Some(live) => api.patch(name, &patch_params(), &Patch::Merge(merge_patch(live, &updated))).await,
        };
        match written {
            Ok(secret) => {
                lock(&self.memory).credentials.generated_secrets.insert(name.to_owned(), secret);
                Ok(Outcome::Done)
            }
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => stale(),
            Err(error) => Err(error),
        }
    }
}

/// Returns the patch that turns `live` into `updated`. Data keys that `updated` lacks are removed.
fn merge_patch(live: &Secret, updated: &Secret) -> Value {
    let mut data: Map<String, Value> =
        live.data.iter().flatten().map(|(key, _)| (key.clone(), Value::Null)).collect();
    data.extend(updated.data.iter().flatten().map(|(key, value)| (key.clone(), json!(value))));
    json!({
        "metadata": {
            "resourceVersion": live.metadata.resource_version,
            "annotations": updated.metadata.annotations,
            "ownerReferences": updated.metadata.owner_references,
        },
        "data": data,
    })
}
