//! Samples a primary's replication offset on every poll. Passes are too rare to notice lag, or to tell what a crash
//! has lost.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::health_info::HealthInfo;
use crate::model::Moment;
use crate::model::offset_log::OffsetSample;

/// The number of samples to keep. It covers the time until a replica that has fallen behind triggers a pass.
const MAX_SAMPLES: usize = 8;

/// A replica is behind if it has not acknowledged a write of this age. Replicas acknowledge once a second.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_millis(1500);

/// The last polls that showed new writes, oldest first.
#[derive(Default, Debug)]
pub(super) struct RecentOffsets(VecDeque<Poll>);

#[derive(Debug)]
struct Poll {
    at: Instant,
    offset: u64,
    changes: u64,
}

impl RecentOffsets {
    /// Records a reply, and returns whether it shows a replica that is behind.
    pub(super) fn record(&mut self, info: &HealthInfo, now: Instant) -> bool {
        let Some((offset, changes)) = info.offset.zip(info.changes) else { return false };
        if !info.is_primary || self.0.back().is_some_and(|last| offset < last.offset) {
            self.0.clear();
            return false;
        }
        if self.0.back().is_none_or(|last| last.changes != changes) {
            if self.0.len() == MAX_SAMPLES {
                self.0.pop_front();
            }
            self.0.push_back(Poll { at: now, offset, changes });
        }
        let due = self.0.iter().rfind(|poll| now - poll.at >= ACKNOWLEDGED_WITHIN);
        due.zip(info.acknowledged).is_some_and(|(poll, acknowledged)| acknowledged < poll.offset)
    }

    /// Returns the samples, on a clock that now shows `now`.
    pub(super) fn samples(&self, now: Moment) -> Vec<OffsetSample> {
        let sample = |poll: &Poll| {
            let age_ms = i64::try_from(poll.at.elapsed().as_millis()).unwrap_or(i64::MAX);
            OffsetSample { at: now.plus_ms(-age_ms), offset: poll.offset, changes: poll.changes }
        };
        self.0.iter().map(sample).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_replica_that_lacks_a_write_after_two_polls() {
        let (mut offsets, start) = (RecentOffsets::default(), Instant::now());
        let polls = [(100, 0), (200, 100), (300, 100), (400, 100), (500, 400)];
        let is_behind = |(second, (offset, acknowledged)): (u64, (u64, u64))| {
            let info = HealthInfo::parse(&format!(
                "rdb_changes_since_last_save:{offset}\r\nrole:master\r\nmaster_repl_offset:{offset}\r\n\
                 slave0:ip=::1,port=0,state=online,offset=0,lag=0\r\n\
                 slave1:ip=::2,port=6379,state=online,offset={acknowledged},lag=0\r\n"
            ));
            offsets.record(&info, start + Duration::from_secs(second))
        };
        assert_eq!((0..).zip(polls).map(is_behind).collect::<Vec<_>>(), [false, false, false, true, false]);
    }
}
