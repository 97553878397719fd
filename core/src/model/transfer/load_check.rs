//! Compares the keys that a load has left on the nodes with the counts of its source.

use std::collections::{BTreeMap, BTreeSet};

use super::result::Loaded;
use crate::model::balance::PerSlot;
use crate::model::key_counts::KeyCounts;
use crate::model::quantity::format_count;
use crate::model::slots::Slots;

/// The most differences that a message lists.
const MAX_LISTED: usize = 4;

/// The number of keys in each slot, by database.
pub type KeysBySlot = BTreeMap<u32, PerSlot>;

/// What the source had in some slots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExpectedKeys {
    /// The slots.
    pub slots: Slots,
    /// The number of keys.
    pub keys: KeyCounts,
    /// How many of them may expire during the load. None do while a journal is replayed.
    pub expiring: KeyCounts,
}

impl ExpectedKeys {
    /// Expects exactly these counts.
    pub fn exactly((slots, keys): (Slots, KeyCounts)) -> Self {
        Self { slots, keys, expiring: KeyCounts::new() }
    }

    /// Counts one more key.
    pub fn add_key(&mut self, database: u32, may_expire: bool) {
        *self.keys.entry(database).or_default() += 1;
        if may_expire {
            *self.expiring.entry(database).or_default() += 1;
        }
    }

    /// Adds the keys of another source for the same slots.
    #[must_use]
    pub fn plus(mut self, other: Self) -> Self {
        for (sum, counts) in [(&mut self.keys, other.keys), (&mut self.expiring, other.expiring)] {
            for (database, count) in counts {
                *sum.entry(database).or_default() += count;
            }
        }
        self
    }

    /// Describes each database whose count is wrong.
    fn differences(&self, found: &KeysBySlot) -> Vec<String> {
        let mut differences = Vec::new();
        for database in self.keys.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
            let [expected, expiring] =
                [&self.keys, &self.expiring].map(|counts| counts.get(database).copied().unwrap_or(0));
            let loaded = found.get(database).map_or(0, |keys| keys.sum(&self.slots));
            if !(expected.saturating_sub(expiring)..=expected).contains(&loaded) {
                let loaded = format_count(loaded, "key");
                differences.push(format!("{loaded} instead of {expected} in database {database}"));
            }
        }
        differences
    }
}

impl Loaded {
    /// Records whether the loaded `slots` have the expected keys. A difference makes the load incomplete.
    pub fn compare(&mut self, slots: &Slots, expected: &[ExpectedKeys], found: &KeysBySlot) {
        let (mut unchecked, mut differing, mut differences) = (slots.clone(), Slots::none(), Vec::new());
        for group in expected {
            unchecked = unchecked.minus(&group.slots);
            let new = group.differences(found);
            if !new.is_empty() {
                differing = differing.or(&group.slots);
                differences.extend(new);
            }
        }
        let verdict = if !differing.is_empty() {
            let more = if differences.len() > MAX_LISTED { ", and more" } else { "" };
            differences.truncate(MAX_LISTED);
            let listed = differences.join(", ");
            self.mark_lost(
                &differing,
                &format!("some slots do not match their source: they have {listed}{more}"),
            );
            "the key counts differ".to_owned()
        } else if unchecked.is_empty() {
            "the key counts match".to_owned()
        } else if unchecked == *slots {
            "not checked, because the source has no key counts for that time".to_owned()
        } else {
            let slots = format_count(unchecked.len(), "slot");
            format!("not checked for {slots}, because the source has no key counts for that time")
        };
        self.comparison = Some(verdict);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(expected: &[ExpectedKeys], found: &[(u32, u16, u64)]) -> Loaded {
        let mut keys = KeysBySlot::new();
        for (database, slot, count) in found {
            keys.entry(*database).or_default().extend([(*slot, *count)]);
        }
        let mut loaded = Loaded { is_complete: true, ..Loaded::default() };
        loaded.compare(&"0-9".parse().unwrap(), expected, &keys);
        loaded
    }

    fn exactly(slots: &str, keys: &[(u32, u64)]) -> ExpectedKeys {
        ExpectedKeys::exactly((slots.parse().unwrap(), keys.iter().copied().collect()))
    }

    #[test]
    fn compares_each_shard_and_database() {
        let expected = [exactly("0-4", &[(0, 7)]), exactly("5-9", &[(0, 2), (1, 3)])];
        let equal = compare(&expected, &[(0, 1, 7), (0, 5, 2), (1, 9, 3)]);
        assert_eq!((equal.is_complete, equal.comparison.unwrap().as_str()), (true, "the key counts match"));
        let misplaced = compare(&expected, &[(0, 1, 7), (0, 5, 5)]);
        assert_eq!((misplaced.is_complete, misplaced.lost_slots.to_string().as_str()), (false, "5-9"));
        let numbers = "5 keys instead of 2 in database 0, 0 keys instead of 3 in database 1";
        assert!(misplaced.warning.unwrap().ends_with(numbers));
        assert_eq!(compare(&expected, &[(0, 1, 6), (0, 5, 3), (1, 9, 3)]).lost_slots.len(), 10);
        assert!(!compare(&expected, &[(0, 1, 7), (0, 5, 2), (1, 9, 3), (2, 0, 1)]).is_complete);
    }

    #[test]
    fn only_expiring_keys_may_be_missing() {
        let expected = [ExpectedKeys { expiring: [(0, 2)].into(), ..exactly("0-9", &[(0, 7)]) }];
        let is_complete = [4, 5, 7, 8].map(|count| compare(&expected, &[(0, 3, count)]).is_complete);
        assert_eq!(is_complete, [false, true, true, false]);
    }

    #[test]
    fn says_what_was_not_checked() {
        let [none, some] = [&[][..], &[exactly("0-7", &[])]].map(|expected| compare(expected, &[(0, 9, 1)]));
        assert!(none.is_complete && none.comparison.unwrap().starts_with("not checked, because"));
        assert!(some.is_complete && some.comparison.unwrap().starts_with("not checked for 2 slots"));
    }
}
