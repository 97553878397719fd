//! What a load needs of modules, and what it leaves out.
//!
//! A snapshot names the type of a value, such as `ReJSON-RL`, and not its module. The type decides,
//! since Redis and Valkey have modules of different names for one type. The names of the source's
//! modules only complete the sentences.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::targets::Targets;
use crate::error::{Error, Result};
use crate::node::{Connection, Value};

/// The modules of a backup or of a server that is imported.
#[derive(Default)]
pub(crate) struct SourceModules {
    names: BTreeSet<String>,
    /// The types that all targets know.
    known: Mutex<BTreeSet<String>>,
    /// The types with data that belongs to no key. No command loads such data.
    left_out: Mutex<BTreeSet<String>>,
}

impl SourceModules {
    pub(crate) fn named(names: impl IntoIterator<Item = String>) -> Self {
        Self { names: names.into_iter().collect(), ..Self::default() }
    }

    /// Refuses keys of this type unless all targets have a module for it.
    pub(crate) fn check_type(&self, targets: &Targets<'_>, name: &str) -> Result<()> {
        let mut known = locked(&self.known);
        if !known.contains(name) {
            targets.on_each(|_, node| self.check_type_on(node, name))?;
            known.insert(name.to_owned());
        }
        Ok(())
    }

    fn check_type_on(&self, node: &mut Connection, name: &str) -> Result<()> {
        let loaded = node.modules()?;
        // Without modules, the user of a restore may not scan.
        if !loaded.is_empty() {
            node.send(&["SCAN", "0", "COUNT", "1", "TYPE", name])?;
            match node.receive()? {
                Value::Error(words) if words.contains("unknown type") => {}
                Value::Error(words) => return Err(node.refusal(&words)),
                _ => return Ok(()),
            }
        }
        Err(Error::Refused(format!(
            "the data has keys of the type {name}, which needs a module that the cluster lacks{}; add it to \
             spec.modules",
            remark(self.names.difference(&loaded), "only the source has")
        )))
    }

    /// Returns the modules of the source that this node lacks, as the end of a sentence.
    pub(crate) fn lacking_on(&self, node: &mut Connection) -> Result<String> {
        Ok(remark(self.names.difference(&node.modules()?), "spec.modules lacks"))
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
                "module data that belongs to no key, such as search indexes, was not loaded and has to be created \
                 again: that of the type {}{}",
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

fn locked(set: &Mutex<BTreeSet<String>>) -> MutexGuard<'_, BTreeSet<String>> {
    set.lock().unwrap_or_else(PoisonError::into_inner)
}
