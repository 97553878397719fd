//! Finds lines in an `INFO` reply without parsing it. Every node is polled once a second, and splitting each reply
//! into lines would be the largest part of the operator's idle CPU usage.

/// Returns the rest of each line that starts with `prefix`.
pub(super) fn lines_after<'a>(info: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    memchr::memmem::find_iter(info.as_bytes(), prefix).filter_map(move |position| {
        let (before, line) = info.split_at_checked(position)?;
        if !before.is_empty() && !before.ends_with('\n') {
            return None;
        }
        line.strip_prefix(prefix)?.lines().next()
    })
}

/// Like [`str::contains`], but vectorised in every build profile.
pub(super) fn contains(info: &str, text: &str) -> bool {
    memchr::memmem::find(info.as_bytes(), text.as_bytes()).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_only_line_starts() {
        let info = "clients:1\r\nblocked_clients:2\r\nclients_max:3\r\n";
        assert_eq!(lines_after(info, "clients").collect::<Vec<_>>(), [":1", "_max:3"]);
    }
}
