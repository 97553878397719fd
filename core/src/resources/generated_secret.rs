//! The Secret with a user's generated password and connection details. Its keys follow
//! <https://servicebinding.io/spec/core/1.1.0/#well-known-secret-entries>. Spring Cloud Bindings ignores `uri` and
//! `username`, and reads `url` and `cluster.nodes` instead.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use super::addresses::services::service_name;
use super::labels::{self, GENERATED_FOR, ROTATED};
use super::system_users::password_digest;
use super::valkey_conf::CLIENT_PORT;
use crate::model::Desired;
use crate::model::acl::Digest;
use crate::model::addresses::external::ServiceTarget;
use crate::model::generated_secret::{GeneratedSecret, SecretChange};

/// Secret key for the current password, which applications use.
pub const PASSWORD: &str = "password";
/// Secret key for the pre-rotation password, which stays valid until the key is removed.
const PREVIOUS_PASSWORD: &str = "previous-password";
/// Secret key for a new password that has not reached all nodes yet.
const NEXT_PASSWORD: &str = "next-password";
const CA: &str = "ca.crt";
/// Secret key whose presence makes Spring use a cluster client.
const CLUSTER_NODES: &str = "cluster.nodes";

/// Returns the DNS name that applications inside Kubernetes connect to.
pub fn client_host(desired: &Desired) -> String {
    let key = &desired.key;
    let service = if desired.access.has_standalone_clients {
        service_name(&key.name, ServiceTarget::Primary)
    } else {
        labels::common_name(&key.name)
    };
    format!("{service}.{}.svc", key.namespace)
}

/// Returns the digests of all valid passwords, or `None` if there is neither a current nor a next password.
pub fn valid_passwords(secret: &Secret) -> Option<Vec<Digest>> {
    digest_of(secret, PASSWORD).or_else(|| digest_of(secret, NEXT_PASSWORD))?;
    Some(
        [PREVIOUS_PASSWORD, PASSWORD, NEXT_PASSWORD]
            .into_iter()
            .filter_map(|key| digest_of(secret, key))
            .collect(),
    )
}

fn digest_of(secret: &Secret, key: &str) -> Option<Digest> {
    let password = &secret.data.as_ref()?.get(key)?.0;
    (!password.is_empty()).then(|| password_digest(password))
}

/// Builds and updates one user's Service Binding Secret. Holds all inputs other than the passwords.
pub struct Binding<'a> {
    /// The cluster.
    pub desired: &'a Desired,
    /// The user's name.
    pub user: &'a str,
    /// The nodes' CAs in PEM format. If `None`, the Secret keeps its existing CAs.
    pub ca: Option<&'a str>,
}

impl Binding<'_> {
    /// Classifies an existing Secret. It is `Foreign` unless it was generated for this cluster and user.
    pub fn state_of(&self, live: &Secret) -> GeneratedSecret {
        if live.annotations().get(GENERATED_FOR) != Some(&self.generated_for_value()) {
            return GeneratedSecret::Foreign;
        }
        GeneratedSecret::Present {
            rotation: live.annotations().get(ROTATED).cloned().unwrap_or_default(),
            next: digest_of(live, NEXT_PASSWORD),
            is_outdated: self.with_current_details(live.clone()) != *live,
        }
    }

    /// Returns the Secret with `change` applied, or `None` if the change is not applicable. `request` is the value
    /// of the annotation that requests a rotation. The Secret records it in its `ROTATED` annotation, so that each
    /// value causes only one rotation. `password` is a new random password.
    pub fn changed(
        &self,
        live: Option<&Secret>,
        change: &SecretChange,
        request: &str,
        password: &str,
    ) -> Option<Secret> {
        let with_password = |mut secret: Secret, key: &str| {
            secret.annotations_mut().insert(ROTATED.to_owned(), request.to_owned());
            secret.data.get_or_insert_default().insert(key.to_owned(), ByteString(password.into()));
            secret
        };
        let Some(live) = live else {
            let secret = self.empty_secret().filter(|_| *change == SecretChange::Create)?;
            return Some(self.with_current_details(with_password(secret, PASSWORD)));
        };
        let GeneratedSecret::Present { rotation, next, .. } = self.state_of(live) else { return None };
        let mut secret = live.clone();
        match change {
            SecretChange::Refresh => {}
            SecretChange::StartRotation if next.is_none() && rotation != request => {
                secret = with_password(secret, NEXT_PASSWORD);
            }
            SecretChange::FinishRotation(digest) if next.as_ref() == Some(digest) => {
                let data = secret.data.as_mut()?;
                let new = data.remove(NEXT_PASSWORD)?;
                if let Some(old) = data.insert(PASSWORD.to_owned(), new) {
                    data.insert(PREVIOUS_PASSWORD.to_owned(), old);
                }
            }
            SecretChange::Create | SecretChange::StartRotation | SecretChange::FinishRotation(_) => {
                return None;
            }
        }
        Some(self.with_current_details(secret))
    }

    /// Returns the `GENERATED_FOR` annotation value, which marks a Secret as generated for this cluster and
    /// user.
    fn generated_for_value(&self) -> String {
        format!("{}/{}", self.desired.key.name, self.user)
    }

    fn empty_secret(&self) -> Option<Secret> {
        let name = self.desired.users.get(self.user)?.generated_secret()?;
        let mut metadata = labels::object_metadata(self.desired, name.to_owned());
        metadata.annotations = Some(BTreeMap::from([(GENERATED_FOR.to_owned(), self.generated_for_value())]));
        Some(Secret { metadata, type_: Some("servicebinding.io/redis".to_owned()), ..Secret::default() })
    }

    /// Updates the owner and the connection details, and keeps all other keys.
    fn with_current_details(&self, mut secret: Secret) -> Secret {
        if !secret.owner_references().iter().any(|owner| owner.uid == self.desired.key.uid) {
            secret.metadata.owner_references = Some(labels::owned_by(&self.desired.key));
        }
        let has_tls = self.desired.template.tls.is_some();
        let host = client_host(self.desired);
        let data = secret.data.get_or_insert_default();
        let mut entries = vec![
            ("type", "redis".to_owned()),
            ("provider", "valkey".to_owned()),
            ("host", host.clone()),
            ("port", CLIENT_PORT.to_string()),
            ("username", self.user.to_owned()),
            ("ssl", has_tls.to_string()),
        ];
        if let Some(password) = data.get(PASSWORD) {
            let scheme = if has_tls { "rediss" } else { "redis" };
            let [user, password] =
                [self.user.as_bytes(), &password.0].map(|part| percent_encode(part, NON_ALPHANUMERIC));
            let uri = format!("{scheme}://{user}:{password}@{host}:{CLIENT_PORT}");
            entries.extend([("uri", uri.clone()), ("url", uri)]);
        }
        if self.desired.access.has_standalone_clients {
            data.remove(CLUSTER_NODES);
        } else {
            entries.push((CLUSTER_NODES, format!("{host}:{CLIENT_PORT}")));
        }
        if has_tls {
            entries.extend(self.ca.map(|ca| (CA, ca.to_owned())));
        } else {
            data.remove(CA);
        }
        data.extend(entries.into_iter().map(|(key, value)| (key.to_owned(), ByteString(value.into_bytes()))));
        secret
    }
}
