//! Pure algorithms that read no cluster state and are covered by property tests.

pub mod balance;
pub mod even_spread;
pub mod fitted_layout;
pub mod headroom;
pub mod restore_layout;
pub mod setting_spelling;
mod size_spread;
pub mod slot_moves;
mod weighted_layout;
