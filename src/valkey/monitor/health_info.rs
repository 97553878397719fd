//! The parts of `INFO` that a monitor needs. Every node is polled once a second, so the reply is scanned once and
//! not copied into a map.

use memchr::{memchr, memchr_iter};

use super::symptoms::Counters;
use crate::model::writes::Rejection;
use crate::valkey::protocol::parse_replica_line;

/// A replica acknowledges once a second. After more than this many seconds, it also reports its own link as stalled.
const MAX_ACK_DELAY_S: i64 = 4;

/// An idle client's buffers take about 20 kB.
const LARGE_BUFFER_BYTES: u64 = 64 << 10;

/// A node state that triggers a pass when it begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Alarm {
    SyncWaiting,
    PrimaryLinkDown,
    ReplicaSilent,
    Saving,
    RewritingAof,
    AofEnabled,
}

/// One reply to `INFO`.
#[derive(Default, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of INFO")]
pub(super) struct HealthInfo {
    alarms: Vec<Alarm>,
    /// The concatenated `INFO` fields that trigger a pass whenever they change: whether the node accepts writes.
    trigger_fields: String,
    /// The same for the administrative command counters, if the reply has `commandstats`.
    administrative_commands: Option<String>,
    rejected_connections: Option<u64>,
    /// Whether the node reports that no RDB save is in progress.
    has_no_fork: bool,
    pub(super) has_replica: bool,
    pub(super) has_blocked_clients: bool,
    /// Whether some client's buffer has reached `LARGE_BUFFER_BYTES` in the last few seconds.
    pub(super) has_large_buffer: bool,
    /// `rdb_changes_since_last_save`, which counts writes.
    pub(super) changes: Option<u64>,
    pub(super) is_primary: bool,
    /// `master_repl_offset`, in bytes.
    pub(super) offset: Option<u64>,
    /// The lowest offset that an online replica has acknowledged, in bytes.
    pub(super) acknowledged: Option<u64>,
    /// The `CLIENT KILL` statistics, which change whenever an operator renews the node's fence, because a renewal kills
    /// the previous connection.
    pub(super) client_kill_stats: String,
    /// `used_memory_rss` in bytes, if the `memory` section was requested.
    pub(super) rss: Option<u64>,
    pub(super) evicted_clients: Option<u64>,
    counters: Counters,
}

impl HealthInfo {
    pub(super) fn parse(text: &str) -> Self {
        let (mut info, mut start) = (Self::default(), 0);
        for end in memchr_iter(b'\n', text.as_bytes()) {
            if let Some(line) = text.get(start..end)
                && let Some(colon) = memchr(b':', line.as_bytes())
                && let (Some(name), Some(value)) = (line.get(..colon), line.get(colon + 1..))
            {
                info.add_field(name, value.trim_ascii_end());
            }
            start = end + 1;
        }
        info
    }

    /// Returns the counters if the reply has all sections. Call it before `keep_unread_sections`.
    pub(super) fn counters(&self) -> Option<&Counters> {
        self.rejected_connections.map(|_| &self.counters)
    }

    fn add_field(&mut self, name: &str, value: &str) {
        if let Some(error) = name.strip_prefix("errorstat_").and_then(Rejection::from_prefix) {
            self.counters.errors.insert(error, first_count(value));
        }
        if name.starts_with("cmdstat_") {
            return self.add_command_statistics(name, value);
        }
        match name {
            "master_link_status" if value == "down" => self.alarms.push(Alarm::PrimaryLinkDown),
            "rdb_bgsave_in_progress" if value == "1" => self.alarms.push(Alarm::Saving),
            "rdb_bgsave_in_progress" => self.has_no_fork = true,
            "aof_rewrite_in_progress" if value == "1" => self.alarms.push(Alarm::RewritingAof),
            "aof_enabled" if value == "1" => self.alarms.push(Alarm::AofEnabled),
            "role" => self.is_primary = value == "master",
            "master_repl_offset" => self.offset = value.parse().ok(),
            "connected_clients" => self.counters.clients = value.parse().unwrap_or(0),
            "blocked_clients" => self.has_blocked_clients = value != "0",
            "client_recent_max_input_buffer" | "client_recent_max_output_buffer" => {
                self.has_large_buffer |= value.parse().is_ok_and(|bytes: u64| bytes >= LARGE_BUFFER_BYTES);
            }
            "rdb_changes_since_last_save" => self.changes = value.parse().ok(),
            "used_memory_rss" => self.rss = value.parse().ok(),
            "evicted_clients" => self.evicted_clients = value.parse().ok(),
            "rejected_connections" => self.rejected_connections = value.parse().ok(),
            "paused_actions" | "min_slaves_good_slaves" | "aof_last_write_status" => {
                self.trigger_fields.extend([name, value]);
            }
            _ if name.starts_with("slave") => {
                self.has_replica |= name == "slave0";
                if value.contains("state=wait_bgsave") {
                    self.alarms.push(Alarm::SyncWaiting);
                }
                if let Some(replica) =
                    parse_replica_line(name, value).ok().filter(|r| r.online && r.port != 0)
                {
                    self.acknowledged = Some(self.acknowledged.unwrap_or(u64::MAX).min(replica.offset));
                    if replica.lag > MAX_ACK_DELAY_S {
                        self.alarms.push(Alarm::ReplicaSilent);
                    }
                }
            }
            _ => {}
        }
    }

    fn add_command_statistics(&mut self, name: &str, value: &str) {
        let administrative = self.administrative_commands.get_or_insert_default();
        match name {
            "cmdstat_waitaof" => self.counters.waitaof_calls = first_count(value),
            "cmdstat_client|kill" => value.clone_into(&mut self.client_kill_stats),
            "cmdstat_config|set"
            | "cmdstat_acl|setuser"
            | "cmdstat_acl|deluser"
            | "cmdstat_cluster|delslots"
            | "cmdstat_cluster|delslotsrange"
            | "cmdstat_cluster|flushslots"
            | "cmdstat_cluster|reset"
            | "cmdstat_cluster|forget"
            | "cmdstat_cluster|setslot"
            | "cmdstat_cluster|replicate" => administrative.extend([name, value]),
            _ => {}
        }
    }

    /// Takes the counters of the sections that this reply lacks from the previous one, so that they do not look
    /// changed.
    pub(super) fn keep_unread_sections(&mut self, previous: Option<&Self>) {
        let Some(previous) = previous else { return };
        self.rejected_connections = self.rejected_connections.or(previous.rejected_connections);
        if self.administrative_commands.is_none() {
            self.administrative_commands.clone_from(&previous.administrative_commands);
            self.client_kill_stats.clone_from(&previous.client_kill_stats);
        }
    }

    pub(super) fn has_alarm(&self) -> bool {
        !self.alarms.is_empty()
    }

    /// Whether the node needs a pass, given its previous reply on this connection.
    pub(super) fn needs_pass(&self, previous: Option<&Self>) -> bool {
        let Some(previous) = previous else { return self.has_alarm() };
        // Trigger a pass on every poll while a full sync is waiting for a fork, not just on the first. An earlier
        // pass may have been unable to allow the sync, because another sync was running or a backoff had not
        // expired.
        let awaits_fork = self.has_no_fork && self.alarms.contains(&Alarm::SyncWaiting);
        let has_new_alarm = self.alarms.iter().any(|alarm| !previous.alarms.contains(alarm));
        awaits_fork || has_new_alarm || self.triggers() != previous.triggers()
    }

    fn triggers(&self) -> impl PartialEq {
        (&self.trigger_fields, &self.administrative_commands, self.rejected_connections)
    }
}

/// Returns the first number in a value such as `calls=7,usec=20`.
fn first_count(value: &str) -> u64 {
    value.split(['=', ',']).nth(1).and_then(|count| count.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needs_pass(previous: &str, current: &str) -> bool {
        let [previous, mut current] =
            [previous, current].map(|lines| HealthInfo::parse(&format!("{lines}\r\n")));
        current.keep_unread_sections(Some(&previous));
        current.needs_pass(Some(&previous))
    }

    #[test]
    fn alarms_trigger_once() {
        for line in [
            "slave1:ip=::1,state=wait_bgsave",
            "slave0:ip=::1,port=6379,state=online,offset=9,lag=5",
            "master_link_status:down",
            "rdb_bgsave_in_progress:1",
            "aof_rewrite_in_progress:1",
            "aof_enabled:1",
        ] {
            assert!(needs_pass("", line) && !needs_pass(line, line) && !needs_pass(line, ""), "{line}");
        }
    }

    #[test]
    fn sync_triggers_until_it_forks() {
        let waiting = "rdb_bgsave_in_progress:0\r\nslave0:state=wait_bgsave";
        assert!(needs_pass(waiting, waiting));
    }

    #[test]
    fn only_administrative_commands_trigger() {
        assert!(needs_pass("", "cmdstat_cluster|delslotsrange:calls=1"));
        assert!(!needs_pass("cmdstat_set:calls=1", "cmdstat_set:calls=2"));
    }

    #[test]
    fn unread_sections_do_not_trigger() {
        assert!(!needs_pass("cmdstat_config|set:calls=1\r\nrejected_connections:3", "role:master"));
        assert!(needs_pass("rejected_connections:3", "rejected_connections:4"));
    }
}
