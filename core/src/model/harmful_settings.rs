//! Values that Valkey accepts, but that would lock out the operator or the other nodes.

use super::Desired;
use super::setting_names::main_name;
use super::setting_values::{buffer_limits, parse_bytes, without_quotes};
use super::valkey_config::{BUFFER_LIMITS, CLIENT_MEMORY};

/// The smallest limit for a connection's buffers, in bytes. It holds `CLUSTER NODES` of the largest cluster.
const SMALLEST_BUFFER: u64 = 1 << 20;
/// Connections for two operator Pods, a fence, a fork guard and a backup.
const OWN_CONNECTIONS: usize = 12;
/// The lowest `repl-timeout` in seconds. A primary pings its replicas every 2 s.
const SHORTEST_REPLICATION_TIMEOUT_S: u64 = 3;

/// Returns why the operator does not apply this entry of `spec.config`, and what to write instead.
pub fn refusal(desired: &Desired, key: &str, value: &str) -> Option<String> {
    if let Some(name) = main_name(key) {
        return Some(format!(
            "{key} is another name for {name}, which has a different value; remove one of them"
        ));
    }
    let value = without_quotes(value);
    let is_below =
        |text: &str, least: u64| parse_bytes(text).is_some_and(|number| (1..least).contains(&number));
    let least = match key {
        "maxclients" if is_below(value, fewest_clients(desired)) => fewest_clients(desired).to_string(),
        "repl-timeout" if is_below(value, SHORTEST_REPLICATION_TIMEOUT_S) => {
            SHORTEST_REPLICATION_TIMEOUT_S.to_string()
        }
        CLIENT_MEMORY | "cluster-link-sendbuf-limit" if is_below(value, SMALLEST_BUFFER) => "1mb".to_owned(),
        BUFFER_LIMITS
            if buffer_limits(value)
                .get("normal")?
                .iter()
                .take(2)
                .any(|size| is_below(size, SMALLEST_BUFFER)) =>
        {
            "1mb for normal clients".to_owned()
        }
        _ => return None,
    };
    Some(format!("{key} {value:?} would disconnect the operator or other nodes; use at least {least}"))
}

/// Returns the connections that a node needs without any client, while one member is being replaced. Valkey counts
/// two for each other node, and a syncing replica has two more.
fn fewest_clients(desired: &Desired) -> u64 {
    (2 * (desired.members() + desired.copies()) + OWN_CONNECTIONS) as u64
}
