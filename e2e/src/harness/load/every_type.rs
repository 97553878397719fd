//! Writes keys of every data type and compares them by content. `DUMP` is unsuitable because it can
//! differ between equal sets, and `DEBUG DIGEST` omits TTLs and consumer groups.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use ledger::resp::{Access, Connection, Reply, key_slot};

use crate::harness::load::bulk_data::random_text;
use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::valkey_cluster::Cluster;

/// Pipeline timeout, allowing for a busy machine.
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// The number of keys of each type.
const KEYS_PER_TYPE: usize = 200;
/// Writes one key of each type. Its size argument determines whether Valkey uses compact or large encodings.
const WRITE_SCRIPT: &str = include_str!("every_type/write.lua");
/// Returns a digest of everything that a client can read from a key.
const DIGEST_SCRIPT: &str = include_str!("every_type/digest.lua");

/// A content digest for each key.
pub(crate) struct Contents(BTreeMap<String, String>);

/// Writes keys of every type to a standalone server or a cluster.
pub(crate) async fn write_every_type(pipelines: &mut Pipelines) -> Result<()> {
    for number in 0..KEYS_PER_TYPE {
        let (prefix, size) = (format!("typed:{{{number}}}"), if number % 20 == 0 { "700" } else { "5" });
        let write = Command { slot: key_slot(&prefix), argv: vec!["EVAL", WRITE_SCRIPT, "1", &prefix, size] };
        ensure_no_errors(&pipelines.send(&[write]).await?)?;
    }
    Ok(())
}

/// Appends `megabytes` elements of 1 MB each to the list `large`.
pub(crate) async fn write_large_key(pipelines: &mut Pipelines, megabytes: usize) -> Result<()> {
    for _ in 0..megabytes {
        let push = Command { slot: key_slot("large"), argv: vec!["RPUSH", "large", random_text(1_000_000)] };
        ensure_no_errors(&pipelines.send(&[push]).await?)?;
    }
    Ok(())
}

fn ensure_no_errors(replies: &[Reply]) -> Result<()> {
    replies.iter().find_map(Reply::error).map_or(Ok(()), |error| bail!("{error}"))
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
    pub(crate) async fn at(access: &Access, servers: impl IntoIterator<Item = SocketAddr>) -> Result<Self> {
        let mut digests_by_key = BTreeMap::new();
        for address in servers {
            let mut server = Connection::open(access, address, REPLY_TIMEOUT).await?;
            // A standalone server rejects this, and does not need it.
            server.call(&["READONLY"], REPLY_TIMEOUT).await?;
            let script = server.call(&["SCRIPT", "LOAD", DIGEST_SCRIPT], REPLY_TIMEOUT).await?;
            let script = script.text().with_context(|| format!("SCRIPT LOAD: {script:?}"))?;
            let mut cursor = "0".to_owned();
            loop {
                let page = server.call(&["SCAN", &cursor, "COUNT", "200"], REPLY_TIMEOUT).await?;
                let Some([next, Reply::Array(keys)]) = page.items() else { bail!("SCAN: {page:?}") };
                let keys: Vec<&str> = keys.iter().filter_map(Reply::text).collect();
                let calls: Vec<[&str; 4]> = keys.iter().map(|key| ["EVALSHA_RO", script, "1", key]).collect();
                let calls: Vec<&[&str]> = calls.iter().map(<[_; 4]>::as_slice).collect();
                let digests = server.pipeline(&calls, REPLY_TIMEOUT).await?;
                ensure_no_errors(&digests)?;
                digests_by_key.extend(
                    keys.iter()
                        .zip(&digests)
                        .filter_map(|(key, digest)| Some(((*key).to_owned(), digest.text()?.to_owned()))),
                );
                next.text().unwrap_or_default().clone_into(&mut cursor);
                if cursor == "0" {
                    break;
                }
            }
        }
        Ok(Self(digests_by_key))
    }

    /// Returns the number of keys.
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Checks that `other` has all these keys with the same content. It may have more.
    pub(crate) fn ensure_subset_of(&self, other: &Self) -> Result<()> {
        ensure!(self.count() > 0, "there is nothing to compare");
        let differing: Vec<&String> = self
            .0
            .iter()
            .filter(|(key, digest)| other.0.get(*key) != Some(digest))
            .map(|(key, _)| key)
            .collect();
        let examples: Vec<_> = differing.iter().take(5).collect();
        ensure!(
            differing.is_empty(),
            "{} of {} keys differ or are missing: {examples:?}",
            differing.len(),
            self.count()
        );
        Ok(())
    }

    /// Checks that `other` has exactly these keys with the same content.
    pub(crate) fn ensure_equal(&self, other: &Self) -> Result<()> {
        self.ensure_subset_of(other)?;
        other.ensure_subset_of(self).context("there are more keys than before")
    }
}
