//! Reads the keys of all databases, and compares them by type, value and expiry. `DUMP` is unsuitable because it can
//! differ between equal sets, and `DEBUG DIGEST` omits TTLs and consumer groups.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::jiff::Timestamp;
use ledger::cluster_check::info_fields;
use ledger::resp::{Access, Connection, Reply};

use crate::harness::valkey_cluster::Cluster;

/// Pipeline timeout, allowing for a busy machine.
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// Returns an [`Entry`] for everything that a client can read from a key.
const DIGEST_SCRIPT: &str = include_str!("contents/digest.lua");
/// The number of keys that an error names for each kind of difference.
const EXAMPLES: usize = 3;

/// The keys of some servers.
#[derive(Clone, Default)]
pub(crate) struct Contents {
    entries: BTreeMap<Key, Entry>,
    /// When the last key had been read, in milliseconds since 1970. The sandbox's servers use the same clock.
    read_at: i64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    database: u32,
    name: String,
}

/// What a key holds. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Eq)]
struct Entry {
    kind: String,
    expiry: Option<i64>,
    /// A digest of the value, including the expiry of each hash field.
    digest: String,
    /// When the first field of a hash expires.
    first_field_expiry: Option<i64>,
    /// When the last field of a hash expires, if all of them do.
    last_field_expiry: Option<i64>,
}

impl Contents {
    /// Reads all keys of a cluster.
    pub(crate) async fn of(cluster: &Cluster) -> Result<Self> {
        Self::at(&cluster.client_access(), cluster.primary_addresses().await?).await
    }

    /// Reads all keys from a cluster's replicas.
    pub(crate) async fn of_replicas(cluster: &Cluster) -> Result<Self> {
        let (primaries, all) = (cluster.primaries().await?, cluster.addresses().await?);
        let replicas = all.into_iter().filter(|(pod, _)| !primaries.contains(pod));
        Self::at(&cluster.client_access(), replicas.map(|(_, address)| address)).await
    }

    /// Reads all keys from the given servers.
    ///
    /// # Errors
    /// If a server fails, or has a key that cannot be compared: one with a module's type, or a name that is not UTF-8.
    pub(crate) async fn at(access: &Access, servers: impl IntoIterator<Item = SocketAddr>) -> Result<Self> {
        let mut contents = Self::default();
        for address in servers {
            let mut server = Connection::open(access, address, REPLY_TIMEOUT).await?;
            // A standalone server rejects this, and does not need it.
            server.call(&["READONLY"], REPLY_TIMEOUT).await?;
            for database in databases_with_keys(&mut server).await? {
                let read = contents.read_database(&mut server, database).await;
                read.with_context(|| format!("read database {database} of {address}"))?;
            }
        }
        contents.read_at = Timestamp::now().as_millisecond();
        Ok(contents)
    }

    async fn read_database(&mut self, server: &mut Connection, database: u32) -> Result<()> {
        call_for_text(server, &["SELECT", &database.to_string()]).await?;
        let script = call_for_text(server, &["SCRIPT", "LOAD", DIGEST_SCRIPT]).await?;
        let mut cursor = "0".to_owned();
        loop {
            let page = server.call(&["SCAN", &cursor, "COUNT", "200"], REPLY_TIMEOUT).await?;
            let Some([next, Reply::Array(names)]) = page.items() else { bail!("SCAN: {page:?}") };
            let names: Option<Vec<&str>> = names.iter().map(Reply::text).collect();
            let names = names.context("the name of a key is not UTF-8")?;
            let calls: Vec<[&str; 4]> = names.iter().map(|name| ["EVALSHA_RO", &script, "1", name]).collect();
            let calls: Vec<&[&str]> = calls.iter().map(<[_; 4]>::as_slice).collect();
            for (name, reply) in names.into_iter().zip(server.pipeline(&calls, REPLY_TIMEOUT).await?) {
                if reply != Reply::Nil {
                    let entry = Entry::parse(&reply).with_context(|| format!("{name}: {reply:?}"))?;
                    self.entries.insert(Key { database, name: name.to_owned() }, entry);
                }
            }
            next.text().context("SCAN returned no cursor")?.clone_into(&mut cursor);
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    /// Adds the keys of another shard.
    pub(crate) fn extend(&mut self, other: Self) {
        self.entries.extend(other.entries);
        self.read_at = self.read_at.max(other.read_at);
    }

    /// Keeps only the keys whose names `is_kept` accepts.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.entries.retain(|key, _| is_kept(&key.name));
    }

    /// Returns the number of keys.
    pub(crate) fn count(&self) -> usize {
        self.entries.len()
    }

    /// Checks that `other` has all these keys with the same content. It may have more.
    pub(crate) fn ensure_subset_of(&self, other: &Self) -> Result<()> {
        ensure!(self.count() > 0, "there is nothing to compare");
        Difference { extra: Vec::new(), ..self.difference(other, None) }.ensure_none()
    }

    /// Checks that `other` has exactly these keys with the same content.
    pub(crate) fn ensure_equal(&self, other: &Self) -> Result<()> {
        ensure!(self.count() > 0, "there is nothing to compare");
        self.difference(other, None).ensure_none()
    }

    /// Like [`Contents::ensure_equal`], but allows for keys and hash fields that expired between the two readings, and
    /// for having no keys at all.
    pub(crate) fn ensure_equal_until_expiry(&self, other: &Self) -> Result<()> {
        self.difference(other, Some(self.read_at.max(other.read_at))).ensure_none()
    }

    /// Returns how `other` differs, apart from what expiry up to `expired_until` explains.
    fn difference(&self, other: &Self, expired_until: Option<i64>) -> Difference {
        let has_passed = |time: Option<i64>| time.is_some() && time <= expired_until;
        let is_gone = |entry: &Entry| has_passed(entry.expiry) || has_passed(entry.last_field_expiry);
        let mut difference = Difference { expected: self.count(), ..Difference::default() };
        for (key, entry) in &self.entries {
            match other.entries.get(key) {
                None if is_gone(entry) => {}
                None => difference.missing.push(key.to_string()),
                Some(found) if found == entry => {}
                Some(found) => {
                    let has_lost_field =
                        has_passed(entry.first_field_expiry) || has_passed(found.first_field_expiry);
                    if !has_lost_field || found.kind != entry.kind || found.expiry != entry.expiry {
                        difference.changed.push(format!("{key} ({entry} became {found})"));
                    }
                }
            }
        }
        for (key, found) in &other.entries {
            if !self.entries.contains_key(key) && !is_gone(found) {
                difference.extra.push(key.to_string());
            }
        }
        difference
    }
}

async fn databases_with_keys(server: &mut Connection) -> Result<Vec<u32>> {
    let keyspace = call_for_text(server, &["INFO", "keyspace"]).await?;
    Ok(info_fields(&keyspace).keys().filter_map(|name| name.strip_prefix("db")?.parse().ok()).collect())
}

async fn call_for_text(server: &mut Connection, command: &[&str]) -> Result<String> {
    let reply = server.call(command, REPLY_TIMEOUT).await?;
    reply.text().map(str::to_owned).with_context(|| format!("{:?} returned {reply:?}", command.first()))
}

impl Entry {
    /// Parses the reply of [`DIGEST_SCRIPT`].
    fn parse(reply: &Reply) -> Option<Self> {
        let [kind, expiry, digest, first_field_expiry, last_field_expiry] = reply.items()? else {
            return None;
        };
        let time = |reply: &Reply| reply.number().filter(|time| *time >= 0);
        Some(Self {
            kind: kind.text()?.to_owned(),
            expiry: time(expiry),
            digest: digest.text()?.to_owned(),
            first_field_expiry: time(first_field_expiry),
            last_field_expiry: time(last_field_expiry),
        })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in database {}", self.name, self.database)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:.8}", self.kind, self.digest)?;
        self.expiry.map_or(Ok(()), |expiry| write!(f, " until {expiry}"))
    }
}

/// Describes the keys in which some contents differ from the expected ones.
#[derive(Default)]
struct Difference {
    /// The number of expected keys.
    expected: usize,
    missing: Vec<String>,
    extra: Vec<String>,
    changed: Vec<String>,
}

impl Difference {
    fn ensure_none(&self) -> Result<()> {
        let mut parts = Vec::new();
        for (what, keys) in [("missing", &self.missing), ("extra", &self.extra), ("changed", &self.changed)] {
            if !keys.is_empty() {
                let examples: Vec<&str> = keys.iter().take(EXAMPLES).map(String::as_str).collect();
                parts.push(format!("{} {what}, such as {}", keys.len(), examples.join(", ")));
            }
        }
        ensure!(parts.is_empty(), "of {} keys, {}", self.expected, parts.join("; "));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When all contents in these tests were read.
    const NOW: i64 = 1000;

    fn entry(kind: &str, digest: &str, expiry: Option<i64>) -> Entry {
        let (kind, digest) = (kind.to_owned(), digest.to_owned());
        Entry { kind, expiry, digest, first_field_expiry: None, last_field_expiry: None }
    }

    /// Returns contents with the key `k`.
    fn holding(database: u32, entry: Entry) -> Contents {
        Contents { entries: [(Key { database, name: "k".to_owned() }, entry)].into(), read_at: NOW }
    }

    fn is_equal(one: &Contents, other: &Contents) -> bool {
        let is_equal = one.ensure_equal_until_expiry(other).is_ok();
        assert_eq!(other.ensure_equal_until_expiry(one).is_ok(), is_equal);
        is_equal
    }

    #[test]
    fn compares_database_type_value_and_expiry() {
        let original = holding(0, entry("set", "a", None));
        assert!(is_equal(&original, &original));
        for other in [entry("list", "a", None), entry("set", "b", None), entry("set", "a", Some(NOW))] {
            assert!(!is_equal(&original, &holding(0, other)));
        }
        let error = original.ensure_equal(&holding(1, entry("set", "a", None))).unwrap_err();
        assert_eq!(
            error.to_string(),
            "of 1 keys, 1 missing, such as k in database 0; 1 extra, such as k in database 1"
        );
    }

    #[test]
    fn key_may_be_missing_only_once_it_has_expired() {
        let (expired, empty) = (holding(0, entry("set", "a", Some(NOW))), Contents::default());
        assert!(is_equal(&expired, &empty));
        assert!(!is_equal(&holding(0, entry("set", "a", Some(NOW + 1))), &empty));
        assert!(expired.ensure_subset_of(&empty).is_err());
    }

    #[test]
    fn hash_may_change_only_once_a_field_has_expired() {
        let hash = |first_field_expiry, last_field_expiry| {
            holding(0, Entry { first_field_expiry, last_field_expiry, ..entry("hash", "a", None) })
        };
        let (smaller, empty) = (holding(0, entry("hash", "b", None)), Contents::default());
        assert!(is_equal(&hash(Some(NOW), None), &smaller));
        assert!(!is_equal(&hash(Some(NOW + 1), None), &smaller));
        assert!(is_equal(&hash(Some(NOW), Some(NOW)), &empty));
        assert!(!is_equal(&hash(Some(NOW), None), &empty));
    }
}
