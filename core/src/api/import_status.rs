//! Status types for a live import, which keeps replicating from its source until cutover.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// State of an import that follows its source.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ImportStatus {
    /// Writes seen while following the source that would fail on a cluster.
    pub readiness: ReadinessReport,

    /// Highest replica count seen on a standalone source, by address. Cutover is blocked while it
    /// has fewer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("additionalProperties" = {"type": "integer", "format": "int32", "description": "Replica count."}))]
    pub source_replicas: BTreeMap<String, i32>,

    /// Why recent data may be missing: the source is unresponsive, was demoted or lost a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_problem: Option<String>,

    /// Why a requested cutover is blocked. The import keeps following until the checks pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_over_refused: Option<String>,

    /// Why the current Pod last had to repeat the full sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_restart: Option<String>,
}

/// Writes that would fail on a cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ReadinessReport {
    /// Commands with keys in different slots.
    pub cross_slot_commands: i64,

    /// Transactions and scripts that wrote to different slots.
    pub cross_slot_transactions: i64,

    /// Commands that Valkey does not support, or with unsupported options.
    pub unsupported_commands: i64,

    /// First example of each kind (up to 10), with command and key names but no values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub examples: Vec<String>,
}
