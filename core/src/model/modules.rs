//! Modules of Valkey: those that the spec asks for, and those that a node has loaded.

use std::collections::BTreeMap;

/// Setting with what a replica does about a write of its primary that fails.
pub const ON_WRITE_ERROR: &str = "propagation-error-behavior";

/// The [`ON_WRITE_ERROR`] with which a replica ends. By default it skips the write, and still counts
/// as in sync (measured on Valkey 8.0.1, 8.1.1 and 9.1.2).
pub const REPLICA_ENDS: &str = "panic-on-replicas";

/// Name of the image that has Valkey with its official modules.
pub const BUNDLE: &str = "valkey-bundle";

/// Name of the module for search.
pub const SEARCH: &str = "search";

/// Argument with which [`SEARCH`] queries all shards instead of its own.
pub const USE_COORDINATOR: &str = "--use-coordinator";

/// Port on which the coordinators of [`SEARCH`] talk to each other: the client port plus 20294
/// (valkey-search 1.2).
pub const COORDINATOR_PORT: i32 = 26673;

/// A module of the spec.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Module {
    /// Absolute path of its file in the image.
    pub path: String,
    /// Its arguments.
    pub args: Vec<String>,
}

/// Whether one of these modules is told to query other shards.
pub fn uses_coordinator(modules: &[Module]) -> bool {
    modules.iter().flat_map(|module| &module.args).any(|arg| arg == USE_COORDINATOR)
}

/// Whether a setting belongs to a module. Valkey names those `MODULE.SETTING`.
pub fn is_module_setting(key: &str) -> bool {
    key.contains('.')
}

/// What a module declares about full syncs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ModuleOptions {
    /// `handle-io-errors`. Without it, a node with a data type of the module syncs through a file.
    pub handles_io_errors: bool,
    /// `handle-repl-async-load`. Without it, a node syncs through a file unless it is empty.
    pub handles_async_load: bool,
}

/// The modules of a node. The built-in engine for Lua is none of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadedModules {
    /// Their options, by their names.
    pub options: BTreeMap<String, ModuleOptions>,
    /// Number of the indexes of [`SEARCH`]; 0 without that module.
    pub search_indexes: u64,
    /// Whether [`SEARCH`] is still filling an index from the keys, so that queries miss some.
    pub is_indexing: bool,
    /// The version of [`SEARCH`] as the module encodes it; 0 without that module.
    pub search_version: u32,
}

impl LoadedModules {
    /// Returns their names in alphabetical order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.options.keys().map(String::as_str)
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.options.is_empty()
    }

    /// Whether a module with this name is loaded.
    pub fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    /// Returns the name of a module of `other` that is not among these.
    pub fn first_missing<'o>(&self, other: &'o Self) -> Option<&'o str> {
        other.names().find(|name| !self.has(name))
    }

    /// Whether the node can keep its keys while it receives a full sync.
    pub fn allow_sync_beside_keys(&self) -> bool {
        self.options.values().all(|options| options.handles_async_load)
    }
}
