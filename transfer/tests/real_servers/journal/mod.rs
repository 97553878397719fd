//! The continuous backup: what it records, what it confirms, and what a restore makes of it.

mod benchmark;
mod confirmations;
mod damage;
mod history;
mod incomplete_copy;
mod recoveries;
mod rewind;
