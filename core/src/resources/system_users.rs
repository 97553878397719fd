//! The system users' permissions and passwords, and the files that nodes load them from. Passwords are
//! generated elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use sha2::{Digest, Sha256};

use super::revision::to_hex;
use super::valkey_conf::{PRIMARY_FILE, USERS_FILE};
use crate::model::NodeReport;
pub use crate::model::acl::JOURNAL_USER;

/// The operator's user.
pub const OPERATOR_USER: &str = "_operator";
/// The user that replicas authenticate to their primary as.
pub const REPLICATION_USER: &str = "_replication";
/// The metrics sidecar's user. Its password is stored under the same key in the Secret.
pub const EXPORTER_USER: &str = "_exporter";
/// All system users.
pub const SYSTEM_USERS: [&str; 3] = [OPERATOR_USER, REPLICATION_USER, EXPORTER_USER];

/// The backup Pod's user, which exists if `spec.backup` is set, on shards that are open to clients. Like
/// [`RESTORE_USER`], it is not in the ACL file and uses the [`transfer_password`].
pub const BACKUP_USER: &str = "_backup";
/// The restore or import Pod's user, which only exists on closed shards.
pub const RESTORE_USER: &str = "_restore";

/// Secret key for the operator's previous password, which nodes may still require. Outside a rotation,
/// it holds the current password.
const PREVIOUS_PASSWORD_KEY: &str = "_operator.previous";

/// Permissions to observe, form and configure the cluster, and to enable replication. Verified on
/// Valkey 8.0.1 and 9.1.2 with formation, failover and setting changes. Excludes `acl|load`, because
/// reloading the ACL file would disable the replication user.
const OPERATOR_PERMISSIONS: &str = "resetchannels -@all +ping +info +role +dbsize +cluster +config|get +config|set \
                               +client|id +client|kill +acl|setuser +acl|deluser +acl|getuser +acl|list";
/// The operator's permissions for key-by-key migration. The source node also authenticates to the
/// target as this user (`MIGRATE … AUTH2`). Verified on Valkey 8.0.1 and 8.1.1.
const KEY_MIGRATION_PERMISSIONS: &str = "+migrate +select +restore-asking +memory|usage ~*";
/// Permissions to pause writes during a fork or planned failover, and to find a stale replica's
/// connection.
const WRITE_PAUSE_PERMISSIONS: &str = "+client|pause +client|unpause +client|list +wait";
/// Permission to unblock a connection, so that the node runs its queued commands in one batch. Used to
/// resume paused writers and to roll back a slot migration.
const UNBLOCK_PERMISSIONS: &str = "+client|unblock";
/// Permissions to arm a fence on a replica. A fence consists of commands queued behind a blocking call, which on a
/// replica is an `XREAD` on a nonexistent key.
const FENCE_PERMISSIONS: &str = "+readonly +xread";
/// Permission to exempt a connection from `maxmemory-clients`, so that a connection storm cannot evict it.
pub const NO_EVICT_PERMISSION: &str = "+client|no-evict";
/// Permission to return free pages to the kernel under memory pressure.
pub const PURGE_PERMISSION: &str = "+memory|purge";
/// Permission to stop a primary that is stuck in a script. Such a node rejects `ACL SETUSER`, so the operator cannot
/// grant itself this permission only when it needs it.
pub const SHUTDOWN_PERMISSION: &str = "+shutdown";
/// Permissions for `kubectl valkey top`, which logs in as the operator if the `default` user is restricted.
const DIAGNOSIS_PERMISSIONS: &str = "+slowlog|get +acl|log";
/// Fencing permissions that the operator's user may lack on nodes created by an earlier release.
pub const NEWER_FENCE_PERMISSIONS: [&str; 4] = ["+client|kill", "+wait", "+readonly", "+xread"];

/// Permissions to copy function libraries between primaries, which each store their own. Excludes
/// `fcall`, because the operator never runs functions.
const LIBRARY_PERMISSIONS: &str = "+function|list +function|load +function|delete";
/// The replication user's permissions for slot migration, whose commands run as this user (verified on
/// 9.1.2).
///
/// `@write` covers all commands that modify keys except `PFCOUNT`, which caches its result. Keyless
/// commands such as `MULTI`, `EXEC` and `PUBLISH` are not forwarded, because a slot changes owner
/// atomically.
///
/// The operator grants these permissions when it enables the replication user on a 9.0 or newer node. They are not in
/// the ACL file, because older nodes fail to start if it has an unknown subcommand.
pub const IMPORT_PERMISSIONS: [&str; 5] = [IMPORT_PERMISSION, "+select", "+@write", "+pfcount", "~*"];
/// The first of [`IMPORT_PERMISSIONS`]. A node that has it has all of them.
pub const IMPORT_PERMISSION: &str = "+cluster|syncslots";
/// Permissions for full and partial syncs on Valkey 8.0.1 and 9.1.2. Dual-channel replication needs
/// `SYNC`, and a running node may use it until the operator has turned it off.
const REPLICATION_PERMISSIONS: &str = "resetchannels -@all +psync +sync +replconf";
/// Permission for the preStop hook to ask a replica to take over. `Safe` mode withholds it, because
/// promotions must go through `status.inSync`.
pub const HAND_OVER_PERMISSION: &str = "+cluster|failover";
/// Permission for the preStop hook to list the replicas, and for the journal to check an idle node cheaply.
pub const ROLE_PERMISSION: &str = "+role";
/// Permissions to read metrics only. Excludes `config|get`, which reveals the replication password, and
/// `slowlog|get`, which reveals client commands. Exporters can be configured to work without them
/// (`--config-command=-` for `redis_exporter`).
const EXPORTER_PERMISSIONS: &str = "resetchannels -@all +ping +info +client|setname +cluster|info +slowlog|len +latency|latest \
                               +latency|histogram";

/// Permissions to read a snapshot and to protect the node's memory during the fork. Like the operator, the backup Pod
/// allows the sync by changing a setting, and throttles writes.
const BACKUP_PERMISSIONS: &str = "resetchannels -@all +psync +replconf +info +cluster|nodes +config|set";
/// Permissions to check, before a rewind, whether the nodes would accept its data.
const REWIND_CHECK_PERMISSIONS: &str = "+select +scan +config|get +command|info";
/// Permissions for a backup's dead man's switch: commands queued behind a blocking call, which disconnect the snapshot
/// reader unless the switch is renewed in time. On a replica, that call is an `XREAD` on a nonexistent key.
const DEAD_MANS_SWITCH_PERMISSIONS: &str = "+client|kill +readonly +xread ~valkey-operator:switch:*";
/// Permissions to flush a shard, load keys and function libraries, and replay any write from the
/// source.
const RESTORE_PERMISSIONS: &str = "~* resetchannels -@all +@write +pfcount +select +wait +info +cluster|nodes +config|get \
                              +command +client";
/// Permissions to suspend key expiry while writes are replayed, and to apply a replayed flush to only some slots.
const REPLAY_PERMISSIONS: &str = "+config|set +cluster|getkeysinslot";
/// Permission to compare the loaded keys with the source's counts.
const COUNT_PERMISSION: &str = "+cluster|countkeysinslot";
/// Permissions to probe for module data types, replay a cross-slot command on copies of its keys, and
/// compare values at cutover.
const READ_PERMISSIONS: &str = "+@read";
/// Permissions to read the replication stream, and to see whether the primary lacks replicas.
const JOURNAL_PERMISSIONS: &str = "resetchannels -@all +psync +replconf +info +cluster|nodes +config|get";

/// Returns a system user's permissions.
pub fn user_permissions(user: &str) -> impl Iterator<Item = &'static str> + use<> {
    let permissions: &[&str] = match user {
        OPERATOR_USER => &[
            OPERATOR_PERMISSIONS,
            KEY_MIGRATION_PERMISSIONS,
            LIBRARY_PERMISSIONS,
            WRITE_PAUSE_PERMISSIONS,
            UNBLOCK_PERMISSIONS,
            FENCE_PERMISSIONS,
            NO_EVICT_PERMISSION,
            PURGE_PERMISSION,
            SHUTDOWN_PERMISSION,
            DIAGNOSIS_PERMISSIONS,
        ],
        REPLICATION_USER => &[REPLICATION_PERMISSIONS, ROLE_PERMISSION, HAND_OVER_PERMISSION],
        BACKUP_USER => &[
            BACKUP_PERMISSIONS,
            WRITE_PAUSE_PERMISSIONS,
            DEAD_MANS_SWITCH_PERMISSIONS,
            REWIND_CHECK_PERMISSIONS,
            NO_EVICT_PERMISSION,
        ],
        RESTORE_USER => {
            &[RESTORE_PERMISSIONS, REPLAY_PERMISSIONS, COUNT_PERMISSION, READ_PERMISSIONS, PURGE_PERMISSION]
        }
        JOURNAL_USER => &[JOURNAL_PERMISSIONS, ROLE_PERMISSION, NO_EVICT_PERMISSION],
        _ => &[EXPORTER_PERMISSIONS],
    };
    permissions.iter().flat_map(|group| group.split_whitespace())
}

/// Whether the operator's user has this permission on the node. On a node created by an earlier release, the operator
/// must first grant itself the newer ones.
pub fn operator_may(node: &NodeReport, permission: &str) -> bool {
    let rules = node.users.as_ref().and_then(|users| users.get(OPERATOR_USER));
    rules.is_some_and(|rules| rules.contains(permission))
}

/// Returns the permissions of [`BACKUP_USER`], [`RESTORE_USER`] or [`JOURNAL_USER`].
///
/// An import must also replay module commands, which have no ACL category unless the module assigns
/// one. `+@all -@fast -@slow` allows them, because every built-in command is `@fast` or `@slow`
/// (verified on 8.0.1, 8.1.1 and 9.1.2).
pub fn transfer_permissions(user: &str, has_modules: bool) -> Vec<&'static str> {
    let with_modules = |permission| match permission {
        "-@all" if has_modules && user == RESTORE_USER => vec!["+@all", "-@fast", "-@slow"],
        permission => vec![permission],
    };
    user_permissions(user).flat_map(with_modules).collect()
}

/// Minimum password length, in characters. Generated passwords are at least this long.
const MIN_PASSWORD_LENGTH: usize = 16;

/// Passwords of the system users. They are never printed.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Credentials {
    /// Password of [`OPERATOR_USER`].
    pub operator: String,
    /// The operator's previous password, while nodes may still require it.
    pub former: Option<String>,
    /// Password of [`REPLICATION_USER`].
    pub replication: String,
    /// Password of [`EXPORTER_USER`].
    pub exporter: String,
    /// Users without a usable password in the Secret, for which a new one must be generated.
    pub missing: BTreeSet<&'static str>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(hidden)")
    }
}

impl Credentials {
    /// Creates credentials from generated passwords, each of 16 or more letters and digits.
    pub fn new(
        operator: impl Into<String>,
        replication: impl Into<String>,
        exporter: impl Into<String>,
    ) -> Self {
        let (operator, replication, exporter) = (operator.into(), replication.into(), exporter.into());
        Self { operator, replication, exporter, ..Self::default() }
    }

    /// Reads the passwords from a Secret. Users whose password is absent or invalid are listed in
    /// `missing`.
    ///
    /// # Errors
    /// Returns a user-facing message if the Secret has neither a current nor a previous operator
    /// password.
    pub fn from_secret(secret: &Secret) -> Result<Self, String> {
        let mut credentials = Self::default();
        let mut read_password = |user| {
            let password = usable_password(secret, user);
            credentials.missing.extend(password.is_none().then_some(user));
            password
        };
        let operator = read_password(OPERATOR_USER);
        credentials.replication = read_password(REPLICATION_USER).unwrap_or_default();
        credentials.exporter = read_password(EXPORTER_USER).unwrap_or_default();
        let former = usable_password(secret, PREVIOUS_PASSWORD_KEY);
        credentials.former = former.clone().filter(|f| operator.as_ref().is_some_and(|current| current != f));
        credentials.operator = operator.or(former).ok_or_else(|| missing_password_error(secret))?;
        Ok(credentials)
    }

    /// Generates new passwords for the users in `missing`, or for every user if `all` is set.
    #[must_use]
    pub fn renewed(mut self, all: bool, mut generate: impl FnMut() -> String) -> Self {
        let missing_users = std::mem::take(&mut self.missing);
        let mut renew = |user| (all || missing_users.contains(user)).then(&mut generate);
        if let Some(new) = renew(OPERATOR_USER) {
            self.former = Some(std::mem::replace(&mut self.operator, new));
        }
        self.replication = renew(REPLICATION_USER).unwrap_or(self.replication);
        self.exporter = renew(EXPORTER_USER).unwrap_or(self.exporter);
        self
    }

    /// Drops the operator's previous password.
    #[must_use]
    pub fn without_previous_password(self) -> Self {
        Self { former: None, ..self }
    }

    /// Returns the Secret's data: the passwords and the files that nodes mount. If `is_default_open` is set, nodes
    /// start with a passwordless `default` user.
    pub fn secret_data(&self, is_default_open: bool) -> BTreeMap<String, ByteString> {
        let bytes = |(key, text): (&str, String)| (key.to_owned(), ByteString(text.into_bytes()));
        [
            (OPERATOR_USER, self.operator.clone()),
            (PREVIOUS_PASSWORD_KEY, self.former.clone().unwrap_or_else(|| self.operator.clone())),
            (REPLICATION_USER, self.replication.clone()),
            (EXPORTER_USER, self.exporter.clone()),
            (USERS_FILE, self.users_acl(is_default_open)),
            (PRIMARY_FILE, format!("primaryuser {REPLICATION_USER}\nprimaryauth {}\n", self.replication)),
        ]
        .map(bytes)
        .into()
    }

    /// Renders the ACL file, with SHA-256 password hashes. The replication user starts disabled, so a
    /// node cannot take part in a sync until the operator enables it.
    ///
    /// Users from the spec are omitted, because an unsupported rule would stop the node from starting.
    fn users_acl(&self, is_default_open: bool) -> String {
        let default = if is_default_open { "on nopass ~* &* +@all" } else { "off resetchannels -@all" };
        let line = |user: &str, state: &str, password: &str| {
            let permissions: Vec<&str> = user_permissions(user).collect();
            format!(
                "user {user} {state} #{} {}\n",
                password_digest(password.as_bytes()),
                permissions.join(" ")
            )
        };
        format!(
            "user default {default}\n{}{}{}",
            line(OPERATOR_USER, "on", &self.operator),
            line(REPLICATION_USER, "off", &self.replication),
            line(EXPORTER_USER, "on", &self.exporter),
        )
    }
}

/// Derives the password for the transfer users ([`BACKUP_USER`], [`RESTORE_USER`] and `JOURNAL_USER`) from two
/// existing passwords, so that the Secret needs no extra key. Neither is secret enough alone: `CONFIG GET` reveals
/// the replication password, and the exporter knows its own.
pub fn transfer_password(replication: &str, exporter: &str) -> String {
    [replication, exporter].concat()
}

/// Returns a password's hex-encoded SHA-256 hash, as nodes store it.
pub fn password_digest(password: &[u8]) -> String {
    to_hex(&Sha256::digest(password))
}

/// Returns the password under `key` if it is valid. It must be alphanumeric, because it is embedded in
/// configuration files and handshakes.
fn usable_password(secret: &Secret, key: &str) -> Option<String> {
    let bytes = secret.data.as_ref()?.get(key)?;
    let text = String::from_utf8(bytes.0.clone()).ok()?;
    (text.len() >= MIN_PASSWORD_LENGTH && text.chars().all(|c| c.is_ascii_alphanumeric())).then_some(text)
}

fn missing_password_error(secret: &Secret) -> String {
    let name = secret.metadata.name.as_deref().unwrap_or("of the cluster");
    format!(
        "the Secret {name} has no {OPERATOR_USER} password of at least {MIN_PASSWORD_LENGTH} letters and \
         digits, and no previous one: restore the Secret from your copy, since the running nodes accept no \
         other password"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(data: BTreeMap<String, ByteString>) -> Secret {
        Secret { data: Some(data), ..Secret::default() }
    }

    fn sample_credentials() -> Credentials {
        Credentials::new("operator00000000", "replication00000", "exporter00000000")
    }

    #[test]
    fn regenerates_deleted_password() {
        for user in SYSTEM_USERS {
            let mut data = sample_credentials().secret_data(true);
            data.remove(user);
            let parsed = Credentials::from_secret(&secret(data)).unwrap();
            assert_eq!(parsed.missing, BTreeSet::from([user]));
            let next = parsed.renewed(false, || "new0000000000000".to_owned());
            assert!(next.missing.is_empty());
            let former = (user == OPERATOR_USER).then(|| sample_credentials().operator);
            assert_eq!(next.former, former, "{user}: only the operator's previous password should be kept");
            assert_eq!(Credentials::from_secret(&secret(next.secret_data(true))).unwrap(), next);
        }
    }

    #[test]
    fn rotation_keeps_previous_operator_password() {
        let mut count = 0;
        let next = sample_credentials().renewed(true, || {
            count += 1;
            format!("new0000000000000{count}")
        });
        assert_eq!(
            (next.operator.as_str(), next.replication.as_str()),
            ("new00000000000001", "new00000000000002")
        );
        assert_eq!(next.former, Some(sample_credentials().operator));
        let read = Credentials::from_secret(&secret(next.secret_data(true))).unwrap();
        assert_eq!(read, next);
        assert_eq!(
            Credentials::from_secret(&secret(read.without_previous_password().secret_data(true)))
                .unwrap()
                .former,
            None
        );
    }

    #[test]
    fn fails_without_operator_password() {
        let mut data = sample_credentials().secret_data(true);
        data.insert(OPERATOR_USER.into(), ByteString(b"two\nlines".to_vec()));
        data.remove(PREVIOUS_PASSWORD_KEY);
        let error = Credentials::from_secret(&secret(data)).unwrap_err();
        assert!(error.contains("restore the Secret from your copy"), "{error}");
    }
}
