//! Detects clients that are still connected to a node they should no longer use.
//!
//! Existing connections survive a change to their Service. A client that is redirected to an address it is
//! already connected to reuses that connection, and would be redirected forever.

use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::history::PROXY_LAG_MS;
use crate::model::{Moment, NodeId, NodeReport, Shard};
use crate::plan::analysis::addresses;
use crate::plan::analysis::shards::{has_slots, primary_or_designated};
use crate::view::{ClusterView, Member};

/// How long a previous primary must go without redirecting a client before it may exit, in milliseconds.
const QUIET_MS: i64 = 5_000;

/// How long it goes on redirecting at most, in milliseconds. Lettuce reads the topology at most
/// every 30 s (`adaptiveRefreshTriggersTimeout`).
const LONGEST_REDIRECTING_MS: i64 = 35_000;

/// Returns the primary that clients expect behind this Service, once it leads there.
pub(crate) fn primary_behind<'v, 'a>(
    v: &'v ClusterView<'a>,
    target: ServiceTarget,
) -> Option<&'v Member<'a>> {
    let route = v.snapshot.kubernetes.services.get(&target)?.present()?.route.as_ref()?;
    let primary = match target {
        ServiceTarget::AnyMember => None,
        ServiceTarget::Primary => v.primary(Shard(0)),
        ServiceTarget::Member(shard, _) => primary_or_designated(v, shard)
            .filter(|(m, _)| addresses::announced_by(v, m).is_some_and(|address| address.target() == target)),
    };
    primary.map(|(member, _)| member).filter(|member| member.pod.place() == route.to)
}

/// Returns the time by which every worker has stopped using a route last seen at `seen`.
pub(crate) fn end_of_route(seen: Moment) -> Moment {
    seen.plus_ms(PROXY_LAG_MS)
}

/// Whether the node has closed the connections of its clients after this moment.
pub(crate) fn has_closed_after(v: &ClusterView<'_>, node: &NodeId, moment: Moment) -> bool {
    v.snapshot.history.clients.closed_at.get(node).is_some_and(|at| *at > moment)
}

/// Whether a worker may still send new connections to this member, although another one can take
/// them. Once its Pod is gone, such a connection would hang until the client's timeout.
pub(crate) fn is_still_routed_to(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let (s, shard) = (v.snapshot, member.pod.shard);
    let has_other = if has_slots(v, shard) {
        v.primary(shard).is_some()
    } else {
        s.desired.shards().any(|other| v.primary(other).is_some())
    };
    let mut visits = s.history.clients.visits.get(&node.id).into_iter().flatten();
    node.slots().is_empty() && has_other && visits.any(|(_, seen)| end_of_route(*seen) > s.now)
}

/// Whether the node is a previous primary whose clients still need its redirects. Unless it has a stable
/// address, its address disappears when it exits.
pub(crate) fn is_still_redirecting(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let s = v.snapshot;
    let Some(former) = s.history.clients.primaries.get(&node.id) else { return false };
    let has_had_clients = node.keys > 0 || node.redirects > 0;
    let is_used = node.redirects != former.redirects || s.now.since(former.redirected_at) < QUIET_MS;
    node.slots().is_empty()
        && node.announced_ip().is_none()
        && has_had_clients
        && is_used
        && s.now.since(former.until) < LONGEST_REDIRECTING_MS
}
