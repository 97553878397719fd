//! Memory pressure: a node's resident memory, which is what the kernel counts, is close to its Pod's limit.
//!
//! `maxmemory` only limits allocated memory. Fragmentation comes on top, and a replica makes the same allocations as
//! its primary, so both would be `OOMKilled` together. See `docs/contribute/design/memory.md` for the remedies.

pub mod defrag;
pub mod history;
pub mod lowered_maxmemory;

use self::history::Pressure;
use super::memory_budget::{DATA_PERCENT, percent_of, spare_memory};
use super::resident::Resident;

/// The levels of resident memory at which the operator acts, in bytes. They divide up the memory that a full,
/// compact node leaves free. The percentages in parentheses are for the default `maxmemory` and a 1Gi limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PressureLevels {
    /// The container's memory limit.
    pub limit: u64,
    /// The fork reserve is used up, so full buffers would exceed the limit (77%).
    pub warn: u64,
    /// A member that stays here is replaced (79%).
    pub replace: u64,
    /// There is no time left to wait for defragmentation (85%).
    pub urgent: u64,
    /// `maxmemory` is down to a quarter. A throttled fork still fits (91%).
    pub critical: u64,
}

impl PressureLevels {
    /// Computes the levels for a node with this memory limit and usual `maxmemory`. A low `maxmemory` does not
    /// lower them, and an overcommitted one still leaves a twelfth of the limit to act in.
    pub fn new(limit: u64, maxmemory: u64) -> Self {
        let spare = spare_memory(limit, maxmemory.max(percent_of(limit, DATA_PERCENT))).max(limit / 12);
        let level = |percent| limit - spare + percent_of(spare, percent);
        Self { limit, warn: level(25), replace: level(33), urgent: level(50), critical: level(70) }
    }

    /// Returns the smallest change in resident memory that counts. Connections cause smaller ones all the time.
    pub fn significant_change(&self) -> u64 {
        self.limit / 100
    }

    /// Returns the level below which the pressure is over. It is below `warn`, so that the warning does not flap.
    pub fn relieved(&self) -> u64 {
        self.warn.saturating_sub(2 * self.significant_change())
    }

    /// Whether the node is in danger now. Buffers alone never put it there, because the budget has room for them.
    pub fn is_urgent(&self, resident: &Resident) -> bool {
        resident.lasting() >= self.warn && resident.held() >= self.urgent
    }

    /// Whether the slower remedies would come too late: the node is in danger, and has either grown during this
    /// period of `pressure` or reached the critical level. A node that an operator finds in a stable state has time.
    pub fn is_out_of_time(&self, resident: &Resident, pressure: Option<Pressure>) -> bool {
        let has_grown = pressure.is_some_and(|p| resident.held() >= p.lowest + self.significant_change());
        self.is_urgent(resident) && (has_grown || resident.held() >= self.critical)
    }

    /// Whether a fresh copy of the node's data would be clearly smaller.
    pub fn is_fragmented(&self, resident: &Resident) -> bool {
        resident.wasted() >= self.limit / 16
    }

    /// Whether the node would be under pressure if its data grew to `maxmemory` bytes, without reusing what it wastes.
    pub fn lacks_room_for(&self, resident: &Resident, maxmemory: u64) -> bool {
        resident.wasted().saturating_add(maxmemory) >= self.warn
    }

    /// Whether the node is near its limit, and `MEMORY PURGE` would take it clearly further away.
    pub fn needs_purge(&self, resident: &Resident) -> bool {
        resident.total >= self.urgent && resident.purgeable >= self.limit / 32
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::model::memory_budget::MemoryBudget;

    #[test]
    fn full_node_with_full_buffers_is_not_under_pressure() {
        for limit in (26..40).map(|bits| 1_u64 << bits) {
            for percent in [None, Some(30), Some(75), Some(80)] {
                let maxmemory = percent.map(|p| ("maxmemory".to_owned(), percent_of(limit, p).to_string()));
                let budget = MemoryBudget::new(limit, &BTreeMap::from_iter(maxmemory));
                if budget.peak_without_fork() > limit {
                    continue;
                }
                let levels = PressureLevels::new(limit, budget.data);
                let buffers = budget.replica_buffer + budget.client_buffers;
                let allocated = budget.data + buffers;
                let full = Resident { total: budget.peak_without_fork(), purgeable: 0, allocated, buffers };
                assert!(!levels.is_urgent(&full) && full.lasting() < levels.warn, "{budget:?} {levels:?}");
                assert!([levels.warn, levels.replace, levels.urgent, levels.critical, limit].is_sorted());
            }
        }
    }

    #[test]
    fn default_levels_match_the_manual() {
        let limit = 1 << 30;
        let levels = PressureLevels::new(limit, percent_of(limit, DATA_PERCENT));
        let percent = |bytes: u64| (bytes * 100 + limit / 2) / limit;
        assert_eq!(
            [levels.warn, levels.replace, levels.urgent, levels.critical].map(percent),
            [77, 79, 85, 91]
        );
    }
}
