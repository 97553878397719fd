//! `spec.restore`: where the data of a new cluster comes from.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::storage::{StorageSpec, desired_storage};
use crate::model::transfer::{
    BackupChoice, BackupSettings, Follow, KeyFilter, LATEST, PodSettings, RdbFiles, RestoreSettings, Server,
    Storage, Work,
};
use crate::model::{ClusterKey, Moment};

/// Where the data of a new cluster comes from: exactly one of `backup`, `rdb` and `server`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreSpec {
    /// Loads a backup. The cluster may have any number of shards and replicas, and the same or a
    /// newer version of Valkey.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<RestoreBackupSpec>,

    /// Loads RDB files of Valkey or Redis, such as a `dump.rdb` or the export of a managed service, into any
    /// number of shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rdb: Option<RdbSpec>,

    /// Imports a running Valkey or Redis (6.2 or newer): standalone, behind Sentinel, or a cluster. It is only
    /// read, as by a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerSpec>,

    /// Patterns of keys that are not loaded from `rdb` or `server`, with the syntax of `KEYS`, such as `cache:*`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 256)), extend("x-kubernetes-list-type" = "atomic"))]
    pub exclude_keys: Vec<String>,

    /// The only databases that are loaded from `rdb` or `server`. Their keys go into database 0, and a key that is
    /// in two of them is an error. An import that follows takes only one. By default all databases are loaded, and
    /// keep their numbers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(range(min = 0)), extend("x-kubernetes-list-type" = "atomic"))]
    pub source_databases: Vec<i32>,

    /// The ServiceAccount of the Pod that loads the data. The default is that of `spec.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// The CPU and memory of that Pod. The default is that of `spec.backup`, or else requests of
    /// 100m of CPU and 128Mi of memory, and a memory limit of 1Gi. It needs 256Mi and room for the largest value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::spec::resources_schema")]
    pub resources: Option<ResourceRequirements>,
}

/// A backup to load.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreBackupSpec {
    /// The name of the backup, as in `status.backup.recent`. The default is `latest`, the newest one
    /// in the folder. If that may be a backup of a loss or of another cluster, `latest` stops and names
    /// the candidates.
    #[serde(default = "default_name")]
    #[schemars(length(min = 1, max = 64))]
    pub name: String,

    /// The time whose data is restored, such as `2026-12-27T13:05:00Z`. It has to be in one of the windows
    /// of a continuous backup. Without it, `latest` goes up to the last stored write, and a named backup is
    /// loaded without its journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("format" = "date-time"))]
    pub point_in_time: Option<String>,

    /// What happens if the folder has no backup at all. With `Fail`, the default, the cluster stays
    /// closed. With `StartEmpty` it opens without keys, so that one manifest serves for the first
    /// start and after a disaster. A storage or backup that cannot be read always keeps it closed.
    #[serde(default)]
    pub if_missing: IfMissingSpec,

    /// Where the backup is. The default is `spec.backup.storage`. Set `path` to read the backups of
    /// a cluster with another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageSpec>,
}

fn default_name() -> String {
    LATEST.to_owned()
}

/// What happens if there is no backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IfMissingSpec {
    /// The cluster stays closed.
    #[default]
    Fail,
    /// The cluster opens without keys.
    StartEmpty,
}

/// RDB files to load.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RdbSpec {
    /// The names of the files below `storage.path`, such as `dump.rdb` or `export/shop-*.rdb`. The part after the
    /// last slash may be a pattern, and each entry has to match a file. Files may be compressed with gzip. A key
    /// that is in two files is an error.
    #[schemars(length(min = 1, max = 500), inner(length(min = 1, max = 256)), extend("x-kubernetes-list-type" = "atomic"))]
    pub files: Vec<String>,

    /// The bucket or volume that has them. It is only read.
    pub storage: StorageSpec,
}

/// A server to import.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ServerSpec {
    /// The host and port of the primary, such as `redis-master.old:6379`, of any node of a
    /// cluster, or of a Sentinel.
    #[schemars(length(min = 1, max = 260))]
    pub address: String,

    /// The name under which the Sentinel in `address` monitors the primary, such as `mymaster`. It is needed only
    /// if that Sentinel monitors several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub master_name: Option<String>,

    /// The names under which the primaries offer `PSYNC`, if it was renamed. Each primary is sent the first one
    /// that it knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 500), inner(length(min = 1, max = 128)), extend("x-kubernetes-list-type" = "atomic"))]
    pub psync_commands: Vec<String>,

    /// A Secret of this namespace with the key `password`, and `username` unless that is `default`. A Sentinel
    /// with another login gets `sentinel-password` and `sentinel-username`. The user needs the commands `PSYNC`,
    /// `REPLCONF`, `INFO` and, in a cluster, `CLUSTER NODES`. The cut-over compares values only if it may also read keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Connects with TLS. Each node needs a certificate for the host in `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ServerTlsSpec>,

    /// While this is true, later writes to the server are applied as well, and the cluster stays
    /// closed. For the cut-over, stop the writers and set it to false, as `kubectl valkey import cut`
    /// does. The cluster then opens once the source is idle, is still the primary, and has the same data. It
    /// needs Valkey 8.1 or newer in `spec.image`. The default is false, which imports one snapshot.
    #[serde(default)]
    pub follow: bool,

    /// Opens the cluster at the end of `follow` even if the checks of the cut-over fail, so that writes may be
    /// left behind. `kubectl valkey import cut --force` sets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_cut_over: bool,
}

/// TLS towards a server.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ServerTlsSpec {
    /// A Secret of this namespace whose key `ca.crt` has the CA of the server. With `tls.crt` and
    /// `tls.key`, it also gives the client certificate. By default the public CAs are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// The refusal of a restore with no source or with two.
pub(super) const ONE_SOURCE: &str = "restore needs exactly one of backup, rdb and server";
/// The refusal of a backup that is nowhere.
pub(super) const NO_STORAGE: &str =
    "restore.backup needs a storage: set spec.restore.backup.storage or spec.backup.storage";

pub(super) fn desired_restore(
    spec: &RestoreSpec,
    backup: Option<&BackupSettings>,
    key: &ClusterKey,
) -> Result<RestoreSettings, String> {
    let filter = KeyFilter {
        excluded: spec.exclude_keys.clone(),
        databases: spec.source_databases.iter().map(|number| number.unsigned_abs().into()).collect(),
    };
    let work = match (&spec.backup, &spec.rdb, &spec.server) {
        (Some(wanted), None, None) => restore_of_backup(wanted, backup, key)?,
        (None, Some(rdb), None) => {
            let storage =
                desired_storage(&rdb.storage, key).map_err(|why| format!("spec.restore.rdb.{why}"))?;
            let storage = Storage { path: rdb.storage.path.clone().unwrap_or_default(), ..storage };
            Work::LoadFiles(RdbFiles { storage, patterns: rdb.files.clone(), filter })
        }
        (None, None, Some(server)) => Work::Import(Server {
            address: server.address.clone(),
            secret: server.secret_name.clone(),
            tls: server.tls.is_some(),
            ca_secret: server.tls.as_ref().and_then(|tls| tls.ca_secret_name.clone()),
            master_name: server.master_name.clone(),
            psync_commands: server.psync_commands.clone(),
            filter,
        }),
        _ => return Err(format!("spec.{ONE_SOURCE}")),
    };
    let usual = backup.map(|backup| backup.pod.clone()).unwrap_or_default();
    let pod = PodSettings {
        service_account: spec.service_account_name.clone().or(usual.service_account),
        resources: spec.resources.clone().or(usual.resources),
    };
    let follow = match &spec.server {
        Some(server) if server.follow => Follow::On,
        Some(server) if server.force_cut_over => Follow::ForcedOff,
        _ => Follow::Off,
    };
    Ok(RestoreSettings { work, follow, pod })
}

fn restore_of_backup(
    spec: &RestoreBackupSpec,
    backup: Option<&BackupSettings>,
    key: &ClusterKey,
) -> Result<Work, String> {
    let storage = match &spec.storage {
        Some(own) => desired_storage(own, key).map_err(|why| format!("spec.restore.backup.{why}"))?,
        None => backup.ok_or(format!("spec.{NO_STORAGE}"))?.storage.clone(),
    };
    // A folder that the spec names only to read it is meant to be that of another cluster.
    let has_path = spec.storage.as_ref().is_some_and(|own| own.path.is_some());
    let is_own_folder = backup.is_some_and(|backup| backup.storage.to_string() == storage.to_string());
    let choice = match spec.name.as_str() {
        LATEST if has_path && !is_own_folder => BackupChoice::LatestOfAny,
        LATEST => BackupChoice::Latest,
        name => BackupChoice::Named(name.to_owned()),
    };
    let choice = match &spec.point_in_time {
        Some(text) => BackupChoice::At(parse_time(text)?, Box::new(choice)),
        None => choice,
    };
    Ok(Work::Restore { storage, choice, may_be_missing: spec.if_missing == IfMissingSpec::StartEmpty })
}

fn parse_time(text: &str) -> Result<Moment, String> {
    let time: jiff::Timestamp = text.parse().map_err(|_| {
        format!(
            "spec.restore.backup.pointInTime is {text:?}; write a date and a time with its zone, such as 2026-12-27T13:05:00Z"
        )
    })?;
    Ok(Moment(time.as_millisecond()))
}
