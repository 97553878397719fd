//! Members with different modules: which may replicate from each other, and which may get slots.
//!
//! See docs/contribute/design/configuration.md.

use crate::model::modules::{ON_WRITE_ERROR, PANIC_ON_REPLICAS};
use crate::model::{Advice, BlockReason, Blocked, NodeReport, Shard};
use crate::view::{ClusterView, Member};

/// Whether the node must be configured to exit on a replicated write that it cannot apply, rather than skip
/// it. This applies while it lacks a module that another member has. Once set, it stays set while any node is
/// unresponsive, because that node may have the module.
///
/// A stale member is left as it is, since the setting would hide that it may have skipped writes.
pub(crate) fn must_exit_on_write_error(v: &ClusterView<'_>, m: &Member<'_>, node: &NodeReport) -> bool {
    let is_set = m.pod.original_config.contains_key(ON_WRITE_ERROR)
        && node.config.get(ON_WRITE_ERROR).is_some_and(|behavior| behavior == PANIC_ON_REPLICAS);
    let has_unresponsive_node = || !v.listed_ids_without_reply().is_empty();
    (v.lacks_a_module(node) && (is_set || !m.is_stale())) || (is_set && has_unresponsive_node())
}

/// Whether every member could replicate from any other member of the shard without skipping writes.
pub(crate) fn can_all_replicate(v: &ClusterView<'_>, shard: Shard) -> bool {
    let mut nodes = v.members(shard).iter().filter(|m| !m.is_stale()).filter_map(Member::node);
    nodes.all(|node| !v.lacks_a_module(node) || node.exits_on_write_error())
}

/// Whether the member is still building its search indexes. valkey-search 1.0 rebuilds them after each
/// full sync, because it does not save tag and numeric indexes. Queries miss keys until it finishes.
pub(crate) fn is_indexing(m: &Member<'_>) -> bool {
    m.node().is_some_and(|node| node.modules.is_indexing)
}

/// Returns the wait message for a planned failover, if a replica in this shard is building its search
/// indexes.
pub(crate) fn indexing_wait(v: &ClusterView<'_>, shard: Shard) -> Option<String> {
    let replica = v.synced_replicas(shard).iter().find(|m| is_indexing(m))?;
    Some(format!("Waiting for {} to build its search indexes", replica.pod.name))
}

/// Returns the problem to report for a new Pod that failed while missing one of its primary's modules.
pub(crate) fn missing_module_problem(v: &ClusterView<'_>, failed: &Member<'_>) -> Option<Blocked> {
    let shard = failed.pod.shard;
    let (primary, node) = v.primary(shard).filter(|(_, node)| !node.modules.is_empty())?;
    if failed.pod.killed || !failed.pod.original_config.contains_key(ON_WRITE_ERROR) {
        return None;
    }
    let paths = primary.pod.module_paths.iter().filter(|path| !failed.pod.module_paths.contains(path));
    let removed = paths.map(String::as_str).collect::<Vec<_>>().join(", ");
    let names = node.modules.names().collect::<Vec<_>>().join(", ");
    let problem = format!(
        "Cannot add a replica to shard {shard}: {} exited without {removed}, which {} has loaded (modules: \
         {names}). The data requires that module",
        failed.pod.name, primary.pod.name
    );
    let advice = Advice::new(problem, "add it back to spec.modules, or delete its data");
    (!removed.is_empty()).then(|| Blocked::new(BlockReason::ModuleMissing, Some(shard), advice))
}
