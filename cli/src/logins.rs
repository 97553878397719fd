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

/// How `valkey-cli` logs in. The default is no login.
#[derive(Clone, Default)]
pub struct Login {
    /// The user; `None` for `default` without a password.
    pub user: Option<String>,
    /// Its password.
    pub password: String,
}

impl Login {
    /// Returns the login of this user.
    pub fn new(user: &str, password: String) -> Self {
        Self { user: Some(user.to_owned()), password }
    }
}

/// A user with which an application could log in.
pub struct AppUser {
    /// Its name.
    pub name: String,
    /// Its login, or why the password is not known.
    pub login: Known<Login>,
    /// How the keys begin that it may read and write; `None` if it has no such pattern.
    pub key_prefix: Option<String>,
}

impl AppUser {
    /// Returns a key in this slot that the user may touch, and that no application has.
    pub fn unused_key(&self, slot: u16) -> Option<String> {
        Some(format!("{}kubectl-valkey:check:{{{}}}", self.key_prefix.as_ref()?, tag_for(slot)))
    }
}

/// Returns the users that can log in without a certificate. Those that are best for a trial come first.
pub async fn app_users(cache: &NamespaceCache, desired: &Desired) -> Vec<AppUser> {
    let mut all = Vec::new();
    if !desired.users.contains_key("default") {
        all.push(AppUser {
            name: "default".to_owned(),
            login: Ok(Login::default()),
            key_prefix: Some(String::new()),
        });
    }
    for (name, user) in &desired.users {
        let password = match &user.passwords {
            Passwords::None => continue,
            // Without any password, `valkey-cli` would not log in.
            Passwords::Any => Ok("any".to_owned()),
            Passwords::Generated { secret } => read_password(cache, secret, PASSWORD, "get secrets").await,
            Passwords::In { secret, keys } => {
                read_password(cache, secret, keys.first().unwrap_or(name), "get secrets").await
            }
        };
        let login = password.map(|password| Login::new(name, password));
        all.push(AppUser { name: name.clone(), login, key_prefix: key_prefix(user) });
    }
    all.sort_by_key(|user| (user.login.is_err(), user.key_prefix.is_none()));
    all
}

/// Returns the text before the `*` of a pattern such as `shop:*`. A brace would decide the slot.
fn key_prefix(user: &User) -> Option<String> {
    user.rules.iter().find_map(|rule| {
        let pattern =
            if rule == "allkeys" { "*" } else { rule.strip_prefix('~').or(rule.strip_prefix("%RW~"))? };
        let prefix = pattern.strip_suffix('*')?;
        (!prefix.contains(['*', '?', '[', '\\', '{'])).then(|| prefix.to_owned())
    })
}

/// Returns the users of the spec, in either notation; none if they contradict each other, which the
/// operator refuses.
pub fn spec_users(cluster: &ValkeyCluster) -> Cow<'_, [UserSpec]> {
    valkey_io::users(&cluster.spec.users, cluster.spec.acl.as_ref()).unwrap_or_default()
}

/// Returns the sentence for a command without `--user`, if the cluster needs a login.
pub fn missing_login(cluster: &ValkeyCluster) -> Option<String> {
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

/// Returns the password of a user: that of the environment, or the first one in the user's Secret.
///
/// # Errors
/// If there is no such user, or its Secret has no password in plain text.
pub async fn user_password(connection: &Connection, cluster: &ValkeyCluster, user: &str) -> Result<String> {
    if let Ok(password) = std::env::var("VALKEYCLI_AUTH") {
        return Ok(password);
    }
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let users = spec_users(cluster);
    let Some(found) = users.iter().find(|u| u.name == user) else {
        let names: Vec<&str> = users.iter().map(|u| u.name.as_str()).collect();
        bail!("the spec has no user {user}; it has: {}", names.join(", "));
    };
    let Some(secret) = found.secret(name) else { return Ok(String::new()) };
    let default_key = if found.password_secret.generate { PASSWORD } else { user };
    let key = found.password_secret.keys.first().map_or(default_key, String::as_str);
    let cache = NamespaceCache::new(connection);
    match read_password(&cache, &secret, key, "get secrets (kubectl valkey rights prints the Role)").await {
        Ok(password) => Ok(password),
        Err(why) => bail!("the password for {user} cannot be read: {why}; you can also set VALKEYCLI_AUTH"),
    }
}

async fn read_password(cache: &NamespaceCache, secret: &str, key: &str, permission: &str) -> Known<String> {
    let found = cache.secret(secret).await.map_err(|error| describe_error(&error, permission))?;
    let data = found.data.unwrap_or_default();
    let bytes = data.get(key).ok_or_else(|| format!("the Secret {secret} has no key {key}"))?;
    let password = String::from_utf8_lossy(&bytes.0).trim_end_matches(['\r', '\n']).to_owned();
    if password.len() == "#".len() + 64 && password.starts_with('#') {
        return Err(format!("the Secret {secret} has only a hash"));
    }
    Ok(password)
}
