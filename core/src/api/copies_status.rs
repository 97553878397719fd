//! Types for `status.copies`, which records the replicas that differ from their primaries.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;
use crate::model::copy_comparison::KeptCopy;

/// Replicas that differ from their primaries.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct CopiesStatus {
    /// In repair order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub differing: Vec<DifferingReplica>,

    /// When the last repair ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub repaired_at: Option<Time>,

    /// The backup before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
}

impl CopiesStatus {
    /// Whether no difference was ever found.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Differing replica.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct DifferingReplica {
    /// Shard index.
    pub shard: i32,

    /// Node ID.
    pub node: String,

    /// Pod name.
    pub pod: String,

    /// What differs.
    pub difference: String,

    /// `Primary` or `Replica`; unset if you must choose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<KeptCopy>,
}
