//! Balancing by load: its settings, the measured load, and the layout that the status records.
//!
//! Measurements move nothing. They only lead to a recorded layout, which the planner follows, so
//! that a round survives a restart of the operator and a failover.

mod facts;
mod load;
mod record;
mod settings;
mod sizes;
mod survey;
mod window;

pub use facts::LoadFacts;
pub use load::{Load, LoadObservation, PerSlot, part_of};
pub use record::{BalanceRecord, Layout, LayoutPurpose, covers_all_slots_once};
pub use settings::{BalanceSettings, LOOKS, Measure};
pub use sizes::{SizeObservation, SlotSizes};
pub use survey::SizeSurvey;
pub use window::{CommandTime, LoadWindow, Look, Reading, SlotStats};
