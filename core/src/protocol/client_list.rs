//! Parses `CLIENT LIST`: one line of `name=value` pairs for each connection.

use std::net::{IpAddr, SocketAddr};

/// The most clients to list for a diagnosis. `CLIENT LIST` blocks a node for about 7 µs per client (measured on 9.1).
pub const MAX_LISTED_CLIENTS: u64 = 2000;

/// Commands that are typical of monitoring tools, or of connections that are still in their handshake.
const UNRELATED_TO_DATA: [&str; 14] = [
    "NULL", "acl", "auth", "client", "cluster", "command", "config", "dbsize", "hello", "info", "latency",
    "memory", "role", "slowlog",
];

/// A data connection from an application in another Pod.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ApplicationClient {
    /// The client ID, which increases with each new connection.
    pub id: u64,
    /// The client's IP address.
    pub source: IpAddr,
    /// Whether the client has subscribed to a channel.
    pub is_subscriber: bool,
    /// Whether the client has sent `READONLY`.
    pub is_reader: bool,
}

/// Extracts the application connections from a `CLIENT LIST` reply.
pub fn parse_applications(list: &str) -> impl Iterator<Item = ApplicationClient> {
    list.lines().filter_map(|line| {
        let (command, flags) =
            (client_field(line, "cmd=")?.split('|').next()?, client_field(line, "flags=")?);
        let source = client_field(line, "addr=")?.parse::<SocketAddr>().ok()?.ip();
        // Skip system users (`_…`), Valkey's own `(superuser)`, and replication links (flags `M` and `S`).
        let is_internal = client_field(line, "user=")?.starts_with(['_', '(']) || flags.contains(['M', 'S']);
        if is_internal || source.is_loopback() || UNRELATED_TO_DATA.contains(&command) {
            return None;
        }
        let id = client_field(line, "id=")?.parse().ok()?;
        Some(ApplicationClient {
            id,
            source,
            is_subscriber: flags.contains('P'),
            is_reader: flags.contains('r'),
        })
    })
}

/// Returns the value of a field in a line. `name` must include the `=`, as in `flags=`.
pub fn client_field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|pair| pair.strip_prefix(name))
}

/// Whether the client on this line is blocked by a pause or a blocking command.
pub fn is_blocked(line: &str) -> bool {
    client_field(line, "flags=").is_some_and(|flags| flags.contains('b'))
}

/// Returns the total size in bytes of the commands that blocked clients have queued.
pub fn parse_queued_bytes(list: &str) -> u64 {
    let blocked = list.lines().filter(|line| is_blocked(line));
    let sizes =
        blocked.flat_map(|line| ["qbuf=", "argv-mem=", "multi-mem="].map(|name| client_field(line, name)));
    sizes.filter_map(|size| size?.parse().ok()).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_connections_are_applications() {
        let list = "id=1 addr=10.0.0.1:1 flags=M cmd=set user=(superuser)
id=2 addr=10.0.0.2:1 flags=rb cmd=xread user=_operator
id=3 addr=10.0.0.3:1 flags=N cmd=cluster|nodes user=app
id=4 addr=/dev/shm/valkey.sock:0 flags=U cmd=ping user=default
id=5 addr=[fd00::5]:1 flags=r cmd=get user=app";
        let source = "fd00::5".parse().unwrap();
        let reader = ApplicationClient { id: 5, source, is_subscriber: false, is_reader: true };
        assert_eq!(parse_applications(list).collect::<Vec<_>>(), [reader]);
    }
}
