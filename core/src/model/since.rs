//! Tracks since when a condition has held.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use super::ids::Moment;

/// For each key, the start of the period in which some condition has held without interruption.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SinceMap<K>(BTreeMap<K, Moment>);

impl<K: Ord + Clone> SinceMap<K> {
    /// Records that the condition now holds for exactly these keys. Known keys keep their time.
    pub fn update<'a>(&mut self, keys: impl IntoIterator<Item = &'a K>, now: Moment)
    where
        K: 'a,
    {
        let since = |key| self.0.get(key).copied().unwrap_or(now);
        self.0 = keys.into_iter().map(|key| (key.clone(), since(key))).collect();
    }

    /// Returns how long the condition has held, or `None` if it does not hold.
    pub fn elapsed(&self, key: &K, now: Moment) -> Option<Duration> {
        self.0.get(key).map(|since| now.duration_since(*since))
    }
}

impl<K> Default for SinceMap<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K> Deref for SinceMap<K> {
    type Target = BTreeMap<K, Moment>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<K> DerefMut for SinceMap<K> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interruption_restarts_the_period() {
        let mut map = SinceMap::default();
        map.update(&["a", "b"], Moment(1));
        map.update(&["a"], Moment(2));
        assert_eq!(map.elapsed(&"b", Moment(2)), None);
        map.update(&["a", "b"], Moment(3));
        assert_eq!(map.elapsed(&"a", Moment(5)), Some(Duration::from_millis(4)));
        assert_eq!(map.elapsed(&"b", Moment(5)), Some(Duration::from_millis(2)));
    }
}
