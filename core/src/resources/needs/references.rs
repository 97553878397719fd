//! Finds the user-provided objects that a cluster references.

use std::fmt;

use k8s_openapi::api::core::v1::{Container, Pod, Volume};

use crate::model::Desired;
use crate::model::acl::Passwords;
use crate::model::advice::Advice;
use crate::model::transfer::{RequiredSecret, SecretUse, Work};
use crate::resources::labels;
use crate::resources::tls::certificates::missing_secret_advice;

/// The required keys in the TLS Secret.
const TLS_KEYS: [&str; 3] = ["tls.crt", "tls.key", "ca.crt"];

/// The kind of a referenced object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ReferenceKind {
    /// A Secret.
    Secret,
    /// A `ConfigMap`.
    ConfigMap,
    /// A `PersistentVolumeClaim`.
    Claim,
    /// A `ServiceAccount`.
    ServiceAccount,
}

impl fmt::Display for ReferenceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Secret => "Secret",
            Self::ConfigMap => "ConfigMap",
            Self::Claim => "PersistentVolumeClaim",
            Self::ServiceAccount => "ServiceAccount",
        })
    }
}

/// An object that must exist in the cluster's namespace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reference {
    /// The object's kind.
    pub kind: ReferenceKind,
    /// The object's name.
    pub name: String,
    /// Required data keys. The object must contain at least one key from each inner list.
    pub keys: Vec<Vec<String>>,
    /// The message for users if the object does not exist.
    pub advice_if_missing: Advice,
    /// Whether the Pod may start without the object, such as a pull secret for a public image.
    pub is_optional: bool,
}

impl Reference {
    fn new(kind: ReferenceKind, name: &str) -> Self {
        let advice_if_missing = Advice::new(format!("the {kind} {name} does not exist"), "create it");
        Self { kind, name: name.to_owned(), keys: Vec::new(), advice_if_missing, is_optional: false }
    }

    fn with_keys(self, keys: &[impl AsRef<str>]) -> Self {
        Self { keys: keys.iter().map(|key| vec![key.as_ref().to_owned()]).collect(), ..self }
    }

    fn optional_if(self, is_optional: Option<bool>) -> Self {
        Self { is_optional: is_optional == Some(true), ..self }
    }
}

/// Returns the objects that a Pod references, excluding those that the operator creates.
pub(super) fn pod_references(desired: &Desired, pod: &Pod) -> Vec<Reference> {
    let Some(spec) = &pod.spec else { return Vec::new() };
    let mut references: Vec<Reference> = spec.volumes.iter().flatten().filter_map(volume_reference).collect();
    for container in spec.containers.iter().chain(spec.init_containers.iter().flatten()) {
        references.extend(env_references(container));
    }
    for secret in spec.image_pull_secrets.iter().flatten().filter(|secret| !secret.name.is_empty()) {
        references.push(Reference::new(ReferenceKind::Secret, &secret.name).optional_if(Some(true)));
    }
    if let Some(account) = spec.service_account_name.as_ref().filter(|name| !name.is_empty()) {
        references.push(Reference::new(ReferenceKind::ServiceAccount, account));
    }
    references.retain(|reference| !is_operator_managed(&desired.key.name, reference));
    references
}

fn is_operator_managed(cluster: &str, Reference { kind, name, .. }: &Reference) -> bool {
    match kind {
        ReferenceKind::Secret => {
            [labels::secret_name(cluster), labels::certificates_name(cluster)].contains(name)
        }
        ReferenceKind::ConfigMap => *name == labels::common_name(cluster),
        ReferenceKind::Claim | ReferenceKind::ServiceAccount => false,
    }
}

/// Returns the object that a volume references. It counts as required even if the volume is optional, because
/// backup and restore Pods only mark volumes optional so that they can start and report a missing Secret.
fn volume_reference(volume: &Volume) -> Option<Reference> {
    if let Some(claim) = &volume.persistent_volume_claim {
        return Some(Reference::new(ReferenceKind::Claim, &claim.claim_name));
    }
    if let Some(map) = &volume.config_map {
        return Some(Reference::new(ReferenceKind::ConfigMap, &map.name));
    }
    Some(Reference::new(ReferenceKind::Secret, volume.secret.as_ref()?.secret_name.as_ref()?))
}

fn env_references(container: &Container) -> Vec<Reference> {
    use ReferenceKind::{ConfigMap, Secret};
    let mut references = Vec::new();
    for source in container.env.iter().flatten().filter_map(|variable| variable.value_from.as_ref()) {
        if let Some(key) = &source.secret_key_ref {
            references
                .push(Reference::new(Secret, &key.name).with_keys(&[&key.key]).optional_if(key.optional));
        }
        if let Some(key) = &source.config_map_key_ref {
            references
                .push(Reference::new(ConfigMap, &key.name).with_keys(&[&key.key]).optional_if(key.optional));
        }
    }
    for source in container.env_from.iter().flatten() {
        if let Some(secret) = &source.secret_ref {
            references.push(Reference::new(Secret, &secret.name).optional_if(secret.optional));
        }
        if let Some(map) = &source.config_map_ref {
            references.push(Reference::new(ConfigMap, &map.name).optional_if(map.optional));
        }
    }
    references
}

/// Adds the Secret keys that a backup, journal or restore Pod reads. They are not listed in the Pod, which
/// mounts whole Secrets.
pub(super) fn with_transfer_keys(mut references: Vec<Reference>, work: &Work) -> Vec<Reference> {
    for required in work.secrets() {
        let is_same =
            |other: &&mut Reference| other.kind == ReferenceKind::Secret && other.name == required.name;
        for reference in references.iter_mut().filter(is_same) {
            reference.keys.extend(
                required
                    .keys
                    .iter()
                    .map(|alternatives| alternatives.iter().map(ToString::to_string).collect()),
            );
            if work.storage().is_some() {
                reference.advice_if_missing = missing_storage_secret(&required);
            }
        }
    }
    references
}

/// Returns what to tell users if a Secret that the storage requires does not exist.
pub(crate) fn missing_storage_secret(required: &RequiredSecret<'_>) -> Advice {
    let name = required.name;
    if required.purpose == SecretUse::Encryption {
        return Advice::new(
            format!(
                "the Secret {name} does not exist, and no encrypted backup can be made or read without its key"
            ),
            "create it from your copy of the key",
        );
    }
    Advice::new(
        format!("the Secret {name} does not exist, and the storage cannot be used without it"),
        format!("create it with {}", required.describe_keys()),
    )
}

/// Returns the password and certificate sources that the operator reads and passes on to the nodes.
pub(super) fn operator_references(desired: &Desired) -> Vec<Reference> {
    let mut references = Vec::new();
    for user in desired.users.values() {
        if let Passwords::In { secret, keys } = &user.passwords {
            references.push(Reference::new(ReferenceKind::Secret, secret).with_keys(keys));
        }
    }
    if let Some(secret) = desired.template.tls.as_ref().and_then(|tls| tls.secret.as_ref()) {
        let mut reference = Reference::new(ReferenceKind::Secret, secret).with_keys(&TLS_KEYS);
        reference.advice_if_missing.next = missing_secret_advice(&desired.key.namespace);
        references.push(reference);
    }
    for source in &desired.template.client_certificates.authorities {
        let kind = if source.is_config_map { ReferenceKind::ConfigMap } else { ReferenceKind::Secret };
        references.push(Reference::new(kind, &source.name).with_keys(&[&source.key]));
    }
    references
}
