//! Splits a Pod's memory limit between data, buffers, slot migrations and a fork reserve.

use std::collections::BTreeMap;

use super::pacing::unthrottled_limit;
use super::resident::Resident;
use super::setting_values::{buffer_limits, parse_bytes, without_quotes};
use super::valkey_config::{
    BACKLOG, BUFFER_LIMITS, BUS_BUFFER, CLIENT_MEMORY, MAXMEMORY, TRACKED_KEYS, UNCOUNTED_REPLIES,
};

/// The percentage of the limit used for `maxmemory`. Never lower it, or running clusters would evict
/// keys or reject writes.
pub const DATA_PERCENT: u64 = 65;
/// The replication backlog size when there is no memory limit, in bytes.
pub const DEFAULT_BACKLOG: u64 = 64 << 20;
/// The limit is divided by this to size the backlog and each slot migration.
const BACKLOG_DIVISOR: u64 = 32;
/// How many slot migrations' worth of data must fit in the receiving primary's replica buffer.
pub const MIGRATIONS_IN_BUFFER: u64 = 3;
/// The minimum backlog size, in bytes.
const SMALLEST_BACKLOG: u64 = 1 << 20;
/// The unreclaimable memory of an empty server, in bytes (4 to 8 MB on Valkey 8.0.1 to 9.1.2).
const EMPTY_SERVER_BYTES: u64 = 8 << 20;
/// The allowance for fragmentation, as a percentage of the data.
const FRAGMENTATION_PERCENT: u64 = 5;
/// The percentage of spare memory (the limit minus data and server overhead) used for the replica buffer.
const REPLICA_PERCENT: u64 = 45;
/// The percentage of spare memory used for client buffers. The remainder is reserved for forks.
const CLIENT_PERCENT: u64 = 30;
/// The memory for one key in the client tracking table, in bytes.
const TRACKED_KEY_BYTES: u64 = 128;
/// Valkey's default for [`TRACKED_KEYS`].
const DEFAULT_TRACKED_KEYS: u64 = 1_000_000;
/// Valkey's default output buffer limits for non-replica clients.
const NON_REPLICA_LIMITS: [(&str, &str); 2] = [("normal", "0 0 0"), ("pubsub", "33554432 8388608 60")];

/// How a node's container memory limit is allocated. All sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBudget {
    /// The container's memory limit.
    pub limit: u64,
    /// `maxmemory`: keys, values and the backlog.
    pub data: u64,
    /// `repl-backlog-size`: recent writes for replicas that reconnect. Valkey counts it as data.
    pub backlog: u64,
    /// Overhead: the memory of an empty server, plus an allowance for fragmentation.
    pub server: u64,
    /// The shared buffer for writes that replicas have not read yet. A replica that falls further
    /// behind is disconnected.
    pub replica_buffer: u64,
    /// `maxmemory-clients`: the total for all client buffers. When it is exceeded, the clients with the
    /// largest buffers are disconnected.
    pub client_buffers: u64,
    /// The amount of data per slot migration. The receiving primary forwards it to its replicas, so it must fit in
    /// that primary's replica buffer.
    pub migration: u64,
}

impl MemoryBudget {
    /// Computes the budget for a memory limit. Values in `config` (`spec.config`) take precedence. An
    /// "unlimited" value counts as the whole limit, and a `maxmemory` above the limit is ignored
    /// because it is never applied.
    pub fn new(limit: u64, config: &BTreeMap<String, String>) -> Self {
        let configured_maxmemory = match setting(config, MAXMEMORY).and_then(parse_bytes) {
            Some(size) if size <= limit => Some(size_or_limit(size, limit)),
            _ => None,
        };
        let backlog_share = (limit / BACKLOG_DIVISOR).max(SMALLEST_BACKLOG);
        // The backlog counts towards `maxmemory`, so the default `maxmemory` grows by any backlog beyond
        // `DEFAULT_BACKLOG`. An explicit `maxmemory` cannot grow, so the backlog is capped instead.
        let default_backlog =
            if configured_maxmemory.is_some() { backlog_share.min(DEFAULT_BACKLOG) } else { backlog_share };
        let default_data = percent_of(limit, DATA_PERCENT) + backlog_share.saturating_sub(DEFAULT_BACKLOG);
        let data = configured_maxmemory.unwrap_or(default_data);
        let default_spare = spare_memory(limit, default_data);
        let spare_bytes = spare_memory(limit, data).clamp(default_spare / 2, default_spare);
        let client_buffers = match setting(config, CLIENT_MEMORY).and_then(|value| client_memory(value, data))
        {
            Some(size) => size_or_limit(size, limit),
            None => percent_of(spare_bytes, CLIENT_PERCENT),
        };
        let replica_buffer = match setting(config, BUFFER_LIMITS).and_then(replica_limit) {
            Some(size) => size_or_limit(size, limit),
            None => percent_of(spare_bytes, REPLICA_PERCENT),
        };
        Self {
            limit,
            data,
            backlog: setting(config, BACKLOG).and_then(parse_bytes).unwrap_or(default_backlog),
            server: server_overhead(limit, data),
            replica_buffer,
            client_buffers,
            migration: backlog_share.min(data / 8).min(replica_buffer / MIGRATIONS_IN_BUFFER),
        }
    }

    /// Returns the node's maximum memory usage without a fork. Only `spec.config` overrides can push
    /// this above the limit.
    pub fn peak_without_fork(&self) -> u64 {
        [self.server, self.replica_buffer, self.client_buffers]
            .into_iter()
            .fold(self.data, u64::saturating_add)
    }

    /// Returns the memory left for a fork's copy-on-write pages when all buffers are full. A fork can
    /// also use any memory that data and buffers leave free.
    pub fn fork_reserve(&self) -> u64 {
        self.limit.saturating_sub(self.peak_without_fork())
    }

    /// Whether a node that uses this many bytes has room for a fork that copies every page, while
    /// all its buffers are full.
    pub fn has_room_for_fork(&self, used: u64) -> bool {
        used.saturating_mul(2) <= self.data.saturating_add(self.fork_reserve())
    }

    /// Returns how many more bytes a node with this memory usage needs to fork without throttling; 0 if its own limit
    /// is enough. The result is in whole MiB, and allows for the replica buffer to fill halfway during the fork.
    pub fn fork_shortfall(&self, resident: &Resident) -> u64 {
        let server_bytes = resident.total.max(resident.allocated);
        if unthrottled_limit(server_bytes, self.replica_buffer) <= self.limit {
            return 0;
        }
        let needed = unthrottled_limit(server_bytes + self.replica_buffer / 2, self.replica_buffer);
        (needed - self.limit).div_ceil(1 << 20) << 20
    }

    /// Returns the limit for the messages that are queued for one peer on the cluster bus, in bytes. Peers share
    /// the messages, so it also bounds the total.
    ///
    /// It exceeds the client buffers, so any message that a client can send also fits. The queue counts towards
    /// `maxmemory`, and so needs no share of its own.
    fn bus_buffer(&self) -> u64 {
        self.client_buffers
            .saturating_add(self.client_buffers / 2)
            .max(self.replica_buffer.min(self.limit / 7))
    }

    /// Returns how many keys client-side caching may track. Beyond that, the node invalidates keys early.
    fn tracked_keys(&self) -> u64 {
        (self.limit / 16 / TRACKED_KEY_BYTES).clamp(1, DEFAULT_TRACKED_KEYS)
    }

    /// Returns the settings that keep the buffers of a node within this budget. Older versions lack some of
    /// them. The output buffer limits list only the client classes that `config` omits, because Valkey merges them.
    pub fn buffer_settings(&self, config: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let sizes = [
            (BACKLOG, self.backlog),
            (CLIENT_MEMORY, self.client_buffers),
            (BUS_BUFFER, self.bus_buffer()),
            (TRACKED_KEYS, self.tracked_keys()),
        ];
        let sizes = sizes.into_iter().chain(UNCOUNTED_REPLIES.map(|key| (key, 0)));
        let mut settings: BTreeMap<_, _> =
            sizes.map(|(key, size)| (key.to_owned(), size.to_string())).collect();

        let configured_classes = setting(config, BUFFER_LIMITS).map_or_default(buffer_limits);
        let replica = format!("{} 0 0", self.replica_buffer);
        let mut classes = Vec::new();
        for (class, limits) in NON_REPLICA_LIMITS.into_iter().chain([("replica", replica.as_str())]) {
            if !configured_classes.contains_key(class) {
                classes.push(format!("{class} {limits}"));
            }
        }
        if !classes.is_empty() {
            settings.insert(BUFFER_LIMITS.to_owned(), classes.join(" "));
        }
        settings
    }

    /// Returns the lowest memory limit that leaves room for `data` bytes of data.
    pub fn limit_for(data: u64) -> u64 {
        data / DATA_PERCENT * 100 + (data % DATA_PERCENT * 100).div_ceil(DATA_PERCENT)
    }
}

/// Returns `percent` percent of `size`, rounded down.
pub fn percent_of(size: u64, percent: u64) -> u64 {
    (size / 100).saturating_mul(percent).saturating_add(size % 100 * percent / 100)
}

fn setting<'a>(config: &'a BTreeMap<String, String>, key: &str) -> Option<&'a str> {
    config.get(key).map(|value| without_quotes(value))
}

/// Returns `size`, or the whole memory limit if `size` is 0, which Valkey treats as unlimited.
fn size_or_limit(size: u64, limit: u64) -> u64 {
    if size == 0 { limit } else { size }
}

fn server_overhead(limit: u64, data: u64) -> u64 {
    EMPTY_SERVER_BYTES.min(limit / 8) + percent_of(data, FRAGMENTATION_PERCENT)
}

/// Returns the memory left for buffers and a fork.
pub(super) fn spare_memory(limit: u64, data: u64) -> u64 {
    limit.saturating_sub(data).saturating_sub(server_overhead(limit, data))
}

/// Parses `maxmemory-clients`: a size, or a percentage of `maxmemory`.
fn client_memory(value: &str, data: u64) -> Option<u64> {
    match value.strip_suffix('%') {
        Some(share) => share.parse().ok().filter(|share| *share <= 100).map(|share| percent_of(data, share)),
        None => parse_bytes(value),
    }
}

/// Extracts the replica hard limit from a `client-output-buffer-limit` value.
fn replica_limit(value: &str) -> Option<u64> {
    buffer_limits(value).get("replica")?.first()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn config(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn budget_fits_limit_and_preserves_key_capacity() {
        for limit in (25..64).flat_map(|bits| [1 << bits, (1 << bits) + (1 << (bits - 1)) + 7]) {
            let budget = MemoryBudget::new(limit, &BTreeMap::new());
            assert!(budget.fork_reserve() >= limit / 25, "{budget:?}");
            assert!(budget.backlog < budget.replica_buffer, "{budget:?}");
            assert!(budget.migration * 3 <= budget.replica_buffer, "{budget:?}");
            let key_capacity = percent_of(limit, 65) - (limit / 32).min(64 * MIB);
            assert_eq!(budget.data - budget.backlog, key_capacity, "{budget:?}");
            assert!(percent_of(MemoryBudget::limit_for(key_capacity), 65) >= key_capacity);
        }
        assert_eq!(MemoryBudget::new(1 << 30, &BTreeMap::new()).data, 697_932_185);
    }

    #[test]
    fn spec_values_override_defaults() {
        let budget_with = |pairs| MemoryBudget::new(1024 * MIB, &config(pairs));
        let (usual, larger) = (budget_with(&[]), budget_with(&[("maxmemory", "800mb")]));
        assert_eq!(larger.data, 800 * MIB);
        assert!(larger.replica_buffer < usual.replica_buffer && larger.fork_reserve() > 0);
        assert_eq!(budget_with(&[("maxmemory", "2gb")]), usual);
        assert_eq!(
            budget_with(&[("maxmemory", "500mb"), ("maxmemory-clients", "10%")]).client_buffers,
            50 * MIB
        );
        for too_much in [
            &[("maxmemory", "950mb")],
            &[("maxmemory", "0")],
            &[("maxmemory-clients", "0")],
            &[("client-output-buffer-limit", "normal 0 0 0 slave 512mb 256mb 60")],
        ] {
            assert!(budget_with(too_much).peak_without_fork() > 1024 * MIB, "{too_much:?}");
        }
    }

    #[test]
    fn explicit_maxmemory_caps_backlog() {
        assert_eq!(MemoryBudget::new(64 << 30, &config(&[("maxmemory", "40gb")])).backlog, 64 * MIB);
    }

    #[test]
    fn skips_client_classes_given_in_spec() {
        let spec_config =
            config(&[("client-output-buffer-limit", "pubsub 1mb 0 0"), ("maxmemory-clients", "5mb")]);
        let expected = config(&[
            ("client-output-buffer-limit", "normal 0 0 0 replica 15401484 0 0"),
            ("cluster-link-sendbuf-limit", "15401484"),
            ("tracking-table-max-keys", "65536"),
            ("maxmemory-clients", "5242880"),
            ("min-io-threads-avoid-copy-reply", "0"),
            ("min-string-size-avoid-copy-reply", "0"),
            ("min-string-size-avoid-copy-reply-threaded", "0"),
            ("repl-backlog-size", "4194304"),
        ]);
        assert_eq!(MemoryBudget::new(128 * MIB, &spec_config).buffer_settings(&spec_config), expected);
    }
}
