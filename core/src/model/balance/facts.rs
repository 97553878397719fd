//! All that a layout is made from. The operator also serves it as JSON, so that `kubectl valkey`
//! arrives at the same layout.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::load::Load;
use super::record::Layout;
use super::settings::BalanceSettings;
use crate::model::ids::Shard;

/// The load of a cluster with the limits for moving it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadFacts {
    /// `spec.balance`.
    pub settings: BalanceSettings,
    /// The measured load.
    pub load: Load,
    /// The owners when all running migrations have ended.
    pub owners: Layout,
    /// The bytes that may move to each of these owners.
    pub room: BTreeMap<Shard, u64>,
    /// The bytes that may move to a new shard.
    pub room_of_new_shard: u64,
    /// The load of a shard below which no slot moves because of it, in the unit of the weights.
    pub floor: u64,
}

impl LoadFacts {
    /// Whether the looks are of the present owners.
    pub fn is_current(&self) -> bool {
        !self.load.looks.is_empty() && self.load.owners == self.owners
    }
}
