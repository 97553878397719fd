//! Tests the repository itself: code layers, links in the manual, and release files.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod architecture;
mod documents;
mod imports;
mod release;
