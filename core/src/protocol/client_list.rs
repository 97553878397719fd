//! Parses `CLIENT LIST`: one line of `name=value` pairs for each connection.

/// Returns the value after `name=` in a line.
pub fn client_field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|pair| pair.strip_prefix(name))
}

/// Whether the client of a line is blocked, by a pause or by its own command.
pub fn is_blocked(line: &str) -> bool {
    client_field(line, "flags=").is_some_and(|flags| flags.contains('b'))
}

/// Returns how many bytes blocked clients have sent that are not executed yet.
pub fn queued_bytes_in(list: &str) -> u64 {
    let blocked = list.lines().filter(|line| is_blocked(line));
    let sizes =
        blocked.flat_map(|line| ["qbuf=", "argv-mem=", "multi-mem="].map(|name| client_field(line, name)));
    sizes.filter_map(|size| size?.parse().ok()).fold(0, u64::saturating_add)
}
