//! Warnings about modules that are not loaded or only partially work in this cluster.

use std::collections::BTreeSet;

use crate::model::Desired;
use crate::model::modules::{BUNDLE, SEARCH, USE_COORDINATOR, uses_coordinator};
use crate::view::ClusterView;

/// Warns if the `valkey-bundle` image runs without modules. The operator bypasses the image's
/// entrypoint, which would have loaded them.
pub(super) fn modules_not_loaded(desired: &Desired) -> Option<String> {
    let name = desired.template.image.rsplit('/').next()?.split([':', '@']).next()?;
    (name == BUNDLE && desired.template.modules.is_empty()).then(|| {
        "The valkey-bundle image is running without its modules; list the ones you need in spec.modules, \
         such as {path: /usr/lib/valkey/libjson.so}"
            .to_owned()
    })
}

/// Returns a message if a module may prevent full syncs, or searches only one of several shards.
pub(super) fn module_limitations(v: &ClusterView<'_>) -> Option<String> {
    let loaded = || v.responding().flat_map(|(_, node)| &node.modules.options);
    let needs_file: BTreeSet<&String> =
        loaded().filter(|(_, options)| !options.handles_io_errors).map(|(name, _)| name).collect();
    let cannot_sync = |name| {
        format!(
            "Module {name} does not declare handle-io-errors. If it defines a data type, no replica can \
             sync because Pods have no disk; use a version that declares it"
        )
    };
    let mut all: Vec<String> = needs_file.into_iter().map(cannot_sync).collect();
    let desired = &v.snapshot.desired;
    if desired.shards > 1
        && loaded().any(|(name, _)| name == SEARCH)
        && !uses_coordinator(&desired.template.modules)
    {
        all.push(format!(
            "Module {SEARCH} searches only the shard that receives the query; add {USE_COORDINATOR} to its \
             args"
        ));
    }
    (!all.is_empty()).then(|| all.join("; "))
}
