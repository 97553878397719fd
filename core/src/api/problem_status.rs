//! `status.problems`: what is wrong with a cluster, and what to do about it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A problem and its next step.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub struct ListedProblem {
    /// Machine-readable reason, which also determines the severity.
    pub reason: String,

    /// Index of the affected shard, if it is reported per shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<i32>,

    /// What is wrong.
    pub problem: String,

    /// What to do. Omitted if no action is needed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub next: String,
}
