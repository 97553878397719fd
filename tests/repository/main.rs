//! Tests the repository itself: code layers, cargo features, links in the manual, and release files.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod architecture;
mod documents;
mod features;
mod imports;
mod release;
