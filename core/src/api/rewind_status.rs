//! Types for `status.rewind`. A rewind takes a running cluster back to an earlier point in time.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;

/// State of a rewind.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct RewindStatus {
    /// Cluster UID in the request.
    pub uid: String,

    /// Number in the request. The next one must be higher.
    pub number: i64,

    /// Requested time.
    pub to: String,

    /// No data changes before `Loading`.
    pub phase: RewindState,

    /// Why it was refused.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,

    /// Rewind to this time to undo it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_to: Option<String>,

    /// Recovery target for lost shards until the next backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refill_to: Option<String>,

    /// Replication offsets that the journal must store before loading starts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("x-kubernetes-map-type" = "atomic"))]
    #[schemars(extend("additionalProperties" = {"type": "integer", "format": "int64", "description": "Offset."}))]
    pub offsets: BTreeMap<String, i64>,

    /// When this record last changed.
    #[schemars(with = "embedded::Time")]
    pub since: Time,

    /// Number of changes to this record.
    pub revision: i64,
}

/// Phase of a rewind.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum RewindState {
    /// The backups are being read.
    Checking,
    /// Clients are locked out, and the journal stores their last writes.
    Closing,
    /// The shards are being refilled.
    Loading,
    /// The shards have the requested data.
    Done,
    /// No data was changed.
    Refused,
}

impl RewindStatus {
    /// Whether the rewind has completed or was rejected.
    pub fn has_ended(&self) -> bool {
        matches!(self.phase, RewindState::Done | RewindState::Refused)
    }

    /// Whether this record takes precedence over `other`. It does if `other` is absent, or if the two differ
    /// and this one's `revision` is at least as high.
    pub fn supersedes(&self, other: Option<&Self>) -> bool {
        other.is_none_or(|other| self.revision >= other.revision && self != other)
    }
}
