//! Parses `INFO`: `name:value` lines in sections.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Range;
use std::str::FromStr;

use super::error::ValkeyError;
use crate::model::balance::CommandTime;
use crate::model::copy_sample::CopySample;
use crate::model::key_counts::KeyCounts;
use crate::model::resident::{CODE_BYTES, Resident};
use crate::model::{Memory, Version, WriteState};

/// The maximum number of lines in a reply. Real replies are far shorter (Valkey 9.1.2: about 250 for `INFO
/// everything`).
const MAX_LINES: usize = 20_000;

/// A parsed `INFO` reply. Only a few fields are ever read, so they are stored as unsorted offsets into
/// the text.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Info {
    text: String,
    fields: Vec<Field>,
}

/// The byte offsets of one field in the reply.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Field {
    name: Range<usize>,
    value: Range<usize>,
}

impl Info {
    /// Parses the reply to `INFO`, with any sections, or to `CLUSTER INFO`.
    ///
    /// # Errors
    /// If it has more than 20,000 lines.
    pub fn parse(text: &str) -> Result<Self, ValkeyError> {
        let (mut fields, mut start) = (Vec::new(), 0);
        for (number, line) in text.split_inclusive('\n').enumerate() {
            if number >= MAX_LINES {
                return Err(ValkeyError::Protocol(format!("INFO has more than {MAX_LINES} lines")));
            }
            if !line.starts_with('#')
                && let Some(colon) = line.bytes().position(|byte| byte == b':')
            {
                let end = start + line.trim_ascii_end().len();
                fields.push(Field { name: start..start + colon, value: start + colon + 1..end });
            }
            start += line.len();
        }
        Ok(Self { text: text.to_owned(), fields })
    }

    /// Returns a value if the node reports it. If the name is repeated, this is its last value.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values(name).next_back()
    }

    /// Returns all values of a repeated field, such as `module`.
    pub(super) fn values(&self, name: &str) -> impl DoubleEndedIterator<Item = &str> {
        self.fields
            .iter()
            .filter(move |field| field.name.len() == name.len() && self.slice(&field.name) == name)
            .map(|field| self.slice(&field.value))
    }

    /// Returns the fields whose names start with `prefix`, sorted and deduplicated.
    pub(super) fn with_prefix(&self, prefix: &str) -> btree_map::IntoIter<&str, &str> {
        let mut matching = BTreeMap::new();
        for field in &self.fields {
            let name = self.slice(&field.name);
            if name.starts_with(prefix) {
                matching.insert(name, self.slice(&field.value));
            }
        }
        matching.into_iter()
    }

    fn slice(&self, range: &Range<usize>) -> &str {
        self.text.get(range.clone()).unwrap_or_default()
    }

    /// Returns a required field.
    pub fn text(&self, name: &str) -> Result<&str, ValkeyError> {
        self.get(name).ok_or_else(|| ValkeyError::Protocol(format!("{name} is missing")))
    }

    /// Returns a required numeric field.
    pub fn number<N: FromStr>(&self, name: &str) -> Result<N, ValkeyError> {
        let text = self.text(name)?;
        text.parse().map_err(|_| {
            ValkeyError::Protocol(format!("{name} is {text:?}, which is not a number in the valid range"))
        })
    }

    /// Whether a value is 1; `false` if the node does not report it.
    pub fn flag(&self, name: &str) -> bool {
        self.get(name) == Some("1")
    }

    /// Returns the version (section `server`). Valkey reports its Redis compatibility level as
    /// `redis_version`, so that field is only used if `valkey_version` is missing.
    pub fn version(&self) -> Result<Version, ValkeyError> {
        let text = match self.get("valkey_version") {
            Some(text) => text,
            None => self.text("redis_version")?,
        };
        text.parse().map_err(ValkeyError::Protocol)
    }

    /// Returns the uptime in milliseconds, with one-second resolution (section `server`).
    pub fn uptime_ms(&self) -> Result<i64, ValkeyError> {
        Ok(self.number::<i64>("uptime_in_seconds")?.saturating_mul(1000))
    }

    /// Returns the main thread's busy time in microseconds (section `cpu`). With `io-threads`, the
    /// thread spins while idle, and only Valkey 9.1 and later report a time that excludes the spinning.
    pub fn main_thread_us(&self, has_io_threads: bool) -> Option<u64> {
        let field_us = |name: &str| {
            let (seconds, fraction) =
                self.get(name)?.split_once('.').filter(|(_, digits)| digits.len() == 6)?;
            seconds.parse::<u64>().ok()?.checked_mul(1_000_000)?.checked_add(fraction.parse().ok()?)
        };
        if has_io_threads {
            return field_us("used_active_time_main_thread");
        }
        field_us("used_cpu_sys_main_thread")?.checked_add(field_us("used_cpu_user_main_thread")?)
    }

    /// Whether a dataset is being loaded, from a file or from the primary (section `persistence`).
    pub fn is_loading(&self) -> bool {
        self.flag("loading") || self.flag("async_loading")
    }

    /// Returns the memory usage (sections `memory` and `keyspace`, plus `errorstats` for rejected
    /// writes), or `None` if the `memory` section is missing.
    pub fn memory(&self) -> Option<Memory> {
        let bytes = |name: &str| self.get(name)?.parse::<u64>().ok();
        let not_counted = bytes("mem_not_counted_for_evict").unwrap_or(0);
        let expiring_keys = |(_, name, line)| parse_field::<u64>(name, line, "expires").unwrap_or(0);
        let expiring = self.databases().map(expiring_keys).fold(0, u64::saturating_add);
        let policy = self.get("maxmemory_policy").unwrap_or_default();
        let evicts_only_expiring = policy.starts_with("volatile-");
        Some(Memory {
            used: bytes("used_memory")?.saturating_sub(not_counted),
            data: bytes("used_memory_dataset")?,
            limit: bytes("maxmemory")?,
            evicts: policy.starts_with("allkeys-") || (evicts_only_expiring && expiring > 0),
            evicts_only_expiring,
            expiring_percent: u8::try_from(expiring.saturating_mul(100) / self.keys().unwrap_or(0).max(1))
                .unwrap_or(100),
            refused: self.errors("OOM"),
            databases: self.databases().map(|(n, ..)| n.saturating_add(1)).max().unwrap_or(0),
            libraries: bytes("number_of_libraries").unwrap_or(0),
            resident: self.resident(),
        })
    }

    /// Returns the resident memory (section `memory`).
    pub fn resident(&self) -> Resident {
        // `allocator_rss_bytes` includes jemalloc's metadata: 2.5% of the active pages (measured on Valkey 9.1.0).
        let metadata = self.count("allocator_active") / 32;
        let buffers = ["mem_not_counted_for_evict", "mem_clients_normal", "mem_cluster_links"];
        Resident {
            total: self.count("used_memory_rss").saturating_sub(CODE_BYTES),
            purgeable: self.count("allocator_rss_bytes").saturating_sub(metadata),
            allocated: self.count("used_memory"),
            buffers: buffers.into_iter().map(|name| self.count(name)).fold(0, u64::saturating_add),
        }
    }

    /// Returns how many error replies with this code the node has sent (section `errorstats`).
    pub fn errors(&self, code: &str) -> u64 {
        let line = self.get(&format!("errorstat_{code}"));
        line.and_then(|line| line.strip_prefix("count=")?.parse().ok()).unwrap_or(0)
    }

    /// Returns the names of the commands that have been called (section `commandstats`).
    pub fn commands(&self) -> impl Iterator<Item = &str> {
        self.with_prefix("cmdstat_").filter_map(|(field, _)| field.strip_prefix("cmdstat_"))
    }

    /// Returns a per-command counter, such as `calls` (section `commandstats`).
    pub fn command_count(&self, command: &str, counter: &str) -> u64 {
        let mut pairs = self.get(&format!("cmdstat_{command}")).unwrap_or_default().split(',');
        pairs.find_map(|pair| pair.strip_prefix(counter)?.strip_prefix('=')?.parse().ok()).unwrap_or(0)
    }

    /// Returns the index, field name and value for each non-empty database (section `keyspace`).
    fn databases(&self) -> impl Iterator<Item = (u32, &str, &str)> {
        let number = |name: &str| name.strip_prefix("db")?.parse::<u32>().ok();
        self.with_prefix("db").filter_map(move |(name, line)| Some((number(name)?, name, line)))
    }

    /// Returns the number of keys in all databases (section `keyspace`).
    pub fn keys(&self) -> Result<u64, ValkeyError> {
        self.databases()
            .map(|(_, name, line)| parse_field::<u64>(name, line, "keys"))
            .try_fold(0, |sum: u64, keys| Ok(sum.saturating_add(keys?)))
    }

    /// Returns the number of keys in each database (section `keyspace`), including those that have expired but are not
    /// deleted yet.
    pub fn key_counts(&self) -> Result<KeyCounts, ValkeyError> {
        let counts =
            self.databases().map(|(number, name, line)| Ok((number, parse_field(name, line, "keys")?)));
        counts.filter(|count| !matches!(count, Ok((_, 0)))).collect()
    }

    /// Returns the key counts with the position at which they apply (sections `replication` and `keyspace`).
    ///
    /// # Errors
    /// If a database's line has no valid count.
    pub fn copy_sample(&self) -> Result<CopySample, ValkeyError> {
        Ok(CopySample { keys: self.key_counts()?, history: self.write_history() })
    }

    /// Returns the number of keys in one database (section `keyspace`).
    pub fn keys_in(&self, database: u32) -> u64 {
        let entry = self.databases().find(|(number, ..)| *number == database);
        entry.and_then(|(_, name, line)| parse_field(name, line, "keys").ok()).unwrap_or(0)
    }

    /// Returns the indexes of the non-empty databases (section `keyspace`).
    pub fn used_databases(&self) -> BTreeSet<u32> {
        self.databases().map(|(number, ..)| number).collect()
    }

    /// Returns how often a command was called since the process started, or since
    /// `CONFIG RESETSTAT` (section `commandstats`).
    pub fn calls(&self, command: &str) -> u64 {
        let line = self.get(&format!("cmdstat_{command}")).unwrap_or_default();
        parse_field(command, line, "calls").unwrap_or(0)
    }

    /// Returns the total command execution time (section `commandstats`).
    pub fn command_time(&self) -> CommandTime {
        let time_of = |prefixes: &[&str]| {
            let lines = prefixes.iter().flat_map(|prefix| self.with_prefix(prefix));
            lines.filter_map(|(name, line)| parse_field(name, line, "usec").ok()).fold(0, u64::saturating_add)
        };
        CommandTime {
            all_us: time_of(&["cmdstat_"]),
            scripts_us: time_of(&["cmdstat_eval", "cmdstat_fcall"]),
        }
    }

    /// Returns a counter or a size; 0 if the node does not report it.
    pub fn count(&self, name: &str) -> u64 {
        self.number(name).unwrap_or(0)
    }

    /// Returns the state that determines whether the node accepts writes (sections `clients`,
    /// `persistence` and `replication`). Pauses for failovers and slot migrations have a different
    /// `paused_reason` and are ignored.
    pub fn write_state(&self) -> WriteState {
        let is_paused = self.get("paused_reason") == Some("client_pause");
        WriteState {
            paused_ms: if is_paused { self.count("paused_timeout_milliseconds") } else { 0 },
            good_replicas: self.number("min_slaves_good_slaves").ok(),
            is_aof_failing: self.flag("aof_enabled") && self.get("aof_last_write_status") == Some("err"),
            has_failed_snapshot: self.get("rdb_last_bgsave_status") == Some("err"),
        }
    }
}

/// Parses the value for `key` from a `key=value,key=value` line. `name` identifies the line in error messages.
pub(super) fn parse_field<T: FromStr>(name: &str, line: &str, key: &str) -> Result<T, ValkeyError> {
    line.split(',')
        .filter_map(|pair| pair.split_once('='))
        .find(|(k, _)| *k == key)
        .and_then(|(_, value)| value.parse().ok())
        .ok_or_else(|| ValkeyError::Protocol(format!("missing or invalid {key} for {name} in {line:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testdata::{VERSIONS, recorded};

    fn read(version: &str, reply_name: &str) -> Info {
        Info::parse(&recorded(version, reply_name)).unwrap()
    }

    #[test]
    fn repeated_names_and_odd_lines() {
        let info = Info::parse("# a:0\r\nab:1\r\n\r\né:ü:x \r\nno colon\naa:\r\nab:2").unwrap();
        assert_eq!(["# a", "a", "ab", "é"].map(|name| info.get(name)), [None, None, Some("2"), Some("ü:x")]);
        assert_eq!(info.values("ab").collect::<Vec<_>>(), ["1", "2"]);
        assert_eq!(info.with_prefix("a").collect::<Vec<_>>(), [("aa", ""), ("ab", "2")]);
    }

    #[test]
    fn prefers_valkey_version() {
        let versions = ["8.0.1", "8.1.1", "9.1.2"];
        for (release_line, version) in VERSIONS.into_iter().zip(versions) {
            assert_eq!(read(release_line, "info-primary").version().unwrap().to_string(), version);
        }
        assert_eq!(Info::parse("redis_version:7.2.4\r\n").unwrap().version().unwrap(), Version::new(7, 2, 4));
        assert!(Info::parse("").unwrap().version().is_err());
    }

    #[test]
    fn main_thread_time_excludes_spinning() {
        let old = "used_cpu_sys_main_thread:1.000005\r\nused_cpu_user_main_thread:20.500000\r\n";
        let new = format!("{old}used_active_time_main_thread:3.000250\r\n");
        let times = |text: &str| {
            [false, true].map(|has_io_threads| Info::parse(text).unwrap().main_thread_us(has_io_threads))
        };
        assert_eq!(times(old), [Some(21_500_005), None]);
        assert_eq!(times(&new), [Some(21_500_005), Some(3_000_250)]);
        assert_eq!(times("used_cpu_sys_main_thread:1.000005\r\n"), [None, None]);
        for malformed in ["3", "3.25", "-3.000250", "3.00025x", "18446744073709.999999"] {
            assert_eq!(
                times(&format!("used_active_time_main_thread:{malformed}\r\n")),
                [None, None],
                "{malformed}"
            );
        }
    }

    #[test]
    fn parses_memory_and_eviction_policy() {
        let parse_memory = |policy: &str, databases: &str| {
            let text = format!(
                "used_memory:900\r\nmem_not_counted_for_evict:100\r\nused_memory_dataset:700\r\nmaxmemory:800\r\n\
                 maxmemory_policy:{policy}\r\nerrorstat_OOM:count=7\r\n{databases}"
            );
            Info::parse(&text).unwrap().memory().unwrap()
        };
        let keyspace = "db0:keys=3,expires=0,avg_ttl=0\r\ndb7:keys=2,expires=1,avg_ttl=5\r\n";
        let full = parse_memory("noeviction", keyspace);
        assert_eq!((full.used, full.limit, full.refused, full.databases), (800, 800, 7, 8));
        assert!(!full.evicts && parse_memory("allkeys-lru", "").evicts);
        assert!(
            parse_memory("volatile-ttl", keyspace).evicts
                && !parse_memory("volatile-ttl", "db0:keys=3,expires=0").evicts
        );
    }

    #[test]
    fn truncated_replies_do_not_panic() {
        let text = recorded("9.1", "info-primary");
        for prefix_len in 0..text.len() {
            let info = Info::parse(&text[..prefix_len]).unwrap();
            let _ = (info.version(), info.keys(), info.replication(), info.uptime_ms());
        }
        assert!(Info::parse("role:king").unwrap().replication().is_err());
        assert!(Info::parse("db0:keys=many").unwrap().keys().is_err());
        let two = Info::parse("db10:keys=1\r\ndb2:keys=2\r\ndb:keys=4\r\ndbx:keys=8").unwrap();
        assert_eq!((two.keys().unwrap(), two.used_databases()), (3, [2, 10].into()));
    }

    #[test]
    fn command_time_includes_scripts_and_functions() {
        let line = |(name, us)| format!("cmdstat_{name}:calls=1,usec={us},usec_per_call=1.00\r\n");
        let text = [("get", 1), ("evalsha", 20), ("fcall_ro", 300)].map(line).concat();
        assert_eq!(Info::parse(&text).unwrap().command_time(), CommandTime { all_us: 321, scripts_us: 320 });
    }
}
