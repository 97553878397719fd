//! `status.reported`: records which shards, slots and faults the current warnings refer to, so that the
//! operator can avoid repeating a warning without parsing its message.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The subjects of the current warnings.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct Reported {
    /// Shards in `PrimaryLost`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub lost_primaries: Vec<i32>,

    /// IDs of the `KnownFault` warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub known_faults: Vec<String>,

    /// IDs of the `UsersReady` warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub user_warnings: Vec<String>,

    /// Shard in `Unbalanced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busiest_shard: Option<i32>,

    /// Slot in `Unbalanced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hot_slot: Option<i32>,
}

impl Reported {
    /// Whether no shard, slot or warning ID is recorded.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
