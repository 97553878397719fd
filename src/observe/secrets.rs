//! Reads the passwords of the system users and of `spec.users`. Only referenced Secrets are fetched,
//! and only when the watch shows a new version.
//!
//! User passwords are converted to SHA-256 digests, the form in which Valkey stores them, before any
//! other code sees them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};

use super::generated_secrets::add_generated_secrets;
use crate::api::annotations;
use crate::error::Result;
use crate::model::acl::{Digest, Passwords, SystemUserHashes};
use crate::model::advice::{Advice, Warning};
use crate::model::{Desired, EffectiveSpec, Moment, SecretState};
use crate::resources::system_users::{password_digest, transfer_password};
use crate::resources::{self, Credentials, labels};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::state::user_secrets::{HashedPassword, UserSecret};

/// Password digests, or an error message, for each user that has passwords.
type UserPasswords = BTreeMap<String, Result<Vec<Digest>, Advice>>;

/// Reads the passwords of the system users (the ACL users that the operator creates for its own purposes), unless
/// they are already cached or their Secret belongs to another cluster.
pub(super) async fn ensure_credentials(
    ctx: &Ctx,
    desired: &Desired,
    memory: &mut ClusterMemory,
) -> Result<()> {
    if memory.credentials.system_users.is_none()
        && let Some(secret) = read_system_secret(ctx, desired).await?
    {
        store_if_valid(secret, memory);
    }
    Ok(())
}

fn store_if_valid(secret: Secret, memory: &mut ClusterMemory) {
    match Credentials::from_secret(&secret) {
        Ok(credentials) => memory.store_system_secret(secret, credentials),
        Err(why) => tracing::warn!(%why, "failed to read the system user passwords"),
    }
}

async fn read_system_secret(ctx: &Ctx, desired: &Desired) -> kube::Result<Option<Secret>> {
    let api: Api<Secret> = Api::namespaced(ctx.clients.api.clone(), &desired.key.namespace);
    let secret = api.get_opt(&labels::secret_name(&desired.key.name)).await?;
    Ok(secret.filter(|s| s.annotations().get(labels::CLUSTER_UID) == Some(&desired.key.uid)))
}

/// Returns the password digests for the system users and `spec.users`. If `cache_only`, uses only cached
/// data.
pub(super) async fn observe_passwords(
    ctx: &Ctx,
    desired: &EffectiveSpec,
    memory: &mut ClusterMemory,
    cache_only: bool,
) -> SecretState {
    let credentials_known = memory.credentials.system_users.is_some();
    if !cache_only {
        refresh_system_secret(ctx, desired, memory).await;
    }
    let mut secrets = SecretState {
        credentials_known,
        user_passwords: user_passwords(ctx, desired, memory, cache_only).await,
        system_users: system_user_hashes(desired, memory),
        password_warnings: password_warnings(desired, &memory.credentials.user_secrets),
        certificates: None,
        backup_keys_version: backup_keys_version(ctx, desired),
        missing_for_backup: missing_backup_secrets(ctx, desired),
        generated: BTreeMap::new(),
    };
    add_generated_secrets(ctx, desired, &mut memory.credentials, cache_only, &mut secrets).await;
    secrets
}

fn backup_keys_version(ctx: &Ctx, desired: &Desired) -> Option<String> {
    let name = desired.backup.as_ref()?.storage.key_secret.as_ref()?;
    ctx.secret_meta(&desired.key.namespace, name)?.metadata.resource_version.clone()
}

/// Returns the names of missing backup storage Secrets. The operator never reads their contents.
fn missing_backup_secrets(ctx: &Ctx, desired: &Desired) -> BTreeSet<String> {
    let required = desired.backup.iter().flat_map(|backup| backup.storage.secrets());
    let missing = required.filter(|secret| ctx.secret_meta(&desired.key.namespace, secret.name).is_none());
    missing.map(|secret| secret.name.to_owned()).collect()
}

/// Re-reads the system user Secret if the watch shows a new version. If the read fails, the cached passwords
/// stay in use.
async fn refresh_system_secret(ctx: &Ctx, desired: &Desired, memory: &mut ClusterMemory) {
    let meta = ctx.secret_meta(&desired.key.namespace, &labels::secret_name(&desired.key.name));
    let known_version =
        memory.credentials.system_secret.as_ref().and_then(|s| s.metadata.resource_version.clone());
    let Some(meta) = meta.filter(|m| m.metadata.resource_version != known_version) else { return };
    if meta.annotations().get(labels::CLUSTER_UID) != Some(&desired.key.uid) {
        return;
    }
    match read_system_secret(ctx, desired).await {
        Ok(Some(secret)) => store_if_valid(secret, memory),
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "failed to read the system user passwords"),
    }
}

/// Returns the system users' digests and, if their Secret must be rewritten, the reason.
fn system_user_hashes(desired: &EffectiveSpec, memory: &ClusterMemory) -> Option<SystemUserHashes> {
    let (credentials, secret) =
        (memory.credentials.system_users.as_ref()?, memory.credentials.system_secret.as_ref()?);
    let annotation = |key: &str| secret.annotations().get(key);
    let is_rotation_requested =
        desired.rotation.as_ref().is_some_and(|r| annotation(labels::ROTATED) != Some(r));
    // Ignore any extra keys that a user has added to the Secret.
    let live_value = |key: &String| secret.data.as_ref().and_then(|data| data.get(key));
    let secret_is_outdated = credentials
        .secret_data(resources::objects::is_default_user_open(desired))
        .iter()
        .any(|(k, v)| live_value(k) != Some(v));
    let renew_reason = if !credentials.missing.is_empty() {
        let missing_users: Vec<&str> = credentials.missing.iter().copied().collect();
        Some(format!("the Secret is missing a password for {}", missing_users.join(" and ")))
    } else if credentials.former.is_some() {
        // A password rotation is in progress. Finish it first, because only one previous password is kept.
        None
    } else if is_rotation_requested {
        Some(format!("the annotation {} requests new passwords", annotations::ROTATE))
    } else if labels::has_legacy_instance_label(&secret.metadata) {
        Some("a label from an earlier release could cause Argo CD to delete it".to_owned())
    } else if resources::creation_defaults::recorded_in(secret.annotations()) != desired.defaults {
        Some("its copy of status.defaults is outdated".to_owned())
    } else {
        secret_is_outdated.then(|| "the server files differ from the spec".to_owned())
    };
    let exporter_rotated_at =
        annotation(labels::EXPORTER_SINCE).and_then(|t| t.parse().ok()).map_or(Moment(0), Moment);
    credentials
        .missing
        .is_empty()
        .then(|| SystemUserHashes {
            operator: password_digest(credentials.operator.as_bytes()),
            former: credentials.former.is_some(),
            replication: password_digest(credentials.replication.as_bytes()),
            exporter: password_digest(credentials.exporter.as_bytes()),
            transfer: password_digest(
                transfer_password(&credentials.replication, &credentials.exporter).as_bytes(),
            ),
            exporter_since: exporter_rotated_at,
            renew: renew_reason.clone(),
        })
        .or_else(|| {
            renew_reason.map(|why| SystemUserHashes { renew: Some(why), ..SystemUserHashes::default() })
        })
}

/// Returns the digests or an error message for each user in the spec. If `cache_only`, uses only cached
/// data and omits users whose Secret is not cached.
async fn user_passwords(
    ctx: &Ctx,
    desired: &Desired,
    memory: &mut ClusterMemory,
    cache_only: bool,
) -> UserPasswords {
    let secret_names = desired.users.values().filter_map(|u| match &u.passwords {
        Passwords::In { secret, .. } => Some(secret.as_str()),
        Passwords::None | Passwords::Any | Passwords::Generated { .. } => None,
    });
    let mut errors = BTreeMap::new();
    for name in secret_names.collect::<BTreeSet<_>>() {
        if !cache_only && let Err(why) = refresh_user_secret(ctx, desired, memory, name).await {
            errors.insert(name.to_owned(), why);
        }
    }
    let cached = &memory.credentials.user_secrets;
    let mut by_user = BTreeMap::new();
    for (user, user_spec) in &desired.users {
        let Passwords::In { secret, keys } = &user_spec.passwords else { continue };
        let digests = match (errors.get(secret), cached.get(secret)) {
            (Some(why), _) => Err(without_password(user, why.clone())),
            (None, Some(cached)) => password_digests(user, secret, keys, cached),
            (None, None) => continue,
        };
        by_user.insert(user.clone(), digests);
    }
    by_user
}

fn without_password(user: &str, cause: Advice) -> Advice {
    cause.causing(&format!("spec.users: {user} has no password")).with_remark(" (the user is left unchanged)")
}

/// Reads the named Secret unless the cached copy is current.
async fn refresh_user_secret(
    ctx: &Ctx,
    desired: &Desired,
    memory: &mut ClusterMemory,
    name: &str,
) -> Result<(), Advice> {
    let namespace = &desired.key.namespace;
    let Some(meta) = ctx.secret_meta(namespace, name) else {
        memory.credentials.user_secrets.remove(name);
        return Err(Advice::new(
            format!("there is no Secret {name} in the namespace {namespace}"),
            "create it",
        ));
    };
    if memory.credentials.user_secrets.get(name).is_some_and(|k| k.version == meta.metadata.resource_version)
    {
        return Ok(());
    }
    let api: Api<Secret> = Api::namespaced(ctx.clients.api.clone(), namespace);
    let secret = match api.get_opt(name).await {
        Ok(Some(secret)) => secret,
        Ok(None) => return Err(Advice::new(format!("the Secret {name} was deleted"), "create it")),
        // Fall back to the cached copy.
        Err(_) if memory.credentials.user_secrets.contains_key(name) => return Ok(()),
        Err(error) => return Err(format!("the Secret {name} cannot be read: {error}").into()),
    };
    let passwords =
        secret.data.iter().flatten().map(|(key, bytes)| (key.clone(), password_hash(&bytes.0))).collect();
    let version = secret.metadata.resource_version;
    memory.credentials.user_secrets.insert(name.to_owned(), UserSecret { version, passwords });
    Ok(())
}

/// Returns the password's SHA-256 digest, which is what Valkey stores. The Secret may instead contain
/// the digest itself, prefixed with `#`.
///
/// Editors and `echo` end a file with a newline, and `kubectl create secret --from-file` keeps it.
/// A client that reads the password from the Secret may or may not remove it, so both forms are
/// accepted.
fn password_hash(bytes: &[u8]) -> Result<HashedPassword, &'static str> {
    let line = bytes.strip_suffix(b"\n").map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    let text = line.unwrap_or(bytes);
    if text.is_empty() {
        return Err("is empty");
    }
    let prehashed = std::str::from_utf8(text).ok().and_then(|text| text.strip_prefix('#'));
    if let Some(hex) = prehashed.filter(|hex| hex.len() == 64 && hex.bytes().all(|b| b.is_ascii_hexdigit())) {
        return Ok(HashedPassword { digest: hex.to_ascii_lowercase(), trimmed: None });
    }
    Ok(HashedPassword { digest: password_digest(bytes), trimmed: line.map(password_digest) })
}

/// Returns a warning, including the fix, for each user password that ends with a newline.
fn password_warnings(desired: &Desired, cached: &BTreeMap<String, UserSecret>) -> BTreeSet<Warning> {
    let mut warnings = BTreeSet::new();
    for (user, user_spec) in &desired.users {
        let Passwords::In { secret, keys } = &user_spec.passwords else { continue };
        let Some(cached) = cached.get(secret) else { continue };
        let ends_with_newline = |key: &&String| {
            matches!(cached.passwords.get(*key), Some(Ok(HashedPassword { trimmed: Some(_), .. })))
        };
        warnings.extend(keys.iter().filter(ends_with_newline).map(|key| Warning {
            id: format!("{user}/{secret}/{key}"),
            advice: Advice::from(format!(
                "spec.users: the password for {user} in key {key} of Secret {secret} ends with a newline \
                 and is accepted with or without it; to omit the newline, use printf %s PASSWORD > {key}, \
                 or kubectl create secret generic {secret} --from-literal"
            )),
        }));
    }
    warnings
}

fn password_digests(
    user: &str,
    secret: &str,
    keys: &[String],
    cached: &UserSecret,
) -> Result<Vec<Digest>, Advice> {
    let lookup = |key: &String| {
        let hashed_password = cached.passwords.get(key).cloned().unwrap_or(Err("is missing"));
        hashed_password.map_err(|problem| {
            without_password(user, Advice::new(format!("key {key} in Secret {secret} {problem}"), "add it"))
        })
    };
    let hashed_passwords: Vec<HashedPassword> = keys.iter().map(lookup).collect::<Result<_, _>>()?;
    Ok(hashed_passwords
        .into_iter()
        .flat_map(|hashed| [hashed.digest].into_iter().chain(hashed.trimmed))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::acl::User;

    fn plain(bytes: &[u8]) -> HashedPassword {
        HashedPassword { digest: password_digest(bytes), trimmed: None }
    }

    #[test]
    fn hashes_password_unless_prehashed() {
        let hash = "30C952FAB122C3F9759F02A6D95C3758B246B4FEE239957B2D4FEE46E26170C4";
        assert_eq!(password_hash(b"pw").unwrap().digest, hash.to_ascii_lowercase());
        for prehashed in [format!("#{hash}"), format!("#{hash}\n")] {
            assert_eq!(password_hash(prehashed.as_bytes()), Ok(plain(b"pw")), "{prehashed:?}");
        }
        assert_eq!(password_hash(b"#short"), Ok(plain(b"#short")));
        assert!(password_hash(b"").is_err() && password_hash(b"\n").is_err());
    }

    #[test]
    fn trailing_newline_is_optional_and_warns() {
        for (written, trimmed) in [("pw\n", "pw"), ("pw\r\n", "pw"), ("pw\n\n", "pw\n")] {
            let expected = HashedPassword {
                digest: password_digest(written.as_bytes()),
                trimmed: Some(password_digest(trimmed.as_bytes())),
            };
            assert_eq!(password_hash(written.as_bytes()), Ok(expected), "{written:?}");
        }
        assert_eq!(password_hash(b"p w "), Ok(plain(b"p w ")), "spaces should be preserved");
        let passwords = [("a", password_hash(b"pw\n")), ("b", password_hash(b"pw"))]
            .map(|(key, hashed)| (key.to_owned(), hashed));
        let known = UserSecret { version: None, passwords: passwords.into() };
        let keys = ["a".to_owned(), "b".to_owned()].to_vec();
        let digests = password_digests("app", "logins", &keys, &known).unwrap();
        assert_eq!(digests, [password_digest(b"pw\n"), password_digest(b"pw"), password_digest(b"pw")]);
        let user = User {
            enabled: true,
            passwords: Passwords::In { secret: "logins".to_owned(), keys },
            rules: Vec::new(),
            databases: None,
        };
        let desired = Desired { users: [("app".to_owned(), user)].into(), ..Desired::default() };
        let warnings = password_warnings(&desired, &[("logins".to_owned(), known)].into());
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(
            warnings
                .first()
                .unwrap()
                .advice
                .problem
                .contains("for app in key a of Secret logins ends with a newline")
        );
    }

    #[test]
    fn error_names_missing_key() {
        let known = UserSecret { version: None, passwords: BTreeMap::from([("a".into(), Ok(plain(b"1")))]) };
        let keys = ["a".to_owned(), "b".to_owned()];
        let error = password_digests("app", "c-users", &keys, &known).unwrap_err();
        assert!(error.problem.contains("key b in Secret c-users is missing"), "{error}");
        assert_eq!(password_digests("app", "c-users", &keys[..1], &known), Ok(vec![password_digest(b"1")]));
    }
}
