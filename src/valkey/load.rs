//! Reads a primary's per-slot counters and samples its key sizes.

use std::ops::RangeInclusive;

use super::commands::{self, Key};
use super::connection::Connection;
use super::protocol::error::ValkeyError;
use super::protocol::{Info, parse_slot_stats};
use crate::model::balance::{Reading, mul_div};
use crate::model::{NodeId, SLOTS};

/// Number of keys sampled per slot. For the largest slots, the mean size times the key count was within
/// a factor of 1.9 of the true size (measured with 200 tenants). Rare large keys are missed.
const SAMPLED_KEYS: usize = 4;

/// Slots sampled per pipeline, which takes the node about a millisecond.
const SLOTS_PER_PIPELINE: usize = 128;

/// Slots per `CLUSTER SLOT-STATS` request in `read_sizes`. This bounds memory use: a decoded reply takes 3 kB per
/// slot, and many clusters may scale at once.
const SLOTS_PER_REQUEST: u16 = 1024;

/// Reads all slots' counters with one pipeline.
pub async fn read_counters(node: &dyn Connection, has_io_threads: bool) -> Result<Reading, ValkeyError> {
    read_slot_counters(node, has_io_threads, 0..=SLOTS - 1).await
}

async fn read_slot_counters(
    node: &dyn Connection,
    has_io_threads: bool,
    slots: RangeInclusive<u16>,
) -> Result<Reading, ValkeyError> {
    let (first, last) = (slots.start().to_string(), slots.end().to_string());
    let pipeline = [
        vec!["CLUSTER", "MYID"],
        vec!["INFO", "server", "cpu", "memory", "commandstats"],
        vec!["CLUSTER", "SLOT-STATS", "SLOTSRANGE", &first, &last],
    ];
    let replies = node.call_many(&pipeline).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let [id, info, slots] = replies.as_slice() else {
        return Err(ValkeyError::Protocol("a reply is missing".to_owned()));
    };
    let info = Info::parse(&info.lossy_text()?)?;
    Ok(Reading {
        node: NodeId::new(id.text()?),
        at_us: info.number("server_time_usec")?,
        busy_us: info.main_thread_us(has_io_threads),
        commands: info.command_time(),
        data: info.number("used_memory_dataset")?,
        slots: parse_slot_stats(slots)?,
    })
}

/// Returns a primary's counters and its key sizes from [`sample_key_sizes`].
pub async fn read_sizes(node: &dyn Connection) -> Result<(Reading, Vec<(u16, u64)>), ValkeyError> {
    // `io-threads` only affects the main thread's CPU time, which is not needed here.
    let read_from = |first: u16| read_slot_counters(node, false, first..=first + SLOTS_PER_REQUEST - 1);
    let mut reading = read_from(0).await?;
    for first in (SLOTS_PER_REQUEST..SLOTS).step_by(SLOTS_PER_REQUEST.into()) {
        reading.slots.extend(read_from(first).await?.slots);
    }
    let sizes = sample_key_sizes(node, &reading).await?;
    Ok((reading, sizes))
}

/// Returns the mean size in bytes of a few sampled keys, for each slot that has keys in database 0.
pub async fn sample_key_sizes(
    node: &dyn Connection,
    reading: &Reading,
) -> Result<Vec<(u16, u64)>, ValkeyError> {
    let non_empty_slots: Vec<u16> =
        reading.slots.iter().filter(|stats| stats.keys > 0).map(|stats| stats.slot).collect();
    let mut means = Vec::with_capacity(non_empty_slots.len());
    for slots in non_empty_slots.chunks(SLOTS_PER_PIPELINE) {
        let listed = commands::keys_in_slots(node, 0, slots, SAMPLED_KEYS).await?.keys;
        let keys: Vec<&Key> = listed.iter().flatten().collect();
        let mut sizes = commands::memory_usage(node, 0, &keys).await?.into_iter();
        for (slot, keys) in slots.iter().zip(&listed) {
            let existing_sizes = sizes.by_ref().take(keys.len()).filter(|bytes| *bytes > 0);
            let (sum, count) =
                existing_sizes.fold((0_u64, 0), |(sum, count), bytes| (sum.saturating_add(bytes), count + 1));
            means.push((*slot, mul_div(sum, 1, count)));
        }
    }
    Ok(means)
}
