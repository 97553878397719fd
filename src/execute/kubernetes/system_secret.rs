//! Manages the system user Secret: creates it, rotates passwords on request, and drops the previous
//! password once every node has the new one.
//!
//! Each write is conditional on the version that was read, so that concurrent writes cannot set
//! different passwords.

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams, PostParams};

use crate::execute::Executor;
use crate::model::Outcome;
use crate::resources::{self, Credentials, labels};
use crate::util::mutex::lock;

impl Executor<'_> {
    /// Creates the Secret, or adopts a Secret left behind by a previous cluster with the same name.
    pub(crate) async fn create_system_secret(&self) -> kube::Result<Outcome> {
        let current_credentials = lock(&self.memory).credentials.system_users.clone();
        let mut credentials = current_credentials
            .unwrap_or_else(|| Credentials::new(random_password(), random_password(), random_password()));
        let mut secret = self.build_secret(&credentials);
        let api = self.api::<Secret>();
        let written = match api.create(&PostParams::default(), &secret).await {
            Ok(written) => written,
            Err(kube::Error::Api(s)) if s.is_already_exists() => {
                let live = api.get(&secret.name_any()).await?;
                if live.annotations().get(labels::CLUSTER_UID) == Some(&self.snapshot.desired.key.uid) {
                    return Ok(Outcome::Stale("the Secret exists".to_owned()));
                }
                if let Some(why) = resources::ownership::ownership_conflict(
                    "Secret",
                    &live.metadata,
                    &self.snapshot.desired.key.uid,
                ) {
                    return Ok(Outcome::Stale(why.to_string()));
                }
                // Keep the operator's current and previous passwords: the previous cluster's Pods may still be
                // waiting in their preStop hooks, and the operator must log in to their nodes to release them.
                if let Ok(inherited_credentials) = Credentials::from_secret(&live) {
                    credentials.operator = inherited_credentials.operator;
                    credentials.former = inherited_credentials.former;
                    secret = self.build_secret(&credentials);
                }
                secret.metadata.resource_version = live.resource_version();
                let params = PatchParams::apply(labels::OPERATOR).force();
                api.patch(&secret.name_any(), &params, &Patch::Apply(&secret)).await?
            }
            Err(error) => return Err(error),
        };
        lock(&self.memory).store_system_secret(written, credentials);
        Ok(Outcome::Done)
    }

    /// Generates missing passwords, or rotates all passwords on request, and updates the files that
    /// nodes read at startup.
    pub(crate) async fn rotate_passwords(&self) -> kube::Result<Outcome> {
        let (live, current_credentials) = match self.read_system_secret().await? {
            Ok(secret_and_credentials) => secret_and_credentials,
            Err(why) => return Ok(Outcome::Stale(why)),
        };
        let requested_rotation = self.snapshot.desired.rotation.as_ref();
        let last_rotation = live.annotations().get(labels::ROTATED);
        // A new rotation waits until the last one has finished and its previous password (`former`) is dropped.
        let rotate_all = requested_rotation.is_some()
            && requested_rotation != last_rotation
            && current_credentials.former.is_none();
        let rotate_exporter =
            rotate_all || current_credentials.missing.contains(resources::system_users::EXPORTER_USER);
        let mut secret = self.build_replacement(&live);
        if rotate_all && let Some(requested_rotation) = requested_rotation {
            secret.annotations_mut().insert(labels::ROTATED.to_owned(), requested_rotation.clone());
        }
        if rotate_exporter {
            let now = self.snapshot.now.0.to_string();
            secret.annotations_mut().insert(labels::EXPORTER_SINCE.to_owned(), now);
        }
        self.write_system_secret(secret, current_credentials.renewed(rotate_all, random_password)).await
    }

    /// Drops the operator's previous password.
    pub(crate) async fn drop_previous_password(&self) -> kube::Result<Outcome> {
        match self.read_system_secret().await? {
            Ok((_, current_credentials)) if current_credentials.former.is_none() => Ok(Outcome::Done),
            Ok((live, current_credentials)) => {
                self.write_system_secret(
                    self.build_replacement(&live),
                    current_credentials.without_previous_password(),
                )
                .await
            }
            Err(why) => Ok(Outcome::Stale(why)),
        }
    }

    /// Returns the current Secret if it belongs to this cluster, and otherwise the reason why it cannot
    /// be used.
    async fn read_system_secret(&self) -> kube::Result<Result<(Secret, Credentials), String>> {
        let key = &self.snapshot.desired.key;
        let live = self.api::<Secret>().get_opt(&labels::secret_name(&key.name)).await?;
        let Some(live) = live.filter(|l| l.annotations().get(labels::CLUSTER_UID) == Some(&key.uid)) else {
            return Ok(Err("the system user Secret no longer exists".to_owned()));
        };
        Ok(Credentials::from_secret(&live).map(|current_credentials| (live, current_credentials)))
    }

    /// Returns a replacement for `live` that keeps its `resourceVersion` and the annotations that record
    /// password rotations and formation. The caller fills in the passwords.
    fn build_replacement(&self, live: &Secret) -> Secret {
        let mut secret = self.build_secret(&Credentials::default());
        for key in [labels::ROTATED, labels::EXPORTER_SINCE, labels::FORMED] {
            if let Some(value) = live.annotations().get(key) {
                secret.annotations_mut().insert(key.to_owned(), value.clone());
            }
        }
        secret.metadata.resource_version = live.resource_version();
        secret
    }

    async fn write_system_secret(
        &self,
        mut secret: Secret,
        credentials: Credentials,
    ) -> kube::Result<Outcome> {
        secret.data = self.build_secret(&credentials).data;
        let params = PatchParams::apply(labels::OPERATOR).force();
        match self.api::<Secret>().patch(&secret.name_any(), &params, &Patch::Apply(&secret)).await {
            Ok(written) => {
                lock(&self.memory).store_system_secret(written, credentials);
                Ok(Outcome::Done)
            }
            Err(kube::Error::Api(s)) if s.is_conflict() => {
                Ok(Outcome::Stale("the system user Secret has just changed".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    fn build_secret(&self, credentials: &Credentials) -> Secret {
        let mut secret = resources::build_password_secret(&self.snapshot.desired, credentials);
        if self.snapshot.recorded.formation_started {
            secret.annotations_mut().insert(labels::FORMED.to_owned(), "true".to_owned());
        }
        secret
    }
}

/// Returns 32 alphanumeric characters (190 bits) from an OS-seeded random number generator.
pub(super) fn random_password() -> String {
    use rand::distr::{Alphanumeric, SampleString};
    Alphanumeric.sample_string(&mut rand::rng(), 32)
}
