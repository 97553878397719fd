//! Checks that the cluster has the modules that the data needs, and tracks skipped module data.
//!
//! A snapshot records a value's type, such as `ReJSON-RL`, rather than its module. Compatibility is
//! checked by type, because Redis and Valkey use different module names for the same type. The source's
//! module names are only used in messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use super::targets::Targets;
use crate::error::Result;
use crate::node::{Connection, Value};
use crate::parallel::locked;

/// Module types for probabilistic data, time series, graphs and vector sets in Redis Stack and Redis 8.
/// valkey-bloom uses a different type, `bloomfltr`.
const ONLY_IN_REDIS: [&str; 8] =
    ["MBbloom--", "MBbloomCF", "CMSk-TYPE", "TopK-TYPE", "TDIS-TYPE", "TSDB-TYPE", "graphdata", "vectorset"];

/// The modules used by a backup or an imported server.
#[derive(Default)]
pub(crate) struct SourceModules {
    names: BTreeSet<String>,
    /// Cached results of `unsupported_reason`, keyed by type.
    unsupported_reasons: Mutex<BTreeMap<String, Option<String>>>,
    /// Types whose auxiliary data (data not tied to a key) was skipped, because no command can load it.
    skipped: Mutex<BTreeSet<String>>,
}

impl SourceModules {
    pub(crate) fn named(names: impl IntoIterator<Item = String>) -> Self {
        Self { names: names.into_iter().collect(), ..Self::default() }
    }

    /// Returns why the targets cannot load keys of this type; `None` if all have a module for it.
    pub(crate) fn unsupported_reason(&self, targets: &Targets<'_>, name: &str) -> Result<Option<String>> {
        let mut unsupported_reasons = locked(&self.unsupported_reasons);
        if let Some(cached) = unsupported_reasons.get(name) {
            return Ok(cached.clone());
        }
        let reason =
            targets.on_each(|_, node| self.unsupported_reason_on(node, name))?.into_iter().flatten().next();
        unsupported_reasons.insert(name.to_owned(), reason.clone());
        Ok(reason)
    }

    /// Checks one node for the type `name`. `SCAN` serves as the probe, because it rejects an unknown `TYPE`.
    fn unsupported_reason_on(&self, node: &mut Connection, name: &str) -> Result<Option<String>> {
        node.send(&["SCAN", "0", "COUNT", "1", "TYPE", name])?;
        match node.receive()? {
            Value::Error(message) if message.contains("unknown type") => {}
            Value::Error(message) => return Err(node.refusal(&message)),
            _ => return Ok(None),
        }
        if ONLY_IN_REDIS.contains(&name) {
            return Ok(Some(format!("the Redis module type {name}, which no Valkey module can load")));
        }
        Ok(Some(format!(
            "the type {name}, which requires a module that the cluster does not have{}; add it to \
             spec.modules",
            parenthesised_modules(self.names.difference(&node.modules()?), "only the source has")
        )))
    }

    /// Returns an error message suffix that lists the source's modules that the node lacks. It is empty
    /// unless the command name contains a dot, as module commands do.
    pub(crate) fn missing_modules_hint(&self, command: &[u8], node: &mut Connection) -> Result<String> {
        if !command.contains(&b'.') {
            return Ok(String::new());
        }
        let loaded = node.modules()?;
        // Never blame `vectorset`: every Redis 8 lists it as a module, and it cannot have provided this
        // command, because its commands have no dot.
        let missing = self.names.difference(&loaded).filter(|name| *name != "vectorset");
        Ok(parenthesised_modules(missing, "spec.modules is missing"))
    }

    /// Records that a module type's auxiliary data was skipped.
    pub(super) fn record_skipped(&self, name: String) {
        locked(&self.skipped).insert(name);
    }

    /// Returns a warning that lists the skipped module data, if any.
    pub(crate) fn warning(&self) -> Option<String> {
        let types: Vec<String> = locked(&self.skipped).iter().cloned().collect();
        (!types.is_empty()).then(|| {
            format!(
                "module data not tied to a key, such as search indexes, was not loaded and must be \
                 recreated; affected types: {}{}",
                types.join(", "),
                parenthesised_modules(self.names.iter(), "the source has")
            )
        })
    }
}

/// Formats a parenthetical remark that lists these modules, or an empty string if there are none.
fn parenthesised_modules<'a>(modules: impl Iterator<Item = &'a String>, prefix: &str) -> String {
    match &modules.map(String::as_str).collect::<Vec<_>>()[..] {
        [] => String::new(),
        [one] => format!(" ({prefix} the module {one})"),
        several => format!(" ({prefix} the modules {})", several.join(", ")),
    }
}
