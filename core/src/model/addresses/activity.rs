//! Tracks client activity on nodes that applications should no longer be using.

use std::net::IpAddr;

use crate::model::ids::Moment;

/// A sample of a node's application client counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientSample {
    /// The number of `MOVED` replies and authentication errors.
    pub rejections: u64,
    /// The number of `READONLY` commands. This reveals readers whose connections are too short-lived to
    /// appear in the client list.
    pub readers: u64,
    /// The number of `CLIENT KILL` commands. The operator sends one `CLIENT KILL` and one `READONLY` each time it
    /// renews a replica's fence, so this many `READONLY` commands did not come from applications.
    pub kills: u64,
    /// The ID and source address of the newest open connection, if connections were listed.
    pub newest_connection: Option<(u64, IpAddr)>,
    /// Whether connections were listed, which is only worth the cost on a departing node.
    pub has_client_list: bool,
}

/// When a node's client counters last changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Activity {
    /// When the operator started monitoring the node.
    pub since: Moment,
    /// The time of the sample just before the node last rejected a client; `None` if no rejection was seen.
    pub rejected_after: Option<Moment>,
    /// Like `rejected_after`, but new connections count too. Only advanced while connections are being listed.
    pub used_after: Option<Moment>,
    last: Option<(Moment, ClientSample)>,
}

impl Activity {
    /// Starts watching a node.
    pub fn new(since: Moment) -> Self {
        Self { since, rejected_after: None, used_after: None, last: None }
    }

    /// Records a sample. If it shows client activity since the previous sample, advances `rejected_after` or
    /// `used_after` to the time of that previous sample.
    pub fn record(&mut self, mut sample: ClientSample, now: Moment) {
        if let Some((at, before)) = self.last {
            sample.newest_connection = sample.newest_connection.max(before.newest_connection);
            let has_rejected = sample.rejections != before.rejections;
            if has_rejected {
                self.rejected_after = Some(at);
            }
            let has_new_readers =
                sample.readers.saturating_sub(before.readers) > sample.kills.saturating_sub(before.kills);
            if before.has_client_list
                && (has_rejected || has_new_readers || sample.newest_connection != before.newest_connection)
            {
                self.used_after = Some(at);
            }
        }
        self.last = Some((now, sample));
    }

    /// Returns the source address of the newest connection that was seen.
    pub fn source(&self) -> Option<IpAddr> {
        let (_, sample) = self.last?;
        sample.newest_connection.map(|(_, ip)| ip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fence_renewals_are_not_clients() {
        let sample = |readers, kills| ClientSample {
            readers,
            kills,
            has_client_list: true,
            ..ClientSample::default()
        };
        let mut activity = Activity::new(Moment(0));
        activity.record(sample(5, 40), Moment(0));
        activity.record(sample(7, 42), Moment(500));
        assert_eq!(activity.used_after, None);
        activity.record(sample(10, 44), Moment(1000));
        assert_eq!(activity.used_after, Some(Moment(500)));
    }
}
