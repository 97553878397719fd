//! Sorts Valkey settings into managed ones (refused by name), those read at start only, and those
//! changed live.
//!
//! Pure. The refused names are listed here. Which of the others a running node does not change is
//! in [`valkey_config::IMMUTABLE`], so that no setting is in two places or in none.

use crate::model::valkey_config;

/// A group of settings that the operator manages. `spec.config` refuses all of them with the same
/// message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManagedClass {
    /// Short name of the group, part of the id of its rule.
    pub name: &'static str,
    /// Names of the settings, in old and new spelling, because Valkey accepts both.
    pub keys: &'static [&'static str],
    /// Every setting whose name starts with one of these belongs to the group, too.
    pub prefixes: &'static [&'static str],
    /// Reason, and what to write instead. Follows the name of the setting in the message.
    pub why: &'static str,
}

impl ManagedClass {
    /// Whether the setting belongs to this group.
    pub fn holds(&self, key: &str) -> bool {
        self.keys.contains(&key) || self.prefixes.iter().any(|p| key.starts_with(p))
    }
}

/// The settings that `spec.config` refuses.
///
/// Source of the names: `CONFIG GET *` of Valkey 8.0.1, 8.1.1 and 9.1.2, and the directives that
/// only a configuration file can contain (user, include, loadmodule, rename-command).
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

/// What controls a setting, and when it takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// Managed by the operator and refused in `spec.config`. Contains the name of the group.
    Managed(&'static str),
    /// Set by the user and read when a node starts: part of `valkey.conf` and of the revision.
    AtStart,
    /// Set by the user and changed with `CONFIG SET` on a running node. Includes every unknown
    /// name: the reply of the node shows whether the setting exists.
    Live,
}

/// Returns what controls the setting. `key` must be in lower case, as admission requires.
pub fn owner(key: &str) -> Owner {
    if let Some(class) = MANAGED.iter().find(|class| class.holds(key)) {
        return Owner::Managed(class.name);
    }
    if valkey_config::is_live(key) { Owner::Live } else { Owner::AtStart }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replies of real nodes: name of the setting, then one column for each version (ok, immutable,
    /// protected, absent).
    const MEASURED: &str = include_str!("../../tests/golden/config-set.txt");

    #[test]
    fn every_setting_that_a_server_calls_immutable_is_managed_or_read_at_start() {
        let mut immutable = 0;
        for line in MEASURED.lines().filter(|l| !l.starts_with('#')) {
            let mut words = line.split_whitespace();
            let key = words.next().unwrap();
            let fixed = words.any(|answer| answer == "immutable" || answer == "protected");
            immutable += usize::from(fixed);
            match owner(key) {
                Owner::Live => assert!(!fixed, "{key} cannot be changed live"),
                Owner::AtStart => assert!(fixed, "{key} can be changed live everywhere"),
                Owner::Managed(_) => {}
            }
        }
        assert!(immutable > 30, "the table was read: {immutable}");
    }

    #[test]
    fn every_known_name_read_at_start_exists_in_some_version() {
        for key in valkey_config::IMMUTABLE {
            assert!(MEASURED.lines().any(|l| l.split_whitespace().next() == Some(key)), "{key}");
        }
    }

    #[test]
    fn every_setting_belongs_to_one_group_only() {
        for key in valkey_config::IMMUTABLE {
            let class = MANAGED.iter().find(|c| c.holds(key));
            assert!(class.is_none(), "{key} is in {class:?}");
        }
        for class in MANAGED {
            for key in class.keys {
                let holders = MANAGED.iter().filter(|c| c.holds(key)).count();
                assert_eq!(holders, 1, "{key}");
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
