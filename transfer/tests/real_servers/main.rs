//! Tests backups, restores and imports on real servers, using a directory or a fake bucket as storage.
//!
//! `VALKEY_SERVERS=… REDIS_7=… REDIS_8=… cargo test --workspace --test real_servers -- --ignored --skip
//! by_hand` runs the same tests as CI. `just emulators` and `just bench-transfer` run the rest.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::cast_precision_loss,
    reason = "tests fail by panicking, and print approximate measurements"
)]

mod backup_failures;
mod benchmark;
mod buckets;
mod emulators;
mod imports;
mod journal;
mod lineages;
mod long_history;
mod modules;
mod one_moment;
mod open_slots;
mod rdb_files;
mod restore_failures;
mod restore_layouts;
mod round_trips;
mod self_signed;
mod stopped_backup;
mod streams;
mod support;
