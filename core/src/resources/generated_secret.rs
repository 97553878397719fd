//! The Secret with a user's generated password and connection details. Its keys follow
//! <https://servicebinding.io/spec/core/1.1.0/#well-known-secret-entries>. Spring Cloud Bindings ignores `uri` and
//! `username`, and reads `url` and `cluster.nodes` instead.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_json::json;

use super::addresses::services::service_name;
use super::labels::{self, GENERATED_FOR, ROTATED, ROTATED_BEFORE};
use super::system_users::password_digest;
use super::valkey_conf::CLIENT_PORT;
use crate::model::acl::Digest;
use crate::model::addresses::external::ServiceTarget;
use crate::model::generated_secret::{ConnectionDetails, GeneratedSecret, SecretChange};
use crate::model::{ClusterKey, Desired, TlsMode};

/// Secret key for the current password, which applications use.
pub const PASSWORD: &str = "password";
/// Secret key for the pre-rotation password, which stays valid until the key is removed.
const PREVIOUS_PASSWORD: &str = "previous-password";
/// Secret key for a new password that has not reached all nodes yet.
const NEXT_PASSWORD: &str = "next-password";
const CA: &str = "ca.crt";
/// Secret key whose presence makes Spring use a cluster client.
const CLUSTER_NODES: &str = "cluster.nodes";
const HOST: &str = "host";
const SSL: &str = "ssl";
/// The most bytes of earlier rotation requests that a Secret remembers. That is over 700 timestamps.
const MAX_HISTORY_BYTES: usize = 16 << 10;

/// Returns the DNS name that applications inside Kubernetes connect to.
pub fn client_host(key: &ClusterKey, is_standalone: bool) -> String {
    let service = if is_standalone {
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

fn earlier_rotations(secret: &Secret) -> Vec<String> {
    let history = secret.annotations().get(ROTATED_BEFORE);
    history.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// Stores a new password under `key`, and records the request that it was made for.
fn with_password(mut secret: Secret, key: &str, password: &str, request: &str) -> Secret {
    let mut history = earlier_rotations(&secret);
    let last = secret.annotations_mut().insert(ROTATED.to_owned(), request.to_owned());
    if let Some(last) = last.filter(|last| !last.is_empty()) {
        history.insert(0, last);
        while history.iter().map(String::len).sum::<usize>() > MAX_HISTORY_BYTES {
            history.pop();
        }
        secret.annotations_mut().insert(ROTATED_BEFORE.to_owned(), json!(history).to_string());
    }
    secret.data.get_or_insert_default().insert(key.to_owned(), ByteString(password.into()));
    secret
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
        let has_value =
            |key, value: &str| live.data.iter().flatten().any(|(k, v)| k == key && v.0 == value.as_bytes());
        let details = ConnectionDetails {
            tls: if has_value(SSL, "true") { TlsMode::Tls } else { TlsMode::Plain },
            is_standalone: has_value(HOST, &client_host(&self.desired.key, true)),
        };
        GeneratedSecret::Present {
            rotation: live.annotations().get(ROTATED).cloned().unwrap_or_default(),
            earlier_rotations: earlier_rotations(live),
            details,
            next: digest_of(live, NEXT_PASSWORD),
            is_outdated: self.with_details(live.clone(), details) != *live,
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
        let Some(live) = live else {
            let SecretChange::Create(details) = change else { return None };
            let secret = with_password(self.empty_secret()?, PASSWORD, password, request);
            return Some(self.with_details(secret, *details));
        };
        let GeneratedSecret::Present { rotation, earlier_rotations, mut details, next, .. } =
            self.state_of(live)
        else {
            return None;
        };
        let is_new_request = rotation != request && earlier_rotations.iter().all(|used| used != request);
        let mut secret = live.clone();
        match change {
            SecretChange::Refresh(new_details) => details = *new_details,
            SecretChange::StartRotation if next.is_none() && is_new_request => {
                secret = with_password(secret, NEXT_PASSWORD, password, request);
            }
            SecretChange::FinishRotation(digest) if next.as_ref() == Some(digest) => {
                let data = secret.data.as_mut()?;
                let new = data.remove(NEXT_PASSWORD)?;
                if let Some(old) = data.insert(PASSWORD.to_owned(), new) {
                    data.insert(PREVIOUS_PASSWORD.to_owned(), old);
                }
            }
            SecretChange::Create(_) | SecretChange::StartRotation | SecretChange::FinishRotation(_) => {
                return None;
            }
        }
        Some(self.with_details(secret, details))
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
    fn with_details(&self, mut secret: Secret, details: ConnectionDetails) -> Secret {
        if !secret.owner_references().iter().any(|owner| owner.uid == self.desired.key.uid) {
            secret.metadata.owner_references = Some(labels::owned_by(&self.desired.key));
        }
        let has_tls = details.tls == TlsMode::Tls;
        let host = client_host(&self.desired.key, details.is_standalone);
        let data = secret.data.get_or_insert_default();
        let mut entries = vec![
            ("type", "redis".to_owned()),
            ("provider", "valkey".to_owned()),
            (HOST, host.clone()),
            ("port", CLIENT_PORT.to_string()),
            ("username", self.user.to_owned()),
            (SSL, has_tls.to_string()),
        ];
        if let Some(password) = data.get(PASSWORD) {
            let scheme = if has_tls { "rediss" } else { "redis" };
            let [user, password] =
                [self.user.as_bytes(), &password.0].map(|part| percent_encode(part, NON_ALPHANUMERIC));
            let uri = format!("{scheme}://{user}:{password}@{host}:{CLIENT_PORT}");
            entries.extend([("uri", uri.clone()), ("url", uri)]);
        }
        if details.is_standalone {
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
