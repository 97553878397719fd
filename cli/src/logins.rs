//! The users of a cluster, and their passwords from the Secrets that the caller may read.

use std::borrow::Cow;

use anyhow::{Result, bail};
use ledger::resp::tag_for;
use valkey_cluster_core::api::users::UserSpec;
use valkey_cluster_core::api::working_spec::in_effect;
use valkey_cluster_core::api::{ValkeyCluster, desired, valkey_io};
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::model::acl::{Passwords, User};
use valkey_cluster_core::resources::generated_secret::PASSWORD;

use crate::connection::{Connection, Known, describe_error};
use crate::namespace_cache::NamespaceCache;

/// Credentials for `valkey-cli`. The default value does not log in.
#[derive(Clone, Default)]
pub struct Login {
    /// The username; `None` to connect as `default` without authenticating.
    pub user: Option<String>,
    /// The user's password.
    pub password: String,
}

impl Login {
    /// Creates credentials for `user`.
    pub fn new(user: &str, password: String) -> Self {
        Self { user: Some(user.to_owned()), password }
    }

    /// Returns the arguments for `valkey-cli`.
    pub fn arguments(&self) -> impl Iterator<Item = &str> {
        self.user.iter().flat_map(|user| ["--user", user])
    }
}

/// A user that an application could log in as.
pub struct AppUser {
    /// The username.
    pub name: String,
    /// The credentials, or why the password is unknown.
    pub login: Known<Login>,
    /// A key prefix that the user can read and write; `None` if its ACL has no pattern of the form `prefix*`.
    pub key_prefix: Option<String>,
}

impl AppUser {
    /// Returns a key in `slot` that the user can access and that no application uses.
    pub fn unused_key(&self, slot: u16) -> Option<String> {
        Some(format!("{}kubectl-valkey:check:{{{}}}", self.key_prefix.as_ref()?, tag_for(slot)))
    }
}

/// Returns the users that can log in without a certificate. Users with a known password and key prefix
/// come first.
pub async fn app_users(cache: &NamespaceCache, desired: &Desired) -> Vec<AppUser> {
    let mut users = Vec::new();
    if !desired.users.contains_key("default") {
        users.push(AppUser {
            name: "default".to_owned(),
            login: Ok(Login::default()),
            key_prefix: Some(String::new()),
        });
    }
    for (name, user) in &desired.users {
        let password = match &user.passwords {
            Passwords::None => continue,
            // `valkey-cli` only authenticates if it is given some password.
            Passwords::Any => Ok("any".to_owned()),
            Passwords::Generated { secret } => read_password(cache, secret, PASSWORD, "get secrets").await,
            Passwords::In { secret, keys } => {
                read_password(cache, secret, keys.first().unwrap_or(name), "get secrets").await
            }
        };
        let login = password.map(|password| Login::new(name, password));
        users.push(AppUser { name: name.clone(), login, key_prefix: key_prefix(user) });
    }
    users.sort_by_key(|user| (user.login.is_err(), user.key_prefix.is_none()));
    users
}

/// Returns the prefix of a key pattern such as `shop:*`. Skips prefixes that contain `{`, since a hash
/// tag would determine the slot.
fn key_prefix(user: &User) -> Option<String> {
    user.rules.iter().find_map(|rule| {
        let pattern =
            if rule == "allkeys" { "*" } else { rule.strip_prefix('~').or(rule.strip_prefix("%RW~"))? };
        let prefix = pattern.strip_suffix('*')?;
        (!prefix.contains(['*', '?', '[', '\\', '{'])).then(|| prefix.to_owned())
    })
}

/// Returns the users from `spec.users` or `spec.acl`. Empty if the two conflict, which the operator
/// rejects.
fn spec_users(cluster: &ValkeyCluster) -> Cow<'_, [UserSpec]> {
    valkey_io::users(&cluster.spec.users, cluster.spec.acl.as_ref()).unwrap_or_default()
}

/// Returns the error message for a missing `--user`, if the cluster requires authentication.
pub fn missing_login_message(cluster: &ValkeyCluster) -> Option<String> {
    let users = desired(&in_effect(cluster)).ok()?.users;
    let default = users.get("default")?;
    if default.enabled && default.is_open() {
        return None;
    }
    let names: Vec<&str> =
        users.iter().filter(|(_, user)| user.enabled).map(|(name, _)| name.as_str()).collect();
    let choice = if names.is_empty() {
        "a user to spec.users".to_owned()
    } else {
        format!("--user {}", names.join(" or --user "))
    };
    Some(format!("this cluster requires authentication; add {choice}"))
}

/// Returns a user's password from `VALKEYCLI_AUTH`, or else the first password in the user's Secret.
///
/// # Errors
/// If the user does not exist, or its Secret has no plaintext password.
pub async fn user_password(connection: &Connection, cluster: &ValkeyCluster, user: &str) -> Result<String> {
    if let Ok(password) = std::env::var("VALKEYCLI_AUTH") {
        return Ok(password);
    }
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let users = spec_users(cluster);
    let Some(user_spec) = users.iter().find(|u| u.name == user) else {
        let names: Vec<&str> = users.iter().map(|u| u.name.as_str()).collect();
        bail!("the spec has no user {user}; it has: {}", names.join(", "));
    };
    let Some(secret) = user_spec.secret(name) else { return Ok(String::new()) };
    let default_key = if user_spec.password_secret.generate { PASSWORD } else { user };
    let key = user_spec.password_secret.keys.first().map_or(default_key, String::as_str);
    let cache = NamespaceCache::new(connection);
    match read_password(&cache, &secret, key, "get secrets (kubectl valkey rights prints the Role)").await {
        Ok(password) => Ok(password),
        Err(why) => bail!("the password for {user} cannot be read: {why}; you can also set VALKEYCLI_AUTH"),
    }
}

/// Reads a plaintext password from a Secret. `permission` is the RBAC permission to name if access is denied.
async fn read_password(cache: &NamespaceCache, secret: &str, key: &str, permission: &str) -> Known<String> {
    let object = cache.secret(secret).await.map_err(|error| describe_error(&error, permission))?;
    let data = object.data.unwrap_or_default();
    let bytes = data.get(key).ok_or_else(|| format!("the Secret {secret} has no key {key}"))?;
    let password = String::from_utf8_lossy(&bytes.0).trim_end_matches(['\r', '\n']).to_owned();
    // `#` followed by 64 hex digits is the ACL notation for a SHA-256 password hash.
    if password.len() == "#".len() + 64 && password.starts_with('#') {
        return Err(format!("the Secret {secret} has only a hash"));
    }
    Ok(password)
}
