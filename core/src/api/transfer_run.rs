//! Status type for the outcome of a backup, restore or journal Pod.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;

/// A finished backup or restore run.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct TransferRun {
    /// The Pod's UID, if it could be created.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pod_uid: String,

    /// When the operator saw the run finish.
    #[schemars(with = "embedded::Time")]
    pub ended_at: Time,

    /// Consecutive failures. Retries back off exponentially from 10 s to 10 min. A spec change
    /// retries immediately.
    pub failures: i64,

    /// Spec generation that the run used.
    pub generation: i64,
}
