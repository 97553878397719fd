//! Simulates long scripts: the node replies to nothing and reads nothing until its script ends.
//! That is so below `busy-reply-threshold`, and also stands for a fork or a slow command.
//!
//! Observed on 9.1.2: a primary that is deposed meanwhile ends the script with an error. It keeps
//! what the script has written, passes it to no replica, and continues with a partial sync.

use valkey_cluster_operator::model::NodeId;

use crate::sim::valkey::{Node, Valkey};

impl Node {
    /// Whether a script runs.
    pub(crate) fn is_blocked(&self) -> bool {
        self.script_until.is_some()
    }
}

impl Valkey {
    /// Ends the scripts whose time is over.
    pub(crate) fn end_scripts(&mut self, now: i64) {
        let over = self.nodes.values().filter(|n| n.script_until.is_some_and(|until| until <= now));
        let over: Vec<(NodeId, bool)> = over.map(|n| (n.id.clone(), self.is_deposed(n))).collect();
        for (id, is_deposed) in over {
            let node = self.get_mut(&id);
            node.script_until = None;
            node.resumed_at = Some(now);
            if is_deposed {
                node.stream.stray_write = now;
            }
        }
    }

    /// Whether another node has taken the slots that this one believes to own.
    fn is_deposed(&self, node: &Node) -> bool {
        let mut rivals = self.nodes.values().filter(|n| n.cluster == node.cluster && n.epoch > node.epoch);
        rivals.any(|n| n.slots.overlaps(&node.slots))
    }
}
