//! Simulates long-running Lua scripts, during which a node neither reads nor replies. This matches
//! Valkey's behaviour below `busy-reply-threshold`, and also models a slow fork or command.
//!
//! Observed on 9.1.2: if a primary is deposed during a script, the script fails with an error. The node
//! keeps the script's writes without replicating them, and rejoins with a partial sync.

use valkey_cluster_operator::model::NodeId;

use crate::sim::valkey::{Node, Valkey};

impl Node {
    /// Whether a script is blocking the node.
    pub(crate) fn is_blocked(&self) -> bool {
        self.script_until.is_some()
    }

    /// Starts a script that never ends.
    pub(crate) fn start_runaway_script(&mut self) {
        self.script_until = Some(i64::MAX);
    }

    /// Whether the node answers `BUSY`, which is only modelled for a script that never ends.
    pub(crate) fn answers_busy(&self) -> bool {
        self.script_until == Some(i64::MAX)
    }
}

impl Valkey {
    /// Finishes the scripts that are due to end.
    pub(crate) fn end_scripts(&mut self, now: i64) {
        let finished = self.nodes.values().filter(|n| n.script_until.is_some_and(|until| until <= now));
        let finished: Vec<(NodeId, bool)> = finished.map(|n| (n.id.clone(), self.is_deposed(n))).collect();
        for (id, is_deposed) in finished {
            let node = self.get_mut(&id);
            node.script_until = None;
            node.resumed_at = Some(now);
            if is_deposed {
                node.stream.unreplicated_write = now;
            }
        }
    }

    /// Whether another node has taken over slots that this node still claims.
    fn is_deposed(&self, node: &Node) -> bool {
        let mut rivals = self.nodes.values().filter(|n| n.cluster == node.cluster && n.epoch > node.epoch);
        rivals.any(|n| n.slots.overlaps(&node.slots))
    }
}
