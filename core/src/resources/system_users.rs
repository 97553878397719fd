//! Passwords of the system users, and the files from which a node reads them. Pure: the passwords
//! are generated elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use sha2::{Digest, Sha256};

use super::revision::to_hex;
use super::valkey_conf::{PRIMARY_FILE, USERS_FILE};

/// User of the operator.
pub const OPERATOR_USER: &str = "_operator";
/// User with which replicas connect to their primary.
pub const REPLICATION_USER: &str = "_replication";
/// User of the metrics exporter in the Pod of a member. Its password is the entry of this name in
/// the Secret.
pub const EXPORTER_USER: &str = "_exporter";
/// All system users.
pub const SYSTEM_USERS: [&str; 3] = [OPERATOR_USER, REPLICATION_USER, EXPORTER_USER];

/// User of the Pod of a backup, on open shards of a cluster with `spec.backup`. Like
/// [`RESTORE_USER`] it is in no ACL file, and has the [`transfer_password`].
pub const BACKUP_USER: &str = "_backup";
/// User of the Pod of a restore or import, on closed shards only.
pub const RESTORE_USER: &str = "_restore";
/// User of the Pod of the journal, on open shards of a cluster with `spec.backup.continuous`.
pub const JOURNAL_USER: &str = "_journal";

/// Entry with the previous password of the operator, which nodes may still require. The same as the
/// current one if none does.
const FORMER: &str = "_operator.previous";

/// Permissions that the operator needs: observe, form the cluster, configure it, enable
/// replication. Measured on Valkey 8.0.1 and 9.1.2 with formation, failover and settings. Without
/// `acl|load`, which would load the file again, with the replication user off.
const OPERATOR_PERMISSIONS: &str = "resetchannels -@all +ping +info +role +dbsize +cluster +config|get +config|set \
                               +client|id +client|kill +acl|setuser +acl|deluser +acl|getuser +acl|list";
/// Permissions of the operator's user for key-by-key migration. The source node also logs in to the
/// target as this user (`MIGRATE … AUTH2`). Measured on Valkey 8.0.1 and 8.1.1.
const KEY_MIGRATION_PERMISSIONS: &str = "+migrate +select +restore-asking +memory|usage ~*";
/// Permissions to pause writers during a fork and a hand-over, and to find the connection of a
/// stale replica.
const PACING_PERMISSIONS: &str = "+client|pause +client|unpause +client|list +wait";
/// Permission to make a node execute held commands in one go: a release of paused writers, and the
/// rollback of a slot.
const HELD_BURST_PERMISSIONS: &str = "+client|unblock";
/// Permissions for the fence of a replica, which waits for a key that does not exist.
const FENCE_PERMISSIONS: &str = "+readonly +xread";
/// The permissions that a fence needs and that the operator of an earlier release may lack.
pub const NEEDED_FOR_FENCE: [&str; 4] = ["+client|kill", "+wait", "+readonly", "+xread"];

/// Permissions for function libraries. Each node has its own, and the operator copies them to every
/// other primary. Without `fcall`: the operator runs none of them.
const LIBRARY_PERMISSIONS: &str = "+function|list +function|load +function|delete";
/// Permissions of the replication user for slot migration, whose commands run as this user
/// (measured on 9.1.2).
///
/// `@write` contains all commands that change keys except `PFCOUNT`, which stores its result.
/// Commands without a key are not sent, neither `MULTI` and `EXEC` nor published messages: a slot
/// changes its owner as a whole.
///
/// They are added when replication is enabled on a node of 9.0 or newer: an older node refuses to
/// start with an unknown subcommand in its file.
pub const IMPORT_PERMISSIONS: [&str; 5] = [IMPORT_PERMISSION, "+select", "+@write", "+pfcount", "~*"];
/// The first of [`IMPORT_PERMISSIONS`]. A node that has it has all of them.
pub const IMPORT_PERMISSION: &str = "+cluster|syncslots";
/// Permissions for full and partial syncs on Valkey 8.0.1 and 9.1.2. Dual-channel replication needs
/// `SYNC` for its second connection.
const REPLICATION_PERMISSIONS: &str = "resetchannels -@all +psync +sync +replconf";
/// Permission with which the preStop hook asks a replica to take over. `Safe` withholds it, because its promotions
/// must follow the record.
pub const HAND_OVER_PERMISSION: &str = "+cluster|failover";
/// Permission with which that hook finds the replicas.
pub const ROLE_PERMISSION: &str = "+role";
/// Permissions to read metrics and nothing else. Without `config|get`, which shows the password of
/// replication, and without `slowlog|get`, which shows commands of clients. An exporter works
/// without both if it is configured so (`redis_exporter`: `--config-command=-`).
const EXPORTER_PERMISSIONS: &str = "resetchannels -@all +ping +info +client|setname +cluster|info +slowlog|len +latency|latest \
                               +latency|histogram";

/// Permissions to read a snapshot, and to guard its fork as the operator does: the sync is allowed
/// by a setting, and writers are paced.
const BACKUP_PERMISSIONS: &str = "resetchannels -@all +psync +replconf +info +cluster|nodes +config|set";
/// Permissions to check whether the nodes can hold the data of a rewind.
const REWIND_CHECK_PERMISSIONS: &str = "+select +scan +config|get";
/// Permissions for the dead man's switch of a backup, which disconnects its reader. On a replica it
/// waits for a key that does not exist.
const SWITCH_PERMISSIONS: &str = "+client|kill +readonly +xread ~valkey-operator:switch:*";
/// Permissions to empty a shard, to load keys and libraries, and to repeat any write of a server.
const RESTORE_PERMISSIONS: &str = "~* resetchannels -@all +@write +pfcount +select +wait +info +cluster|nodes +config|get \
                              +command +client";
/// Permissions to keep keys from expiring during a replay, and to repeat a flush for some slots.
const REPLAY_PERMISSIONS: &str = "+config|set +cluster|getkeysinslot";
/// Permissions to look for the types of modules, to repeat a command across slots on copies of its keys, and to
/// compare values at a cutover.
const READ_PERMISSIONS: &str = "+@read";
/// Permissions to read the replication stream, and to see whether the primary lacks replicas.
const JOURNAL_PERMISSIONS: &str = "resetchannels -@all +psync +replconf +info +cluster|nodes +config|get";

/// Returns the permissions of a user of the operator.
pub fn user_permissions(user: &str) -> impl Iterator<Item = &'static str> + use<> {
    let permissions: &[&str] = match user {
        OPERATOR_USER => &[
            OPERATOR_PERMISSIONS,
            KEY_MIGRATION_PERMISSIONS,
            LIBRARY_PERMISSIONS,
            PACING_PERMISSIONS,
            HELD_BURST_PERMISSIONS,
            FENCE_PERMISSIONS,
        ],
        REPLICATION_USER => &[REPLICATION_PERMISSIONS, ROLE_PERMISSION, HAND_OVER_PERMISSION],
        BACKUP_USER => {
            &[BACKUP_PERMISSIONS, PACING_PERMISSIONS, SWITCH_PERMISSIONS, REWIND_CHECK_PERMISSIONS]
        }
        RESTORE_USER => &[RESTORE_PERMISSIONS, REPLAY_PERMISSIONS, READ_PERMISSIONS],
        JOURNAL_USER => &[JOURNAL_PERMISSIONS],
        _ => &[EXPORTER_PERMISSIONS],
    };
    permissions.iter().flat_map(|group| group.split_whitespace())
}

/// Returns the permissions of [`BACKUP_USER`], [`RESTORE_USER`] or [`JOURNAL_USER`].
///
/// With modules, an import repeats their commands. Those are in no category unless their module says so,
/// while every command of Valkey itself is `@fast` or `@slow` (measured on 8.0.1, 8.1.1 and 9.1.2).
pub fn transfer_permissions(user: &str, has_modules: bool) -> Vec<&'static str> {
    let with_modules = |permission| match permission {
        "-@all" if has_modules && user == RESTORE_USER => vec!["+@all", "-@fast", "-@slow"],
        permission => vec![permission],
    };
    user_permissions(user).flat_map(with_modules).collect()
}

/// Shortest password, in characters: the operator generates no shorter ones.
const MIN_PASSWORD_LENGTH: usize = 16;

/// Passwords of the system users. They are never printed.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Credentials {
    /// Password of [`OPERATOR_USER`].
    pub operator: String,
    /// Previous password of the operator, while nodes may still require it.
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

    /// Returns the passwords in a Secret. Those that are missing, or were altered and cannot be
    /// used, are listed in `lacks`.
    ///
    /// # Errors
    /// A sentence that names the Secret, if it contains no password of the operator.
    pub fn from_secret(secret: &Secret) -> Result<Self, String> {
        let mut found = Self::default();
        let mut take = |user| {
            let password = usable_password(secret, user);
            found.missing.extend(password.is_none().then_some(user));
            password
        };
        let operator = take(OPERATOR_USER);
        found.replication = take(REPLICATION_USER).unwrap_or_default();
        found.exporter = take(EXPORTER_USER).unwrap_or_default();
        let former = usable_password(secret, FORMER);
        found.former = former.clone().filter(|f| operator.as_ref().is_some_and(|now| now != f));
        found.operator = operator.or(former).ok_or_else(|| missing_password(secret))?;
        Ok(found)
    }

    /// Returns the credentials with new passwords for the users that lack one, or for all users.
    #[must_use]
    pub fn renewed(mut self, all: bool, mut generate: impl FnMut() -> String) -> Self {
        let lacks = std::mem::take(&mut self.missing);
        let mut renew = |user| (all || lacks.contains(user)).then(&mut generate);
        if let Some(new) = renew(OPERATOR_USER) {
            self.former = Some(std::mem::replace(&mut self.operator, new));
        }
        self.replication = renew(REPLICATION_USER).unwrap_or(self.replication);
        self.exporter = renew(EXPORTER_USER).unwrap_or(self.exporter);
        self
    }

    /// Returns the credentials without the previous password of the operator.
    #[must_use]
    pub fn without_former(self) -> Self {
        Self { former: None, ..self }
    }

    /// Returns all entries of the Secret: the passwords for the operator and the files for the
    /// nodes. `open` is whether the user `default` is open to all when a node starts.
    pub fn secret_data(&self, open: bool) -> BTreeMap<String, ByteString> {
        let bytes = |(key, text): (&str, String)| (key.to_owned(), ByteString(text.into_bytes()));
        [
            (OPERATOR_USER, self.operator.clone()),
            (FORMER, self.former.clone().unwrap_or_else(|| self.operator.clone())),
            (REPLICATION_USER, self.replication.clone()),
            (EXPORTER_USER, self.exporter.clone()),
            (USERS_FILE, self.users_acl(open)),
            (PRIMARY_FILE, format!("primaryuser {REPLICATION_USER}\nprimaryauth {}\n", self.replication)),
        ]
        .map(bytes)
        .into()
    }

    /// Returns the users as in Valkey's `aclfile`, with passwords as SHA-256. The replication user
    /// is off: until the operator enables replication on a node, that node can neither copy data
    /// nor be copied from.
    ///
    /// The users of the spec are not included, because a node does not start with a rule that it
    /// does not know.
    fn users_acl(&self, open: bool) -> String {
        let default = if open { "on nopass ~* &* +@all" } else { "off resetchannels -@all" };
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

/// Returns the password of [`BACKUP_USER`] and [`RESTORE_USER`], from those of two other users, so
/// that the Secret needs no further entry. Neither is enough alone: `CONFIG GET` shows the first,
/// and the exporter has the second.
pub fn transfer_password(replication: &str, exporter: &str) -> String {
    [replication, exporter].concat()
}

/// Returns the SHA-256 of a password in hexadecimal digits, as nodes store it.
pub fn password_digest(password: &[u8]) -> String {
    to_hex(&Sha256::digest(password))
}

/// Returns a password if it can be used. It must consist of letters and digits, because it is
/// written into files and handshakes.
fn usable_password(secret: &Secret, key: &str) -> Option<String> {
    let bytes = secret.data.as_ref()?.get(key)?;
    let text = String::from_utf8(bytes.0.clone()).ok()?;
    (text.len() >= MIN_PASSWORD_LENGTH && text.chars().all(|c| c.is_ascii_alphanumeric())).then_some(text)
}

fn missing_password(secret: &Secret) -> String {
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

    fn known() -> Credentials {
        Credentials::new("operator00000000", "replication00000", "exporter00000000")
    }

    #[test]
    fn a_deleted_key_asks_for_a_new_password_and_loses_nothing() {
        for user in SYSTEM_USERS {
            let mut data = known().secret_data(true);
            data.remove(user);
            let found = Credentials::from_secret(&secret(data)).unwrap();
            assert_eq!(found.missing, BTreeSet::from([user]));
            let next = found.renewed(false, || "new0000000000000".to_owned());
            assert!(next.missing.is_empty());
            let former = (user == OPERATOR_USER).then(|| known().operator);
            assert_eq!(next.former, former, "{user}: servers ask for the former one");
            assert_eq!(Credentials::from_secret(&secret(next.secret_data(true))).unwrap(), next);
        }
    }

    #[test]
    fn all_users_get_new_passwords_and_the_former_one_is_kept_until_settled() {
        let mut count = 0;
        let next = known().renewed(true, || {
            count += 1;
            format!("new0000000000000{count}")
        });
        assert_eq!(
            (next.operator.as_str(), next.replication.as_str()),
            ("new00000000000001", "new00000000000002")
        );
        assert_eq!(next.former, Some(known().operator));
        let read = Credentials::from_secret(&secret(next.secret_data(true))).unwrap();
        assert_eq!(read, next);
        assert_eq!(
            Credentials::from_secret(&secret(read.without_former().secret_data(true))).unwrap().former,
            None
        );
    }

    #[test]
    fn without_any_password_of_the_operator_nothing_can_be_done() {
        let mut data = known().secret_data(true);
        data.insert(OPERATOR_USER.into(), ByteString(b"two\nlines".to_vec()));
        data.remove(FORMER);
        let error = Credentials::from_secret(&secret(data)).unwrap_err();
        assert!(error.contains("restore the Secret from your copy"), "{error}");
    }
}
