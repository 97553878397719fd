//! Settings that have two names. The operator uses only one of them, so that its rules agree on each setting.

use std::collections::BTreeMap;

/// Each alias that `spec.config` accepts, with the name that the operator uses. That is the newer one, unless
/// Valkey 8.0 lacks it. A test compares this list with real servers.
pub const ALIASES: [(&str, &str); 13] = [
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
    ("hash-max-ziplist-entries", "hash-max-listpack-entries"),
    ("hash-max-ziplist-value", "hash-max-listpack-value"),
    ("list-max-ziplist-size", "list-max-listpack-size"),
    ("lua-time-limit", "busy-reply-threshold"),
    ("min-slaves-max-lag", "min-replicas-max-lag"),
    ("min-slaves-to-write", "min-replicas-to-write"),
    ("slave-ignore-maxmemory", "replica-ignore-maxmemory"),
    ("slave-lazy-flush", "replica-lazy-flush"),
    ("slave-serve-stale-data", "replica-serve-stale-data"),
    ("zset-max-ziplist-entries", "zset-max-listpack-entries"),
    ("zset-max-ziplist-value", "zset-max-listpack-value"),
];

/// Returns the name that the operator uses, if `key` is an alias.
pub fn main_name(key: &str) -> Option<&'static str> {
    ALIASES.iter().find(|(alias, _)| *alias == key).map(|(_, name)| *name)
}

/// Renames the aliases. One that contradicts the main name stays, and is refused later.
pub fn with_main_names(mut config: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for (alias, name) in ALIASES {
        let Some(value) = config.remove(alias) else { continue };
        let is_contradicted = config.get(name).is_some_and(|other| *other != value);
        config.insert(if is_contradicted { alias } else { name }.to_owned(), value);
    }
    config
}
