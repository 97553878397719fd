//! The settings and modules that decide which writes a node accepts. A journal cannot be replayed on a node that
//! accepts less than the one that wrote it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What a node accepts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Capabilities {
    /// The number of databases.
    pub databases: u64,
    /// The size of the largest argument, in bytes.
    pub argument_bytes: u64,
    /// The names of the modules.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub modules: BTreeSet<String>,
}

impl Capabilities {
    /// Whether this node accepts every write that `other` does.
    pub(super) fn include(&self, other: &Self) -> bool {
        self.databases >= other.databases
            && self.argument_bytes >= other.argument_bytes
            && self.modules.is_superset(&other.modules)
    }
}
