//! Validates keys from RDB files and imports. Skips the keys that the spec excludes, and collects the
//! keys that the cluster cannot load, so that a single error can list them all.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Write};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use valkey_cluster_core::model::Version;
use valkey_cluster_core::model::quantity::format_count;
use valkey_cluster_core::model::transfer::KeyFilter;
use valkey_cluster_core::protocol::rdb::{Key, Reader, first_release_with, is_empty_collection, quoted_key};

use super::modules::SourceModules;
use super::targets::Targets;
use crate::error::{Error, Result};
use crate::error_reply::ErrorReply;
use crate::parallel::locked;

/// Maximum total length of the key lists in bytes, so that the error fits into the Pod's termination
/// message.
const MAX_LIST_BYTES: usize = 1000;
/// How many names and patterns are kept for each reason.
const MAX_EXAMPLES: usize = 200;

/// Filters and validates the keys of one load.
pub(crate) struct KeyValidator<'a> {
    pub(crate) filter: &'a KeyFilter,
    modules: &'a SourceModules,
    /// The number of keys that `filter` excluded.
    excluded: AtomicU64,
    /// The unloadable keys, grouped by reason.
    refused: Mutex<BTreeMap<String, RefusedKeys>>,
}

impl<'a> KeyValidator<'a> {
    pub(crate) fn new(filter: &'a KeyFilter, modules: &'a SourceModules) -> Self {
        Self { filter, modules, excluded: AtomicU64::new(0), refused: Mutex::default() }
    }

    /// Reads a key's value into `payload` and returns its target database. Returns `None` if the key is
    /// skipped or rejected; [`KeyValidator::check`] reports the rejections.
    pub(crate) fn read_if_loadable<R: BufRead, W: Write>(
        &self,
        key: &Key,
        reader: &mut Reader<R, W>,
        payload: &mut Vec<u8>,
        targets: &Targets<'_>,
    ) -> Result<Option<u64>> {
        let Some(database) = self.filter.target_of_key(key.database, &key.name) else {
            self.excluded.fetch_add(1, Relaxed);
            return Ok(None);
        };
        if let Some(description) = key.foreign_type {
            self.refuse(key, format!("{description}, which Valkey does not support"));
            return Ok(None);
        }
        if let Some(name) = &key.module_type
            && let Some(why) = self.modules.unsupported_reason(targets, name)?
        {
            self.refuse(key, why);
            return Ok(None);
        }
        reader.read_value(payload)?;
        if let Some((description, min_version @ Version { major, minor, .. })) = first_release_with(payload)
            && targets.oldest_version() < min_version
        {
            self.refuse(key, format!("{description}; set spec.image to Valkey {major}.{minor} or newer"));
            return Ok(None);
        }
        if key.has_metadata {
            self.modules.record_skipped("key metadata".to_owned());
        }
        Ok(if is_empty_collection(payload) { None } else { Some(database) })
    }

    fn refuse(&self, key: &Key, why: String) {
        tracing::warn!(key = quoted_key(&key.name), why, "cannot load a key");
        locked(&self.refused).entry(why).or_default().add(&key.name);
    }

    /// Returns the number of keys that the spec excluded.
    pub(crate) fn excluded_keys(&self) -> u64 {
        self.excluded.load(Relaxed)
    }

    /// Returns an error that lists the keys that cannot be loaded, if there are any.
    pub(crate) fn check(&self) -> Result<()> {
        let refused = locked(&self.refused);
        if refused.is_empty() {
            return Ok(());
        }
        let max_bytes = MAX_LIST_BYTES / refused.len();
        let lists: Vec<String> =
            refused.iter().map(|(why, keys)| format!("{} ({why})", keys.describe(max_bytes))).collect();
        Err(Error::Refused(format!(
            "some keys cannot be loaded; to skip them, list their names or patterns in \
             spec.restore.excludeKeys: {}",
            lists.join("; ")
        )))
    }

    /// Appends a workaround to an error about a rejected value or command.
    pub(crate) fn with_remedy(error: Error) -> Error {
        match error.reply() {
            Some(ErrorReply::BadPayload) => Error::Refused(format!(
                "{error}; Valkey considers the value damaged, or its module uses a different format, so \
                 rewrite it at the source or list the key in spec.restore.excludeKeys"
            )),
            Some(ErrorReply::UnsupportedForm) => Error::Refused(format!(
                "{}; a cluster running spec.image does not accept this form of the command, so change the \
                 application, or list its keys in spec.restore.excludeKeys",
                error.to_string().trim_end_matches('.')
            )),
            _ => error,
        }
    }
}

/// The keys that cannot be loaded for one reason.
#[derive(Default)]
struct RefusedKeys {
    count: u64,
    names: Vec<String>,
    /// Patterns that match the keys, made by truncating each name after its first colon or digit.
    patterns: BTreeSet<String>,
}

impl RefusedKeys {
    fn add(&mut self, name: &[u8]) {
        self.count += 1;
        if self.names.len() < MAX_EXAMPLES {
            self.names.push(quoted_key(name));
        }
        if self.patterns.len() < MAX_EXAMPLES {
            self.patterns.insert(quoted_key(&key_pattern(name)));
        }
    }

    /// Lists the key names if they fit into `max_bytes` bytes, and their patterns otherwise.
    fn describe(&self, max_bytes: usize) -> String {
        let names = self.names.join(", ");
        if names.len() <= max_bytes && self.names.len() < MAX_EXAMPLES {
            return names;
        }
        let mut patterns: Vec<&str> = self.patterns.iter().map(String::as_str).collect();
        while patterns.len() > 1 && patterns.join(", ").len() > max_bytes {
            patterns.pop();
        }
        let others = if patterns.len() < self.patterns.len() { " and others" } else { "" };
        format!("{} like {}{others}", format_count(self.count, "key"), patterns.join(", "))
    }
}

fn key_pattern(name: &[u8]) -> Vec<u8> {
    let Some(prefix_end) = name.iter().position(|byte| *byte == b':' || byte.is_ascii_digit()) else {
        return name.to_vec();
    };
    name.iter().take(prefix_end + 1).chain(b"*").copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summarizes_many_keys_as_patterns() {
        let mut keys = RefusedKeys::default();
        keys.add(b"seen");
        keys.add(b"vectors:en");
        assert_eq!(keys.describe(MAX_LIST_BYTES), r#""seen", "vectors:en""#);
        (0..5000).for_each(|i| keys.add(format!("visits:{i}").as_bytes()));
        assert_eq!(keys.describe(MAX_LIST_BYTES), r#"5002 keys like "seen", "vectors:*", "visits:*""#);
        assert_eq!(keys.describe(20), r#"5002 keys like "seen", "vectors:*" and others"#);
    }
}
