//! A compact map from slots to values.

use crate::model::slots::Slots;

/// Maps slots to values, grouping the slots that have equal values. Slots may be unmapped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SlotMap<T>(Vec<(Slots, T)>);

impl<T> Default for SlotMap<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: PartialEq> SlotMap<T> {
    pub(super) fn set(&mut self, slots: &Slots, value: T) {
        if slots.is_empty() {
            return;
        }
        self.remove(slots);
        match self.0.iter_mut().find(|(_, known)| *known == value) {
            Some((group, _)) => *group = group.or(slots),
            None => self.0.push((slots.clone(), value)),
        }
    }

    pub(super) fn remove(&mut self, slots: &Slots) {
        for (group, _) in self.0.iter_mut().filter(|(group, _)| group.overlaps(slots)) {
            *group = group.minus(slots);
        }
        self.0.retain(|(group, _)| !group.is_empty());
    }

    /// Returns each group's non-empty intersection with `slots`, along with its value.
    pub(super) fn within(&self, slots: &Slots) -> impl Iterator<Item = (Slots, &T)> {
        let groups = self.0.iter().map(|(group, value)| (group.and(slots), value));
        groups.filter(|(group, _)| !group.is_empty())
    }

    /// Returns the slots whose values satisfy the predicate.
    pub(super) fn slots_where(&self, predicate: impl Fn(&T) -> bool) -> Slots {
        let groups = self.0.iter().filter(|(_, value)| predicate(value));
        Slots::from_ranges(groups.flat_map(|(group, _)| group.ranges()).copied())
    }
}
