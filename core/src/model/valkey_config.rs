//! Valkey settings, and whether each is applied at runtime or through the configuration file.
//!
//! Immutable settings are written to `valkey.conf` and are part of the Pod revision, so changing one replaces the
//! Pods. All other settings are changed at runtime, so no Pod has to be replaced.

use std::collections::{BTreeMap, BTreeSet};

use super::acl::AppliedValues;
use super::desired::Desired;
use super::ids::Version;
use super::memory_pressure::defrag::{ACTIVE_DEFRAG, DEFRAG_SETTINGS};
use super::modules::ON_WRITE_ERROR;
use super::node::{NODENAME, NodeReport, PRIMARY_USER, WORKING_DIRECTORY};
use super::pod::Pod;
pub use super::setting_names::MAXMEMORY;
use super::setting_values;
use super::transfer::journal::CONFIRMATION_POLICY;
use super::writes::{MAX_LAG, MIN_REPLICAS, STOP_AFTER_FAILED_SNAPSHOT};

/// Node timeout during formation, in milliseconds. `cluster_state` becomes ok once a majority has
/// been connected for clamp(timeout, 500, 5000) ms (`clusterUpdateState` of Valkey 8.0 to 9.1).
pub const FORMING_TIMEOUT_MS: u32 = 500;

/// The node timeout during formation, in milliseconds, when too many nodes are forming at once to use
/// [`FORMING_TIMEOUT_MS`]. At 500 ms, pings overload 100 nodes (measured: formation took 13.7 s instead of 4.0 s).
pub const FORMING_TIMEOUT_LARGE_MS: u32 = 1000;

/// How long the old primary pauses writes during a planned failover, in milliseconds. If it resumes
/// before learning that the replica has won, the new writes are lost. With 1000 ms and a message delay
/// of 1.6 s, 8 failovers on 9.1.2 lost 468 writes. On the other hand, a failed attempt blocks writes
/// for the full timeout.
pub const MANUAL_FAILOVER_TIMEOUT_MS: u32 = 2000;

/// `repl-timeout` in seconds: how long a replication link may be idle before it is considered down.
pub const REPLICATION_TIMEOUT_S: u32 = 20;

/// Setting for how long a peer may be unresponsive before it is suspected of failure, in milliseconds.
pub const NODE_TIMEOUT: &str = "cluster-node-timeout";

/// Setting for the interval between pings to each peer, in milliseconds. It is hidden, so `CONFIG GET`
/// only returns it when queried by its exact name.
pub const PING_INTERVAL: &str = "cluster-ping-interval";

/// Setting that makes a crashing node test all its memory before it exits. Its sockets stay open meanwhile, so it looks
/// busy instead of dead: with 300 MB, writes stalled for up to 2.3 s (measured on Valkey 9.1.2).
pub const CRASH_MEMORY_TEST: &str = "crash-memcheck-enabled";

/// First version with atomic slot migration (`CLUSTER MIGRATESLOTS`).
pub const SLOT_MIGRATION_SINCE: Version = Version::new(9, 0, 0);

/// User-configurable settings that cannot be changed at runtime. They go into the configuration file
/// and are part of the Pod revision.
///
/// For each of them, `CONFIG SET` replies "can't set immutable config" on at least one of Valkey 8.0.1,
/// 8.1.1 and 9.1.2. A test checks this list against the replies recorded in
/// `core/tests/golden/config-set.txt`. Once a cluster has running nodes, `resources::start_settings`
/// also detects immutable settings from those nodes' replies.
pub const IMMUTABLE: &[&str] = &[
    "always-show-logo",
    "bgsave-cpulist",
    "bio-cpulist",
    CLUSTER_DATABASES,
    DATABASES,
    "disable-thp",
    "hash-seed",
    IO_THREADS,
    THREADS_DO_READS,
    "mptcp",
    "rdbchecksum",
    "repl-mptcp",
    "server-cpulist",
    "set-proc-title",
    "socket-mark-id",
    "tcp-backlog",
];

/// Setting for the number of databases outside cluster mode. It has no effect in a cluster.
pub const DATABASES: &str = "databases";
/// Setting for the number of databases in a cluster (Valkey 9.0 and later; default 1).
pub const CLUSTER_DATABASES: &str = "cluster-databases";
/// First version with [`CLUSTER_DATABASES`].
pub const DATABASES_SINCE: Version = Version::new(9, 0, 0);
/// Setting for the number of I/O threads.
const IO_THREADS: &str = "io-threads";
/// Setting that makes I/O threads handle reads too (Valkey 8.0 only; later versions accept and ignore
/// it).
pub const THREADS_DO_READS: &str = "io-threads-do-reads";
/// The settings that limit the size of a command's argument.
pub const ARGUMENT_LIMITS: [&str; 2] = ["proto-max-bulk-len", "client-query-buffer-limit"];
/// Setting for which keys a node evicts when it reaches [`MAXMEMORY`].
pub const MAXMEMORY_POLICY: &str = "maxmemory-policy";
/// Setting for the size of the replication backlog, which holds recent writes for replicas that
/// reconnect after a short interruption.
pub const BACKLOG: &str = "repl-backlog-size";

/// Setting for the per-client output buffer limits, by client class.
pub const BUFFER_LIMITS: &str = "client-output-buffer-limit";

/// Setting that limits the total size of all client buffers.
pub const CLIENT_MEMORY: &str = "maxmemory-clients";

/// Setting that limits the messages queued for one peer on the cluster bus, which carries `PUBLISH`. A link that
/// exceeds it is closed and reopened.
pub const BUS_BUFFER: &str = "cluster-link-sendbuf-limit";

/// Setting in which the operator records the usual `maxmemory` while it is lowered. It has no other effect, because
/// nodes have no append-only file.
pub const MAXMEMORY_RECORD: &str = "auto-aof-rewrite-min-size";

/// Setting that limits the number of keys tracked for client-side caching.
pub const TRACKED_KEYS: &str = "tracking-table-max-keys";

/// Settings for Valkey 9's zero-copy replies. These replies are not charged to any client, so
/// [`CLIENT_MEMORY`] does not limit them: six stalled subscribers held 145 MiB instead of 11 MiB
/// (measured on 9.1.2). A value of 0 disables each setting.
pub const UNCOUNTED_REPLIES: [&str; 3] = [
    "min-io-threads-avoid-copy-reply",
    "min-string-size-avoid-copy-reply",
    "min-string-size-avoid-copy-reply-threaded",
];

/// Setting that compresses values in a full sync. With values of 8 to 30 kB, it makes the forked process use as
/// much memory as the dataset itself (Valkey 8.1.1 and 9.1.2) and doubles the sync time.
pub const COMPRESSION: &str = "rdbcompression";

/// Setting for how long a primary waits before forking for a full sync, in seconds.
pub const SYNC_DELAY: &str = "repl-diskless-sync-delay";

/// The maximum [`SYNC_DELAY`], which postpones full syncs until the operator lowers it. Waiting
/// replicas keep their keys.
pub const POSTPONE_SYNCS: &str = "2147483647";

/// Setting for the number of waiting replicas that starts a full sync regardless of [`SYNC_DELAY`]. Under a memory
/// limit, the operator uses it only to mark its own write pauses: it is either 0 (disabled) or [`GUARD_MARKER_VALUE`].
pub const GUARD_MARKER_SETTING: &str = "repl-diskless-sync-max-replicas";

/// The [`GUARD_MARKER_SETTING`] value while a fork guard has paused the node's writes. It is too high to be reached, so
/// it behaves like 0. It tells the next operator process that it may lift the pause.
pub const GUARD_MARKER_VALUE: &str = "2147483647";

/// Whether a node's settings contain `GUARD_MARKER_VALUE`, which marks a write pause as the operator's own.
pub fn is_marked_by_guard(settings: &BTreeMap<String, String>) -> bool {
    settings.get(GUARD_MARKER_SETTING).is_some_and(|value| value == GUARD_MARKER_VALUE)
}

/// Setting that controls how a non-empty replica loads a full sync.
pub const SYNC_LOAD: &str = "repl-diskless-load";

/// Setting for how many bytes of a full sync a node loads before it answers commands again.
pub const LOADING_INTERVAL: &str = "loading-process-events-interval-bytes";
/// The default [`LOADING_INTERVAL`]. At 2 Mbit/s, a batch takes 0.13 s, and one of Valkey's default 2 MiB takes 8 s
/// (Valkey 8.0 to 9.1).
pub const LOADING_INTERVAL_BYTES: u32 = 32 * 1024;

/// Setting that makes a replica buffer new writes during a full sync. It is always off: applying a buffer of 33 MiB
/// takes up to 340 MiB of resident memory (measured on Valkey 9.1.2).
pub const DUAL_CHANNEL: &str = "dual-channel-replication-enabled";

/// The [`SYNC_LOAD`] mode for a node whose modules do not support `swapdb`. An empty node can still sync without a
/// file. A non-empty node needs a file, and blocks for 5 s each time it fails to open it (measured on Valkey 8.0.1 to
/// 9.1.2).
pub const LOAD_WITHOUT_SWAPDB: &str = "on-empty-db";

/// Setting that suspends key expiration (Valkey 8.1 and later). It is used during an import, where the source
/// decides when keys expire and sends the deletions.
pub const IMPORT_MODE: &str = "import-mode";
/// The setting for keyspace notifications. It is empty while a shard is being loaded.
pub const KEYSPACE_EVENTS: &str = "notify-keyspace-events";

/// Setting that controls whether a disconnected replica serves reads. With `no`, it replies
/// `MASTERDOWN`, even to `PING`.
pub const SERVE_STALE_DATA: &str = "replica-serve-stale-data";

/// Setting that enables per-slot CPU and network statistics.
pub const SLOT_STATISTICS: &str = "cluster-slot-stats-enabled";

/// Settings that keep a node from writing files, which would count against the container's memory.
/// `swapdb` is the only diskless load mode that keeps the old keys until a full sync is complete.
pub const WITHOUT_FILES: [(&str, &str); 4] =
    [("appendonly", "no"), ("save", ""), ("repl-diskless-sync", "yes"), (SYNC_LOAD, "swapdb")];

/// First version that can change `io-threads` on a running node.
const LIVE_THREADS_SINCE: Version = Version::new(9, 0, 0);

/// Whether `key` is applied at runtime rather than through `valkey.conf`, as far as is known without
/// querying a node.
pub fn is_live(key: &str) -> bool {
    !IMMUTABLE.contains(&key)
}

/// Like [`is_live`], for a specific Valkey version.
pub fn is_live_on(key: &str, version: Version) -> bool {
    is_live(key) || (key == IO_THREADS && version >= LIVE_THREADS_SINCE)
}

/// Returns the `spec.config` settings that go into the configuration file.
pub fn start_settings(desired: &Desired) -> impl Iterator<Item = (&str, &str)> {
    let resolved = desired.template.startup_config.as_ref();
    let all = resolved.unwrap_or(&desired.config).iter();
    all.filter(move |(key, _)| resolved.is_some() || !is_live(key)).map(|(k, v)| (k.as_str(), v.as_str()))
}

/// Validates the value of an [`IMMUTABLE`] setting. With an invalid value, Valkey exits at startup and
/// reports the reason only in its log.
///
/// # Errors
/// Describes the valid values.
pub fn check_start_value(key: &str, value: &str) -> Result<(), String> {
    let check_range = |minimum: u32, maximum: u32| {
        let fits = value.parse::<u32>().is_ok_and(|n| (minimum..=maximum).contains(&n));
        if fits { Ok(()) } else { Err(format!("use a number from {minimum} to {maximum}")) }
    };
    match key {
        DATABASES | CLUSTER_DATABASES => check_range(1, i32::MAX.unsigned_abs()),
        IO_THREADS => check_range(1, 256),
        "tcp-backlog" => check_range(0, i32::MAX.unsigned_abs()),
        "socket-mark-id" => check_range(0, u32::MAX),
        "always-show-logo" | "disable-thp" | THREADS_DO_READS | "mptcp" | "rdbchecksum" | "repl-mptcp"
        | "set-proc-title" => {
            let is_boolean = ["yes", "no"].iter().any(|word| value.eq_ignore_ascii_case(word));
            if is_boolean { Ok(()) } else { Err("use yes or no".to_owned()) }
        }
        _ => Ok(()),
    }
}

/// Returns the settings to read from the nodes in each reconciliation: the operator-managed settings,
/// plus any that `spec.config` sets now or has previously changed on these Pods.
pub fn settings_to_read<'a>(desired: &'a Desired, pods: impl IntoIterator<Item = &'a Pod>) -> Vec<String> {
    let managed = [
        NODE_TIMEOUT,
        PING_INTERVAL,
        CRASH_MEMORY_TEST,
        LOADING_INTERVAL,
        "cluster-replica-no-failover",
        "cluster-manual-failover-timeout",
        NODENAME,
        "shutdown-on-sigterm",
        MAXMEMORY,
        BACKLOG,
        CLUSTER_DATABASES,
        BUFFER_LIMITS,
        CLIENT_MEMORY,
        COMPRESSION,
        SYNC_DELAY,
        GUARD_MARKER_SETTING,
        WORKING_DIRECTORY,
        PRIMARY_USER,
        MIN_REPLICAS,
        MAX_LAG,
        CONFIRMATION_POLICY,
        STOP_AFTER_FAILED_SNAPSHOT,
        IMPORT_MODE,
        KEYSPACE_EVENTS,
        ON_WRITE_ERROR,
        DUAL_CHANNEL,
        SERVE_STALE_DATA,
    ];
    let memory_settings = WITHOUT_FILES.map(|(key, _)| key).into_iter().chain(UNCOUNTED_REPLIES);
    let mut managed: Vec<&str> = managed.into_iter().chain(memory_settings).collect();
    let pods: Vec<&Pod> = pods.into_iter().collect();
    if pods.iter().any(|p| p.memory_limit.is_some()) {
        let with_limit = [BUS_BUFFER, TRACKED_KEYS, MAXMEMORY_RECORD, ACTIVE_DEFRAG];
        managed.extend(with_limit.into_iter().chain(DEFRAG_SETTINGS));
    }
    let announced = super::addresses::announcement::SETTINGS;
    let mut keys: Vec<String> = managed.iter().chain(&announced).map(|k| (*k).to_owned()).collect();
    if desired.template.tls.is_some() || pods.iter().any(|p| p.has_certificates) {
        keys.extend(
            super::certificates::SETTINGS.into_iter().chain(super::tls_mode::SETTINGS).map(str::to_owned),
        );
    }
    let changed_keys = pods.into_iter().flat_map(|p| p.original_config.keys());
    let statistics = desired.balance.map(|_| SLOT_STATISTICS);
    let extra_keys: BTreeSet<&str> =
        desired.config.keys().chain(changed_keys).map(String::as_str).chain(statistics).collect();
    keys.extend(extra_keys.into_iter().filter(|k| !managed.contains(k)).map(str::to_owned));
    keys
}

/// Returns the operator's values for timeouts and failovers on a node of this version.
pub fn managed_settings(version: Version, node_timeout_ms: u32) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::from([
        (NODE_TIMEOUT.to_owned(), node_timeout_ms.to_string()),
        (CRASH_MEMORY_TEST.to_owned(), "no".to_owned()),
        (LOADING_INTERVAL.to_owned(), LOADING_INTERVAL_BYTES.to_string()),
    ]);
    if version >= Version::new(8, 1, 0) {
        settings.insert("cluster-manual-failover-timeout".to_owned(), MANUAL_FAILOVER_TIMEOUT_MS.to_string());
    }
    if version >= Version::new(9, 0, 0) {
        settings.insert("shutdown-on-sigterm".to_owned(), "failover".to_owned());
    }
    settings
}

/// Whether the desired value for `key` is in effect. The node must report either an equivalent value or
/// the same string that was read back when the value was set.
pub fn is_in_effect(node: &NodeReport, key: &str, desired_value: &str, applied: &AppliedValues) -> bool {
    let Some(actual) = node.config.get(key) else { return false };
    setting_values::is_same_value(key, actual, desired_value)
        || stored_reply(node, key, applied)
            .is_some_and(|(set, read_back)| set == desired_value && read_back.as_ref() == Ok(actual))
}

/// Returns the node's error message if it rejected exactly this value.
pub fn stored_refusal<'a>(
    node: &NodeReport,
    key: &str,
    desired_value: &str,
    applied: &'a AppliedValues,
) -> Option<&'a str> {
    let (set, reply) = stored_reply(node, key, applied)?;
    reply.as_ref().err().filter(|_| set == desired_value).map(String::as_str)
}

/// Whether the node has rejected `key` as immutable.
pub fn is_reported_immutable(node: &NodeReport, key: &str, applied: &AppliedValues) -> bool {
    let reply = stored_reply(node, key, applied).and_then(|(_, reply)| reply.as_ref().err());
    reply.is_some_and(|error| error.contains("immutable config"))
}

/// Returns the value that was last set, and the resulting read-back value or error.
fn stored_reply<'a>(
    node: &NodeReport,
    key: &str,
    applied: &'a AppliedValues,
) -> Option<&'a (String, Result<String, String>)> {
    applied.get(&(node.id.clone(), key.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validates_startup_values() {
        for (key, value) in
            [("databases", "0"), ("io-threads", "abc"), ("io-threads", " 2"), ("disable-thp", "True")]
        {
            assert!(check_start_value(key, value).is_err(), "{key} {value}");
        }
        for (key, value) in
            [("cluster-databases", "16"), ("io-threads", "4"), ("disable-thp", "YES"), ("bio-cpulist", "0-3")]
        {
            assert_eq!(check_start_value(key, value), Ok(()), "{key} {value}");
        }
    }

    #[test]
    fn io_threads_are_live_since_valkey_9() {
        assert!(
            is_live_on("io-threads", Version::new(9, 0, 0))
                && !is_live_on("io-threads", Version::new(8, 1, 1))
        );
        assert!(
            is_live_on("maxmemory", Version::new(8, 0, 1)) && !is_live_on("databases", Version::new(9, 1, 2))
        );
    }

    #[test]
    fn omits_settings_unsupported_by_version() {
        let settings_for = |version| managed_settings(version, 2000);
        assert!(!settings_for(Version::new(8, 0, 1)).contains_key("cluster-manual-failover-timeout"));
        assert!(settings_for(Version::new(8, 1, 1)).contains_key("cluster-manual-failover-timeout"));
        assert_eq!(settings_for(Version::new(9, 1, 2))["shutdown-on-sigterm"], "failover");
    }
}
