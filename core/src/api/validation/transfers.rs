//! The validation rules of `spec.backup` and `spec.restore`.

use super::rule::{
    MIN_MEMORY, OBJECT_NAME_REGEX, PORT_REGEX, Placed, SPEC, absent_or_matches, quantity_expressions,
    request_within_limit, rule_at,
};
use super::schedule::schedule_values;
use crate::api::{restore, storage};

type Path = &'static [&'static str];

/// Every place where the spec has a `storage` field, as (rule ID prefix, path).
const STORAGES: [(&str, Path); 3] = [
    ("backup", &["spec", "backup", "storage"]),
    ("restore", &["spec", "restore", "backup", "storage"]),
    ("rdb", &["spec", "restore", "rdb", "storage"]),
];

/// Storage fields that hold a Kubernetes object name, as (parent, field).
const NAME_FIELDS: [(&str, &str); 9] = [
    ("s3", "secretName"),
    ("s3", "caSecretName"),
    ("gcs", "secretName"),
    ("gcs", "caSecretName"),
    ("azure", "secretName"),
    ("azure", "caSecretName"),
    ("encryption", "secretName"),
    ("proxy", "secretName"),
    ("persistentVolumeClaim", "claimName"),
];

/// Resource fields for backup and restore Pods, as (rule ID prefix, path).
const RESOURCES: [(&str, Path); 2] =
    [("backup", &["spec", "backup", "resources"]), ("restore", &["spec", "restore", "resources"])];

/// Returns each rule with the schema path that it is placed at.
pub(super) fn all() -> Vec<Placed> {
    let storages = STORAGES.into_iter().flat_map(|(id, path)| storage_rules(id, path));
    let resources = RESOURCES.into_iter().flat_map(|(id, path)| resource_rules(id, path));
    storages.chain(resources).chain(backup_rules()).chain(restore_rules()).collect()
}

/// Returns a CEL check that the storage's `object.field` matches `pattern` if it is set.
fn matches(object: &str, field: &str, pattern: &str) -> String {
    absent_or_matches(&format!("self.{object}.{field}"), pattern)
}

fn storage_rules(id: &str, path: Path) -> [Placed; 11] {
    let rule = |name: &str, rule: &str, message| rule_at(&format!("{id}-{name}"), path, rule, message);
    let folder = "[A-Za-z0-9_][-A-Za-z0-9_.]*";
    let url = &format!(r"https?://([^@?#\\s/:,]+|[\\[][0-9A-Fa-f:.]+[\\]])(:{PORT_REGEX})?(/[^@?#\\s]*)?");
    let name_checks = NAME_FIELDS.map(|(object, field)| matches(object, field, OBJECT_NAME_REGEX));
    let backend_counts = ["s3", "gcs", "azure", "persistentVolumeClaim"]
        .map(|backend| format!("(has(self.{backend}) ? 1 : 0)"));
    [
        rule("place", &format!("{} == 1", backend_counts.join(" + ")), storage::ONE_BACKEND),
        rule(
            "object-names",
            &name_checks.join(" && "),
            "secretName, caSecretName and claimName must be object names (lowercase letters, digits, '-' and \
             '.') without a namespace; the cluster's namespace is used",
        ),
        rule(
            "path",
            &format!("!has(self.path) || self.path.matches('^{folder}(/{folder})*$')"),
            "storage.path segments must consist of letters, digits, '-', '_' and '.', with no leading or \
             trailing slash, such as prod/demo",
        ),
        rule(
            "endpoint",
            &["s3", "gcs", "azure"].map(|backend| matches(backend, "endpoint", url)).join(" && "),
            "the storage endpoint must be a URL without credentials, such as https://s3.example, and any \
             port must be at most 65535; store the access key in a Secret",
        ),
        rule(
            "bucket",
            &["s3", "gcs"]
                .map(|backend| matches(backend, "bucket", "[A-Za-z0-9][-A-Za-z0-9_.]*"))
                .join(" && "),
            "bucket must be a plain bucket name, such as backups, without s3:// or slashes; use storage.path \
             for a prefix",
        ),
        rule(
            "region",
            &matches("s3", "region", "[A-Za-z0-9][-A-Za-z0-9_]*"),
            "storage.s3.region must consist of letters, digits and '-', such as eu-central-1; use endpoint \
             for a hostname",
        ),
        rule(
            "kms-key",
            "!has(self.s3) || !has(self.s3.serverSideEncryption) || !has(self.s3.serverSideEncryption.kmsKeyId) || \
             (self.s3.serverSideEncryption.algorithm == 'aws:kms' && self.s3.serverSideEncryption.kmsKeyId.matches('^[!-~]+$'))",
            "storage.s3.serverSideEncryption.kmsKeyId must be a key ID, alias or ARN without spaces, and \
             requires the aws:kms algorithm",
        ),
        rule(
            "gcs-identity",
            "!has(self.gcs) || has(self.gcs.secretName) != (has(self.gcs.workloadIdentity) && self.gcs.workloadIdentity)",
            storage::ONE_GCS_IDENTITY,
        ),
        rule(
            "azure-account",
            &matches("azure", "account", "[a-z0-9]{3,24}"),
            "storage.azure.account must be a storage account name of 3 to 24 lowercase letters and digits; \
             use endpoint for a URL",
        ),
        rule(
            "azure-container",
            &matches("azure", "container", "[a-z0-9][-a-z0-9]+[a-z0-9]"),
            "storage.azure.container must be a plain container name of 3 to 63 lowercase letters, digits and \
             '-'; use storage.path for a prefix",
        ),
        rule(
            "proxy",
            &matches("proxy", "url", url),
            "storage.proxy.url must be a URL without credentials, such as http://proxy.example:3128; store \
             the credentials in a Secret",
        ),
    ]
}

fn resource_rules(id: &str, path: Path) -> [Placed; 2] {
    let (is_limited, limit) = quantity_expressions("limits", "memory");
    [
        rule_at(
            &format!("{id}-least-memory"),
            path,
            &format!("!({is_limited}) || {limit}.compareTo(quantity('{MIN_MEMORY}')) >= 0"),
            &format!(
                "{id}.resources: limits.memory must be at least {MIN_MEMORY}, or the Pod cannot start; raise it (the suffix is Mi or Gi, not m)"
            ),
        ),
        rule_at(
            &format!("{id}-requests-within-limits"),
            path,
            &["memory", "cpu"].map(request_within_limit).join(" && "),
            &format!(
                "{id}.resources: a request must not exceed its limit; lower the request or raise the limit"
            ),
        ),
    ]
}

fn backup_rules() -> [Placed; 6] {
    let are_backup_names = |list: &str| {
        format!(
            "(!has(self.{list}) || self.{list}.all(n, n.matches('^[0-9]{{8}}T[0-9]{{6}}Z-[-0-9A-Za-z]{{1,8}}$')))"
        )
    };
    let has_credentials =
        |backend: &str| format!("(!has(self.storage.{backend}) || has(self.storage.{backend}.secretName))");
    [
        rule_at(
            "backup-schedule",
            &["spec", "backup", "schedule"],
            r"self.matches('^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|@every \\S+|\\s*\\S+(\\s+\\S+){4}\\s*)$')",
            "backup.schedule must have five cron fields in UTC (minute, hour, day, month, weekday), such as \
             \"0 */6 * * *\", or be a shorthand such as @hourly, @daily, @weekly or \"@every 90m\"",
        ),
        schedule_values(),
        rule_at(
            "backup-identity",
            &["spec", "backup"],
            &format!(
                "has(self.serviceAccountName) || ({} && {})",
                has_credentials("s3"),
                has_credentials("azure")
            ),
            "backup requires bucket credentials: set secretName in storage.s3 or storage.azure, or set \
             serviceAccountName",
        ),
        rule_at(
            "backup-names",
            &["spec", "backup", "keep"],
            &["pinned", "released"].map(are_backup_names).join(" && "),
            "backup.keep.pinned and released must list backup names, such as 20261225T060000Z-3f2a9c1e; see \
             kubectl valkey backup list",
        ),
        rule_at(
            "refill-without-purge",
            SPEC,
            "!has(self.backup) || !has(self.purgeKeysOnRebalance) || !self.purgeKeysOnRebalance || \
             (has(self.backup.onShardLoss) ? self.backup.onShardLoss != 'Refill' : !has(self.backup.continuous) || !self.backup.continuous)",
            "backup.onShardLoss: Refill would bring back keys that purgeKeysOnRebalance has deleted; set it to StartEmpty, or remove purgeKeysOnRebalance",
        ),
        // Rejects enabling `continuous` while a stored `StartEmpty` stays in place. Earlier releases stored
        // that value as the default, so the user may not have chosen it.
        rule_at(
            "continuous-refills",
            &["spec", "backup"],
            "!has(self.continuous) || !self.continuous || (has(oldSelf.continuous) && oldSelf.continuous) || \
             !has(self.onShardLoss) || self.onShardLoss != 'StartEmpty' || !has(oldSelf.onShardLoss) || oldSelf.onShardLoss != 'StartEmpty'",
            "backup.onShardLoss is StartEmpty, so a lost shard would not be recovered from the continuous \
             backup; set it to Refill when you enable continuous (you can change it back afterwards)",
        ),
    ]
}

fn restore_rules() -> [Placed; 7] {
    [
        rule_at(
            "restore-source",
            &["spec", "restore"],
            "(has(self.backup) ? 1 : 0) + (has(self.rdb) ? 1 : 0) + (has(self.server) ? 1 : 0) == 1",
            restore::ONE_SOURCE,
        ),
        rule_at(
            "restore-filter",
            &["spec", "restore"],
            "!has(self.backup) || ((!has(self.excludeKeys) || size(self.excludeKeys) == 0) && \
             (!has(self.sourceDatabases) || size(self.sourceDatabases) == 0))",
            "restore.excludeKeys and sourceDatabases apply only to rdb and server, because a backup is \
             always restored in full; remove them",
        ),
        rule_at(
            "restore-followed-databases",
            &["spec", "restore"],
            "!has(self.server) || !has(self.server.follow) || !self.server.follow || !has(self.sourceDatabases) || \
             size(self.sourceDatabases) <= 1",
            "restore.sourceDatabases allows only one database when an import follows its source, because \
             later writes to keys with the same name would overwrite each other; list one, or set \
             server.follow to false",
        ),
        rule_at(
            "rdb-encryption",
            &["spec", "restore", "rdb"],
            "!has(self.storage.encryption)",
            "restore.rdb.storage.encryption applies only to backups; remove it, and store the RDB files \
             unencrypted (gzip is supported)",
        ),
        rule_at(
            "rdb-identity",
            SPEC,
            "!has(self.restore) || !has(self.restore.rdb) || has(self.restore.serviceAccountName) || \
             (has(self.backup) && has(self.backup.serviceAccountName)) || \
             ((!has(self.restore.rdb.storage.s3) || has(self.restore.rdb.storage.s3.secretName)) && \
             (!has(self.restore.rdb.storage.azure) || has(self.restore.rdb.storage.azure.secretName)))",
            "restore.rdb requires bucket credentials: set secretName in storage.s3 or storage.azure, or set \
             restore.serviceAccountName",
        ),
        rule_at(
            "restore-storage",
            SPEC,
            "!has(self.restore) || !has(self.restore.backup) || has(self.restore.backup.storage) || has(self.backup)",
            restore::NO_STORAGE,
        ),
        rule_at(
            "restore-address",
            &["spec", "restore", "server", "address"],
            &format!(r"self.matches('^([-A-Za-z0-9_.]+|[\\[]?[0-9A-Fa-f:.]+[\\]]?):{PORT_REGEX}$')"),
            "restore.server.address must be a single HOST:PORT (port 1 to 65535) without a scheme or \
             credentials, such as redis-master.old:6379; store the password in a Secret",
        ),
    ]
}
