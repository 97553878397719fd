//! Sets of hash slots, stored as sorted, non-adjacent ranges.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Number of hash slots of a Valkey cluster (cluster specification: CRC16 mod 16384).
pub const SLOTS: u16 = 16384;

/// An inclusive range of slots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SlotRange {
    /// The first slot.
    pub first: u16,
    /// The last slot; at least `first`.
    pub last: u16,
}

impl SlotRange {
    /// Returns the number of slots.
    pub fn len(self) -> u16 {
        self.last - self.first + 1
    }

    /// Always false: a range has at least one slot.
    pub fn is_empty(self) -> bool {
        false
    }
}

/// A set of slots.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Slots(Vec<SlotRange>);

impl Slots {
    /// Returns the empty set.
    pub const fn none() -> Self {
        Self(Vec::new())
    }

    /// Returns the set of all 16384 slots.
    pub fn all() -> Self {
        Self(vec![SlotRange { first: 0, last: SLOTS - 1 }])
    }

    /// Creates the set of these ranges, which may overlap and be in any order. Slots above 16383
    /// are ignored.
    pub fn from_ranges(ranges: impl IntoIterator<Item = SlotRange>) -> Self {
        let mut sorted: Vec<SlotRange> = ranges
            .into_iter()
            .filter(|r| r.first <= r.last && r.first < SLOTS)
            .map(|r| SlotRange { first: r.first, last: r.last.min(SLOTS - 1) })
            .collect();
        sorted.sort_unstable();
        let mut merged: Vec<SlotRange> = Vec::with_capacity(sorted.len());
        for r in sorted {
            match merged.last_mut() {
                Some(last) if r.first <= last.last.saturating_add(1) => last.last = last.last.max(r.last),
                _ => merged.push(r),
            }
        }
        Self(merged)
    }

    /// Returns the slots of `shard` if all slots are distributed evenly over `shards`. Sizes differ
    /// by at most one.
    pub fn share(shard: u16, shards: u16) -> Self {
        if shards == 0 || shard >= shards {
            return Self::none();
        }
        let boundary = |i: u16| u32::from(SLOTS) * u32::from(i) / u32::from(shards);
        let (from, to) = (boundary(shard), boundary(shard + 1));
        match (u16::try_from(from), u16::try_from(to)) {
            (Ok(first), Ok(end)) if first < end => Self(vec![SlotRange { first, last: end - 1 }]),
            _ => Self::none(),
        }
    }

    /// Returns the ranges in ascending order.
    pub fn ranges(&self) -> &[SlotRange] {
        &self.0
    }

    /// Returns the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> {
        self.0.iter().flat_map(|r| r.first..=r.last)
    }

    /// Returns the number of slots.
    pub fn len(&self) -> u16 {
        self.0.iter().map(|r| r.len()).sum()
    }

    /// Whether the set has no slots.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set has all slots.
    pub fn is_all(&self) -> bool {
        self.len() == SLOTS
    }

    /// Whether `slot` is in the set.
    pub fn contains(&self, slot: u16) -> bool {
        let index = self.0.partition_point(|r| r.last < slot);
        self.0.get(index).is_some_and(|r| r.first <= slot)
    }

    /// Whether every slot of `self` is in `other`.
    pub fn is_subset(&self, other: &Slots) -> bool {
        // Ranges are never adjacent, so each range must fit within a single range of `other`.
        self.0.iter().all(|r| {
            let index = other.0.partition_point(|o| o.last < r.first);
            other.0.get(index).is_some_and(|o| o.first <= r.first && r.last <= o.last)
        })
    }

    /// Whether the two sets have a common slot.
    pub fn overlaps(&self, other: &Slots) -> bool {
        self.common_ranges(other).next().is_some()
    }

    /// Returns the slots that are in both sets.
    #[must_use]
    pub fn and(&self, other: &Slots) -> Slots {
        Self(self.common_ranges(other).collect())
    }

    /// Returns the intersection as sorted ranges, in a single pass over both sets.
    fn common_ranges<'a>(&'a self, other: &'a Slots) -> impl Iterator<Item = SlotRange> + 'a {
        let (mut left, mut right) = (self.0.iter().peekable(), other.0.iter().peekable());
        std::iter::from_fn(move || {
            loop {
                let (a, b) = (**left.peek()?, **right.peek()?);
                if a.last <= b.last {
                    left.next()
                } else {
                    right.next()
                };
                let both = SlotRange { first: a.first.max(b.first), last: a.last.min(b.last) };
                if both.first <= both.last {
                    return Some(both);
                }
            }
        })
    }

    /// Returns the slots that are in at least one of the sets.
    #[must_use]
    pub fn or(&self, other: &Slots) -> Slots {
        if other.is_subset(self) {
            return self.clone();
        }
        Self::from_ranges(self.0.iter().chain(&other.0).copied())
    }

    /// Returns the slots that are in `self` and not in `other`.
    #[must_use]
    pub fn minus(&self, other: &Slots) -> Slots {
        let mut out = Vec::new();
        for r in &self.0 {
            let mut from = r.first;
            let index = other.0.partition_point(|removed| removed.last < r.first);
            for removed in other.0.iter().skip(index).take_while(|removed| removed.first <= r.last) {
                if removed.first > from {
                    out.push(SlotRange { first: from, last: removed.first - 1 });
                }
                from = removed.last.saturating_add(1);
            }
            if from <= r.last {
                out.push(SlotRange { first: from, last: r.last });
            }
        }
        Self(out)
    }
}

impl FromIterator<u16> for Slots {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        Self::from_ranges(slots.into_iter().map(|slot| SlotRange { first: slot, last: slot }))
    }
}

impl fmt::Display for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, r) in self.0.iter().enumerate() {
            let space = if i == 0 { "" } else { " " };
            if r.first == r.last {
                write!(f, "{space}{}", r.first)?;
            } else {
                write!(f, "{space}{}-{}", r.first, r.last)?;
            }
        }
        Ok(())
    }
}

impl FromStr for Slots {
    type Err = String;

    /// Parses the format of [`fmt::Display`]: `0-5460 6000`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse_slot = |t: &str| t.parse::<u16>().map_err(|_| format!("not a slot: {t:?}"));
        let range = |t: &str| match t.split_once('-') {
            Some((a, b)) => Ok(SlotRange { first: parse_slot(a)?, last: parse_slot(b)? }),
            None => parse_slot(t).map(|s| SlotRange { first: s, last: s }),
        };
        let ranges: Result<Vec<SlotRange>, String> = text.split_whitespace().map(range).collect();
        ranges.map(Self::from_ranges)
    }
}

impl TryFrom<String> for Slots {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Slots> for String {
    fn from(slots: Slots) -> Self {
        slots.to_string()
    }
}

/// Returns a key's slot. If the key has a non-empty `{hash tag}`, only the tag is hashed.
pub fn slot_of(key: &[u8]) -> u16 {
    crc16::State::<crc16::XMODEM>::calculate(hash_tag(key).unwrap_or(key)) % SLOTS
}

/// Returns the bytes between the first `{` and the next `}`, unless there are none.
fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let start = key.iter().position(|byte| *byte == b'{')? + 1;
    let after_brace = key.get(start..)?;
    let length = after_brace.iter().position(|byte| *byte == b'}')?;
    after_brace.get(..length).filter(|tag| !tag.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_partition_slots_evenly() {
        for shards in [1, 2, 3, 7, 100, 1000] {
            let all: Vec<Slots> = (0..shards).map(|i| Slots::share(i, shards)).collect();
            assert_eq!(all.iter().fold(Slots::none(), |a, b| a.or(b)), Slots::all());
            assert_eq!(all.iter().map(Slots::len).sum::<u16>(), SLOTS);
            let (min, max) =
                (all.iter().map(Slots::len).min().unwrap(), all.iter().map(Slots::len).max().unwrap());
            assert!(max - min <= 1, "{shards}: {min}..{max}");
        }
        assert!(Slots::share(3, 3).is_empty());
    }

    #[test]
    fn set_operations_match_btree_set() {
        let a: Slots = "0-9 20 30-40".parse().unwrap();
        let b: Slots = "5-22 40-50".parse().unwrap();
        let to_set =
            |s: &Slots| (0..SLOTS).filter(|i| s.contains(*i)).collect::<std::collections::BTreeSet<_>>();
        assert_eq!(to_set(&a.or(&b)), &to_set(&a) | &to_set(&b));
        assert_eq!(to_set(&a.and(&b)), &to_set(&a) & &to_set(&b));
        assert_eq!(to_set(&a.minus(&b)), &to_set(&a) - &to_set(&b));
        assert_eq!(a.minus(&b).to_string(), "0-4 30-39");
        assert!(a.and(&b).is_subset(&a));
        assert!(a.overlaps(&b) && !a.minus(&b).overlaps(&b));
        assert!(!a.is_subset(&b) && !a.is_subset(&Slots::none()) && Slots::none().is_subset(&a));
    }

    #[test]
    fn parsing_merges_adjacent_ranges() {
        let s: Slots = "7 3-5 6 100-99 16383".parse().unwrap();
        assert_eq!(s.to_string(), "3-7 16383");
        assert!("x".parse::<Slots>().is_err());
    }

    #[test]
    fn hashes_first_tag_unless_empty() {
        assert_eq!(slot_of(b"123456789"), 0x31c3);
        assert_eq!([slot_of(b"a{b}{c}"), slot_of(b"a{{b}}")], [slot_of(b"b"), slot_of(b"{b")]);
        assert_ne!(slot_of(b"a{}{b}"), slot_of(b"b"));
    }
}
