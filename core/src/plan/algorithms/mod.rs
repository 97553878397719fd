//! Pure algorithms: they read no cluster state and are tested by properties.

pub mod balance;
pub mod even_spread;
pub mod fitted_layout;
pub mod restore_layout;
pub mod room;
pub mod setting_spelling;
mod size_spread;
pub mod slot_moves;
mod weighted_layout;
