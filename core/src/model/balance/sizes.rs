//! Measured slot sizes.

use std::sync::Arc;

use super::load::PerSlot;
use crate::model::{Moment, NodeReport, Slots};

/// The size of each slot. Sizes stay valid when slots migrate.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotSizes {
    /// The slots whose size is known.
    pub measured: Slots,
    /// The estimated size of each slot, in bytes.
    pub bytes: PerSlot,
    /// The number of keys in each slot.
    pub keys: PerSlot,
}

impl SlotSizes {
    /// Whether all of this node's slots have a known size.
    pub fn covers(&self, node: &NodeReport) -> bool {
        node.keys == 0 || node.slots().is_subset(&self.measured)
    }
}

/// The slot sizes available to a reconciliation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SizeObservation {
    /// The sizes measured so far.
    pub latest: Arc<SlotSizes>,
    /// When responsive primaries were first seen with unmeasured slots; `None` once all are measured.
    pub incomplete_since: Option<Moment>,
}
