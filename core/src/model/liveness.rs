//! What a refused connection proves. A process that has exited refuses connections, but so does a firewall in
//! front of a running one, and a Service without endpoints. Every decision that rests on a refusal is made here.
//!
//! | The node that refuses | has stopped |
//! |---|---|
//! | has a Pod, which will report an exit | unless `Safe` |
//! | has no Pod, and is listed with slots | with `Safe`, once a minority has stopped serving |
//! | has no Pod, and is listed without slots | yes |
//! | has no Pod, and is not listed | with `Safe`, only while no primary is missing |
//!
//! That is enough to replace a node. The data of a node with a Pod is only given up once the Pod reports the exit.

use super::failover_settings::FailoverMode;
use super::ids::NodeId;
use super::leadership::LeadershipState;
use super::minority;
use super::snapshot::Snapshot;

/// A node whose address refuses connections.
#[derive(Clone, Copy, Debug)]
pub enum RefusingNode<'a> {
    /// Its Pod exists.
    WithPod,
    /// Its Pod is gone, and peers list it with slots.
    PodlessPrimary(&'a NodeId),
    /// Its Pod is gone, and peers list it without slots.
    PodlessReplica,
    /// Its Pod is gone, and only the operator remembers it.
    Departed {
        /// Whether any slot owner is missing, which may be due to the same firewall.
        is_primary_missing: bool,
    },
}

/// Whether a refused connection shows that the node accepts no more writes.
pub fn refusal_proves_stop(s: &Snapshot, node: RefusingNode<'_>) -> bool {
    let may_be_firewall = s.desired.failover.mode == FailoverMode::Safe;
    match node {
        RefusingNode::WithPod => !may_be_firewall,
        RefusingNode::PodlessPrimary(id) => {
            let lost_ms = s.history.lost_primaries.get(id).map_or(0, |since| s.now.since(*since));
            !may_be_firewall || lost_ms >= minority::stops_after_ms(s)
        }
        RefusingNode::PodlessReplica => true,
        RefusingNode::Departed { is_primary_missing } => !may_be_firewall || !is_primary_missing,
    }
}

/// Whether this operator process may act on a refusal without votes. A standby may be behind a firewall itself, and
/// would then overrule a healthy leader.
pub fn may_act_on_refusal(leadership: LeadershipState) -> bool {
    leadership != LeadershipState::Standby
}
