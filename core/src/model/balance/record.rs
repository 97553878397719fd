//! The desired slot layout, as recorded in `status.balance`.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::ids::{Moment, Shard};
use crate::model::slots::{SLOTS, Slots};

/// Each shard's slots. Shards without slots are omitted.
pub type Layout = BTreeMap<Shard, Slots>;

/// Whether every slot has exactly one owner and every listed shard has at least one slot.
pub fn covers_all_slots_once(layout: &Layout) -> bool {
    let slot_count: u32 = layout.values().map(|slots| u32::from(slots.len())).sum();
    let all = Slots::from_ranges(layout.values().flat_map(Slots::ranges).copied());
    slot_count == u32::from(SLOTS) && all.is_all() && !layout.values().any(Slots::is_empty)
}

/// Why a layout was planned.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayoutPurpose {
    /// Uneven load.
    Load,
    /// The shard count changed.
    Scaling,
}

/// `status.balance`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BalanceRecord {
    /// The desired slots for each shard, numbered from 0. Every slot appears exactly once.
    pub layout: Layout,
    /// Why the layout was computed.
    pub purpose: LayoutPurpose,
    /// When the layout was computed.
    pub planned_at: Moment,
    /// When the last slot finished moving; `None` until then.
    pub reached_at: Option<Moment>,
}

impl BalanceRecord {
    /// Whether a load rebalancing round is in progress.
    pub fn is_running_round(&self) -> bool {
        self.purpose == LayoutPurpose::Load && self.reached_at.is_none()
    }
}

impl fmt::Display for BalanceRecord {
    /// Formats the record for logs and test cases. Long range lists are abbreviated to a slot count.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_RANGES: usize = 8;
        let state = if self.reached_at.is_some() { "reached" } else { "new" };
        write!(f, "{state} layout for {:?}", self.purpose)?;
        self.layout.values().try_for_each(|slots| match slots.ranges().len() {
            ..=SHOWN_RANGES => write!(f, " | {slots}"),
            _ => write!(f, " | {} slots", slots.len()),
        })
    }
}
