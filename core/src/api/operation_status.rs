//! `status.operation`: the change in progress.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;

/// Change in progress.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct Operation {
    /// Type of change. `Upgrading` is any rolling update, `Evacuating` moves members off a worker,
    /// and `Restoring` includes imports. `BackingUp` includes verification, appears only if nothing
    /// else is happening, and leaves the cluster Ready.
    pub kind: OperationKind,

    /// Current stage, such as `AddingPods`, `Syncing` or `MovingSlots`. The manual lists all stages
    /// under "Conditions and events".
    pub stage: String,

    /// Units completed in this stage. Only decreases if a backup or restore restarts.
    pub done: i64,

    /// Total units in this stage.
    pub total: i64,

    /// What `done` and `total` count, such as `pods`, `shards` or `slots`.
    pub unit: String,

    /// Summary such as `MovingSlots 2048/4096, 384/768 MiB, 96 MiB/s`.
    pub progress: String,

    /// When the change started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub since: Option<Time>,

    /// When this stage started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub stage_since: Option<Time>,

    /// Size of a slot migration, estimated from each shard's average slot size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<OperationBytes>,
}

/// Size of a slot migration.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct OperationBytes {
    /// Bytes moved so far.
    pub done: i64,

    /// Total bytes to move.
    pub total: i64,

    /// Average rate in this stage.
    pub per_second: i64,
}

impl Operation {
    /// Creates an operation whose `progress` matches its other fields. `done` is at most `total`;
    /// both are counted in `unit`.
    pub fn new(
        kind: OperationKind,
        stage: &str,
        (done, total): (i64, i64),
        unit: &str,
        since: Option<Time>,
    ) -> Self {
        let progress = format!("{stage} {done}/{total}");
        let (stage, unit) = (stage.to_owned(), unit.to_owned());
        Self { kind, stage, done, total, unit, progress, since, stage_since: None, bytes: None }
    }

    /// Adds the migration size, which also appears in `progress` if it is at least 1 MiB.
    #[must_use]
    pub fn with_bytes(mut self, bytes: OperationBytes) -> Self {
        const MIB: i64 = 1 << 20;
        if bytes.total >= MIB {
            let (done, total, rate) = (bytes.done / MIB, bytes.total / MIB, bytes.per_second / MIB);
            self.progress = format!("{}, {done}/{total} MiB, {rate} MiB/s", self.progress);
        }
        self.bytes = Some(bytes);
        self
    }
}

/// Kind of change.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[schemars(inline)]
pub enum OperationKind {
    /// Turning new Pods into a serving cluster.
    Forming,
    /// Adding shards or replicas.
    ScalingOut,
    /// Removing shards or replicas.
    ScalingIn,
    /// Replacing Pods for a new image or new settings.
    Upgrading,
    /// Moving Pods away from draining workers.
    Evacuating,
    /// Replacing lost members.
    Repairing,
    /// Distributing slots or primaries evenly.
    Rebalancing,
    /// Dropping all keys, as spec.purgeKeysOnRebalance requests.
    Purging,
    /// Loading new certificates on the nodes.
    RotatingCertificates,
    /// Switching the nodes from plain text to TLS, or back.
    SwitchingTls,
    /// Switching between announced hostnames and IP addresses.
    SwitchingEndpoints,
    /// Restoring a backup or importing data.
    Restoring,
    /// Taking a backup.
    BackingUp,
}

impl fmt::Display for OperationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
