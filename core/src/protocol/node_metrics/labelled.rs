//! Metric families with additional labels: databases, errors, commands and replication.
//!
//! `/metrics` is unauthenticated, so label values must never contain client-supplied text. Error names
//! come from a fixed list, and clients that dump the data (`valkey-cli --rdb`) are not reported as
//! replicas.

use std::collections::BTreeSet;

use super::detail::Detail;
use super::exposition::{Exposition, Family, FamilyType, Help, with_labels};
use crate::protocol::info::{Info, parse_field};

/// The maximum number of series per node in one family. Valkey 9.1.2 has 399 commands, including
/// subcommands.
const MAX_SERIES: usize = 500;
/// The maximum command name length, in bytes. The longest name in Valkey 9.1.2 has 29 bytes.
const MAX_COMMAND_BYTES: usize = 64;

/// The error prefixes in Valkey 9.1.2. Scripts can return arbitrary prefixes, which could leak key
/// names.
const KNOWN_ERROR_PREFIXES: &str = "ASK BUSY BUSYGROUP BUSYKEY CLUSTERDOWN CROSSSLOT DENIED ERR EXECABORT IOERR LOADING \
                      MASTERDOWN MISCONF MOVED NOAUTH NOGROUP NOPERM NOPROTO NOREPLICAS NOSCRIPT NOTBUSY OOM \
                      READONLY REDIRECT TRYAGAIN UNBLOCKED UNKILLABLE WRONGPASS WRONGTYPE";

const fn gauge_family(name: &'static str, help: &'static str) -> Family {
    Family::new(name, FamilyType::Gauge, Help::Text(help))
}

const fn counter_family(name: &'static str, help: &'static str) -> Family {
    Family::new(name, FamilyType::Counter, Help::Text(help))
}

const INSTANCE: Family = gauge_family("redis_instance_info", "Always 1. The labels describe the node.");
const KEYS: Family = gauge_family("redis_db_keys", "Keys per database.");
const KEYS_EXPIRING: Family = gauge_family("redis_db_keys_expiring", "Keys with a time to live.");
const KEYS_TTL: Family = gauge_family("redis_db_avg_ttl_seconds", "Average time to live.");
const KEYS_ITEMS: Family =
    gauge_family("redis_db_keys_with_expiring_items", "Hashes with fields that expire.");
const ERROR: Family = counter_family("redis_errors_total", "Error replies by error prefix.");
const LINK_UP: Family =
    gauge_family("redis_master_link_up", "1 while the replica is connected to its primary.");
const LINK_IDLE: Family =
    gauge_family("redis_master_last_io_seconds_ago", "Seconds since the primary last sent data.");
const LINK_SYNCS: Family =
    gauge_family("redis_master_sync_in_progress", "1 during a full sync from the primary.");
const LINK_OFFSET: Family = gauge_family("redis_slave_repl_offset", "Replication stream bytes received.");
const REPLICA: Family = gauge_family("redis_slave_info", "Always 1 on a replica.");
const REPLICA_OFFSET: Family =
    gauge_family("redis_connected_slave_offset_bytes", "Bytes acknowledged by a replica.");
const REPLICA_LAG: Family =
    gauge_family("redis_connected_slave_lag_seconds", "Seconds since a replica's last acknowledgement.");
const CALLS: Family = counter_family("redis_commands_total", "Calls per command.");
const CALLS_SECONDS: Family =
    counter_family("redis_commands_duration_seconds_total", "Time spent per command.");
const CALLS_REJECTED: Family =
    counter_family("redis_commands_rejected_calls_total", "Calls rejected before execution.");
const CALLS_FAILED: Family =
    counter_family("redis_commands_failed_calls_total", "Calls that failed during execution.");
const LATENCY: Family = Family::new(
    "redis_latency_percentiles_usec",
    FamilyType::Summary,
    Help::Text("Command latency in microseconds."),
);
const START_TIME: Family =
    gauge_family("redis_start_time_seconds", "Process start time as a Unix timestamp.");
const FORK: Family = gauge_family("redis_latest_fork_seconds", "Duration of the last fork.");
const CERTIFICATE: Family =
    gauge_family("redis_tls_certificate_info", "Always 1. The labels identify a certificate.");
const ENGINE: Family =
    gauge_family("redis_scripting_engine_info", "Always 1. The labels describe a scripting engine.");
const ENGINE_USED: Family =
    gauge_family("redis_scripting_engine_memory_used_bytes", "Scripting engine memory usage.");
const ENGINE_OVERHEAD: Family =
    gauge_family("redis_scripting_engine_memory_overhead_bytes", "Scripting engine memory overhead.");
const IO_THREAD: Family =
    counter_family("redis_active_time_io_thread_seconds_total", "Active time per I/O thread.");

/// Adds all labelled families. `node_labels` holds the labels that identify the node.
pub(super) fn add_families(page: &mut Exposition, node_labels: &str, info: &Info, detail: Detail) {
    add_instance(page, node_labels, info);
    add_databases(page, node_labels, info, detail);
    add_errors(page, node_labels, info);
    add_primary_link(page, node_labels, info, detail);
    if detail == Detail::All {
        add_replicas(page, node_labels, info);
        add_commands(page, node_labels, info);
        add_times_and_certificates(page, node_labels, info);
        add_engines(page, node_labels, info);
    }
}

/// Parses a number, rejecting NaN and infinity.
pub(super) fn parse_finite(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Returns the number in a field.
fn field_number(info: &Info, name: &str) -> Option<f64> {
    info.get(name).and_then(parse_finite)
}

/// Parses the number for `key` from a `key=value,key=value` line.
fn pair_number(line: &str, key: &str) -> Option<f64> {
    parse_field::<f64>(key, line, key).ok().filter(|number| number.is_finite())
}

/// Returns the fields that start with `prefix`, with the prefix stripped.
fn with_prefix<'a>(info: &'a Info, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    info.with_prefix(prefix)
        .filter_map(move |(name, line)| Some((name.strip_prefix(prefix)?, line)))
        .take(MAX_SERIES)
}

/// Whether the text has 1 to 9 digits and nothing else, like the index in `db0` or `slave1`.
fn is_number(text: &str) -> bool {
    !text.is_empty() && text.len() <= 9 && text.bytes().all(|b| b.is_ascii_digit())
}

fn add_instance(page: &mut Exposition, node_labels: &str, info: &Info) {
    let field_text = |name: &str| info.get(name).unwrap_or_default();
    let mode = info.get("server_mode").or(info.get("redis_mode")).unwrap_or_default();
    // Non-empty `node_labels` already include the role.
    let role = if node_labels.is_empty() { field_text("role") } else { "" };
    let label_pairs = [
        ("role", role),
        ("redis_version", field_text("redis_version")),
        ("redis_build_id", field_text("redis_build_id")),
        ("redis_mode", mode),
        ("os", field_text("os")),
        ("maxmemory_policy", field_text("maxmemory_policy")),
        ("tcp_port", field_text("tcp_port")),
        ("run_id", field_text("run_id")),
        ("process_id", field_text("process_id")),
        ("master_replid", field_text("master_replid")),
        ("valkey_version", field_text("valkey_version")),
        ("valkey_release_stage", field_text("valkey_release_stage")),
        ("availability_zone", field_text("availability_zone")),
    ];
    page.add(&INSTANCE, &with_labels(node_labels, &label_pairs), 1.0);
}

/// Adds per-database metrics. `INFO` omits empty databases, but `db0` is always exported.
fn add_databases(page: &mut Exposition, node_labels: &str, info: &Info, detail: Detail) {
    let empty = info.get("db0").is_none().then_some(("0", "keys=0,expires=0"));
    for (number, line) in with_prefix(info, "db").filter(|(number, _)| is_number(number)).chain(empty) {
        let labels = with_labels(node_labels, &[("db", &format!("db{number}"))]);
        page.add(&KEYS, &labels, pair_number(line, "keys"));
        page.add(&KEYS_EXPIRING, &labels, pair_number(line, "expires"));
        if detail == Detail::All {
            page.add(&KEYS_TTL, &labels, pair_number(line, "avg_ttl").map(|ms| ms / 1e3));
            page.add(&KEYS_ITEMS, &labels, pair_number(line, "keys_with_volatile_items"));
        }
    }
}

fn add_errors(page: &mut Exposition, node_labels: &str, info: &Info) {
    let mut others = None;
    for (prefix, line) in with_prefix(info, "errorstat_") {
        let Some(count) = pair_number(line, "count") else { continue };
        if KNOWN_ERROR_PREFIXES.split(' ').any(|known| known == prefix) {
            page.add(&ERROR, &with_labels(node_labels, &[("err", prefix)]), count);
        } else {
            *others.get_or_insert(0.0) += count;
        }
    }
    if let Some(count) = others {
        page.add(&ERROR, &with_labels(node_labels, &[("err", "other")]), count);
    }
}

/// Adds metrics for a replica's link to its primary.
fn add_primary_link(page: &mut Exposition, node_labels: &str, info: &Info, detail: Detail) {
    let (Some(host), Some(port)) = (info.get("master_host"), info.get("master_port")) else { return };
    let primary = with_labels(node_labels, &[("master_host", host), ("master_port", port)]);
    let up = info.get("master_link_status").map(|status| f64::from(u8::from(status == "up")));
    page.add(&LINK_UP, &primary, up);
    page.add(&LINK_IDLE, &primary, field_number(info, "master_last_io_seconds_ago"));
    page.add(&LINK_SYNCS, &primary, field_number(info, "master_sync_in_progress"));
    page.add(&LINK_OFFSET, &primary, field_number(info, "slave_repl_offset"));
    if detail == Detail::All {
        let read_only = info.get("slave_read_only").unwrap_or_default();
        page.add(&REPLICA, &with_labels(&primary, &[("read_only", read_only)]), 1.0);
    }
}

/// Adds metrics for a primary's replicas. Skips clients that dump the data, which are listed with port
/// 0, and duplicate entries from reconnecting replicas.
fn add_replicas(page: &mut Exposition, node_labels: &str, info: &Info) {
    let mut seen = BTreeSet::new();
    for (_, line) in with_prefix(info, "slave").filter(|(number, _)| is_number(number)) {
        let text = |key: &str| parse_field::<String>("slave", line, key).unwrap_or_default();
        let port = text("port");
        if port == "0" {
            continue;
        }
        let replica = [("slave_ip", &*text("ip")), ("slave_port", &port), ("slave_state", &text("state"))];
        let replica = with_labels(node_labels, &replica);
        if seen.insert(replica.clone()) {
            page.add(&REPLICA_OFFSET, &replica, pair_number(line, "offset"));
            page.add(&REPLICA_LAG, &replica, pair_number(line, "lag"));
        }
    }
}

fn add_commands(page: &mut Exposition, node_labels: &str, info: &Info) {
    for (command, line) in with_prefix(info, "cmdstat_").filter(|(command, _)| is_command(command)) {
        let command_labels = with_labels(node_labels, &[("cmd", command)]);
        let (calls, time) = (pair_number(line, "calls"), pair_number(line, "usec"));
        page.add(&CALLS, &command_labels, calls);
        page.add(&CALLS_SECONDS, &command_labels, time.map(|us| us / 1e6));
        page.add(&CALLS_REJECTED, &command_labels, pair_number(line, "rejected_calls"));
        page.add(&CALLS_FAILED, &command_labels, pair_number(line, "failed_calls"));
        let latency = info.get(&format!("latency_percentiles_usec_{command}"));
        if let (Some(percentiles), Some(calls), Some(time)) = (latency, calls, time) {
            for percentile in ["50", "99", "99.9"] {
                let quantile = with_labels(&command_labels, &[("quantile", percentile)]);
                page.add(&LATENCY, &quantile, pair_number(percentiles, &format!("p{percentile}")));
            }
            page.add_with_suffix(&LATENCY, "_sum", &command_labels, time);
            page.add_with_suffix(&LATENCY, "_count", &command_labels, calls);
        }
    }
}

/// Whether this can be the name of a command, or of a subcommand (`config|get`).
fn is_command(name: &str) -> bool {
    let is_name_byte = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'|' | b'-' | b'_' | b'.');
    (1..=MAX_COMMAND_BYTES).contains(&name.len()) && name.bytes().all(is_name_byte)
}

/// Adds the start time, the duration of the last fork, the active time of I/O threads, and the serial numbers
/// of the TLS certificates.
fn add_times_and_certificates(page: &mut Exposition, node_labels: &str, info: &Info) {
    let now = field_number(info, "server_time_usec").map(|us| (us / 1e6).floor());
    page.add(
        &START_TIME,
        node_labels,
        now.zip(field_number(info, "uptime_in_seconds")).map(|(now, uptime)| now - uptime),
    );
    page.add(&FORK, node_labels, field_number(info, "latest_fork_usec").map(|us| us / 1e6));
    let threads = with_prefix(info, "used_active_time_io_thread_").filter(|(number, _)| is_number(number));
    for (thread, text) in threads {
        page.add(&IO_THREAD, &with_labels(node_labels, &[("thread", thread)]), parse_finite(text));
    }
    for certificate in ["server", "client", "ca"] {
        let Some(serial) = info.get(&format!("tls_{certificate}_cert_serial")) else { continue };
        let label_pairs = [("certificate", certificate), ("serial", serial)];
        page.add(&CERTIFICATE, &with_labels(node_labels, &label_pairs), 1.0);
    }
}

fn add_engines(page: &mut Exposition, node_labels: &str, info: &Info) {
    let mut seen = BTreeSet::new();
    for (_, line) in with_prefix(info, "engine_").filter(|(number, _)| is_number(number)) {
        let text = |key: &str| parse_field::<String>("engine", line, key).unwrap_or_default();
        let label_pairs =
            [("engine", &*text("name")), ("module", &text("module")), ("abi_version", &text("abi_version"))];
        let engine = with_labels(node_labels, &label_pairs);
        if seen.insert(engine.clone()) {
            page.add(&ENGINE, &engine, 1.0);
            page.add(&ENGINE_USED, &engine, pair_number(line, "used_memory"));
            page.add(&ENGINE_OVERHEAD, &engine, pair_number(line, "memory_overhead"));
        }
    }
}
