//! Keeps what a monitor has last read of a node, for the time after the node is lost.

use std::time::Duration;

use tokio::time::Instant;

use super::info_lines::lines_after;
use crate::model::fence::{CLOSES_AFTER_MS, LastContact};

/// What the replies to `INFO` of one node have shown.
#[derive(Default)]
pub(super) struct ContactLog {
    /// The statistics of `CLIENT KILL`, which change with each renewal of a fence.
    renewals: Option<String>,
    renewed_at: Option<Instant>,
    pub(super) last: Option<LastContact>,
}

impl ContactLog {
    /// Reads a reply to `INFO` with the sections `clients`, `persistence` and `commandstats`.
    pub(super) fn read(&mut self, info: &str, now: Instant) {
        let field = |name| lines_after(info, name).find_map(|rest| rest.strip_prefix(':'));
        let Some(changes) = field("rdb_changes_since_last_save").and_then(|n| n.parse().ok()) else { return };
        let renewals = field("cmdstat_client|kill").unwrap_or_default();
        if self.renewals.replace(renewals.to_owned()).is_some_and(|before| before != renewals) {
            self.renewed_at = Some(now);
        }
        let is_renewed = self.renewed_at.is_some_and(|at| now - at < Duration::from_millis(CLOSES_AFTER_MS));
        let is_waiting = field("blocked_clients").is_some_and(|count| count != "0");
        self.last = Some(LastContact { was_armed: is_renewed && is_waiting, changes });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_is_armed_while_it_is_renewed_and_its_commands_wait() {
        let (mut log, start) = (ContactLog::default(), Instant::now());
        let mut is_armed = |second: u64, kills: u32, blocked: u32| {
            let info = format!(
                "blocked_clients:{blocked}\r\nrdb_changes_since_last_save:7\r\ncmdstat_client|kill:calls={kills}\r\n"
            );
            log.read(&info, start + Duration::from_secs(second));
            log.last.unwrap().was_armed
        };
        assert!(!is_armed(0, 5, 1), "a blocked client alone proves nothing");
        assert!(is_armed(1, 6, 1) && is_armed(2, 6, 1));
        assert!(!is_armed(3, 6, 0), "the operator has ended");
        assert!(!is_armed(4, 6, 1), "the renewals have stopped");
    }
}
