//! The end of a Pod of a backup, a restore or the journal, as the status records it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Run of a backup or restore that has ended.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct TransferRun {
    /// The UID of its Pod. The field is absent if the Pod could not be created.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pod_uid: String,

    /// The time at which the operator has seen its end.
    pub ended_at: Time,

    /// The number of runs that have failed in a row. The next one starts 10 s after the first
    /// failure, and then after twice the time, up to 10 min. A changed spec is tried at once.
    pub failures: i64,

    /// The generation of the spec that it was started for.
    pub generation: i64,
}
