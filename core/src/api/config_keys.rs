//! Classifies Valkey settings as operator-managed (rejected in `spec.config`), startup-only, or
//! changeable at runtime.
//!
//! This module lists the managed settings, and [`valkey_config::IMMUTABLE`] lists the startup-only
//! settings. All others can be changed at runtime, so each setting is in exactly one class.

use crate::model::valkey_config;

/// A group of operator-managed settings that are rejected in `spec.config` with the same message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManagedClass {
    /// Short group name, used in the ID of the group's validation rule.
    pub name: &'static str,
    /// Setting names, including the legacy aliases that Valkey still accepts.
    pub keys: &'static [&'static str],
    /// Name prefixes that also put a setting in this group.
    pub prefixes: &'static [&'static str],
    /// Why the setting is rejected and what to use instead. Follows the setting name in the message.
    pub why: &'static str,
}

impl ManagedClass {
    /// Whether the setting belongs to this group.
    pub fn holds(&self, key: &str) -> bool {
        self.keys.contains(&key) || self.prefixes.iter().any(|p| key.starts_with(p))
    }
}

/// The settings that are rejected in `spec.config`.
///
/// The names come from `CONFIG GET *` on Valkey 8.0.1, 8.1.1 and 9.1.2, plus the directives that are
/// only valid in a configuration file (`user`, `include`, `loadmodule`, `rename-command`).
pub const MANAGED: &[ManagedClass] = &[
    ManagedClass {
        name: "network",
        keys: &[
            "availability-zone",
            "bind",
            "bind-source-addr",
            "cluster-port",
            "cluster-preferred-endpoint-type",
            "port",
            "protected-mode",
            "unixsocket",
            "unixsocketgroup",
            "unixsocketperm",
        ],
        prefixes: &["cluster-announce-", "rdma-", "replica-announce", "slave-announce-"],
        why: "must not be set: addresses and ports are managed by the operator (6379 for clients, 16379 for \
            the cluster bus); remove it and use the cluster's Service",
    },
    ManagedClass {
        name: "membership",
        keys: &[
            "cluster-allow-replica-migration",
            "cluster-blacklist-ttl",
            "cluster-config-file",
            "cluster-config-save-behavior",
            "cluster-enabled",
            "cluster-manual-failover-timeout",
            "cluster-migration-barrier",
            "cluster-replica-no-failover",
            "cluster-replica-validity-factor",
            "cluster-slave-no-failover",
            "cluster-slave-validity-factor",
            "repl-ping-replica-period",
            "repl-ping-slave-period",
            "replica-priority",
            "replica-read-only",
            "replicaof",
            "slave-priority",
            "slave-read-only",
            "slaveof",
        ],
        prefixes: &[],
        why: "must not be set: membership and replication are managed by the operator; remove it and set spec.shards and spec.replicas",
    },
    ManagedClass {
        name: "persistence",
        keys: &[
            "appenddirname",
            "appendfilename",
            "appendfsync",
            "appendonly",
            "dbfilename",
            "dir",
            "no-appendfsync-on-rewrite",
            "rdb-del-sync-files",
            "repl-diskless-sync",
            "save",
        ],
        prefixes: &["aof-", "auto-aof-"],
        why: "must not be set: Pods have no disk, and data is kept in memory across workers; remove it and \
            raise spec.replicas for more copies",
    },
    ManagedClass {
        name: "access",
        keys: &[
            "aclfile",
            "enable-debug-command",
            "enable-module-command",
            "enable-protected-configs",
            "masterauth",
            "masteruser",
            "primaryauth",
            "primaryuser",
            "requirepass",
            "user",
        ],
        prefixes: &[],
        why: "must not be set: users and passwords are managed by the operator; remove it",
    },
    ManagedClass {
        name: "process",
        keys: &[
            "daemonize",
            "include",
            "loadmodule",
            "logfile",
            "pidfile",
            "rename-command",
            "shutdown-on-sigint",
            "shutdown-on-sigterm",
            "supervised",
        ],
        prefixes: &["syslog-"],
        why: "must not be set: the process, its log and its commands are managed by the operator; remove it, and list modules in spec.modules",
    },
    ManagedClass {
        name: "tls",
        keys: &[],
        prefixes: &["tls-"],
        why: "must not be set: TLS settings are managed by the operator; remove it and set spec.networking.tls",
    },
];

/// Who controls a setting, and when it takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// Managed by the operator and rejected in `spec.config`. Holds the group name.
    Managed(&'static str),
    /// Set by the user and only read at startup, so it is written to `valkey.conf` and changing it replaces the Pods.
    AtStart,
    /// Set by the user and applied at runtime with `CONFIG SET`. Includes unknown settings, because Valkey
    /// itself rejects a name that does not exist.
    Live,
}

/// Classifies a setting. `key` must be lowercase, which admission enforces.
pub fn owner(key: &str) -> Owner {
    if let Some(class) = MANAGED.iter().find(|class| class.holds(key)) {
        return Owner::Managed(class.name);
    }
    if valkey_config::is_live(key) { Owner::Live } else { Owner::AtStart }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `CONFIG SET` results recorded from real nodes: the setting name, then one column per version
    /// (ok, immutable, protected or absent).
    const CONFIG_SET_RESULTS: &str = include_str!("../../tests/golden/config-set.txt");

    #[test]
    fn immutable_settings_are_never_live() {
        let mut immutable_count = 0;
        for line in CONFIG_SET_RESULTS.lines().filter(|l| !l.starts_with('#')) {
            let mut columns = line.split_whitespace();
            let key = columns.next().unwrap();
            let is_immutable = columns.any(|result| result == "immutable" || result == "protected");
            immutable_count += usize::from(is_immutable);
            match owner(key) {
                Owner::Live => assert!(!is_immutable, "{key} cannot be changed live"),
                Owner::AtStart => assert!(is_immutable, "{key} can be changed live everywhere"),
                Owner::Managed(_) => {}
            }
        }
        assert!(immutable_count > 30, "only {immutable_count} immutable settings were parsed");
    }

    #[test]
    fn startup_settings_exist_in_valkey() {
        for key in valkey_config::IMMUTABLE {
            assert!(CONFIG_SET_RESULTS.lines().any(|l| l.split_whitespace().next() == Some(key)), "{key}");
        }
    }

    #[test]
    fn setting_groups_are_disjoint() {
        for key in valkey_config::IMMUTABLE {
            let class = MANAGED.iter().find(|c| c.holds(key));
            assert!(class.is_none(), "{key} is in {class:?}");
        }
        for class in MANAGED {
            for key in class.keys {
                let group_count = MANAGED.iter().filter(|c| c.holds(key)).count();
                assert_eq!(group_count, 1, "{key}");
            }
        }
    }

    #[test]
    fn common_settings_are_live() {
        for key in
            ["maxmemory", "maxmemory-policy", "timeout", "cluster-node-timeout", "notify-keyspace-events"]
        {
            assert_eq!(owner(key), Owner::Live, "{key}");
        }
        assert_eq!(owner("port"), Owner::Managed("network"));
        assert_eq!(owner("cluster-announce-ip"), Owner::Managed("network"));
        assert_eq!(owner("tls-port"), Owner::Managed("tls"));
        assert_eq!(owner("databases"), Owner::AtStart);
    }
}
