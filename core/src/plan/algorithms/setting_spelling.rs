//! Suggests a valid spelling for a setting value that Valkey rejects.

use crate::model::quantity;

/// Returns a corrected spelling of `value`, or `None` if no better one is known.
///
/// `reported` is the value that the node reports, and `error` is its error message. Percentages are relative
/// to `limit`, the memory limit in bytes.
pub fn corrected_spelling(value: &str, reported: &str, error: &str, limit: Option<u64>) -> Option<String> {
    let value = value.trim();
    let corrected = if ["yes", "no"].contains(&reported) {
        yes_or_no(value)?.to_owned()
    } else if error.contains("memory") {
        let percent_of_limit = |percent: &str| {
            Some(u64::try_from(quantity::parse_thousandths(percent)? / 1000).ok()? * (limit? / 100))
        };
        format_size(value.strip_suffix('%').map_or_else(|| parse_size(value), percent_of_limit)?)
    } else if error.contains("integer") {
        quantity::parse_thousandths(value).filter(|m| m % 1000 == 0).map(|m| (m / 1000).to_string())?
    } else {
        return None;
    };
    (corrected != value).then_some(corrected)
}

fn yes_or_no(value: &str) -> Option<&'static str> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "enabled" | "1" | "y" => Some("yes"),
        "false" | "off" | "disabled" | "0" | "n" => Some("no"),
        _ => None,
    }
}

/// Parses a size into bytes. Accepts fractions, and both Kubernetes and Valkey units.
fn parse_size(text: &str) -> Option<u64> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: i128 = match text.strip_prefix(number)?.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" | "ki" | "kib" => 1 << 10,
        "m" => 1_000_000,
        "mb" | "mi" | "mib" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" | "gi" | "gib" => 1 << 30,
        "t" => 1_000_000_000_000,
        "tb" | "ti" | "tib" => 1 << 40,
        _ => return None,
    };
    u64::try_from(quantity::parse_thousandths(number.trim_end())?.checked_mul(unit)? / 1000).ok()
}

/// Formats a size as in `valkey.conf`: 100mb where Kubernetes writes 100Mi.
fn format_size(bytes: u64) -> String {
    quantity::format_binary(bytes).to_ascii_lowercase().replace('i', "b")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error messages come from Valkey 8.0.1, 8.1.1 and 9.1.2.
    #[test]
    fn corrects_common_spellings() {
        let (memory, integer) =
            ("argument must be a memory value", "argument couldn't be parsed into an integer");
        for (value, reported, error, expected) in [
            ("100Mi", "0", memory, Some("100mb")),
            ("1Gi", "0", memory, Some("1gb")),
            ("1.5gb", "0", memory, Some("1536mb")),
            ("1 gb", "0", memory, Some("1gb")),
            ("1tb", "0", memory, Some("1024gb")),
            ("1e9", "0", memory, Some("1000000000")),
            ("60%", "0", memory, Some("600000000")),
            ("plenty", "0", memory, None),
            ("True", "no", "argument must be 'yes' or 'no'", Some("yes")),
            ("off", "yes", "argument must be 'yes' or 'no'", Some("no")),
            ("10.0", "10", integer, Some("10")),
            ("010", "10", integer, Some("10")),
            ("abc", "10", integer, None),
            ("lru", "noeviction", "argument(s) must be one of the following: volatile-lru", None),
        ] {
            let corrected = corrected_spelling(value, reported, error, Some(1_000_000_000));
            assert_eq!(corrected.as_deref(), expected, "{value}");
        }
        assert_eq!(
            corrected_spelling("60%", "0", memory, None),
            None,
            "a percentage should require a memory limit"
        );
    }
}
