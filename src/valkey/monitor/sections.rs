//! Chooses the sections of `INFO` for each poll. All of them together take 8 to 10 kB, and two operator processes poll
//! every node once a second, often from another zone.

use super::health_info::HealthInfo;
use super::memory_watch::MemoryWatch;

/// One poll in this many asks for every section.
const POLLS_PER_ROUND: u32 = 5;

/// What the previous polls on one connection call for.
#[derive(Default, Debug)]
pub(super) struct SectionSchedule {
    polls: u32,
    changes: Option<u64>,
    /// Whether the node is being written to, buffering, forking or syncing, so that its memory may grow quickly.
    is_active: bool,
    /// Whether a client is blocked. It may hold a fence, whose renewals only show in `commandstats`.
    may_have_fence: bool,
}

impl SectionSchedule {
    /// Returns the command for the next poll.
    pub(super) fn next_command(&self, memory: &MemoryWatch) -> Vec<&'static str> {
        let is_full = self.polls.is_multiple_of(POLLS_PER_ROUND);
        let optional = [
            ("stats", is_full),
            ("errorstats", is_full),
            ("commandstats", is_full || self.may_have_fence),
            ("memory", memory.levels.is_some() && (is_full || self.is_active || memory.is_near_limit())),
        ];
        let due = optional.into_iter().filter_map(|(section, is_due)| is_due.then_some(section));
        ["INFO", "clients", "persistence", "replication"].into_iter().chain(due).collect()
    }

    /// Records the reply to a poll.
    pub(super) fn record(&mut self, info: &HealthInfo) {
        *self = Self {
            polls: self.polls.wrapping_add(1),
            changes: info.changes,
            is_active: info.changes != self.changes || info.has_large_buffer || info.has_alarm(),
            may_have_fence: info.has_blocked_clients,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::memory_pressure::PressureLevels;

    #[test]
    fn asks_for_large_sections_only_when_needed() {
        let (mut schedule, mut memory) = (SectionSchedule::default(), MemoryWatch::default());
        memory.levels = Some(PressureLevels::new(1 << 30, 0));
        let optional_sections = |(changes, blocked): (u32, u32)| {
            let sections = schedule.next_command(&memory)[4..].join(" ");
            let reply = format!("blocked_clients:{blocked}\r\nrdb_changes_since_last_save:{changes}\r\n");
            schedule.record(&HealthInfo::parse(&reply));
            sections
        };
        let all = "stats errorstats commandstats memory";
        assert_eq!(
            [(7, 0), (7, 0), (7, 1), (9, 0), (9, 0), (9, 0), (9, 0)].map(optional_sections),
            [all, "memory", "", "commandstats", "memory", all, ""]
        );
    }
}
