//! Warnings about modules that are not loaded or only partially work in this cluster.

use std::collections::BTreeSet;

use crate::model::modules::{BUNDLE, SEARCH, USE_COORDINATOR, uses_coordinator};
use crate::model::{Advice, Desired};
use crate::view::ClusterView;

/// Warns if the `valkey-bundle` image runs without modules. The operator bypasses the image's
/// entrypoint, which would have loaded them.
pub(super) fn modules_not_loaded(desired: &Desired) -> Option<Advice> {
    let name = desired.template.image.rsplit('/').next()?.split([':', '@']).next()?;
    (name == BUNDLE && desired.template.modules.is_empty()).then(|| {
        Advice::new(
            "The valkey-bundle image is running without its modules",
            "list the ones you need in spec.modules, such as {path: /usr/lib/valkey/libjson.so}",
        )
    })
}

/// Warns about each module that may prevent full syncs, or searches only one of several shards.
pub(super) fn module_limitations(v: &ClusterView<'_>) -> Vec<Advice> {
    let loaded = || v.responding().flat_map(|(_, node)| &node.modules.options);
    let needs_file: BTreeSet<&String> =
        loaded().filter(|(_, options)| !options.handles_io_errors).map(|(name, _)| name).collect();
    let cannot_sync = |name| {
        let problem = format!(
            "Module {name} does not declare handle-io-errors. If it defines a data type, no replica can \
             sync because Pods have no disk"
        );
        Advice::new(problem, "use a version that declares it")
    };
    let mut all: Vec<Advice> = needs_file.into_iter().map(cannot_sync).collect();
    let desired = &v.snapshot.desired;
    if desired.shards > 1
        && loaded().any(|(name, _)| name == SEARCH)
        && !uses_coordinator(&desired.template.modules)
    {
        let problem = format!("Module {SEARCH} searches only the shard that receives the query");
        all.push(Advice::new(problem, format!("add {USE_COORDINATOR} to its args")));
    }
    all
}
