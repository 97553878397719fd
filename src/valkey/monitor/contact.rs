//! Remembers a node's last monitored state, for use after the node is lost: its write count, and whether its
//! [fence](crate::model::fence) was armed.

use std::time::Duration;

use tokio::time::Instant;

use super::health_info::HealthInfo;
use crate::model::fence::{LastContact, TRIPS_AFTER_MS};

/// State derived from one node's `INFO` replies.
#[derive(Default)]
pub(super) struct ContactLog {
    /// The last [`HealthInfo::client_kill_stats`]. A change means that an operator renewed the node's fence.
    client_kill_stats: Option<String>,
    renewed_at: Option<Instant>,
    pub(super) last: Option<LastContact>,
}

impl ContactLog {
    /// Records the node's write count, and whether its fence is armed: recently renewed, with a blocked
    /// client that may be the fence's connection.
    pub(super) fn record_reply(&mut self, info: &HealthInfo, now: Instant) {
        let Some(changes) = info.changes else { return };
        if self
            .client_kill_stats
            .replace(info.client_kill_stats.clone())
            .is_some_and(|previous| previous != info.client_kill_stats)
        {
            self.renewed_at = Some(now);
        }
        let is_renewed = self.renewed_at.is_some_and(|at| now - at < Duration::from_millis(TRIPS_AFTER_MS));
        self.last = Some(LastContact { was_armed: is_renewed && info.has_blocked_clients, changes });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn armed_requires_renewals_and_blocked_client() {
        let (mut log, start) = (ContactLog::default(), Instant::now());
        let mut is_armed = |second: u64, kills: u32, blocked: u32| {
            let info = format!(
                "blocked_clients:{blocked}\r\nrdb_changes_since_last_save:7\r\ncmdstat_client|kill:calls={kills}\r\n"
            );
            log.record_reply(&HealthInfo::parse(&info), start + Duration::from_secs(second));
            log.last.unwrap().was_armed
        };
        assert!(!is_armed(0, 5, 1), "a blocked client alone should not count as armed");
        assert!(is_armed(1, 6, 1) && is_armed(2, 6, 1));
        assert!(!is_armed(3, 6, 0), "the fence should be disarmed after the operator exits");
        assert!(!is_armed(4, 6, 1), "the fence should not count as armed without renewals");
    }
}
