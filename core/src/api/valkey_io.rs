//! Compatibility with manifests for valkey-io/valkey-operator, which uses the same group and kind.
//! Converts the fields that it names differently.
//!
//! The manual lists these fields. Fields with no equivalent are in
//! [`unsupported_fields`](super::unsupported_fields). That operator's defaults are all accepted,
//! because its stored objects contain them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::disruption_budget::{DisruptionBudgetMode, DisruptionBudgetSpec};
use super::lenient::{self, Lenient};
use super::users::{self, ChannelsSpec, CommandsSpec, DatabasesSpec, KeysSpec, PasswordSecretSpec, UserSpec};
use super::{annotations, schema};
pub use crate::model::ClientAuth as ClientAuthSpec;
use crate::model::certificates::{AuthoritySource, CertificateLogin, ClientCertificates};

/// Users in the valkey-io operator's format.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct AclSpec {
    /// Same as `spec.users`, except that `state` (`Enabled` or `Disabled`) replaces `enabled`,
    /// `password.secret` replaces `passwordSecret`, and `password.type` is `Secret` (default),
    /// `Any` (`nopass`) or `Disabled` (`resetpass`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "acl_users_schema")]
    pub users: Vec<AclUserSpec>,
}

/// A user in the valkey-io operator's format.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct AclUserSpec {
    /// Name of the user.
    pub name: String,
    /// Whether the user may log in.
    #[serde(default)]
    pub state: UserState,
    /// Password authentication settings.
    #[serde(default)]
    pub password: PasswordSpec,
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
}

/// Whether a user may log in.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserState {
    /// The user may log in.
    #[default]
    Enabled,
    /// The user may not log in.
    Disabled,
}

/// A user's password authentication settings.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct PasswordSpec {
    /// Which passwords are valid.
    #[serde(default, rename = "type")]
    pub kind: PasswordKind,
    /// Secret with the passwords, for [`PasswordKind::Secret`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<PasswordSecretSpec>,
}

/// Which passwords a user can authenticate with.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PasswordKind {
    /// The passwords stored in a Secret.
    #[default]
    Secret,
    /// Any password.
    Any,
    /// No password. The user can still authenticate with a certificate.
    Disabled,
}

/// How client certificates are verified and mapped to users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientCertificatesSpec {
    /// The certificate field that holds the username.
    pub certificate_user: CertificateUser,
    /// Additional CAs for client certificates.
    pub ca: Vec<AuthoritySpec>,
}

/// The serialized form of `clientAuth`: either a mode string or an object.
#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields, remote = "Self")]
pub(super) struct SerializedClientAuth {
    pub mode: ClientAuthSpec,
    pub certificate_user: CertificateUser,
    pub ca: Vec<AuthoritySpec>,
}

/// The certificate field that holds the username.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateUser {
    /// None: clients log in with a password.
    #[default]
    Disabled,
    /// The common name (Valkey 9.0 and later).
    CN,
    /// A URI subject alternative name (Valkey 9.1 and later).
    URI,
}

/// A Secret or ConfigMap that holds CA certificates.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct AuthoritySpec {
    /// Name of the Secret; empty if it is a ConfigMap.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub secret_name: String,
    /// Name of the ConfigMap; empty if it is a Secret.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub config_map_name: String,
    /// Key with the certificates; empty means `ca.crt`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key: String,
}

impl<'de> Deserialize<'de> for SerializedClientAuth {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            text @ Value::String(_) => {
                lenient::read(&text).map(|mode| Self { mode, ..Self::default() }).map_err(D::Error::custom)
            }
            object => Self::deserialize(Lenient(&object)).map_err(D::Error::custom),
        }
    }
}

impl Serialize for SerializedClientAuth {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// Deserializes `spec.podDisruptionBudget`, which was a string (`Managed` or `Disabled`) in earlier
/// versions of the valkey-io operator.
pub(super) fn deserialize_budget<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<DisruptionBudgetSpec, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) if text == "Managed" => Ok(DisruptionBudgetSpec::default()),
        text @ Value::String(_) => lenient::read::<DisruptionBudgetMode>(&text)
            .map(|mode| DisruptionBudgetSpec { mode })
            .map_err(D::Error::custom),
        object => lenient::read(&object).map_err(D::Error::custom),
    }
}

/// Returns the replica count per shard, if the spec has one. Objects from 0.5.0 store `replicas: 0` beside
/// `replicasPerShard`, which then wins.
///
/// # Errors
/// Returns a user-facing message if the two fields conflict.
pub fn replicas(replicas: Option<i32>, per_shard: Option<i32>) -> Result<Option<i32>, String> {
    match (replicas, per_shard) {
        (count, None) | (None | Some(0), count) => Ok(count),
        (Some(replicas), Some(same)) if same == replicas => Ok(Some(same)),
        (Some(replicas), Some(other)) => Err(format!(
            "spec.replicas is {replicas} and spec.replicasPerShard is {other}: they are aliases, so remove \
             one of them"
        )),
    }
}

/// Returns the users that `spec.users` or `spec.acl.users` lists.
///
/// # Errors
/// Returns a user-facing message if a user has conflicting fields or both lists define users.
pub fn users<'a>(users: &'a [UserSpec], acl: Option<&AclSpec>) -> Result<Cow<'a, [UserSpec]>, String> {
    let Some(acl) = acl else { return Ok(Cow::Borrowed(users)) };
    if !acl.users.is_empty() && !users.is_empty() {
        return Err(
            "spec.users and spec.acl.users both define users: move all of them to one list".to_owned()
        );
    }
    let converted = acl.users.iter().map(convert_user).collect::<Result<Vec<_>, _>>()?;
    Ok(users.iter().cloned().chain(converted).collect())
}

fn convert_user(input: &AclUserSpec) -> Result<UserSpec, String> {
    let kind = input.password.kind;
    if kind != PasswordKind::Secret && input.password.secret.is_some() {
        return Err(format!(
            "spec.acl.users: {} sets both password.secret and password.type {kind:?}: remove one of them",
            input.name
        ));
    }
    Ok(UserSpec {
        enabled: input.state == UserState::Enabled,
        nopass: kind == PasswordKind::Any,
        resetpass: kind == PasswordKind::Disabled,
        permissions: input.permissions.clone(),
        commands: input.commands.clone(),
        keys: input.keys.clone(),
        channels: input.channels.clone(),
        databases: input.databases.clone(),
        password_secret: input.password.secret.clone().unwrap_or_default(),
        ..UserSpec::named(&input.name)
    })
}

/// Returns how client certificates are verified and mapped to users.
///
/// # Errors
/// Returns a user-facing message if a field would have no effect, or a CA does not have exactly one
/// source.
pub(super) fn client_certificates(
    mode: ClientAuthSpec,
    input: &ClientCertificatesSpec,
) -> Result<ClientCertificates, String> {
    let login = match input.certificate_user {
        CertificateUser::Disabled => CertificateLogin::Off,
        CertificateUser::CN => CertificateLogin::CommonName,
        CertificateUser::URI => CertificateLogin::Uri,
    };
    let has_certificate_settings = login != CertificateLogin::Off || !input.ca.is_empty();
    if mode == ClientAuthSpec::Disabled && has_certificate_settings {
        return Err(
            "spec.networking.tls.clientAuth: certificateUser and ca have no effect with mode Disabled; \
                    set mode to Optional or Required, or remove them"
                .to_owned(),
        );
    }
    let authorities = input.ca.iter().map(authority_source).collect::<Result<_, _>>()?;
    Ok(ClientCertificates { login, authorities })
}

fn authority_source(input: &AuthoritySpec) -> Result<AuthoritySource, String> {
    let (name, is_config_map) = match (input.secret_name.as_str(), input.config_map_name.as_str()) {
        (name, "") if !name.is_empty() => (name, false),
        ("", name) if !name.is_empty() => (name, true),
        _ => {
            return Err(
                "spec.networking.tls.clientAuth.ca: each entry must reference either a Secret (secretName) \
                 or a ConfigMap (configMapName)"
                    .to_owned(),
            );
        }
    };
    let key = if input.key.is_empty() { "ca.crt" } else { &input.key };
    Ok(AuthoritySource { name: name.to_owned(), is_config_map, key: key.to_owned() })
}

/// Whether the pause annotation is exactly `true`.
pub(super) fn is_paused(cluster_annotations: &BTreeMap<String, String>) -> bool {
    cluster_annotations.get(annotations::PAUSE).is_some_and(|value| value == "true")
}

/// Returns the schema of `replicasPerShard`. It is not nullable, so the API server drops a null, as the
/// validation rules expect.
pub(super) fn replicas_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "integer", "format": "int32", "minimum": 0, "maximum": 5})
}

/// Returns the schema of `acl`. Like [`replicas_schema`], it is not nullable, so the API server drops a null.
pub(super) fn acl_schema(generator: &mut SchemaGenerator) -> Schema {
    AclSpec::json_schema(generator)
}

fn acl_users_schema(_: &mut SchemaGenerator) -> Schema {
    let unsupported_flag =
        || json!({"description": "Always rejected: use state and password instead.", "type": "boolean"});
    users::users_schema_with(&json!({
        "state": {"type": "string", "enum": ["Enabled", "Disabled"], "description": "Whether the user can \
            authenticate. Defaults to `Enabled`. Setting it to `Disabled` does not close existing \
            connections."},
        "password": {
            "type": "object", "description": "Which passwords are accepted. Defaults to the passwords in the \
                Secret.",
            "properties": {
                "type": {"type": "string", "enum": ["Secret", "Any", "Disabled"], "description": "`Secret` \
                    (the default) accepts the passwords in `secret`. `Any` accepts any password. `Disabled` \
                    accepts none, so the user can authenticate only with a certificate."},
                "secret": users::password_secret_schema()
            }
        },
        "enabled": unsupported_flag(), "nopass": unsupported_flag(), "resetpass": unsupported_flag(),
        "passwordSecret": schema::open_object("Always rejected: use password.secret instead.")
    }))
}

/// Returns the schema of `clientAuth`.
pub(super) fn client_auth_schema(_: &mut SchemaGenerator) -> Schema {
    let name = |description: &str| json!({"type": "string", "minLength": 1, "maxLength": 253, "description": description});
    string_or_object(
        "^(Optional|Required|Disabled)$",
        &json!({
            "mode": {"type": "string", "enum": ["Optional", "Required", "Disabled"], "default": "Optional", "description": "Whether clients must present a certificate. Takes the same values as `spec.networking.tls.clientAuth`. Defaults to `Optional`."},
            "certificateUser": {"type": "string", "enum": ["Disabled", "CN", "URI"], "default": "Disabled", "description": "Authenticates a client as the user named in its certificate. `CN` uses the common name and requires Valkey 9.0. `URI` uses a URI subject alternative name and requires Valkey 9.1. Defaults to `Disabled`."},
            "ca": {
                "type": "array", "maxItems": 16, "x-kubernetes-list-type": "atomic", "default": [],
                "description": "Additional CAs for client certificates, each from a Secret or ConfigMap. \
                    They are also trusted between nodes, but not by the operator.",
                "items": {
                    "type": "object", "description": "A CA source: secretName or configMapName.",
                    "properties": {
                        "secretName": name("Name of a Secret containing the CAs."),
                        "configMapName": name("Name of a ConfigMap containing the CAs. Changes are picked up \
                            within two minutes."),
                        "key": name("Key that holds the PEM certificates or a SPIFFE bundle. Defaults to \
                            `ca.crt`.")
                    }
                }
            }
        }),
    )
}

/// Returns the schema of `podDisruptionBudget`: an object or the legacy string form.
pub(super) fn budget_schema(_: &mut SchemaGenerator) -> Schema {
    string_or_object(
        "^(Managed|Cluster|Disabled)$",
        &json!({
            "mode": {
                "type": "string", "enum": ["Cluster", "Disabled"], "default": "Cluster",
                "description": "`Cluster` (the default) allows one eviction per shard at a time and protects \
                    the shard's last copy. `Disabled` creates no PodDisruptionBudgets."
            }
        }),
    )
}

/// Returns the schema of a field that is either a string or an object.
///
/// Such a schema is untyped and must preserve unknown fields, or the API server would prune the string. Unknown
/// fields are rejected through `maxProperties` instead: every property must have a default, so a stored object
/// always has the maximum number of fields and any extra one exceeds it. The `not` clause rejects all other
/// types: its limits do not apply to them, so they always match it.
fn string_or_object(string_pattern: &str, properties: &Value) -> Schema {
    json_schema!({
        "x-kubernetes-preserve-unknown-fields": true,
        "pattern": string_pattern,
        "properties": properties,
        "maxProperties": properties.as_object().map_or(0, serde_json::Map::len),
        "not": {"maxLength": 0, "maxProperties": 0}
    })
}

#[cfg(test)]
mod tests;
