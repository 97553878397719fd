//! Distinguishes a Secret that has not been generated yet from one that was deleted while applications
//! still use its password.

use std::collections::BTreeMap;

use crate::model::Snapshot;
use crate::model::generated_secret::GeneratedSecret;

/// Whether the rotation annotation differs from `last_rotation`, the value last applied to a Secret. Removing
/// the annotation does not trigger a rotation.
pub(crate) fn is_rotation_requested(s: &Snapshot, last_rotation: &str) -> bool {
    !s.requests.password_rotation.is_empty() && s.requests.password_rotation != last_rotation
}

/// Whether this user's missing Secret may be created: it never existed, or a password rotation was requested after
/// the last one that the status records for it.
pub(crate) fn may_create_secret(s: &Snapshot, user: &str) -> bool {
    let recorded = generated_secret_name(s, user).and_then(|name| s.recorded.generated_secrets.get(name));
    recorded.is_none_or(|last_rotation| is_rotation_requested(s, last_rotation))
}

fn generated_secret_name<'a>(s: &'a Snapshot, user: &str) -> Option<&'a str> {
    s.desired.users.get(user)?.generated_secret()
}

/// Returns a message for each generated Secret that needs the user's attention.
pub(crate) fn problems(s: &Snapshot) -> Vec<String> {
    let (key, mut messages) = (&s.desired.key, Vec::new());
    for (user, state) in &s.secrets.generated {
        let name = generated_secret_name(s, user).unwrap_or_default();
        match state {
            GeneratedSecret::Foreign => messages.push(format!(
                "spec.users: the Secret {name} was not generated for {user}, so it is left unchanged and unused; \
                 choose another passwordSecret.name, or remove generate and list its keys"
            )),
            GeneratedSecret::Missing if !may_create_secret(s, user) => messages.push(format!(
                "spec.users: the generated Secret {name} was deleted, and the nodes still accept its password; \
                 restore it, or replace the password and restart the applications: kubectl valkey rotate-passwords {} \
                 -n {} --generated",
                key.name, key.namespace
            )),
            GeneratedSecret::Missing | GeneratedSecret::Present { .. } => {}
        }
    }
    messages
}

/// Returns `status.generatedSecrets`: for each Secret name, the value of the rotation annotation that was last
/// applied to it. While a rotation is in progress or the Secret is missing, the recorded value is kept.
pub(crate) fn rotations_to_record(s: &Snapshot) -> BTreeMap<String, String> {
    let mut rotations = BTreeMap::new();
    for user in s.desired.users.keys() {
        let Some(name) = generated_secret_name(s, user) else { continue };
        let last_rotation = match s.secrets.generated.get(user) {
            Some(GeneratedSecret::Present { rotation, next: None, .. }) => Some(rotation),
            Some(_) | None => s.recorded.generated_secrets.get(name),
        };
        rotations.extend(last_rotation.map(|last_rotation| (name.to_owned(), last_rotation.clone())));
    }
    rotations
}
