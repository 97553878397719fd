//! Ranks what the members' samples show, across the cluster. Does no I/O.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde_json::Value;
use valkey_cluster_core::protocol::client_list::client_field;
use valkey_cluster_core::resources::valkey_conf::SOCKET;

use crate::activity::Activity;

/// The most rows in each ranking.
const MAX_ROWS: usize = 8;
/// How long a failed login stays listed, in seconds.
const LOGIN_MAX_AGE_S: f64 = 3600.0;

/// A command's load on all primaries, or on all replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandLoad {
    /// The command, such as `hgetall` or `config|get`.
    pub name: String,
    /// Whether this is the load on primaries. Replicas count replicated writes again.
    pub is_on_primaries: bool,
    /// Calls per second.
    pub calls: u64,
    /// Execution time in microseconds per second.
    pub time_us: u64,
    /// The mean execution time of a call, in microseconds.
    pub mean_us: u64,
    /// The highest `time_us` of any member, and its Pod.
    pub busiest: (u64, String),
}

/// The commands that the sample itself spends its time in.
const SAMPLING_COMMANDS: [&str; 2] = ["cluster|slot-stats", "client|list"];

/// Returns the commands that take the most time.
pub fn busiest_commands(samples: &[Activity]) -> Vec<CommandLoad> {
    let mut loads: BTreeMap<(&str, bool), (CommandLoad, u64, u64)> = BTreeMap::new();
    for sample in samples {
        let [before, after] = &sample.info;
        for name in after.commands().filter(|name| !SAMPLING_COMMANDS.contains(name)) {
            let growth = |counter| {
                after.command_count(name, counter).saturating_sub(before.command_count(name, counter))
            };
            let (calls, time_us) = (growth("calls"), growth("usec"));
            let (load, all_calls, all_time_us) = loads.entry((name, sample.is_primary())).or_default();
            (*all_calls, *all_time_us) = (*all_calls + calls, *all_time_us + time_us);
            load.calls += sample.per_second(calls);
            load.time_us += sample.per_second(time_us);
            load.busiest = load.busiest.clone().max((sample.per_second(time_us), sample.pod.clone()));
        }
    }
    let called = loads.into_iter().filter_map(|((name, is_on_primaries), (load, calls, time_us))| {
        Some(CommandLoad {
            name: name.to_owned(),
            is_on_primaries,
            mean_us: time_us.checked_div(calls)?,
            ..load
        })
    });
    highest(called, |load| load.time_us)
}

/// The load from all connections with the same address, user and name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientLoad {
    /// The client's address.
    pub ip: Option<IpAddr>,
    /// Its Valkey user.
    pub user: String,
    /// The name that it has set, if any.
    pub name: String,
    /// Its connections to all members.
    pub connections: u64,
    /// Commands per second.
    pub commands: u64,
    /// Bytes per second, in both directions.
    pub traffic: u64,
    /// The last command on its busiest connection, with that connection's commands per second.
    pub last_command: (u64, String),
}

/// Returns the clients that send the most commands, and those with the most traffic.
pub fn busiest_clients(samples: &[Activity]) -> Vec<ClientLoad> {
    let mut loads: BTreeMap<_, ClientLoad> = BTreeMap::new();
    for sample in samples {
        let [before, after] = &sample.clients;
        let earlier: BTreeMap<_, _> = before.lines().map(|line| (client_field(line, "id="), line)).collect();
        for line in after.lines().filter(|line| is_application(line)) {
            let text = |name| client_field(line, name).unwrap_or_default();
            let count = |line: &str, name| client_field(line, name)?.parse::<u64>().ok();
            let rate = |name| {
                let start = earlier.get(&client_field(line, "id=")).and_then(|line| count(line, name));
                sample.per_second(count(line, name).unwrap_or(0).saturating_sub(start.unwrap_or(0)))
            };
            let (ip, user, name) = (ip_of(text("addr=")), text("user="), text("name="));
            let new =
                || ClientLoad { ip, user: user.to_owned(), name: name.to_owned(), ..ClientLoad::default() };
            let load = loads.entry((ip, user, name)).or_insert_with(new);
            load.connections += 1;
            load.commands += rate("tot-cmds=");
            load.traffic += rate("tot-net-in=") + rate("tot-net-out=");
            load.last_command = load.last_command.clone().max((rate("tot-cmds="), text("cmd=").to_owned()));
        }
    }
    let mut active: Vec<ClientLoad> = loads.into_values().filter(|load| load.traffic > 0).collect();
    active.sort_by_key(|load| Reverse(load.commands));
    let others = active.split_off(active.len().min(MAX_ROWS / 2));
    active.extend(highest(others, |load| load.traffic).into_iter().take(MAX_ROWS / 2));
    active
}

/// Whether this line of `CLIENT LIST` is neither a system user, a replication link nor the plugin.
fn is_application(line: &str) -> bool {
    client_field(line, "user=").is_some_and(|user| !user.starts_with(['_', '(']))
        && client_field(line, "flags=").is_some_and(|flags| !flags.contains(['M', 'S', 'U']))
}

/// An entry of a member's slow log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowCommand {
    /// The member.
    pub pod: String,
    /// How long ago it ran, in seconds.
    pub age_s: i64,
    /// Its execution time, in microseconds.
    pub time_us: u64,
    /// The command and its arguments. Valkey hides passwords, and shortens long arguments.
    pub words: Vec<String>,
    /// The client's address.
    pub ip: Option<IpAddr>,
}

/// Returns the latest entries of the slow logs. Each command is listed at most twice, so that a frequent one does not
/// hide the others.
pub fn slow_commands(samples: &[Activity]) -> Vec<SlowCommand> {
    let mut all = Vec::new();
    for sample in samples {
        let now_s = (sample.info[1].count("server_time_usec") / 1_000_000).cast_signed();
        let entries: Vec<(u64, i64, u64, Vec<String>, String, String)> =
            serde_json::from_str(&sample.slow_log).unwrap_or_default();
        for (_, at_s, time_us, words, address, _) in entries {
            let is_own =
                address.starts_with(SOCKET) && words.first().is_some_and(|w| w == "client" || w == "cluster");
            let (pod, age_s) = (sample.pod.clone(), (now_s - at_s).max(0));
            all.extend((!is_own).then(|| SlowCommand { pod, age_s, time_us, words, ip: ip_of(&address) }));
        }
    }
    all.sort_by_key(|entry| (entry.age_s, Reverse(entry.time_us)));
    let mut counts: BTreeMap<Option<String>, usize> = BTreeMap::new();
    all.retain(|entry| {
        let count = counts.entry(entry.words.first().map(|name| name.to_lowercase())).or_default();
        *count += 1;
        *count <= 2
    });
    all.truncate(MAX_ROWS);
    all
}

/// The failed logins with one user name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FailedLogins {
    /// The user name.
    pub user: String,
    /// The number of attempts.
    pub count: u64,
    /// How long ago the last one was, in seconds.
    pub age_s: f64,
    /// Where the last one came from.
    pub ip: Option<IpAddr>,
}

/// Returns the logins that failed in the last hour. System users are left out, because they briefly fail on every new
/// node.
pub fn failed_logins(samples: &[Activity]) -> Vec<FailedLogins> {
    let mut by_user: BTreeMap<String, FailedLogins> = BTreeMap::new();
    let logs =
        samples.iter().filter_map(|sample| serde_json::from_str::<Vec<Vec<Value>>>(&sample.acl_log).ok());
    for new in logs.flatten().filter_map(|entry| parse_failed_login(&entry)) {
        let known =
            by_user.entry(new.user.clone()).or_insert_with(|| FailedLogins { count: 0, ..new.clone() });
        known.count += new.count;
        if new.age_s < known.age_s {
            (known.age_s, known.ip) = (new.age_s, new.ip);
        }
    }
    highest(by_user.into_values(), |logins| logins.count)
}

fn parse_failed_login(entry: &[Value]) -> Option<FailedLogins> {
    let field = |name: &str| entry.as_chunks().0.iter().find(|[key, _]| key == name).map(|[_, value]| value);
    let user = field("username")?.as_str()?;
    let age_s: f64 = field("age-seconds")?.as_str()?.parse().ok()?;
    let ip = client_field(field("client-info")?.as_str()?, "addr=").and_then(ip_of);
    let is_listed = field("reason")? == "auth" && age_s < LOGIN_MAX_AGE_S && !user.starts_with('_');
    is_listed.then_some(FailedLogins { user: user.to_owned(), count: field("count")?.as_u64()?, age_s, ip })
}

fn ip_of(address: &str) -> Option<IpAddr> {
    address.parse::<SocketAddr>().ok().map(|address| address.ip())
}

fn highest<T>(items: impl IntoIterator<Item = T>, weight: impl Fn(&T) -> u64) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    items.sort_by_key(|item| Reverse(weight(item)));
    items.truncate(MAX_ROWS);
    items
}
