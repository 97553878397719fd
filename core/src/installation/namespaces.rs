//! Reads lists of namespaces.

/// Parses a comma-separated list of namespaces. The result is sorted and deduplicated.
///
/// # Errors
/// Reports the first invalid name.
pub fn parse_namespaces(text: &str) -> Result<Vec<String>, String> {
    let mut names: Vec<String> =
        text.split(',').map(str::trim).filter(|n| !n.is_empty()).map(str::to_owned).collect();
    names.sort_unstable();
    names.dedup();
    if let Some(bad) = names.iter().find(|name| !is_dns_label(name)) {
        return Err(format!(
            "{bad:?} is not a valid namespace; use comma-separated names consisting of lowercase letters, \
             digits and '-'"
        ));
    }
    Ok(names)
}

/// Whether `name` is an RFC 1123 DNS label, as required for namespaces.
fn is_dns_label(name: &str) -> bool {
    let alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    (1..=63).contains(&name.len())
        && name.chars().all(|c| alphanumeric(c) || c == '-')
        && name.starts_with(alphanumeric)
        && name.ends_with(alphanumeric)
}
