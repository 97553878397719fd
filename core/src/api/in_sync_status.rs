//! Types for `status.inSync`, which records the members that may be promoted.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;
use crate::model::in_sync::Recovery;

/// Members of a shard that may be promoted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct InSyncShard {
    /// Shard index.
    pub shard: i32,

    /// Node ID of the primary.
    pub primary: String,

    /// Its config epoch when it was recorded.
    pub epoch: i64,

    /// When it was recorded.
    #[schemars(with = "embedded::Time")]
    pub since: Time,

    /// The primary and its in-sync replicas.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub members: Vec<InSyncNode>,

    /// With `Safe`: other members that need replicas to accept writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub excluded: Vec<InSyncNode>,

    /// Node ID of the replica that is taking over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,

    /// The last time the shard was missing writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_writes: Option<MissingWritesStatus>,
}

/// In-sync member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct InSyncNode {
    /// Node ID.
    pub node: String,

    /// Pod name.
    pub pod: String,

    /// Pod IP.
    pub ip: String,

    /// With `Safe`: the replicas it needs to accept writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_replicas: Option<i32>,
}

/// Writes that a shard does not have.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct MissingWritesStatus {
    /// When this was noticed.
    #[schemars(with = "embedded::Time")]
    pub since: Time,

    /// Replication ID of the journal branch that has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,

    /// `Undecided` (you must choose), `Closing` and then `Refill`, or `Accepted`.
    pub recovery: Recovery,
}
