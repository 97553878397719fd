//! Splits a migration into groups (slots that are open, meaning `MIGRATING` or `IMPORTING`, at the same time)
//! and bursts (pipelines of `MIGRATE` commands).

use crate::valkey::commands::Key;

/// Maximum number of keys in a group. Clients may have to retry multi-key commands on an open slot, so
/// slots with many keys are opened one at a time.
const MAX_GROUP_KEYS: u64 = 4000;

/// Maximum size of a group in bytes. Closing a slot waits for the target's replicas, so this also
/// limits their lag.
const MAX_GROUP_BYTES: u64 = 8 << 20;

/// Maximum number of keys to list from one slot at a time.
const MAX_LISTED_KEYS: usize = 1000;

/// Maximum number of keys per burst. A burst blocks both nodes (measured: 1.3 ms for 100 keys of 100
/// bytes, 7 ms for 1000).
const BURST_KEYS: usize = 200;

/// Maximum size of a burst in bytes, according to `MEMORY USAGE`. A larger key is sent on its own.
pub(super) const BURST_BYTES: u64 = 2 << 20;

/// Maximum number of slots per burst. Each slot needs its own `MIGRATE`, and the timeout is split
/// between them.
const BURST_SLOTS: usize = 8;

/// The keys sent in one pipeline, grouped by slot.
pub(super) type Burst = Vec<Vec<Key>>;

/// Returns how many of the next slots to open together (at least one). `counts` holds each slot's key
/// count, and `key_bytes` is the mean key size.
pub(super) fn group_size(counts: &[u64], key_bytes: u64) -> usize {
    let mut keys_left = MAX_GROUP_KEYS.min(MAX_GROUP_BYTES / key_bytes.max(1));
    let fitting = counts.iter().map_while(|count| keys_left.checked_sub(*count).map(|rest| keys_left = rest));
    fitting.count().max(1)
}

/// Returns how many keys to list per slot when the number of open slots is `open_slots`. This is enough
/// to list a typical slot in one call.
pub(super) fn keys_to_list(open_slots: usize) -> usize {
    let total = usize::try_from(2 * MAX_GROUP_KEYS).unwrap_or(usize::MAX);
    (total / open_slots.max(1)).clamp(1, MAX_LISTED_KEYS)
}

/// Splits the slots' keys into chunks, so that the caller can measure each with one pipeline of `MEMORY USAGE`.
/// A chunk has a burst's key and slot limits but no size limit.
pub(super) fn into_chunks(slots: Vec<Vec<Key>>) -> Vec<Burst> {
    let unmeasured = vec![0; slots.iter().map(Vec::len).sum()];
    into_bursts(slots, &unmeasured)
}

/// Splits the slots' keys into bursts, skipping keys that are larger than a burst. `sizes` holds each
/// key's size in bytes, in the same order.
pub(super) fn into_bursts(slots: Vec<Vec<Key>>, sizes: &[u64]) -> Vec<Burst> {
    let keys =
        slots.into_iter().enumerate().flat_map(|(slot, keys)| keys.into_iter().map(move |key| (slot, key)));
    let (mut bursts, mut burst) = (Vec::new(), Burst::new());
    let (mut count, mut bytes, mut last_slot) = (0, 0, None);
    for ((slot, key), size) in keys.zip(sizes).filter(|(_, size)| **size <= BURST_BYTES) {
        let starts_new_slot = last_slot.replace(slot) != Some(slot);
        if count == BURST_KEYS
            || bytes + size > BURST_BYTES
            || (starts_new_slot && burst.len() == BURST_SLOTS)
        {
            bursts.push(std::mem::take(&mut burst));
            (count, bytes) = (0, 0);
        }
        (count, bytes) = (count + 1, bytes + size);
        match burst.last_mut() {
            Some(keys) if !starts_new_slot => keys.push(key),
            _ => burst.push(vec![key]),
        }
    }
    bursts.extend((!burst.is_empty()).then_some(burst));
    bursts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Key {
        name.as_bytes().to_vec()
    }

    /// Returns the number of keys in each `MIGRATE`, grouped by burst. `counts` holds the number of
    /// small keys in each slot.
    fn burst_sizes(counts: &[usize]) -> Vec<Vec<usize>> {
        let slots = counts.iter().map(|count| vec![key("k"); *count]).collect();
        let bursts = into_chunks(slots);
        bursts.iter().map(|burst| burst.iter().map(Vec::len).collect()).collect()
    }

    #[test]
    fn batches_small_keys_and_skips_large() {
        let slots =
            vec![vec![key("a"), key("large"), key("b")], vec![key("half"), key("most")], vec![key("c")]];
        let sizes = [60, BURST_BYTES + 1, 60, BURST_BYTES / 2, BURST_BYTES * 3 / 4, 60];
        let first = vec![vec![key("a"), key("b")], vec![key("half")]];
        assert_eq!(into_bursts(slots, &sizes), [first, vec![vec![key("most")], vec![key("c")]]]);
        assert!(
            into_bursts(vec![vec![key("a")]], &[BURST_BYTES + 1]).is_empty(),
            "a large key should be skipped"
        );
        assert_eq!(
            into_bursts(vec![vec![key("a")]], &[BURST_BYTES]),
            [[[key("a")]]],
            "a key at the limit should fit"
        );
    }

    #[test]
    fn limits_keys_and_slots_per_burst() {
        assert_eq!(burst_sizes(&[BURST_KEYS + 1, 2]), [vec![BURST_KEYS], vec![1, 2]]);
        assert_eq!(burst_sizes(&[2; BURST_SLOTS + 1]), [vec![2; BURST_SLOTS], vec![2]]);
    }

    #[test]
    fn larger_slots_form_smaller_groups() {
        assert_eq!(group_size(&[0; 64], 0), 64);
        assert_eq!(group_size(&[1000; 64], 100), 4);
        assert_eq!(group_size(&[2; 64], 1 << 20), 4, "large keys should limit the group");
        assert_eq!(group_size(&[1_000_000, 0, 0], 100), 1);
        assert_eq!(group_size(&[0, 0, 1_000_000, 0], 100), 2);
    }
}
