//! Values that Valkey accepts, but that would lock out the operator or the other nodes.

use super::setting_names::canonical_name;
use super::setting_values::{buffer_limits, parse_bytes, without_quotes};
use super::valkey_config::{BUFFER_LIMITS, CLIENT_MEMORY};
use super::{Advice, Desired};

/// The minimum connection buffer limit, in bytes. It fits the `CLUSTER NODES` reply of the largest
/// supported cluster.
const SMALLEST_BUFFER: u64 = 1 << 20;
/// The number of connections to reserve on a node for two operator Pods, a fence, a backup, and a fork guard.
const OWN_CONNECTIONS: usize = 12;
/// The lowest `repl-timeout` in seconds. A primary pings its replicas every 2 s.
const SHORTEST_REPLICATION_TIMEOUT_S: u64 = 3;

/// Returns the problem and its fix if this `spec.config` entry must not be applied.
pub fn harm(desired: &Desired, key: &str, value: &str) -> Option<Advice> {
    if let Some(name) = canonical_name(key) {
        let problem = format!("{key} is another name for {name}, which has a different value");
        return Some(Advice::new(problem, "remove one of them"));
    }
    let value = without_quotes(value);
    let is_below =
        |text: &str, minimum: u64| parse_bytes(text).is_some_and(|number| (1..minimum).contains(&number));
    let minimum = match key {
        "maxclients" if is_below(value, internal_connections(desired)) => {
            internal_connections(desired).to_string()
        }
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
    let problem = format!("{key} {value:?} would disconnect the operator or other nodes");
    Some(Advice::new(problem, format!("use at least {minimum}")))
}

/// Returns how many connections a node needs for internal use while one member is being replaced.
/// Valkey counts two per peer, and a syncing replica uses two more.
fn internal_connections(desired: &Desired) -> u64 {
    (2 * (desired.members() + desired.copies()) + OWN_CONNECTIONS) as u64
}
