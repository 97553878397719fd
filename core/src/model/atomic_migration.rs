//! The settings that rule out an atomic slot migration.

use std::collections::BTreeMap;

use super::setting_values::without_quotes;
use super::valkey_config::{CLUSTER_DATABASES, MAXMEMORY_POLICY};

/// Whether these settings allow more than one database, which rules out an atomic migration to or from the node.
///
/// The target forwards the import's `SELECT` to its replicas without noting it, and later omits or misplaces its own.
/// It also applies the source's writes to the last database of the snapshot (measured on Valkey 9.1.2). Clients can
/// use an empty database at any time, so only the setting counts. It cannot change while the node runs.
pub fn allows_several_databases(settings: &BTreeMap<String, String>) -> bool {
    settings.get(CLUSTER_DATABASES).is_some_and(|count| without_quotes(count) != "1")
}

/// Whether these settings allow evictions, which rules out an atomic migration to the node.
///
/// The target does not replicate the evictions that an import causes (measured on Valkey 9.1.2). Clients can fill it at
/// any time, so only the policy counts.
pub fn allows_evictions(settings: &BTreeMap<String, String>) -> bool {
    settings
        .get(MAXMEMORY_POLICY)
        .is_some_and(|policy| !without_quotes(policy).eq_ignore_ascii_case("noeviction"))
}
