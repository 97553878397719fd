//! What a load needs of modules, and what it leaves out.
//!
//! A snapshot names the type of a value, such as `ReJSON-RL`, and not its module. The type decides,
//! since Redis and Valkey have modules of different names for one type. The names of the source's
//! modules only complete the sentences.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use super::targets::Targets;
use crate::error::Result;
use crate::node::{Connection, Value};
use crate::parallel::locked;

/// The types of the modules for probabilistic data, time series, graphs and vector sets in Redis Stack and
/// Redis 8. The Bloom filters of valkey-bloom have another type, `bloomfltr`.
const ONLY_IN_REDIS: [&str; 8] =
    ["MBbloom--", "MBbloomCF", "CMSk-TYPE", "TopK-TYPE", "TDIS-TYPE", "TSDB-TYPE", "graphdata", "vectorset"];

/// The modules of a backup or of a server that is imported.
#[derive(Default)]
pub(crate) struct SourceModules {
    names: BTreeSet<String>,
    /// The answer of the targets for each type.
    obstacles: Mutex<BTreeMap<String, Option<String>>>,
    /// The types with data that belongs to no key. No command loads such data.
    left_out: Mutex<BTreeSet<String>>,
}

impl SourceModules {
    pub(crate) fn named(names: impl IntoIterator<Item = String>) -> Self {
        Self { names: names.into_iter().collect(), ..Self::default() }
    }

    /// Returns why the targets cannot load keys of this type; `None` if all have a module for it.
    pub(crate) fn obstacle_to(&self, targets: &Targets<'_>, name: &str) -> Result<Option<String>> {
        let mut obstacles = locked(&self.obstacles);
        if let Some(known) = obstacles.get(name) {
            return Ok(known.clone());
        }
        let found = targets.on_each(|_, node| self.obstacle_on(node, name))?.into_iter().flatten().next();
        obstacles.insert(name.to_owned(), found.clone());
        Ok(found)
    }

    fn obstacle_on(&self, node: &mut Connection, name: &str) -> Result<Option<String>> {
        node.send(&["SCAN", "0", "COUNT", "1", "TYPE", name])?;
        match node.receive()? {
            Value::Error(words) if words.contains("unknown type") => {}
            Value::Error(words) => return Err(node.refusal(&words)),
            _ => return Ok(None),
        }
        if ONLY_IN_REDIS.contains(&name) {
            return Ok(Some(format!("the Redis module type {name}, which no Valkey module can load")));
        }
        Ok(Some(format!(
            "the type {name}, which requires a module that the cluster does not have{}; add it to \
             spec.modules",
            remark(self.names.difference(&node.modules()?), "only the source has")
        )))
    }

    /// Returns the module of the source that may have this command and that the node lacks, as the end of a
    /// sentence. The commands of modules have a dot in their names.
    pub(crate) fn lacking_for(&self, command: &[u8], node: &mut Connection) -> Result<String> {
        if !command.contains(&b'.') {
            return Ok(String::new());
        }
        let loaded = node.modules()?;
        // Redis 8 has this one built in, and its commands have no dot.
        let lacking = self.names.difference(&loaded).filter(|name| *name != "vectorset");
        Ok(remark(lacking, "spec.modules is missing"))
    }

    /// Notes that a snapshot has data of this type that belongs to no key.
    pub(super) fn leave_out(&self, name: String) {
        locked(&self.left_out).insert(name);
    }

    /// Says what was left out.
    pub(crate) fn warning(&self) -> Option<String> {
        let types: Vec<String> = locked(&self.left_out).iter().cloned().collect();
        (!types.is_empty()).then(|| {
            format!(
                "module data not tied to a key, such as search indexes, was not loaded and must be \
                 recreated; affected types: {}{}",
                types.join(", "),
                remark(self.names.iter(), "the source has")
            )
        })
    }
}

/// Returns a remark in parentheses that ends with these modules; nothing if there are none.
fn remark<'a>(modules: impl Iterator<Item = &'a String>, start: &str) -> String {
    match &modules.map(String::as_str).collect::<Vec<_>>()[..] {
        [] => String::new(),
        [one] => format!(" ({start} the module {one})"),
        several => format!(" ({start} the modules {})", several.join(", ")),
    }
}
