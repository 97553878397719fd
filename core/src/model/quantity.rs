//! Parses and formats Kubernetes quantities (512Mi, 1.5G, 500m, 1e3).

use std::fmt::Display;

/// The resource name for memory in limits and requests.
pub const MEMORY: &str = "memory";

/// Parses a quantity into milli-units, rounding up as Kubernetes does. Returns `None` if it is invalid
/// or too large.
///
/// Grammar: `k8s.io/apimachinery/pkg/api/resource` (`Quantity`): a decimal number and a suffix,
/// which is binary (Ki … Ei), decimal (n, u, m, none, k … E) or an exponent of ten (e3, E3).
pub fn parse_thousandths(text: &str) -> Option<i128> {
    let text = text.trim();
    let end = text.find(|c: char| !(c.is_ascii_digit() || "+-.".contains(c))).unwrap_or(text.len());
    let (number, suffix) = text.split_at_checked(end)?;
    let negative = number.starts_with('-');
    let number = number.strip_prefix(['+', '-']).unwrap_or(number);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let digits: i128 = format!("{whole}{fraction}").parse().ok().filter(|d| *d >= 0)?;
    let (multiplier, power) = suffix_scale(suffix)?;
    let power = power.checked_add(3)?.checked_sub(i32::try_from(fraction.len()).ok()?)?;
    let scaled = digits.checked_mul(multiplier)?;
    let pow10 = |p: i32| 10_i128.checked_pow(p.unsigned_abs());
    let value = if power >= 0 { scaled.checked_mul(pow10(power)?)? } else { div_ceil(scaled, pow10(power)?) };
    Some(if negative { -value } else { value })
}

/// Parses a quantity into whole units, such as bytes, rounding down. Negative values become 0.
pub fn parse_whole_units(text: &str) -> Option<u64> {
    parse_thousandths(text).map(|m| u64::try_from(m / 1000).unwrap_or_default())
}

/// Returns bytes as a quantity, in the largest of Ki, Mi and Gi that gives a whole number.
pub fn format_binary(bytes: u64) -> String {
    let units = [(30, "Gi"), (20, "Mi"), (10, "Ki")];
    let exact_unit = units.into_iter().find(|(shift, _)| bytes > 0 && bytes.trailing_zeros() >= *shift);
    exact_unit.map_or_else(|| bytes.to_string(), |(shift, unit)| format!("{}{unit}", bytes >> shift))
}

/// Returns a number with its unit, such as `1 Pod` or `3 Pods`.
pub fn format_count(number: impl Display, unit: &str) -> String {
    let number = number.to_string();
    format!("{number} {unit}{}", if number == "1" { "" } else { "s" })
}

/// Formats a byte count with one decimal place, such as `4.8 GiB`.
pub fn format_bytes(amount: u64) -> String {
    let units = [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    let unit = units.into_iter().find(|(size, _): &(u64, _)| amount >= *size);
    unit.map_or_else(
        || format!("{amount} B"),
        |(size, name)| {
            let tenths = u128::from(amount) * 10 / u128::from(size);
            format!("{}.{} {name}", tenths / 10, tenths % 10)
        },
    )
}

fn div_ceil(a: i128, b: i128) -> i128 {
    a / b + i128::from(a % b != 0)
}

/// Returns the factor and the power of ten by which a suffix multiplies.
fn suffix_scale(suffix: &str) -> Option<(i128, i32)> {
    let binary = |shift: u32| (1_i128 << shift, 0);
    Some(match suffix {
        "" => (1, 0),
        "n" => (1, -9),
        "u" => (1, -6),
        "m" => (1, -3),
        "k" => (1, 3),
        "M" => (1, 6),
        "G" => (1, 9),
        "T" => (1, 12),
        "P" => (1, 15),
        "E" => (1, 18),
        "Ki" => binary(10),
        "Mi" => binary(20),
        "Gi" => binary(30),
        "Ti" => binary(40),
        "Pi" => binary(50),
        "Ei" => binary(60),
        _ => (1, suffix.strip_prefix(['e', 'E'])?.parse().ok().filter(|p: &i32| p.abs() <= 30)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_quantities_like_kubernetes() {
        for (text, expected) in [
            ("0", Some(0)),
            ("1", Some(1000)),
            ("500m", Some(500)),
            ("1.5", Some(1500)),
            (".5", Some(500)),
            ("1k", Some(1_000_000)),
            ("1Ki", Some(1_024_000)),
            ("512Mi", Some(536_870_912_000)),
            ("0.5Gi", Some(536_870_912_000)),
            ("1e3", Some(1_000_000)),
            ("1E3", Some(1_000_000)),
            ("1E", Some(1_000_000_000_000_000_000_000)),
            ("1n", Some(1)),
            ("-1", Some(-1000)),
            ("", None),
            ("Mi", None),
            ("1MiB", None),
            ("1 Gi", None),
            ("--1", None),
            ("1.2.3", None),
            ("999999999999999999999999999999999999999999", None),
        ] {
            assert_eq!(parse_thousandths(text), expected, "{text}");
        }
        assert_eq!(parse_whole_units("32Mi"), Some(33_554_432));
        assert_eq!(parse_whole_units("1500m"), Some(1));
        assert_eq!(
            [format_binary(64 << 20), format_binary(3 << 30), format_binary(1000), format_binary(0)],
            ["64Mi", "3Gi", "1000", "0"]
        );
    }
}
