//! Selects which keys to load from a server or RDB files, and their target database.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// `spec.restore.excludeKeys` and `spec.restore.sourceDatabases`. The default loads every key into its
/// original database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeyFilter {
    /// Glob patterns for the keys to exclude.
    pub excluded: Vec<String>,
    /// The source databases to merge into database 0. If empty, all databases are loaded and keep their
    /// numbers.
    pub databases: BTreeSet<u64>,
}

impl KeyFilter {
    /// Whether the filter has no effect.
    pub fn includes_all(&self) -> bool {
        self.excluded.is_empty() && self.databases.is_empty()
    }

    /// Returns the target for a source database, or `None` if it is excluded.
    pub fn target_of(&self, database: u64) -> Option<u64> {
        if self.databases.is_empty() {
            return Some(database);
        }
        self.databases.contains(&database).then_some(0)
    }

    /// Returns a key's target database, or `None` if the key is excluded.
    pub fn target_of_key(&self, database: u64, key: &[u8]) -> Option<u64> {
        if self.excluded.iter().any(|pattern| matches_pattern(pattern.as_bytes(), key)) {
            return None;
        }
        self.target_of(database)
    }
}

/// Whether `name` matches a `KEYS`-style glob pattern, with `*`, `?`, `[a-z]`, `[^a]` and `\` escapes.
/// The worst-case time is proportional to the product of the two lengths.
pub fn matches_pattern(mut pattern: &[u8], mut name: &[u8]) -> bool {
    // The backtracking point: the pattern after the last `*`, and the part of the name that the `*` has
    // not consumed.
    let mut last_star: Option<(&[u8], &[u8])> = None;
    while let [byte, rest_of_name @ ..] = name {
        if let [b'*', rest @ ..] = pattern {
            (pattern, last_star) = (rest, Some((rest, name)));
        } else if let Some(rest) = after_match(pattern, *byte) {
            (pattern, name) = (rest, rest_of_name);
        } else if let Some((after_star, [_, later @ ..])) = last_star {
            (pattern, name, last_star) = (after_star, later, Some((after_star, later)));
        } else {
            return false;
        }
    }
    pattern.iter().all(|byte| *byte == b'*')
}

/// If the pattern's first item matches `byte`, returns the rest of the pattern.
fn after_match(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', class @ ..] => match read_class(class, byte) {
            (false, rest) => Some(rest),
            (true, _) => None,
        },
        [b'[', class @ ..] => match read_class(class, byte) {
            (true, rest) => Some(rest),
            (false, _) => None,
        },
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

/// Returns whether a character class contains `byte`, and the pattern after its closing bracket.
fn read_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut has_byte = false;
    loop {
        let (first, last, rest) = match class {
            [] => return (has_byte, class),
            [b']', rest @ ..] => return (has_byte, rest),
            [b'\\', literal, rest @ ..] => (*literal, *literal, rest),
            [first, b'-', last, rest @ ..] => (*first.min(last), *first.max(last), rest),
            [literal, rest @ ..] => (*literal, *literal, rest),
        };
        has_byte |= (first..=last).contains(&byte);
        class = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_glob_patterns() {
        for (pattern, matching, other) in [
            ("cache:*", "cache:", "cache"),
            ("*:tmp", "a:tmp:tmp", "a:tmp:"),
            ("h?llo", "hallo", "hllo"),
            ("h[^e-g]llo", "hallo", "hfllo"),
            (r"a\*[\]]", "a*]", "ab]"),
            (&"a*".repeat(100), &"a".repeat(100), &"a".repeat(99)),
        ] {
            assert!(matches_pattern(pattern.as_bytes(), matching.as_bytes()), "{pattern}");
            assert!(!matches_pattern(pattern.as_bytes(), other.as_bytes()), "{pattern}");
        }
    }

    #[test]
    fn merges_selected_databases_into_database_0() {
        let filter = KeyFilter { excluded: vec!["tmp:*".to_owned()], databases: [2, 3].into() };
        let targets = [(0, "a"), (2, "a"), (3, "a"), (3, "tmp:a")]
            .map(|(database, key)| filter.target_of_key(database, key.as_bytes()));
        assert_eq!(targets, [None, Some(0), Some(0), None]);
        assert_eq!(KeyFilter::default().target_of_key(3, b"tmp:a"), Some(3));
    }
}
