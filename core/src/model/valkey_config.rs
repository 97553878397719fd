//! Settings of Valkey: which ones are changed on the running node, and which ones are in its
//! configuration file.
//!
//! Settings that a running node refuses to change are written to `valkey.conf` and are part of the
//! revision. All others are changed on the running node, so that no Pod has to be replaced.

use std::collections::{BTreeMap, BTreeSet};

use super::acl::{self, AppliedValues};
use super::desired::Desired;
use super::ids::Version;
use super::modules::ON_WRITE_ERROR;
use super::node::{DIRECTORY, NODENAME, NodeReport, PRIMARY_USER};
use super::pod::Pod;
use super::setting_values;
use super::transfer::journal::TERMS;
use super::writes::{MAX_LAG, MIN_REPLICAS, STOP_AFTER_FAILED_SNAPSHOT};

/// Node timeout during formation, in milliseconds. `cluster_state` becomes ok once a majority has
/// been connected for clamp(timeout, 500, 5000) ms (`clusterUpdateState` of Valkey 8.0 to 9.1).
pub const FORMING_TIMEOUT_MS: u32 = 500;

/// Node timeout during the formation of clusters that exceed the operator's budget of nodes with
/// the lowest one, in milliseconds. With 500 ms, 100 nodes are overloaded by pings (measured:
/// 13.7 s instead of 4.0 s).
pub const FORMING_TIMEOUT_LARGE_MS: u32 = 1000;

/// Milliseconds after which the old primary of a hand-over accepts writes again. If the replica has
/// won by then and the message is late, these writes are lost: 468 of them in 8 hand-overs on 9.1.2
/// with 1000 ms and messages that were 1.6 s late. A hand-over that fails holds the writes for as
/// long.
pub const MANUAL_FAILOVER_TIMEOUT_MS: u32 = 2000;

/// `repl-timeout` in seconds: for so long a replication link may carry nothing and still be up.
pub const REPLICATION_TIMEOUT_S: u32 = 20;

/// Setting with the milliseconds without a reply after which a node suspects another one.
pub const NODE_TIMEOUT: &str = "cluster-node-timeout";

/// Setting with the milliseconds between two pings to each other node. It is hidden: `CONFIG GET`
/// shows it only by its full name.
pub const PING_INTERVAL: &str = "cluster-ping-interval";

/// Shortest default of [`PING_INTERVAL`] in milliseconds. The other nodes then wait for a lost
/// primary by the time the operator has noticed its loss.
const SHORTEST_PING_INTERVAL_MS: usize = 250;

/// Milliseconds of [`PING_INTERVAL`] for each node, so that a node sends at most 40 pings a second.
const PING_INTERVAL_MS_A_NODE: usize = 25;

/// First version with slot migration (`CLUSTER MIGRATESLOTS`).
pub const SLOT_MIGRATION_SINCE: Version = Version::new(9, 0, 0);

/// Settings that a user may set and that a running node does not change. They are in the
/// configuration file and part of a Pod's revision.
///
/// Measured: `CONFIG SET` of at least one of Valkey 8.0.1, 8.1.1 and 9.1.2 replies "can't set
/// immutable config" (all replies: `core/tests/golden/config-set.txt`; a test compares this list
/// with that table). The list is used for clusters without running nodes; for others
/// `resources::start_settings` also learns from the nodes.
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

/// Setting with the number of databases outside cluster mode. It has no effect in a cluster.
pub const DATABASES: &str = "databases";
/// Setting with the number of databases in a cluster (Valkey 9.0 and later; default 1).
pub const CLUSTER_DATABASES: &str = "cluster-databases";
/// Setting with the number of threads for client connections.
const IO_THREADS: &str = "io-threads";
/// Setting that defines whether these threads also read (only Valkey 8.0; later versions accept and
/// ignore it).
pub const THREADS_DO_READS: &str = "io-threads-do-reads";
/// Setting with the memory limit for the data.
pub const MAXMEMORY: &str = "maxmemory";
/// Setting with the size of the replication backlog: recent writes that a primary keeps for
/// replicas that reconnect after a short interruption.
pub const BACKLOG: &str = "repl-backlog-size";

/// Setting with the limits for the output that waits for one client, by its class.
pub const BUFFER_LIMITS: &str = "client-output-buffer-limit";

/// Setting with the limit for the buffers of all clients together.
pub const CLIENT_MEMORY: &str = "maxmemory-clients";

/// Settings with which Valkey 9 sends large replies without copying them. It charges such a reply
/// to no client, so [`CLIENT_MEMORY`] does not limit it: six subscribers that did not read held
/// 145 MiB instead of 11 MiB (measured on 9.1.2). The value 0 switches each of them off.
pub const UNCOUNTED_REPLIES: [&str; 3] = [
    "min-io-threads-avoid-copy-reply",
    "min-string-size-avoid-copy-reply",
    "min-string-size-avoid-copy-reply-threaded",
];

/// Setting that compresses values in a full sync. With values of 8 to 30 kB the child then takes as
/// much memory again as the data (Valkey 8.1.1 and 9.1.2), and a sync takes twice as long.
pub const COMPRESSION: &str = "rdbcompression";

/// Setting with the seconds that a primary waits before it forks for a full sync.
pub const SYNC_DELAY: &str = "repl-diskless-sync-delay";

/// The highest [`SYNC_DELAY`]. Replicas wait, and keep their keys, until the operator lowers it.
pub const SYNCS_WAIT: &str = "2147483647";

/// Setting with the number of waiting replicas from which a full sync begins despite
/// [`SYNC_DELAY`]. Under a memory limit it is 0, which means never, or [`GUARDED`].
pub const GUARD_MARK: &str = "repl-diskless-sync-max-replicas";

/// The value of [`GUARD_MARK`] while the pause of a node is that of a guard. It has the effect of 0,
/// and tells the next operator that it may lift the pause.
pub const GUARDED: &str = "2147483647";

/// Whether the node with these settings has the mark of a guard.
pub fn is_marked_by_guard(settings: &BTreeMap<String, String>) -> bool {
    settings.get(GUARD_MARK).is_some_and(|value| value == GUARDED)
}

/// Setting with the way in which a replica with keys receives a full sync.
pub const SYNC_LOAD: &str = "repl-diskless-load";

/// Setting with which a replica gets the writes during a full sync on a second connection.
pub const DUAL_CHANNEL: &str = "dual-channel-replication-enabled";

/// Settings of a node whose modules do not allow `swapdb`. It needs no file while it is empty. With
/// keys it does, and blocks for 5 s whenever it fails to open one. With two channels it would try
/// that at once and again and again, and so never reply (measured on Valkey 8.0.1 to 9.1.2).
pub const WITHOUT_SWAP: [(&str, &str); 2] = [(SYNC_LOAD, "on-empty-db"), (DUAL_CHANNEL, "no")];

/// Setting that keeps keys from expiring, because an import brings their deletions (Valkey 8.1 and
/// later).
pub const IMPORT_MODE: &str = "import-mode";

/// Setting that defines whether a replica without a link to its primary answers reads. With `no`
/// it replies `MASTERDOWN`, also to `PING`.
pub const SERVE_STALE_DATA: &str = "replica-serve-stale-data";

/// Setting that counts the time and the traffic of each slot.
pub const SLOT_STATISTICS: &str = "cluster-slot-stats-enabled";

/// Settings that keep a node from writing files, which would count as memory of its container.
/// `swapdb` is the only way to load a full sync that needs no file and keeps the old keys until it
/// is complete.
pub const WITHOUT_FILES: [(&str, &str); 4] =
    [("appendonly", "no"), ("save", ""), ("repl-diskless-sync", "yes"), (SYNC_LOAD, "swapdb")];

/// First version that can change `io-threads` on a running node.
const LIVE_THREADS_SINCE: Version = Version::new(9, 0, 0);

/// Whether `key` is changed on the running node instead of being written to `valkey.conf`, as far
/// as this is known without asking a node.
pub fn is_live(key: &str) -> bool {
    !IMMUTABLE.contains(&key)
}

/// Whether a running node of this version can change `key`, as far as known.
pub fn is_live_on(key: &str, version: Version) -> bool {
    is_live(key) || (key == IO_THREADS && version >= LIVE_THREADS_SINCE)
}

/// Returns the settings of `spec.config` that are in the configuration file.
pub fn start_settings(desired: &Desired) -> impl Iterator<Item = (&str, &str)> {
    let learned = desired.template.at_start.as_ref();
    let all = learned.unwrap_or(&desired.config).iter();
    all.filter(move |(key, _)| learned.is_some() || !is_live(key)).map(|(k, v)| (k.as_str(), v.as_str()))
}

/// Checks whether Valkey can start with this value of one of the [`IMMUTABLE`] settings. A node
/// with an invalid value ends immediately and reports the reason only in its log.
///
/// # Errors
/// What to write instead.
pub fn check_start_value(key: &str, value: &str) -> Result<(), String> {
    let number = |least: u32, most: u32| {
        let fits = value.parse::<u32>().is_ok_and(|n| (least..=most).contains(&n));
        if fits { Ok(()) } else { Err(format!("use a number from {least} to {most}")) }
    };
    match key {
        DATABASES | CLUSTER_DATABASES => number(1, i32::MAX.unsigned_abs()),
        IO_THREADS => number(1, 256),
        "tcp-backlog" => number(0, i32::MAX.unsigned_abs()),
        "socket-mark-id" => number(0, u32::MAX),
        "always-show-logo" | "disable-thp" | THREADS_DO_READS | "mptcp" | "rdbchecksum" | "repl-mptcp"
        | "set-proc-title" => {
            let known = ["yes", "no"].iter().any(|word| value.eq_ignore_ascii_case(word));
            if known { Ok(()) } else { Err("use yes or no".to_owned()) }
        }
        _ => Ok(()),
    }
}

/// Returns the settings that nodes are asked for in each pass: those that the operator manages,
/// those of `spec.config`, and those that `spec.config` changed earlier on one of these Pods.
pub fn settings_to_read<'a>(desired: &'a Desired, pods: impl IntoIterator<Item = &'a Pod>) -> Vec<String> {
    let managed = [
        NODE_TIMEOUT,
        PING_INTERVAL,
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
        GUARD_MARK,
        DIRECTORY,
        PRIMARY_USER,
        MIN_REPLICAS,
        MAX_LAG,
        TERMS,
        STOP_AFTER_FAILED_SNAPSHOT,
        IMPORT_MODE,
        ON_WRITE_ERROR,
        DUAL_CHANNEL,
        SERVE_STALE_DATA,
    ];
    let of_memory = WITHOUT_FILES.map(|(key, _)| key).into_iter().chain(UNCOUNTED_REPLIES);
    let managed: Vec<&str> = managed.into_iter().chain(of_memory).collect();
    let announced = super::addresses::announcement::SETTINGS;
    let mut keys: Vec<String> = managed.iter().chain(&announced).map(|k| (*k).to_owned()).collect();
    let pods: Vec<&Pod> = pods.into_iter().collect();
    if desired.template.tls.is_some() || pods.iter().any(|p| p.has_certificates) {
        keys.extend(
            super::certificates::SETTINGS.into_iter().chain(super::tls_mode::SETTINGS).map(str::to_owned),
        );
    }
    let noted = pods.into_iter().flat_map(|p| p.original_config.keys());
    let statistics = desired.balance.map(|_| SLOT_STATISTICS);
    let more: BTreeSet<&str> =
        desired.config.keys().chain(noted).map(String::as_str).chain(statistics).collect();
    keys.extend(more.into_iter().filter(|k| !managed.contains(k)).map(str::to_owned));
    keys
}

/// Returns the default of [`PING_INTERVAL`] in milliseconds. It is at most Valkey's own, which is
/// half of the node timeout.
pub fn ping_interval_ms(desired: &Desired, node_timeout_ms: u32) -> usize {
    let affordable = (desired.members() * PING_INTERVAL_MS_A_NODE).max(SHORTEST_PING_INTERVAL_MS);
    affordable.min(node_timeout_ms as usize / 2)
}

/// Returns the settings that the operator itself requires on a node of this version.
pub fn managed_settings(
    desired: &Desired,
    version: Version,
    node_timeout_ms: u32,
) -> BTreeMap<String, String> {
    let mut out = BTreeMap::from([(NODE_TIMEOUT.to_owned(), node_timeout_ms.to_string())]);
    if !desired.config.contains_key(PING_INTERVAL) {
        out.insert(PING_INTERVAL.to_owned(), ping_interval_ms(desired, node_timeout_ms).to_string());
    }
    if version >= Version::new(8, 1, 0) {
        out.insert("cluster-manual-failover-timeout".to_owned(), MANUAL_FAILOVER_TIMEOUT_MS.to_string());
    }
    if version >= Version::new(9, 0, 0) {
        out.insert("shutdown-on-sigterm".to_owned(), "failover".to_owned());
    }
    out
}

/// Whether the node has the value `wanted` for `key`: it shows an equal value, or the same text as
/// right after this value was set.
pub fn is_in_effect(node: &NodeReport, key: &str, wanted: &str, applied: &AppliedValues) -> bool {
    let Some(shown) = node.config.get(key) else { return false };
    setting_values::is_same_value(key, shown, wanted)
        || stored_answer(node, key, applied)
            .is_some_and(|(set, read_back)| set == wanted && read_back == shown)
}

/// Returns the node's error message if it refused exactly this value.
pub fn stored_refusal<'a>(
    node: &NodeReport,
    key: &str,
    wanted: &str,
    applied: &'a AppliedValues,
) -> Option<&'a str> {
    let (set, said) = stored_answer(node, key, applied)?;
    if set == wanted { acl::refusal_in(said) } else { None }
}

/// Whether the node has replied that it reads `key` only at its start.
pub fn is_read_once(node: &NodeReport, key: &str, applied: &AppliedValues) -> bool {
    let said = stored_answer(node, key, applied).and_then(|(_, said)| acl::refusal_in(said));
    said.is_some_and(|why| why.contains("immutable config"))
}

/// Returns the text that was last set, and what the node showed or replied then.
fn stored_answer<'a>(
    node: &NodeReport,
    key: &str,
    applied: &'a AppliedValues,
) -> Option<&'a (String, String)> {
    applied.get(&(node.id.clone(), key.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_no_server_starts_with_is_known() {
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
    fn threads_are_live_where_the_server_changes_them() {
        assert!(
            is_live_on("io-threads", Version::new(9, 0, 0))
                && !is_live_on("io-threads", Version::new(8, 1, 1))
        );
        assert!(
            is_live_on("maxmemory", Version::new(8, 0, 1)) && !is_live_on("databases", Version::new(9, 1, 2))
        );
    }

    #[test]
    fn newer_settings_are_not_sent_to_older_servers() {
        let on = |version| managed_settings(&Desired::default(), version, 2000);
        assert!(!on(Version::new(8, 0, 1)).contains_key("cluster-manual-failover-timeout"));
        assert!(on(Version::new(8, 1, 1)).contains_key("cluster-manual-failover-timeout"));
        assert_eq!(on(Version::new(9, 1, 2))["shutdown-on-sigterm"], "failover");
    }

    #[test]
    fn pings_become_rarer_with_the_nodes_but_not_rarer_than_in_valkey() {
        let of = |shards, node_timeout_ms| {
            ping_interval_ms(&Desired { shards, replicas: 1, ..Desired::default() }, node_timeout_ms)
        };
        assert_eq!([of(3, 6000), of(15, 6000), of(15, 500), of(500, 15_000)], [250, 750, 250, 7500]);
    }
}
