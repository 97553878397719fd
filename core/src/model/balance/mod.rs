//! Load-based rebalancing: the settings, the measured load, and the target layout recorded in the
//! status.
//!
//! A *rebalancing round* is one planned set of slot moves that evens out the load. Measurements never move slots
//! directly. They produce a recorded layout that the planner then follows, so a round survives operator restarts and
//! failovers.

mod facts;
mod load;
mod overhead;
mod record;
mod settings;
mod sizes;
mod survey;
mod window;

pub use facts::LoadFacts;
pub use load::{Load, LoadObservation, PerSlot, mul_div};
pub use record::{BalanceRecord, Layout, LayoutPurpose, covers_all_slots_once};
pub use settings::{BalanceSettings, Measure, SAMPLES_PER_WINDOW};
pub use sizes::{SizeObservation, SlotSizes};
pub use survey::SizeSurvey;
pub use window::{CommandTime, LoadSample, LoadWindow, Reading, SlotStats};
