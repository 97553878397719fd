//! Types for `spec.podDisruptionBudget`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether disruption budgets limit evictions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DisruptionBudgetMode {
    /// One PodDisruptionBudget for each shard: evictions (kubectl drain, autoscalers) remove one
    /// Pod of a shard at a time, and never its last copy.
    #[default]
    Cluster,
    /// No PodDisruptionBudget, for a cache that may lose its keys. An evicted Pod still serves until
    /// it is replaced or its grace period ends.
    Disabled,
}

/// The PodDisruptionBudget of each shard.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DisruptionBudgetSpec {
    /// Cluster (default): evictions never remove the last copy of a shard. Disabled: no budgets.
    #[serde(default)]
    pub mode: DisruptionBudgetMode,
}
