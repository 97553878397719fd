//! Times a node's replies to its monitor. They wait behind the same slow commands as those of any client.

use std::time::Duration;

use tokio::time::Instant;

/// A slow reply is remembered for one to two of these periods, so that a scrape every 30 s cannot miss it.
const PERIOD: Duration = Duration::from_secs(30);

/// One node's recent reply times.
#[derive(Default, Debug)]
pub(super) struct ReplyTimes {
    /// When the first request was sent that has not succeeded, or the connection was lost.
    pub(super) unanswered_since: Option<Instant>,
    period_began: Option<Instant>,
    /// The slowest reply in the current period and in the previous one.
    slowest: [Duration; 2],
}

impl ReplyTimes {
    /// Records that a request is sent, or that the connection is lost.
    pub(super) fn record_wait(&mut self, now: Instant) {
        self.unanswered_since.get_or_insert(now);
    }

    /// Records a reply that is not an error.
    pub(super) fn record_reply(&mut self, now: Instant) {
        if self.period_began.is_none_or(|began| now - began >= PERIOD) {
            (self.period_began, self.slowest) = (Some(now), [Duration::ZERO, self.slowest[0]]);
        }
        let waited = self.unanswered_since.take().map_or_default(|since| now - since);
        self.slowest[0] = self.slowest[0].max(waited);
    }

    /// Returns the longest recent wait; `None` before the first reply.
    pub(super) fn slowest(&self) -> Option<Duration> {
        self.period_began.map(|_| self.slowest[0].max(self.slowest[1]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembers_a_slow_reply_for_a_whole_period() {
        let (mut times, start) = (ReplyTimes::default(), Instant::now());
        let slowest_ms = [(0, 1), (29, 700), (31, 2), (59, 3), (62, 1)].map(|(second, ms)| {
            let sent = start + Duration::from_secs(second);
            times.record_wait(sent);
            times.record_reply(sent + Duration::from_millis(ms));
            times.slowest().unwrap().as_millis()
        });
        assert_eq!(slowest_ms, [1, 700, 700, 700, 3]);
    }
}
