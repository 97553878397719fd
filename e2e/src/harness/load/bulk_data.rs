//! Data that fills nodes: numbered keys with values that cannot be compressed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::future::try_join_all;
use ledger::resp::{Reply, SLOTS, key_slot};

use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;

/// Bytes of the values in one pipeline, unless a single one is larger.
const PIPELINE_BYTES: usize = 512 << 10;
/// The most keys in one pipeline.
const PIPELINE_KEYS: usize = 2000;
/// Limit for a pipeline on a busy machine.
const ANSWER: Duration = Duration::from_secs(30);
/// Bytes of each field of a hash. Above 64, Valkey allocates each field separately.
const FIELD_BYTES: usize = 100;
/// A time to live in seconds that no scenario reaches.
const TTL: &str = "86400";
/// More than the 64 MiB of `/dev/shm`, the only place where a server could write a copy.
const BEYOND_SHARED_MEMORY: Level = Level::Bytes(70_000_000);

/// The names of the fields of a hash.
static FIELDS: LazyLock<Vec<String>> = LazyLock::new(|| (0..50).map(|n| format!("field{n}")).collect());
/// Random letters, of which each value is a part. Valkey compresses each value by itself, and only
/// what repeats in it.
static NOISE: LazyLock<String> = LazyLock::new(|| {
    let mut bytes = vec![0_u8; 2 << 20];
    rand::fill(bytes.as_mut_slice());
    bytes.into_iter().map(|byte| char::from(b'0' + byte % 64)).collect()
});

/// Returns a random text of this length, which is at most 2 MiB.
pub(crate) fn random_text(bytes: usize) -> &'static str {
    let start = rand::random_range(0..=NOISE.len() - bytes);
    NOISE.get(start..start + bytes).unwrap_or_default()
}

/// What each key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Values {
    /// A string of this many bytes.
    Strings(usize),
    /// A hash of 50 small fields.
    Hashes,
}

/// How far nodes are filled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// Until the values have this many bytes in all.
    Bytes(usize),
    /// Until a primary uses this share of its `maxmemory`.
    Percent(u64),
    /// Until all primaries evict, or one refuses a write.
    Full,
}

/// A hash tag and its slot.
#[derive(Clone)]
struct Tag {
    number: u16,
    slot: u16,
}

/// The keys with the numbers below `count`.
#[derive(Clone)]
pub(crate) struct BulkData {
    values: Values,
    has_ttl: bool,
    /// The keys take these in turn.
    tags: Vec<Tag>,
    /// The number of keys.
    pub(crate) count: usize,
}

impl BulkData {
    /// No keys yet; they will be spread over all shards, without a time to live.
    pub(crate) fn of(values: Values) -> Self {
        let tags = (0..SLOTS).map(|number| Tag { number, slot: key_slot(&number.to_string()) });
        Self { values, has_ttl: false, tags: tags.collect(), count: 0 }
    }

    /// Gives every key a time to live or none. A `volatile-*` policy evicts only keys with one.
    pub(crate) fn with_ttl(self, has_ttl: bool) -> Self {
        Self { has_ttl, ..self }
    }

    /// Puts all keys into the slots that this shard has now.
    pub(crate) async fn in_shard(mut self, cluster: &Cluster, shard: u16) -> Result<Self> {
        let primary = cluster.address(&cluster.primary_of(shard).await?).await?;
        let pipelines = Pipelines::new(cluster, ANSWER).await?;
        let routes = cluster.routes().await?;
        let is_primary = |owner: SocketAddr| routes.pod_behind(&owner.ip().to_string()) == Some(primary.ip());
        self.tags.retain(|tag| pipelines.owner(tag.slot).is_some_and(is_primary));
        ensure!(!self.tags.is_empty(), "shard {shard} has no slots");
        Ok(self)
    }

    /// Puts all keys under the first few of its hash tags.
    pub(crate) fn in_tags(mut self, count: usize) -> Self {
        self.tags.truncate(count);
        self
    }

    /// Adds keys up to a level, no faster than the replicas take them.
    pub(crate) async fn fill(mut self, cluster: &Cluster, level: Level) -> Result<Self> {
        let mut pipelines = Pipelines::new(cluster, ANSWER).await?;
        let owners: BTreeSet<SocketAddr> = self.tags.iter().filter_map(|t| pipelines.owner(t.slot)).collect();
        let mut primaries = try_join_all(owners.into_iter().map(|at| Server::at(cluster, at))).await?;
        let replicas = u64::try_from(cluster.get().await?.spec.replicas)?;
        while !self.has_reached(level, &mut primaries).await? {
            let numbers = self.count..self.count + self.keys_per_pipeline();
            self.count = numbers.end;
            let replies = self.write(&mut pipelines, numbers).await?;
            pipelines.wait_for_replicas(replicas).await?;
            match replies.iter().find_map(Reply::error) {
                Some(error) if level == Level::Full && error.starts_with("OOM") => break,
                Some(error) => bail!("a key is refused after {} of them: {error}", self.count),
                None => {}
            }
        }
        Ok(self)
    }

    async fn has_reached(&self, level: Level, primaries: &mut [Server]) -> Result<bool> {
        match level {
            Level::Bytes(bytes) => Ok(self.count * self.bytes_per_key() >= bytes),
            Level::Percent(wanted) => {
                let shares = try_join_all(primaries.iter_mut().map(percent_used)).await?;
                Ok(shares.into_iter().any(|share| share >= wanted))
            }
            Level::Full => {
                let evicted = try_join_all(primaries.iter_mut().map(|p| p.info(["evicted_keys"]))).await?;
                Ok(evicted.into_iter().all(|[keys]| keys > 0))
            }
        }
    }

    /// Deletes all keys but the first `count`.
    pub(crate) async fn shrink_to(&mut self, cluster: &Cluster, count: usize) -> Result<()> {
        let mut pipelines = Pipelines::new(cluster, ANSWER).await?;
        for keys in self.keys(count..self.count).chunks(PIPELINE_KEYS) {
            let deletions = keys.iter().map(|(slot, name)| Command { slot: *slot, words: vec!["DEL", name] });
            let replies = pipelines.send(&deletions.collect::<Vec<_>>()).await?;
            let wrong = replies.iter().find(|reply| reply.number() != Some(1));
            ensure!(wrong.is_none(), "the deletion of a key that was written is answered with {wrong:?}");
        }
        self.count = count;
        Ok(())
    }

    /// Returns how many keys one pipeline writes.
    pub(crate) fn keys_per_pipeline(&self) -> usize {
        (PIPELINE_BYTES / self.bytes_per_key()).clamp(1, PIPELINE_KEYS)
    }

    /// Returns the bytes of the value of one key.
    pub(crate) fn bytes_per_key(&self) -> usize {
        match self.values {
            Values::Strings(bytes) => bytes,
            Values::Hashes => FIELDS.len() * FIELD_BYTES,
        }
    }

    /// Gives the keys with these numbers new values, and returns the replies.
    pub(crate) async fn write(
        &self,
        pipelines: &mut Pipelines,
        numbers: impl Iterator<Item = usize>,
    ) -> Result<Vec<Reply>> {
        let keys = self.keys(numbers);
        let mut commands = Vec::with_capacity(keys.len());
        for (slot, name) in &keys {
            let mut push = |words| commands.push(Command { slot: *slot, words });
            match self.values {
                Values::Strings(bytes) if self.has_ttl => {
                    push(vec!["SET", name, random_text(bytes), "EX", TTL]);
                }
                Values::Strings(bytes) => push(vec!["SET", name, random_text(bytes)]),
                Values::Hashes => {
                    let fields = FIELDS.iter().flat_map(|field| [field.as_str(), random_text(FIELD_BYTES)]);
                    push(["HSET", name].into_iter().chain(fields).collect());
                    if self.has_ttl {
                        push(vec!["EXPIRE", name, TTL]);
                    }
                }
            }
        }
        pipelines.send(&commands).await
    }

    /// Returns the slot and the name of the keys with these numbers.
    fn keys(&self, numbers: impl Iterator<Item = usize>) -> Vec<(u16, String)> {
        let key = |number: usize| {
            let tag = self.tags.get(number % self.tags.len())?;
            Some((tag.slot, format!("bulk:{{{}}}:{number}", tag.number)))
        };
        numbers.filter_map(key).collect()
    }
}

/// Returns the share of `maxmemory` that a server uses, as it counts when it decides to evict.
async fn percent_used(server: &mut Server) -> Result<u64> {
    let [used, apart, most] = server.info(["used_memory", "mem_not_counted_for_evict", "maxmemory"]).await?;
    ensure!(most > 0, "a server without maxmemory is never full");
    Ok(used.saturating_sub(apart) * 100 / most)
}

/// Gives one shard so much data that no copy of it fits into a file of a server.
pub(crate) async fn fill_one_shard(cluster: &Cluster, shard: u16) -> Result<()> {
    let data = BulkData::of(Values::Strings(20_000)).in_shard(cluster, shard).await?;
    data.fill(cluster, BEYOND_SHARED_MEMORY).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_differ_and_know_their_slots() {
        let keys = BulkData::of(Values::Hashes).keys([0, 1, 16_384, 5_000_000].into_iter());
        assert_eq!(keys.iter().collect::<BTreeSet<_>>().len(), 4);
        assert!(keys.iter().all(|(slot, name)| key_slot(name) == *slot), "{keys:?}");
    }

    #[test]
    fn a_value_repeats_nothing_that_a_compressor_could_use() {
        let value = random_text(12_000).as_bytes();
        assert_eq!(value.windows(10).collect::<BTreeSet<_>>().len(), 12_000 - 9);
    }
}
