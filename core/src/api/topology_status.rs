//! Types for `status.topology` and `status.nodes`, which say where the slots and the nodes are.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Current state of one shard.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ShardTopology {
    /// Zero-based index, matching the `valkey.io/shard-index` Pod label.
    pub shard: i32,

    /// Slots as inclusive ranges, such as `0-100 200`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub slots: String,

    /// The image that wrote the shard's data, if it is not `status.image`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,

    /// The member that serves the slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<MemberRef>,

    /// The primary's replicas.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub replicas: Vec<ReplicaRef>,
}

/// A primary's Pod and worker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct MemberRef {
    /// Pod name.
    pub pod: String,

    /// The Pod's worker node.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,
}

/// A replica's Pod, worker and sync state.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ReplicaRef {
    /// Pod name.
    pub pod: String,

    /// The Pod's worker node.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,

    /// Whether it has the primary's data and keeps up with its writes.
    pub in_sync: bool,
}

/// Where a node runs.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub struct NodeRecord {
    /// Node ID.
    pub node: String,

    /// Shard index.
    pub shard: i32,

    /// Pod IP.
    pub ip: String,

    /// Worker name.
    pub worker: String,
}
