//! Notices that a primary has lost a peer. With `Safe`, a pass must see that before Valkey can hold an election, even
//! if the operator itself still reaches every node.

use crate::valkey::protocol::NodeLine;

/// What a monitor has seen of one node's `CLUSTER NODES`.
#[derive(Default, Debug)]
pub(super) struct PeerWatch {
    /// When the oldest unanswered ping was sent, in milliseconds on the node's clock.
    oldest_ping: Option<i64>,
}

impl PeerWatch {
    /// Records a reply, and returns whether a peer is disconnected or has left a ping unanswered since the last one.
    pub(super) fn record(&mut self, nodes: &[NodeLine]) -> bool {
        let oldest_ping = nodes.iter().map(|node| node.ping_sent).filter(|sent| *sent != 0).min();
        let previous = std::mem::replace(&mut self.oldest_ping, oldest_ping);
        (oldest_ping.is_some() && oldest_ping == previous) || nodes.iter().any(|node| !node.connected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::valkey::protocol::parse_cluster_nodes;

    #[test]
    fn reports_a_ping_that_outlasts_a_poll_or_a_closed_link() {
        let mut watch = PeerWatch::default();
        let has_lost_peer = |(ping_sent, link): (i64, &str)| {
            let line = format!("{} 10.0.0.2:6379@16379 master - {ping_sent} 5 1 {link} 0-99", "a".repeat(40));
            watch.record(&parse_cluster_nodes(&line).unwrap())
        };
        let up = "connected";
        let polls = [(0, up), (0, up), (7, up), (9, up), (9, up), (0, up), (0, "disconnected")];
        assert_eq!(polls.map(has_lost_peer), [false, false, false, false, true, false, true]);
    }
}
