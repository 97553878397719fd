//! `spec.podDisruptionBudget`. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether a PodDisruptionBudget limits evictions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DisruptionBudgetMode {
    /// One PodDisruptionBudget for the cluster: evictions (kubectl drain, autoscalers) remove one
    /// Pod at a time, and none while a shard lacks a copy.
    #[default]
    Cluster,
    /// No PodDisruptionBudget. Pods still serve until they are replaced, within their grace period.
    Disabled,
}

/// PodDisruptionBudget of the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DisruptionBudgetSpec {
    /// Cluster (default): evictions remove one Pod at a time. Disabled: no PodDisruptionBudget.
    #[serde(default)]
    pub mode: DisruptionBudgetMode,
}
