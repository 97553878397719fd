//! Tests the migration of slots key by key.

mod databases;
mod interrupt;
mod kinds;
mod preflight;
mod roll_back;
