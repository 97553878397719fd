//! Renders `top`: the members, and what keeps them busy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::protocol::{Info, Replication};

use super::slot_sample::hottest_slots;
use super::table::{Cell, render_table};
use super::text::{Entry, format_bytes, format_duration, format_micros, render_entries};
use super::{Style, Tone};
use crate::activity::Activity;
use crate::hot_spots::{busiest_clients, busiest_commands, failed_logins, slow_commands};
use crate::slot_sample::SlotLoad;

/// Threshold for highlighting memory usage, as a percentage of `maxmemory`.
const MEMORY_WARNING_PERCENT: u64 = 90;
/// The most characters of a slow command to show, after escaping.
const MAX_COMMAND_CHARS: usize = 60;

/// The names of Pods by their IP address.
pub type PodNames = BTreeMap<IpAddr, String>;

/// Returns the lines that `kubectl valkey top NAME` prints. Tables without rows are left out.
pub fn render_activity(
    cluster: &ValkeyCluster,
    samples: &[Activity],
    pods: &PodNames,
    style: &Style,
) -> Vec<String> {
    let lags: BTreeMap<IpAddr, u64> =
        samples.iter().flat_map(|sample| replica_lags(&sample.info[1])).collect();
    let members: Vec<_> = samples.iter().map(|sample| member_row(sample, &lags)).collect();
    let slots: Vec<SlotLoad> = samples.iter().flat_map(|sample| sample.slots.iter().copied()).collect();
    let table = |headers: &[&str], rows: Vec<Vec<Cell>>| {
        if rows.is_empty() { Vec::new() } else { render_table(style, headers, &rows) }
    };
    let gaps: BTreeSet<&String> = samples.iter().flat_map(|sample| &sample.gaps).collect();
    let gaps: Vec<Entry> =
        gaps.into_iter().map(|gap| Entry::new(Tone::Busy, "Incomplete", escape(gap))).collect();
    let sections = [
        table(&["SHARD", "MEMBER", "ROLE", "OPS/S", "CPU", "MEMORY", "MAXMEMORY", "CLIENTS", "LAG"], members),
        table(&["COMMAND", "ON", "CPU", "CALLS/S", "MEAN", "MOSTLY ON"], command_rows(samples)),
        table(&["SLOW LOG", "TOOK", "AGE", "CLIENT", "MEMBER"], slow_rows(samples, pods)),
        table(
            &["CLIENT", "USER", "OPS/S", "TRAFFIC", "CONNECTIONS", "LAST", "NAME"],
            client_rows(samples, pods),
        ),
        hottest_slots(cluster, &slots, style),
        table(&["FAILED LOGIN", "COUNT", "AGE", "LAST CLIENT"], login_rows(samples, pods)),
        render_entries(style, &gaps),
    ];
    sections.into_iter().filter(|lines| !lines.is_empty()).collect::<Vec<_>>().join(&String::new())
}

/// Returns each online replica's IP address and replication lag in bytes.
pub fn replica_lags(primary: &Info) -> Vec<(IpAddr, u64)> {
    let Ok(Replication::Primary { replicas, offset }) = primary.replication() else { return Vec::new() };
    let online = replicas.iter().filter(|replica| replica.online);
    online.map(|replica| (replica.ip, offset.saturating_sub(replica.offset))).collect()
}

fn member_row(sample: &Activity, lags: &BTreeMap<IpAddr, u64>) -> Vec<Cell> {
    let [before, now] = &sample.info;
    let rate = |read: fn(&Info) -> u64| sample.per_second(read(now).saturating_sub(read(before)));
    let (used, maxmemory) = (now.count("used_memory"), now.count("maxmemory"));
    let is_nearly_full = maxmemory > 0 && used * 100 >= maxmemory * MEMORY_WARNING_PERCENT;
    let no_lag = if now.get("master_link_status") == Some("down") { "no link" } else { "-" };
    vec![
        sample.shard.to_string().into(),
        sample.pod.as_str().into(),
        if sample.is_primary() { "primary" } else { "replica" }.into(),
        rate(|info| info.count("total_commands_processed")).to_string().into(),
        format_cpu(rate(|info| info.main_thread_us(false).unwrap_or(0))).into(),
        Cell::new(if is_nearly_full { Tone::Bad } else { Tone::Plain }, format_bytes(used)),
        if maxmemory > 0 { format_bytes(maxmemory) } else { "none".to_owned() }.into(),
        now.count("connected_clients").to_string().into(),
        sample.ip.and_then(|ip| lags.get(&ip)).map_or(no_lag.to_owned(), |lag| format_bytes(*lag)).into(),
    ]
}

fn command_rows(samples: &[Activity]) -> Vec<Vec<Cell>> {
    rows(busiest_commands(samples), |load| {
        let role = if load.is_on_primaries { "primaries" } else { "replicas" };
        let (cpu, calls, mean) =
            (format_cpu(load.time_us), load.calls.to_string(), format_micros(load.mean_us));
        [escape(&load.name), role.to_owned(), cpu, calls, mean, load.busiest.1]
    })
}

fn slow_rows(samples: &[Activity], pods: &PodNames) -> Vec<Vec<Cell>> {
    rows(slow_commands(samples), |entry| {
        let mut command = escape(&entry.words.join(" "));
        if let Some((end, _)) = command.char_indices().nth(MAX_COMMAND_CHARS) {
            command.replace_range(end.., "…");
        }
        [
            command,
            format_micros(entry.time_us),
            format_duration(entry.age_s),
            name_of(entry.ip, pods),
            entry.pod,
        ]
    })
}

fn client_rows(samples: &[Activity], pods: &PodNames) -> Vec<Vec<Cell>> {
    rows(busiest_clients(samples), |load| {
        [
            name_of(load.ip, pods),
            escape(&load.user),
            load.commands.to_string(),
            format!("{}/s", format_bytes(load.traffic)),
            load.connections.to_string(),
            escape(&load.last_command.1),
            escape(&load.name),
        ]
    })
}

fn login_rows(samples: &[Activity], pods: &PodNames) -> Vec<Vec<Cell>> {
    rows(failed_logins(samples), |logins| {
        [
            escape(&logins.user),
            logins.count.to_string(),
            format!("{:.0} s", logins.age_s),
            name_of(logins.ip, pods),
        ]
    })
}

fn rows<T, const N: usize>(items: Vec<T>, cells: impl Fn(T) -> [String; N]) -> Vec<Vec<Cell>> {
    items.into_iter().map(|item| cells(item).map(Cell::from).to_vec()).collect()
}

fn name_of(ip: Option<IpAddr>, pods: &PodNames) -> String {
    ip.map_or("-".to_owned(), |ip| pods.get(&ip).cloned().unwrap_or_else(|| ip.to_string()))
}

/// Formats microseconds per second as a percentage of one core.
fn format_cpu(time_us: u64) -> String {
    format!("{}%", time_us / 10_000)
}

/// Escapes the control and invisible characters in a client's text, which could otherwise command the terminal.
fn escape(text: &str) -> String {
    let escaped =
        |c: char| if ['"', '\''].contains(&c) { c.to_string() } else { c.escape_debug().to_string() };
    text.chars().map(escaped).collect()
}
