//! What applications do on a node that they should have left.

use std::net::IpAddr;

use crate::model::ids::Moment;

/// A node's counters of its application clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientSample {
    /// The number of `MOVED` replies and authentication errors.
    pub rejections: u64,
    /// The number of `READONLY` commands, which reveals readers whose connections are too short to be listed.
    pub readers: u64,
    /// The ID and source address of the newest open connection, if they were listed.
    pub newest: Option<(u64, IpAddr)>,
    /// Whether they were listed, which is only worth its cost on a departing node.
    pub is_listed: bool,
}

/// How those counters have changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Activity {
    /// When the operator began to watch the node.
    pub since: Moment,
    /// The node's last rejection of a client came after this time.
    pub rejected_after: Option<Moment>,
    /// Its last rejection or new connection came after this time.
    pub used_after: Option<Moment>,
    last: Option<(Moment, ClientSample)>,
}

impl Activity {
    /// Starts watching a node.
    pub fn new(since: Moment) -> Self {
        Self { since, rejected_after: None, used_after: None, last: None }
    }

    /// Compares a sample with the previous one.
    pub fn record(&mut self, mut sample: ClientSample, now: Moment) {
        if let Some((at, before)) = self.last {
            sample.newest = sample.newest.max(before.newest);
            if sample.rejections != before.rejections {
                self.rejected_after = Some(at);
            }
            if before.is_listed && sample != before {
                self.used_after = Some(at);
            }
        }
        self.last = Some((now, sample));
    }

    /// Returns the source address of the newest connection that was seen.
    pub fn source(&self) -> Option<IpAddr> {
        let (_, sample) = self.last?;
        sample.newest.map(|(_, ip)| ip)
    }
}
