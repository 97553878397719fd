//! Collects the function libraries in a journal, and loads the ones that it ends with.

use valkey_cluster_core::model::functions::Libraries;
use valkey_cluster_core::model::transfer::LibraryLog;
use valkey_cluster_core::protocol::rdb::libraries_in;
use valkey_cluster_core::protocol::writes::is_one_of;

use super::targets::{Targets, wait_for_replicas};
use crate::error::{Error, Result};

/// Adds a `FUNCTION` command from a replication stream to the shard's log. `at` is its position in the journal.
pub(crate) fn log_libraries(log: &mut LibraryLog, args: &[&[u8]], at: u64) -> Result<()> {
    match args {
        [_, action, .., code] if is_one_of(action, &["LOAD"]) => log.load(code, at),
        [_, action, deleted] if is_one_of(action, &["DELETE"]) => {
            log.delete(|name| name.as_bytes() == *deleted, at);
        }
        [_, action, ..] if is_one_of(action, &["FLUSH"]) => log.delete(|_| true, at),
        [_, action, payload, policy @ ..] if is_one_of(action, &["RESTORE"]) => {
            log.delete(|_| policy.iter().any(|policy| is_one_of(policy, &["FLUSH"])), at);
            libraries_in(payload)?.iter().for_each(|code| log.load(code, at));
        }
        _ => {}
    }
    Ok(())
}

impl Targets<'_> {
    /// Applies the log's [changes](LibraryLog::changes_from) to all targets. Returns why any library was rejected, as
    /// happens if two shards had the same function in different libraries.
    pub(crate) fn change_libraries(&self, log: &LibraryLog, common: &Libraries) -> Result<Option<String>> {
        let mut changes: Vec<_> = log.changes_from(common).collect();
        if changes.is_empty() {
            return Ok(None);
        }
        // A deletion may free a function's name.
        changes.sort_by_key(|(_, library)| !library.is_deleted());
        let rejections = self.on_each(|_, node| {
            let mut rejection = None;
            for (name, library) in &changes {
                // Load even a deleted library. The operator only spreads a deletion that the node has executed, and
                // may not have copied the library to it yet.
                let mut result = node.call(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", &library.code]);
                if library.is_deleted() {
                    result = result.and_then(|_| node.call(&["FUNCTION", "DELETE", name]));
                }
                match result {
                    Err(error @ Error::Rejected { .. }) => {
                        rejection = Some(format!("the function library {name} was not restored ({error})"));
                    }
                    other => drop(other?),
                }
            }
            wait_for_replicas(node).map(|()| rejection)
        })?;
        Ok(rejections.into_iter().flatten().next())
    }
}
