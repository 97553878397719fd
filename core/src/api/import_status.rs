//! The part of the status about an import that follows its source. Plain data, no decisions.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// State of an import that follows its source.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ImportStatus {
    /// The writes at the source that would fail on a cluster, since the import began to follow.
    pub readiness: ReadinessReport,

    /// The highest number of replicas that a standalone source has had, by its address. The cut-over is refused
    /// while it has fewer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("additionalProperties" = {"type": "integer", "format": "int32", "description": "The number."}))]
    pub source_replicas: BTreeMap<String, i32>,

    /// Why the import may lack the newest data: the source does not reply, has become a replica, or has lost
    /// a replica. The field is absent if there is no such problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_problem: Option<String>,

    /// Why the cut-over does not happen although `spec.restore.server.follow` is false. The import keeps
    /// following, and cuts over once the checks pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_over_refused: Option<String>,

    /// Why the present Pod last had to copy the source again. The field is absent if it never had to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_restart: Option<String>,
}

/// Writes that would fail on a cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ReadinessReport {
    /// The number of commands with keys in different slots.
    pub cross_slot_commands: i64,

    /// The number of transactions and scripts that wrote to different slots.
    pub cross_slot_transactions: i64,

    /// The number of commands that Valkey lacks, or that have an option that it lacks.
    pub unsupported_commands: i64,

    /// The first example of each kind, at most 10. They have the names of commands and keys, but no values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub examples: Vec<String>,
}
