//! Valkey modules, as requested in the spec and as loaded on a node.

use std::collections::BTreeMap;

/// Setting that controls what a replica does when it fails to apply a replicated write.
pub const ON_WRITE_ERROR: &str = "propagation-error-behavior";

/// The [`ON_WRITE_ERROR`] value that makes the replica exit. By default, it skips the write and still
/// counts as in sync (measured on Valkey 8.0.1, 8.1.1 and 9.1.2).
pub const PANIC_ON_REPLICAS: &str = "panic-on-replicas";

/// Name of the image that bundles Valkey with its official modules.
pub const BUNDLE: &str = "valkey-bundle";

/// Name of the search module.
pub const SEARCH: &str = "search";

/// The argument that makes [`SEARCH`] query all shards rather than only the local shard.
pub const USE_COORDINATOR: &str = "--use-coordinator";

/// The port for traffic between [`SEARCH`] coordinators: the client port plus 20294 (valkey-search
/// 1.2).
pub const COORDINATOR_PORT: i32 = 26673;

/// A module listed in the spec.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Module {
    /// Absolute path to the module in the image.
    pub path: String,
    /// The module's arguments.
    pub args: Vec<String>,
}

/// Whether any of these modules is configured for cross-shard queries.
pub fn uses_coordinator(modules: &[Module]) -> bool {
    modules.iter().flat_map(|module| &module.args).any(|arg| arg == USE_COORDINATOR)
}

/// Whether a setting belongs to a module, which means it has the form `MODULE.SETTING`.
pub fn is_module_setting(key: &str) -> bool {
    key.contains('.')
}

/// Module capabilities that affect full syncs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ModuleOptions {
    /// `handle-io-errors`. If a module defines a data type but lacks this option, a replica saves a full sync to a
    /// file before loading it.
    pub handles_io_errors: bool,
    /// `handle-repl-async-load`. Without it, a replica that has keys saves a full sync to a file before loading it.
    pub handles_async_load: bool,
}

/// The modules loaded on a node, excluding the built-in Lua engine.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadedModules {
    /// Each module's options, by module name.
    pub options: BTreeMap<String, ModuleOptions>,
    /// The number of [`SEARCH`] indexes; 0 if the module is not loaded.
    pub search_indexes: u64,
    /// Whether [`SEARCH`] is still backfilling an index, so query results may be incomplete.
    pub is_indexing: bool,
    /// The [`SEARCH`] version in the module's own encoding; 0 if the module is not loaded.
    pub search_version: u32,
}

impl LoadedModules {
    /// Returns the module names in alphabetical order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.options.keys().map(String::as_str)
    }

    /// Whether no modules are loaded.
    pub fn is_empty(&self) -> bool {
        self.options.is_empty()
    }

    /// Whether a module with this name is loaded.
    pub fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    /// Returns the first module that is loaded in `other` but not in `self`.
    pub fn first_missing<'o>(&self, other: &'o Self) -> Option<&'o str> {
        other.names().find(|name| !self.has(name))
    }

    /// Whether the node can keep its keys while it receives a full sync.
    pub fn support_async_load(&self) -> bool {
        self.options.values().all(|options| options.handles_async_load)
    }
}
