//! Tests key-by-key slot migration.

mod databases;
mod interrupt;
mod kinds;
mod preflight;
mod roll_back;
