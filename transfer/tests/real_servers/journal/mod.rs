//! Tests continuous backup: recording, write confirmation and restores.

mod benchmark;
mod confirmations;
mod damage;
mod history;
mod incomplete_copy;
mod recoveries;
mod rewind;
