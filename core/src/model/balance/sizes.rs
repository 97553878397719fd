//! The measured sizes of the slots.

use std::sync::Arc;

use super::load::PerSlot;
use crate::model::{Moment, NodeReport, Slots};

/// The size of each slot. It belongs to the slot, and stays valid when that moves.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotSizes {
    /// The slots whose size is known.
    pub measured: Slots,
    /// The estimated bytes of each slot.
    pub bytes: PerSlot,
    /// The keys of each slot.
    pub keys: PerSlot,
}

impl SlotSizes {
    /// Whether the sizes of all slots of this node are known.
    pub fn covers(&self, node: &NodeReport) -> bool {
        node.keys == 0 || node.slots().is_subset(&self.measured)
    }
}

/// What a pass knows of the sizes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SizeObservation {
    /// The sizes so far.
    pub latest: Arc<SlotSizes>,
    /// Since when a primary that replies has slots which are still being measured.
    pub incomplete_since: Option<Moment>,
}
