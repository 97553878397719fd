//! The inputs for computing a slot layout. The operator also serves them as JSON, so that
//! `kubectl valkey` computes the same layout.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::load::Load;
use super::record::Layout;
use super::settings::BalanceSettings;
use crate::model::ids::Shard;

/// A cluster's load and the constraints on rebalancing it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadFacts {
    /// `spec.balance`.
    pub settings: BalanceSettings,
    /// The measured load.
    pub load: Load,
    /// The slot owners once all running migrations have finished.
    pub owners: Layout,
    /// Each shard's memory headroom, in bytes.
    pub room: BTreeMap<Shard, u64>,
    /// The memory headroom of a new shard, in bytes.
    pub room_of_new_shard: u64,
    /// The minimum shard load that can trigger rebalancing, in the same unit as `load.weights`.
    pub floor: u64,
}

impl LoadFacts {
    /// Whether the load was sampled under the current slot layout.
    pub fn is_current(&self) -> bool {
        !self.load.looks.is_empty() && self.load.owners == self.owners
    }
}
