//! A compact encoding of a slot layout that fits in a Pod's termination message.

use serde::{Deserialize, Serialize};

use crate::model::slots::Slots;

/// The maximum encoded length, in bytes. The kubelet truncates termination messages to 4,096 bytes.
const MAX_ENCODED_BYTES: usize = 4000;

/// Assigns a set of slots to shards. The set itself is not included, since the operator
/// and the Pod both have it in their task.
///
/// The slots are run-length encoded in ascending order. Each run is `LENGTH:SHARD`, where `SHARD` is an index into
/// the layout. `:SHARD` is omitted if it is the previous run's plus one. A thousand shards with one run each
/// therefore take at most 3,100 bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EncodedLayout(String);

impl EncodedLayout {
    /// Encodes each shard's slots, which must not overlap. Returns `None` if the encoding would be too long.
    pub fn of(layout: &[Slots]) -> Option<Self> {
        let numbered = layout.iter().enumerate();
        let mut ranges: Vec<_> =
            numbered.flat_map(|(shard, slots)| slots.ranges().iter().map(move |r| (*r, shard))).collect();
        ranges.sort_unstable();
        let (mut runs, mut next_shard) = (Vec::new(), 0);
        for run in ranges.chunk_by(|(_, a), (_, b)| a == b) {
            let (length, shard) = (run.iter().map(|(range, _)| range.len()).sum::<u16>(), run.first()?.1);
            runs.push(if shard == next_shard { length.to_string() } else { format!("{length}:{shard}") });
            next_shard = shard + 1;
        }
        Some(runs.join(" ")).filter(|text| text.len() <= MAX_ENCODED_BYTES).map(Self)
    }

    /// Returns each shard's share of `slots`, or `None` if the slot count does not match or a shard would be empty.
    pub fn decode(&self, slots: &Slots) -> Option<Vec<Slots>> {
        let (mut remaining, mut layout, mut next_shard) = (slots.iter(), Vec::<Slots>::new(), 0_u16);
        for run in self.0.split(' ') {
            let (length, shard): (usize, u16) = match run.split_once(':') {
                Some((length, shard)) => (length.parse().ok()?, shard.parse().ok()?),
                None => (run.parse().ok()?, next_shard),
            };
            next_shard = shard.checked_add(1)?;
            layout.resize(layout.len().max(next_shard.into()), Slots::none());
            let run_slots = Some(remaining.by_ref().take(length).collect::<Slots>());
            let shard_slots = layout.get_mut(usize::from(shard))?;
            *shard_slots =
                shard_slots.or(&run_slots.filter(|run_slots| usize::from(run_slots.len()) == length)?);
        }
        (remaining.next().is_none() && !layout.iter().any(Slots::is_empty)).then_some(layout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_only_with_matching_slot_count() {
        let layout: Vec<Slots> = ["5-9 20-24 40", "0-4 30", "25-29"].map(|text| text.parse().unwrap()).into();
        let (encoded, all) = (EncodedLayout::of(&layout).unwrap(), "0-9 20-30 40".parse().unwrap());
        assert_eq!(encoded.0, "5:1 10:0 5:2 1:1 1:0");
        assert_eq!(encoded.decode(&all), Some(layout));
        for other in ["0-9 20-30", "0-9 20-30 40-41"] {
            assert_eq!(encoded.decode(&other.parse().unwrap()), None);
        }
        for text in ["", "22:1", "x", "22:65535", "11 11:x"] {
            assert_eq!(EncodedLayout(text.to_owned()).decode(&all), None, "{text}");
        }
    }

    #[test]
    fn largest_cluster_fits_unless_fragmented() {
        let shares: Vec<Slots> = (0..1000).map(|shard| Slots::share(shard, 1000)).collect();
        assert_eq!(EncodedLayout::of(&shares).unwrap().decode(&Slots::all()), Some(shares));
        let scattered = [0, 1].map(|first| (first..16384).step_by(2).collect());
        assert_eq!(EncodedLayout::of(&scattered), None);
    }
}
