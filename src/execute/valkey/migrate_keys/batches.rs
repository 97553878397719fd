//! Decides how many slots are open together, and which of their keys go in one burst of `MIGRATE`.

use crate::valkey::commands::Key;

/// Most keys in the slots that are opened together. Clients may have to repeat commands on several
/// keys of an open slot, so slots with many keys are opened one by one.
const GROUP_KEYS: u64 = 4000;

/// Most bytes in the slots that are opened together. Closing a slot waits for the replicas of the
/// target, so they fall no further behind.
const GROUP_BYTES: u64 = 8 << 20;

/// Most keys of one slot that are listed at once.
const LISTED_KEYS: usize = 1000;

/// Most keys in one burst: both nodes are blocked meanwhile (measured: 1.3 ms for 100 keys of
/// 100 bytes, 7 ms for 1000).
const BURST_KEYS: usize = 200;

/// Most bytes in one burst, by `MEMORY USAGE`. A larger key is sent alone.
pub(super) const BURST_BYTES: u64 = 2 << 20;

/// Most slots in one burst. Each takes its own `MIGRATE` and gets its share of the time.
const BURST_SLOTS: usize = 8;

/// Keys that are sent without a pause, by slot.
pub(super) type Burst = Vec<Vec<Key>>;

/// Returns how many of the next slots, which have these numbers of keys, are opened together; at
/// least one. `key_bytes` is the mean size of a key.
pub(super) fn group_size(counts: &[u64], key_bytes: u64) -> usize {
    let mut free = GROUP_KEYS.min(GROUP_BYTES / key_bytes.max(1));
    let fitting = counts.iter().map_while(|count| free.checked_sub(*count).map(|rest| free = rest));
    fitting.count().max(1)
}

/// Returns how many keys of each of so many open slots are listed at once: all that a usual slot
/// of a group has.
pub(super) fn keys_to_list(slots: usize) -> usize {
    let in_all = usize::try_from(2 * GROUP_KEYS).unwrap_or(usize::MAX);
    (in_all / slots.max(1)).clamp(1, LISTED_KEYS)
}

/// Divides the keys of some slots into the portions that are measured together. A portion of small
/// keys is one burst.
pub(super) fn into_portions(slots: Vec<Vec<Key>>) -> Vec<Burst> {
    let unmeasured = vec![0; slots.iter().map(Vec::len).sum()];
    into_bursts(slots, &unmeasured)
}

/// Divides the keys of some slots into bursts, and leaves out those that are larger than a burst.
/// `sizes` has the bytes of each key, in the same order.
pub(super) fn into_bursts(slots: Vec<Vec<Key>>, sizes: &[u64]) -> Vec<Burst> {
    let keys =
        slots.into_iter().enumerate().flat_map(|(slot, keys)| keys.into_iter().map(move |key| (slot, key)));
    let (mut bursts, mut burst) = (Vec::new(), Burst::new());
    let (mut count, mut bytes, mut last_slot) = (0, 0, None);
    for ((slot, key), size) in keys.zip(sizes).filter(|(_, size)| **size <= BURST_BYTES) {
        let is_next_slot = last_slot.replace(slot) != Some(slot);
        if count == BURST_KEYS || bytes + size > BURST_BYTES || (is_next_slot && burst.len() == BURST_SLOTS) {
            bursts.push(std::mem::take(&mut burst));
            (count, bytes) = (0, 0);
        }
        (count, bytes) = (count + 1, bytes + size);
        match burst.last_mut() {
            Some(keys) if !is_next_slot => keys.push(key),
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

    /// Returns the number of keys of each `MIGRATE`, by burst, for slots with so many small keys.
    fn shape_of_bursts(counts: &[usize]) -> Vec<Vec<usize>> {
        let slots = counts.iter().map(|count| vec![key("k"); *count]).collect();
        let bursts = into_portions(slots);
        bursts.iter().map(|burst| burst.iter().map(Vec::len).collect()).collect()
    }

    #[test]
    fn small_keys_go_together_and_large_ones_wait() {
        let slots =
            vec![vec![key("a"), key("large"), key("b")], vec![key("half"), key("most")], vec![key("c")]];
        let sizes = [60, BURST_BYTES + 1, 60, BURST_BYTES / 2, BURST_BYTES * 3 / 4, 60];
        let first = vec![vec![key("a"), key("b")], vec![key("half")]];
        assert_eq!(into_bursts(slots, &sizes), [first, vec![vec![key("most")], vec![key("c")]]]);
        assert!(into_bursts(vec![vec![key("a")]], &[BURST_BYTES + 1]).is_empty(), "it goes alone");
        assert_eq!(into_bursts(vec![vec![key("a")]], &[BURST_BYTES]), [[[key("a")]]], "it just fits");
    }

    #[test]
    fn a_burst_is_limited_in_keys_and_in_slots() {
        assert_eq!(shape_of_bursts(&[BURST_KEYS + 1, 2]), [vec![BURST_KEYS], vec![1, 2]]);
        assert_eq!(shape_of_bursts(&[2; BURST_SLOTS + 1]), [vec![2; BURST_SLOTS], vec![2]]);
    }

    #[test]
    fn the_fuller_the_slots_the_fewer_are_open() {
        assert_eq!(group_size(&[0; 64], 0), 64);
        assert_eq!(group_size(&[1000; 64], 100), 4);
        assert_eq!(group_size(&[2; 64], 1 << 20), 4, "few keys, but large ones");
        assert_eq!(group_size(&[1_000_000, 0, 0], 100), 1);
        assert_eq!(group_size(&[0, 0, 1_000_000, 0], 100), 2);
    }
}
