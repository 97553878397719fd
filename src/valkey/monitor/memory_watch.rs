//! Decides when a node's memory needs a pass: it is close to the limit and has changed, or clients were evicted.

use super::health_info::HealthInfo;
use crate::model::memory_pressure::PressureLevels;
use crate::model::resident::CODE_BYTES;

/// What a monitor has seen of one node's memory.
#[derive(Default, Debug)]
pub(super) struct MemoryWatch {
    /// The node's levels; `None` if it has no memory limit.
    pub(super) levels: Option<PressureLevels>,
    /// Whether there was a change that no pass has fetched yet.
    pub(super) has_changed: bool,
    /// The resident memory at the last change, in bytes, while the node is close to its limit.
    reported: Option<u64>,
    evicted_clients: Option<u64>,
}

impl MemoryWatch {
    pub(super) fn is_near_limit(&self) -> bool {
        self.reported.is_some()
    }

    /// Records a reply, and returns whether it shows a change.
    pub(super) fn record(&mut self, info: &HealthInfo) -> bool {
        let has_moved = info.rss.is_some_and(|rss| self.record_resident(rss.saturating_sub(CODE_BYTES)));
        let has_evicted = info
            .evicted_clients
            .is_some_and(|count| self.evicted_clients.replace(count).is_some_and(|before| before != count));
        self.has_changed |= has_moved || has_evicted;
        has_moved || has_evicted
    }

    fn record_resident(&mut self, bytes: u64) -> bool {
        let Some(levels) = self.levels else { return self.reported.take().is_some() };
        let has_moved = match self.reported {
            Some(reported) => reported.abs_diff(bytes) >= levels.significant_change(),
            None => bytes >= levels.warn,
        };
        if has_moved {
            self.reported = (bytes >= levels.relieved()).then_some(bytes);
        }
        has_moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 1 << 30;

    #[test]
    fn reports_significant_changes_near_the_limit() {
        let mut watch = MemoryWatch { levels: Some(PressureLevels::new(LIMIT, 0)), ..MemoryWatch::default() };
        let mut record = |permille: u64| {
            let rss = LIMIT / 1000 * permille + CODE_BYTES;
            (watch.record(&HealthInfo::parse(&format!("used_memory_rss:{rss}\r\n"))), watch.is_near_limit())
        };
        assert_eq!([300, 700].map(&mut record), [(false, false); 2]);
        assert_eq!([780, 785, 795].map(&mut record), [(true, true), (false, true), (true, true)]);
        assert_eq!([700, 600].map(&mut record), [(true, false), (false, false)]);
    }

    #[test]
    fn reports_evicted_clients() {
        let mut watch = MemoryWatch::default();
        let record = |count: u64| watch.record(&HealthInfo::parse(&format!("evicted_clients:{count}\r\n")));
        assert_eq!([7, 7, 9, 9].map(record), [false, false, true, false]);
    }
}
