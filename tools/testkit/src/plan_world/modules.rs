//! Parses the Valkey module lists in test cases.

use valkey_cluster_core::model::NodeReport;
use valkey_cluster_core::model::modules::{Module, ModuleOptions, ON_WRITE_ERROR};

/// Loads `<name>[:<options>],…` on a node. A module declares all capabilities, unless its options are
/// `io` (only `handle-io-errors`) or `none`.
pub(super) fn load_modules(n: &mut NodeReport, list: &str) -> Result<(), String> {
    let parse = |text: &str| {
        let (name, declared) = text.split_once(':').unwrap_or((text, "all"));
        let (handles_io_errors, handles_async_load) = match declared {
            "all" => (true, true),
            "io" => (true, false),
            "none" => (false, false),
            _ => return Err(format!("unknown options {declared:?}")),
        };
        Ok((name.to_owned(), ModuleOptions { handles_io_errors, handles_async_load }))
    };
    n.modules.options = items(list).map(parse).collect::<Result<_, _>>()?;
    n.config.entry(ON_WRITE_ERROR.to_owned()).or_insert_with(|| "ignore".to_owned());
    Ok(())
}

/// Parses `<path>[:<argument>],…`.
pub(super) fn parse_spec_modules(list: &str) -> Vec<Module> {
    let parse = |text: &str| {
        let mut words = text.split(':').map(str::to_owned);
        Module { path: words.next().unwrap_or_default(), args: words.collect() }
    };
    items(list).map(parse).collect()
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter(|item| !item.is_empty())
}
