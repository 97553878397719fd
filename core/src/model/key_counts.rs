//! The number of keys in each database.

use std::collections::BTreeMap;

/// Key counts by database index. Empty databases are left out.
pub type KeyCounts = BTreeMap<u32, u64>;
