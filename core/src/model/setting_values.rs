//! Compares setting values the way Valkey interprets them.
//!
//! Verified on Valkey 8.0.1, 8.1.1 and 9.1.2 by setting each value and reading it back
//! (`execute/valkey/settings/tests.rs`). If Valkey normalizes a value in a way that this module does not model, the
//! two spellings compare as different. `valkey_config::is_in_effect` covers that case by also comparing against the
//! value read back right after it was set.

use std::collections::{BTreeMap, BTreeSet};

/// Settings of `spec.config` whose values are case-sensitive. All others are compared
/// case-insensitively.
const CASE_SENSITIVE: [&str; 3] = ["ignore-warnings", "locale-collate", "proc-title-template"];

/// Flags that `A` stands for in `notify-keyspace-events`.
const ALL_EVENTS: &str = "g$lshzxetd";

/// Whether the value that a node reports for `key` is known to be equivalent to the desired value.
pub fn is_same_value(key: &str, actual: &str, desired: &str) -> bool {
    let desired = without_quotes(desired);
    actual == desired
        || match key {
            "notify-keyspace-events" => parse_event_flags(actual) == parse_event_flags(desired),
            "client-output-buffer-limit" => has_limits(actual, desired),
            // Valkey accepts any number and clamps it to this range.
            "hz" => desired.parse::<u32>().is_ok_and(|hz| hz.clamp(1, 500).to_string() == actual),
            _ if is_case_sensitive(key) => false,
            _ => normalized_words(actual).eq(normalized_words(desired)),
        }
}

/// Strips the enclosing quotes that `valkey.conf` syntax allows around a value.
pub fn without_quotes(value: &str) -> &str {
    value.strip_prefix('"').and_then(|v| v.strip_suffix('"')).unwrap_or(value)
}

/// Whether a setting's value is case-sensitive. TLS file names are, and module settings (with a dot in
/// the name) are assumed to be.
fn is_case_sensitive(key: &str) -> bool {
    key.contains('.') || key.starts_with("tls-") || CASE_SENSITIVE.contains(&key)
}

fn normalized_words(value: &str) -> impl Iterator<Item = String> {
    value.split_whitespace().map(normalize_word)
}

/// Normalizes one word: sizes to bytes, fractions without trailing zeros, everything else to lower
/// case.
fn normalize_word(text: &str) -> String {
    match (parse_bytes(text), text.split_once('.')) {
        (Some(bytes), _) => bytes.to_string(),
        (None, Some((whole, rest))) if (whole.to_owned() + rest).bytes().all(|b| b.is_ascii_digit()) => {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        (None, _) => text.to_ascii_lowercase(),
    }
}

/// Parses a size as described in the header of `valkey.conf`: `1k` is 1000 bytes, `1kb` is 1024, in
/// lower or upper case. `None` for everything that Valkey does not accept as a size.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match text.strip_prefix(digits)?.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.bytes().all(|b| b.is_ascii_digit()).then(|| digits.parse::<u64>().ok()?.checked_mul(unit))?
}

/// Parses `notify-keyspace-events` flags into a set, expanding the alias `A`.
fn parse_event_flags(flags: &str) -> BTreeSet<char> {
    flags.replace('A', ALL_EVENTS).chars().collect()
}

/// Whether the desired buffer limits are in effect. A node reports all client classes, while the
/// desired value lists only the classes to change.
fn has_limits(actual: &str, desired: &str) -> bool {
    let (actual, desired) = (buffer_limits(actual), buffer_limits(desired));
    let is_applied = |(class, limit): (&String, &Vec<String>)| actual.get(class) == Some(limit);
    !desired.is_empty() && desired.iter().all(is_applied)
}

/// Parses `client-output-buffer-limit` into each class's hard limit, soft limit (both in bytes) and
/// soft limit duration (in seconds).
pub(super) fn buffer_limits(value: &str) -> BTreeMap<String, Vec<String>> {
    let words: Vec<String> = normalized_words(value).collect();
    let class = |name: &str| if name == "slave" { "replica".to_owned() } else { name.to_owned() };
    words.chunks(4).filter_map(|c| Some((class(c.first()?), c.get(1..)?.to_vec()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_spellings_are_equal() {
        for (key, actual, desired) in [
            ("maxmemory", "104857600", "100mb"),
            ("maxmemory", "104857600", "100MB"),
            ("maxmemory", "100000000", "100m"),
            ("maxmemory-policy", "allkeys-lru", "AllKeys-LRU"),
            ("lazyfree-lazy-eviction", "yes", "YES"),
            ("notify-keyspace-events", "xE", "Ex"),
            ("notify-keyspace-events", "AKE", "KEg$lshzxetd"),
            ("notify-keyspace-events", "", "\"\""),
            (
                "client-output-buffer-limit",
                "normal 0 0 0 slave 1073741824 536870912 60 pubsub 1 2 3",
                "replica 1gb 512mb 60",
            ),
            (
                "client-output-buffer-limit",
                "normal 0 0 0 slave 1 2 3 pubsub 33554432 8388608 60",
                "pubsub 32mb 8mb 60 normal 0 0 0",
            ),
            ("latency-tracking-info-percentiles", "50 99 99.9", "50.0 99 99.90"),
            ("maxmemory-clients", "5%", "5%"),
            ("locale-collate", "C", "C"),
            ("hz", "500", "1000"),
        ] {
            assert!(is_same_value(key, actual, desired), "{key}: {actual:?} {desired:?}");
        }
    }

    #[test]
    fn different_values_are_not_equal() {
        for (key, actual, desired) in [
            ("notify-keyspace-events", "xe", "xE"),
            ("notify-keyspace-events", "AK", "AKn"),
            ("proc-title-template", "{title} a", "{title} A"),
            ("tls-cert-file", "/tls/a.crt", "/tls/A.crt"),
            ("some.module-name", "abc", "ABC"),
            ("client-output-buffer-limit", "normal 0 0 0 slave 1 2 3 pubsub 1 2 3", "replica 1 2 4"),
            ("client-output-buffer-limit", "normal 0 0 0", ""),
            ("maxmemory", "100000000", "100mb"),
            ("maxmemory", "0", ""),
            ("latency-tracking-info-percentiles", "50 99", "50"),
        ] {
            assert!(!is_same_value(key, actual, desired), "{key}: {actual:?} {desired:?}");
        }
    }

    #[test]
    fn parses_sizes_like_valkey() {
        assert_eq!(
            (parse_bytes("1k"), parse_bytes("1kb"), parse_bytes("2GB"), parse_bytes("7b")),
            (Some(1000), Some(1024), Some(2 << 30), Some(7))
        );
        for invalid in
            ["", "mb", "100Mi", "1.5gb", "60%", "-1", "1 gb", "+1", "99999999999999999999", "99999999999gb"]
        {
            assert_eq!(parse_bytes(invalid), None, "{invalid}");
        }
    }
}
