//! Schema and validation rules for `spec.users`, and its conversion to ACL rules.
//!
//! The fields match those of the valkey-io operator, which shares this API group. Each ACL rule is sent
//! as a separate argument, so a value cannot inject another command or user.

use std::collections::{BTreeMap, BTreeSet};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::schema;
use crate::model::acl::{Passwords, User};

/// The user that Valkey assigns to unauthenticated clients.
pub(super) const DEFAULT: &str = "default";

/// Maximum number of users. Together with the limits below, it keeps the validation rules within the
/// API server's CEL cost budget.
const MAX_USERS: u32 = 64;
/// Maximum number of entries in a list of commands, patterns or Secret keys.
const MAX_LIST_ENTRIES: usize = 64;
/// Maximum number of databases listed per user.
const MAX_DATABASES: usize = 256;
/// Maximum username length, in characters. Names from certificates, such as SPIFFE IDs, can be long.
const MAX_USERNAME_LENGTH: usize = 128;
/// Maximum length of a command, pattern or Secret key, in characters.
const MAX_ENTRY_LENGTH: usize = 256;
/// Maximum length of `permissions`, in characters.
const MAX_PERMISSIONS_LENGTH: usize = 2048;

/// A user of the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct UserSpec {
    /// Name of the user.
    pub name: String,
    /// Whether the user may log in.
    #[serde(default = "enabled_by_default")]
    pub enabled: bool,
    /// Whether any password is accepted.
    #[serde(default)]
    pub nopass: bool,
    /// Whether all passwords are rejected.
    #[serde(default)]
    pub resetpass: bool,
    /// Additional `ACL SETUSER` rules, applied last.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub permissions: String,
    /// Commands that the user may run.
    #[serde(default)]
    pub commands: CommandsSpec,
    /// Keys that the user may access.
    #[serde(default)]
    pub keys: KeysSpec,
    /// Channels that the user may access.
    #[serde(default)]
    pub channels: ChannelsSpec,
    /// Databases that the user may access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub databases: Option<DatabasesSpec>,
    /// Secret with the passwords.
    #[serde(default)]
    pub password_secret: PasswordSecretSpec,
}

/// Commands, subcommands and categories.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct CommandsSpec {
    /// Allowed commands.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
    /// Commands to exclude from `allow`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<String>,
}

/// Key patterns.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KeysSpec {
    /// Keys that the user may read and write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_write: Vec<String>,
    /// Keys that the user may only read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_only: Vec<String>,
    /// Keys that the user may only write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub write_only: Vec<String>,
}

/// Channel patterns.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct ChannelsSpec {
    /// The patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patterns: Vec<String>,
}

/// Database access. At most one field is set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DatabasesSpec {
    /// Only these databases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ids: Option<BTreeSet<u32>>,
    /// All databases (the default).
    #[serde(default)]
    pub all_dbs: bool,
    /// No database.
    #[serde(default)]
    pub reset_dbs: bool,
}

/// Reference to a Secret with passwords.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct PasswordSecretSpec {
    /// Name of the Secret; empty means `<cluster>-users`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Keys in the Secret; defaults to the username.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// Whether the operator creates the Secret with a random password.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub generate: bool,
}

impl UserSpec {
    /// Returns a user with the given name and defaults for all other fields.
    pub(super) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            enabled: true,
            nopass: false,
            resetpass: false,
            permissions: String::new(),
            commands: CommandsSpec::default(),
            keys: KeysSpec::default(),
            channels: ChannelsSpec::default(),
            databases: None,
            password_secret: PasswordSecretSpec::default(),
        }
    }

    /// Returns the name of the user's password Secret, if it needs one. `cluster` is the cluster's name.
    pub fn secret(&self, cluster: &str) -> Option<String> {
        match desired_user(cluster, self).ok()?.passwords {
            Passwords::In { secret, .. } | Passwords::Generated { secret } => Some(secret),
            Passwords::None | Passwords::Any => None,
        }
    }
}

fn enabled_by_default() -> bool {
    true
}

fn string_list_schema(description: &str, pattern: &str) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": MAX_LIST_ENTRIES,
        "x-kubernetes-list-type": "atomic",
        "description": description,
        "items": {"type": "string", "minLength": 1, "maxLength": MAX_ENTRY_LENGTH, "pattern": pattern}
    })
}

/// Regular expression for a command, subcommand or category.
const COMMAND_REGEX: &str = r"^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$";
/// Regular expression for a string without whitespace or control characters.
const NO_WHITESPACE_REGEX: &str = r"^[^\s\x00-\x1f\x7f]+$";
/// Regular expression for a Secret key.
const SECRET_KEY_REGEX: &str = r"^[-._a-zA-Z0-9]+$";

/// Returns the schema of `spec.users`.
pub(super) fn users_schema(_: &mut SchemaGenerator) -> Schema {
    let mut password_secret = password_secret_schema();
    if let Some(Value::Object(properties)) = password_secret.get_mut("properties") {
        let generate = json!({"type": "boolean", "description": "Have the operator create the Secret, with a random \
            password and the connection details. Requires a `name` that no other user has, and no `keys`."});
        properties.insert("generate".to_owned(), generate);
    }
    users_schema_with(&json!({
        "enabled": {"type": "boolean", "description": "Whether the user can authenticate. Defaults to true. \
            Disabling a user does not close existing connections."},
        "nopass": {"type": "boolean", "description": "Accept any password. Defaults to false."},
        "resetpass": {"type": "boolean", "description": "Reject all passwords, so that the user can \
            authenticate only with a certificate. Defaults to false."},
        "password": schema::open_object("Always rejected: use passwordSecret instead."),
        "state": {"type": "string", "description": "Always rejected: use enabled instead."},
        "passwordSecret": password_secret
    }))
}

/// Returns a user list schema with the common properties plus those in `extra`.
///
/// The items have no defaults. The API server would write them into the list, causing a permanent diff
/// for `kubectl apply` and `GitOps` tools, which replace the list as a whole.
pub(super) fn users_schema_with(extra: &Value) -> Schema {
    let mut item = json_schema!({
        "type": "object",
        "description": "An ACL user.",
        "required": ["name"],
        "properties": {
            "name": {"type": "string", "minLength": 1, "maxLength": MAX_USERNAME_LENGTH, "description": "Username, \
                consisting of letters, digits and `._@+:/-`. Names starting with `_` are reserved for the \
                operator. Clients that send no username authenticate as `default`."},
            "permissions": {"type": "string", "maxLength": MAX_PERMISSIONS_LENGTH, "description": "Additional \
                space-separated rules in `ACL SETUSER` syntax, such as `+@read ~app:*`. They are applied \
                last and must not contain passwords."},
            "commands": {
                "type": "object", "description": "Commands the user can run: everything in `allow` that is \
                    not in `deny`. Defaults to none.",
                "properties": {
                    "allow": string_list_schema("Commands (`get`), subcommands (`config|get`) and categories \
                        (`@read`) to allow.", COMMAND_REGEX),
                    "deny": string_list_schema("Commands, subcommands and categories to exclude from `allow`, \
                        such as `@dangerous`.", COMMAND_REGEX)
                }
            },
            "keys": {
                "type": "object", "description": "Keys the user can access, as patterns such as `app:*`. \
                    Defaults to none.",
                "properties": {
                    "readWrite": string_list_schema("Key patterns with read and write access.", NO_WHITESPACE_REGEX),
                    "readOnly": string_list_schema("Key patterns with read-only access.", NO_WHITESPACE_REGEX),
                    "writeOnly": string_list_schema("Key patterns with write-only access.", NO_WHITESPACE_REGEX)
                }
            },
            "channels": {
                "type": "object", "description": "Channels the user can publish and subscribe to. Defaults \
                    to none.",
                "properties": {"patterns": string_list_schema("Channel patterns, such as `news:*`.", NO_WHITESPACE_REGEX)}
            },
            "databases": databases_schema()
        }
    });
    if let (Some(Value::Object(properties)), Value::Object(extra)) = (item.get_mut("properties"), extra) {
        properties.extend(extra.clone());
    }
    schema::named_list(MAX_USERS, &item)
}

fn databases_schema() -> Value {
    json!({
        "type": "object", "description": "Databases the user can access. Defaults to all. Set at most one \
            field. Restricting access requires Valkey 9.1 or later: on an older node with databases outside \
            the allowed set, the user is denied all commands and the cluster reports `UserRefused`.",
        "properties": {
            "ids": {
                "type": "array", "minItems": 1, "maxItems": MAX_DATABASES, "x-kubernetes-list-type": "atomic",
                "description": "Database numbers. A cluster has only database 0 unless `spec.config` sets \
                    `cluster-databases`.",
                "items": {"type": "integer", "format": "int32", "minimum": 0, "maximum": i32::MAX}
            },
            "allDbs": {"type": "boolean", "description": "Allow access to all databases, which is the \
                default behaviour."},
            "resetDbs": {"type": "boolean", "description": "Deny access to all databases."}
        }
    })
}

/// Returns the schema of a password Secret reference.
pub(super) fn password_secret_schema() -> Value {
    json!({
        "type": "object", "description": "Secret containing the user's passwords. Each listed key holds one \
            valid password, so two can be valid during a rotation. Changes to the Secret take effect within \
            seconds.",
        "properties": {
            "name": {"type": "string", "maxLength": 253, "description": "Name of a Secret in the cluster's \
                namespace. Defaults to `NAME-users`, where `NAME` is the cluster name."},
            "keys": string_list_schema("Keys in the Secret. Each holds a password, or `#` followed by its \
                SHA-256 hash (64 hex digits). Defaults to a single key named after the user.", SECRET_KEY_REGEX)
        }
    })
}

/// CEL rule and message: usernames must be valid and not reserved for the operator.
pub(super) const VALID_NAMES: (&str, &str) = (
    "self.all(u, u.name.matches('^[A-Za-z0-9.@+:/-][A-Za-z0-9_.@+:/-]*$'))",
    "users: a name must consist of letters, digits and . _ @ + : / - and must not start with '_', which is \
     reserved for the operator",
);
/// CEL rule and message: `permissions` must not contain passwords.
pub(super) const NO_INLINE_PASSWORDS: (&str, &str) = (
    r"self.all(u, !has(u.permissions) || !u.permissions.matches('(^|\\s)[><#!]|[\\x00-\\x1f\\x7f]'))",
    "users: permissions must be one line of rules without passwords (>…, <…, #…, !…); store passwords in a \
     Secret and reference it in passwordSecret",
);
/// CEL rule and message: the `databases` fields are mutually exclusive.
pub(super) const ONE_DATABASE_FIELD: (&str, &str) = (
    "self.all(u, !has(u.databases) || (has(u.databases.ids) ? 1 : 0) + (has(u.databases.allDbs) && u.databases.allDbs ? 1 : 0) \
     + (has(u.databases.resetDbs) && u.databases.resetDbs ? 1 : 0) <= 1)",
    "users: databases.ids, allDbs and resetDbs are mutually exclusive; keep one of them",
);
/// CEL rule and message: `spec.users` must not use fields specific to `acl.users`. Silently dropping
/// them could leave a user enabled that was meant to be disabled.
#[cfg(feature = "crd")]
pub(super) const NO_ACL_USER_FIELDS: (&str, &str) = (
    "self.all(u, !has(u.password) && !has(u.state))",
    "users: password and state are not supported: use passwordSecret with name and keys (or nopass or \
     resetpass), and enabled: false to disable a user",
);

/// CEL rule and message: a generated Secret must be named in the spec, because admission policies need to see
/// which Secret the operator will create.
pub(super) const GENERATED_SECRET_NAME: (&str, &str) = (
    "self.all(u, !has(u.passwordSecret) || !has(u.passwordSecret.generate) || !u.passwordSecret.generate || \
     (has(u.passwordSecret.name) && u.passwordSecret.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$') && \
     !u.passwordSecret.name.startsWith('internal-') && !has(u.passwordSecret.keys)))",
    "users: passwordSecret.generate requires a valid Secret name that does not start with internal-, and no keys",
);

/// CEL rule and message: `acl.users` must not use fields specific to `spec.users`.
#[cfg(feature = "crd")]
pub(super) const NO_SPEC_USER_FIELDS: (&str, &str) = (
    "self.all(u, !has(u.enabled) && !has(u.nopass) && !has(u.resetpass) && !has(u.passwordSecret))",
    "acl.users: enabled, nopass, resetpass and passwordSecret are valid only in spec.users; use state: \
     Disabled, password.type: Any or Disabled, and password.secret",
);

/// Returns the desired ACL users.
///
/// # Errors
/// Returns a user-facing message for invalid users that were not caught at admission, for example
/// because they predate a rule.
pub(super) fn desired_users(cluster: &str, specs: &[UserSpec]) -> Result<BTreeMap<String, User>, String> {
    for user in specs.iter().filter(|user| user.password_secret.generate) {
        let PasswordSecretSpec { name, keys, .. } = &user.password_secret;
        if name.is_empty() || name.starts_with("internal-") || !keys.is_empty() {
            return Err(format!("spec.{}", GENERATED_SECRET_NAME.1));
        }
        if specs
            .iter()
            .filter(|other| other.password_secret.generate && other.password_secret.name == *name)
            .count()
            > 1
        {
            return Err(format!(
                "spec.users: several users generate the Secret {name}; give each its own passwordSecret.name"
            ));
        }
    }
    specs.iter().map(|u| Ok((u.name.clone(), desired_user(cluster, u)?))).collect()
}

fn desired_user(cluster: &str, u: &UserSpec) -> Result<User, String> {
    let is_valid_char = |c: char| c.is_ascii_alphanumeric() || ".@+:/-_".contains(c);
    if u.name.is_empty() || u.name.starts_with('_') || !u.name.chars().all(is_valid_char) {
        return Err(format!("spec.users: {:?} is not a valid user name: {}", u.name, VALID_NAMES.1));
    }
    let mut rules = vec!["resetchannels".to_owned()];
    let mut add_rules =
        |prefix: &str, entries: &[String]| rules.extend(entries.iter().map(|w| format!("{prefix}{w}")));
    add_rules("~", &u.keys.read_write);
    add_rules("%R~", &u.keys.read_only);
    add_rules("%W~", &u.keys.write_only);
    add_rules("&", &u.channels.patterns);
    add_rules("+", &u.commands.allow);
    add_rules("-", &u.commands.deny);
    if let Some(invalid) = rules.iter().find(|w| w.chars().any(|c| c.is_whitespace() || c.is_control())) {
        return Err(format!(
            "spec.users: user {}: {invalid:?} must not contain whitespace or control characters",
            u.name
        ));
    }
    let is_password_rule = |w: &&str| w.starts_with(['>', '<', '#', '!']);
    if u.permissions.split_whitespace().any(|w| is_password_rule(&w))
        || u.permissions.chars().any(char::is_control)
    {
        return Err(format!("spec.users: user {}: {}", u.name, NO_INLINE_PASSWORDS.1));
    }
    rules.extend(u.permissions.split_whitespace().map(str::to_owned));
    let passwords = match (u.enabled && !u.resetpass, u.nopass) {
        (false, _) => Passwords::None,
        (true, true) => Passwords::Any,
        (true, false) => password_source(cluster, u),
    };
    Ok(User { enabled: u.enabled, passwords, rules, databases: allowed_databases(u)? })
}

/// Returns the databases that the user is limited to; `None` allows all.
fn allowed_databases(u: &UserSpec) -> Result<Option<BTreeSet<u32>>, String> {
    let DatabasesSpec { ids, all_dbs, reset_dbs } = u.databases.clone().unwrap_or_default();
    match (ids, all_dbs, reset_dbs) {
        (None, _, false) => Ok(None),
        (None, false, true) => Ok(Some(BTreeSet::new())),
        (Some(ids), false, false) => Ok(Some(ids)),
        _ => Err(format!("spec.users: user {}: {}", u.name, ONE_DATABASE_FIELD.1)),
    }
}

fn password_source(cluster: &str, u: &UserSpec) -> Passwords {
    let PasswordSecretSpec { name, keys, generate } = &u.password_secret;
    if *generate {
        return Passwords::Generated { secret: name.clone() };
    }
    let secret = if name.is_empty() { format!("{cluster}-users") } else { name.clone() };
    let keys = if keys.is_empty() { vec![u.name.clone()] } else { keys.clone() };
    Passwords::In { secret, keys }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(value: serde_json::Value) -> UserSpec {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn acl_rules_have_fixed_order() {
        let u = spec(serde_json::json!({
            "name": "app", "permissions": "+ping -@dangerous",
            "commands": {"allow": ["@read", "config|get"], "deny": ["keys"]},
            "keys": {"readWrite": ["a:*"], "readOnly": ["b:*"], "writeOnly": ["c:*"]},
            "channels": {"patterns": ["n:*"]}, "passwordSecret": {"keys": ["old", "new"]}
        }));
        let desired = desired_users("c", &[u]).unwrap();
        assert_eq!(
            desired["app"].rules.join(" "),
            "resetchannels ~a:* %R~b:* %W~c:* &n:* +@read +config|get -keys +ping -@dangerous"
        );
        let keys = vec!["old".to_owned(), "new".to_owned()];
        assert_eq!(desired["app"].passwords, Passwords::In { secret: "c-users".into(), keys });
    }

    #[test]
    fn passwordless_user_needs_no_secret() {
        let passwords_for = |v: serde_json::Value| desired_user("c", &spec(v)).unwrap().passwords;
        assert_eq!(passwords_for(serde_json::json!({"name": "a", "enabled": false})), Passwords::None);
        assert_eq!(
            passwords_for(serde_json::json!({"name": "a", "resetpass": true, "nopass": true})),
            Passwords::None
        );
        assert_eq!(passwords_for(serde_json::json!({"name": "a", "nopass": true})), Passwords::Any);
        let default_secret = Passwords::In { secret: "c-users".into(), keys: vec!["a".into()] };
        assert_eq!(passwords_for(serde_json::json!({"name": "a"})), default_secret);
    }

    #[test]
    fn rejects_rule_injection() {
        for (value, expected) in [
            (serde_json::json!({"name": "_operator"}), "not a valid user name"),
            (serde_json::json!({"name": "a b"}), "not a valid user name"),
            (serde_json::json!({"name": "a\nuser b"}), "not a valid user name"),
            (serde_json::json!({"name": "a", "keys": {"readOnly": ["x +@all"]}}), "contain whitespace"),
            (serde_json::json!({"name": "a", "commands": {"allow": ["get\n+set"]}}), "contain whitespace"),
            (serde_json::json!({"name": "a", "permissions": "+get >plain"}), "without passwords"),
            (serde_json::json!({"name": "a", "permissions": "+get\nuser b on"}), "without passwords"),
        ] {
            let error = desired_user("c", &spec(value)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
