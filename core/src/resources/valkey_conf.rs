//! Renders `valkey.conf`, which every node reads at startup.
//!
//! The operator's own settings in the file are supported by Valkey 8.0, 8.1 and 9.x, because an unknown setting stops
//! a node from starting. The startup settings from `spec.config` follow at the end. The operator applies newer
//! settings and the user's runtime settings with `CONFIG SET` when it enables replication on a node.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::tls::secret;
use crate::model::certificates::AUTH_CLIENTS;
use crate::model::memory_budget::{DEFAULT_BACKLOG, MemoryBudget};
use crate::model::modules::Module;
use crate::model::ping_interval::PingIntervals;
use crate::model::valkey_config::{LOADING_INTERVAL_BYTES, REPLICATION_TIMEOUT_S};
use crate::model::{Desired, EffectiveSpec, valkey_config};

/// Port for clients.
pub const CLIENT_PORT: i32 = 6379;
/// Port of the cluster bus: the client port plus 10000, as in Valkey.
pub const BUS_PORT: i32 = 16379;
/// Directory where `valkey.conf` is mounted.
pub const CONFIG_DIR: &str = "/etc/valkey";
/// Directory where the ACL and replication credential files are mounted.
pub const ACCESS_DIR: &str = "/etc/valkey-access";
/// Name of the configuration file, in the `ConfigMap` and in the mounted directory.
pub const CONFIG_FILE: &str = "valkey.conf";
/// Name of the ACL file, in the Secret and in the mounted directory.
pub const USERS_FILE: &str = "users.acl";
/// Name of the replication credentials file, in the Secret and in the mounted directory.
pub const PRIMARY_FILE: &str = "primary.conf";

/// Unix socket on which a node listens for processes in its own container.
pub const SOCKET: &str = "/dev/shm/valkey.sock";

/// Marker line that precedes the `spec.config` settings at the end of the file.
const SPEC_SETTINGS_MARKER: &str = "# From spec.config, as far as a running server does not change it.";

/// Renders the cluster's `valkey.conf`.
pub fn valkey_conf(desired: &EffectiveSpec) -> String {
    // Split the memory limit between data, backlog and buffers as if `spec.config` were empty. The split is adjusted
    // later, when `spec.config` is applied live.
    let budget = memory_limit(desired).map(|limit| MemoryBudget::new(limit, &BTreeMap::new()));
    let backlog = budget.map_or(DEFAULT_BACKLOG, |budget| budget.backlog);
    let replica_buffer =
        budget.map_or("512mb 256mb 60".to_owned(), |budget| format!("{} 0 0", budget.replica_buffer));
    let timeout = desired.node_timeout_ms();
    let ping_interval = PingIntervals::new(desired, timeout).short_ms;
    let mut text = format!(
        r#"# Written by {operator}. Changes made here are overwritten: set spec.config instead.
{ports}
bind * -::*
unixsocket {SOCKET}
unixsocketperm 700
protected-mode no
tcp-keepalive 60

# Membership. The operator decides who leads and who follows; a replica that never held the data is never elected.
cluster-enabled yes
cluster-config-file /dev/shm/nodes.conf
cluster-node-timeout {timeout}
cluster-ping-interval {ping_interval}
cluster-require-full-coverage no
cluster-allow-replica-migration no
cluster-replica-validity-factor 10

# A restarted container would come back empty under its old node ID. It fails here instead, because nodes.conf is no
# valid configuration. The pattern matches nothing at the first start.
include /dev/shm/nodes.con[f]

# After a crash, the memory test would keep the sockets open and delay the failover.
crash-memcheck-enabled no

# No disk. The directory is read-only, because files would count as memory of the container.
dir {CONFIG_DIR}
save ""
appendonly no
repl-diskless-sync yes
repl-diskless-sync-delay 0
repl-diskless-load swapdb
rdbcompression no

# Replication.
repl-backlog-size {backlog}
repl-timeout {REPLICATION_TIMEOUT_S}
repl-ping-replica-period 2
loading-process-events-interval-bytes {LOADING_INTERVAL_BYTES}
client-output-buffer-limit replica {replica_buffer}

# Users. The replication user is off until the operator has adopted the process.
aclfile {ACCESS_DIR}/{USERS_FILE}
include {ACCESS_DIR}/{PRIMARY_FILE}
"#,
        operator = super::labels::OPERATOR,
        ports = port_settings(desired),
    );
    if let Some(MemoryBudget { data, client_buffers, .. }) = budget {
        let _ = write!(
            text,
            "\n# Shares of the container's memory limit.\nmaxmemory {data}\nmaxmemory-clients {client_buffers}\n"
        );
    }
    let mut settings = valkey_config::start_settings(desired).peekable();
    if settings.peek().is_some() {
        let _ = write!(text, "\n{SPEC_SETTINGS_MARKER}\n");
    }
    for (key, value) in settings {
        let _ = writeln!(text, "{key} {}", quote_value(value));
    }
    text
}

/// Parses the `spec.config` settings from the output of [`valkey_conf`].
pub fn parse_spec_settings(text: &str) -> BTreeMap<String, String> {
    let settings = text.split_once(SPEC_SETTINGS_MARKER).map_or("", |(_, rest)| rest);
    let pair = |line: &str| line.split_once(' ').map(|(key, value)| (key.to_owned(), unquote_value(value)));
    settings.lines().filter_map(pair).collect()
}

/// Returns the settings for the client port and for encryption.
fn port_settings(desired: &Desired) -> String {
    let Some(tls) = &desired.template.tls else { return format!("port {CLIENT_PORT}") };
    format!(
        "port 0\ntls-port {CLIENT_PORT}\ntls-replication yes\ntls-cluster yes\n{} {}\ninclude {}/{}",
        AUTH_CLIENTS,
        secret::auth_clients(tls.client_auth),
        secret::DIR,
        secret::CONF
    )
}

/// Returns the memory limit of the `server` container in bytes, if the spec sets one.
pub fn memory_limit(desired: &Desired) -> Option<u64> {
    desired.template.memory_limit()
}

/// Returns the `valkey-server` argument that loads a module. It must be a single argument, or the
/// server would parse a module flag such as `--use-coordinator` as a server setting.
pub(super) fn load_module_argument(module: &Module) -> String {
    let args: Vec<String> = [&module.path].into_iter().chain(&module.args).map(|w| quote_value(w)).collect();
    format!("--loadmodule {}", args.join(" "))
}

/// Quotes and escapes a value, so that Valkey's config parser (`sdssplitargs`) reads it as one
/// argument.
fn quote_value(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', r"\\").replace('"', "\\\""))
}

/// The inverse of [`quote_value`].
fn unquote_value(text: &str) -> String {
    let inner = text.strip_prefix('"').and_then(|t| t.strip_suffix('"')).unwrap_or(text);
    let mut chars = inner.chars();
    let mut value = String::with_capacity(inner.len());
    while let Some(c) = chars.next() {
        value.extend(if c == '\\' { chars.next() } else { Some(c) });
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_escapes_values() {
        assert_eq!(quote_value("a b"), r#""a b""#);
        assert_eq!(quote_value(r#"a"b\c"#), r#""a\"b\\c""#);
    }

    #[test]
    fn spec_settings_round_trip() {
        let config =
            [("bio-cpulist", r#"a "b\" c"#), ("databases", "4"), ("hash-seed", ""), ("maxmemory", "1gb")];
        let config: BTreeMap<String, String> = config.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let with = |config: &BTreeMap<String, String>| {
            EffectiveSpec::unadjusted(Desired { config: config.clone(), ..Desired::default() })
        };
        let startup_config =
            config.iter().filter(|(k, _)| *k != "maxmemory").map(|(k, v)| (k.clone(), v.clone()));
        assert_eq!(parse_spec_settings(&valkey_conf(&with(&config))), startup_config.collect());
        assert_eq!(parse_spec_settings(&valkey_conf(&with(&BTreeMap::new()))), BTreeMap::new());
    }
}
