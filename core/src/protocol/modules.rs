//! Parses a node's loaded modules from `INFO modules`.

use super::info::{Info, parse_field};
use crate::model::modules::{LoadedModules, ModuleOptions, SEARCH};

/// The Lua engine, which Valkey 9.1 lists as a module on every node.
const LUA_MODULE: &str = "lua";

impl Info {
    /// Returns the loaded modules (section `modules`, which also includes each module's own sections).
    pub fn modules(&self) -> LoadedModules {
        let modules = self.values("module").filter_map(parse_module);
        LoadedModules {
            options: modules.filter(|(name, _)| name != LUA_MODULE).collect(),
            search_indexes: self.count("search_number_of_indexes"),
            is_indexing: self.get("search_background_indexing_status") == Some("IN_PROGRESS"),
            search_version: self.values("module").find_map(search_version).unwrap_or(0),
        }
    }
}

fn search_version(line: &str) -> Option<u32> {
    let name = parse_field::<String>("module", line, "name").ok()?;
    if name == SEARCH { parse_field("module", line, "ver").ok() } else { None }
}

/// Parses a line such as `name=json,ver=10002,options=[handle-io-errors|handle-repl-async-load]`.
fn parse_module(line: &str) -> Option<(String, ModuleOptions)> {
    let field = |key| parse_field::<String>("module", line, key).ok();
    let options = field("options").unwrap_or_default();
    let declares = |option| options.split(['[', '|', ']']).any(|declared| declared == option);
    let options = ModuleOptions {
        handles_io_errors: declares("handle-io-errors"),
        handles_async_load: declares("handle-repl-async-load"),
    };
    Some((field("name")?, options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_modules_except_lua() {
        let text = "# Modules\r\n\
            module:name=note,ver=1,api=1,filters=0,usedby=[],using=[],options=[handle-io-errors]\r\n\
            module:name=lua,ver=1,api=1,filters=0,usedby=[],using=[],options=[handle-repl-async-load]\r\n\
            module:name=search,ver=66049,api=1,filters=0,usedby=[],using=[note],options=[handle-repl-async-load|handle-io-errors]\r\n\
            # search_index_stats\r\nsearch_number_of_indexes:2\r\nsearch_background_indexing_status:IN_PROGRESS\r\n";
        let modules = Info::parse(text).unwrap().modules();
        let declared: Vec<_> = modules
            .options
            .iter()
            .map(|(n, o)| (n.as_str(), o.handles_io_errors, o.handles_async_load))
            .collect();
        assert_eq!(declared, [("note", true, false), ("search", true, true)]);
        assert_eq!(
            (modules.search_indexes, modules.is_indexing, modules.search_version),
            (2, true, 0x01_02_01)
        );
        assert_eq!(Info::parse("# Modules\r\n").unwrap().modules(), LoadedModules::default());
    }
}
