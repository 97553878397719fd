//! Whether clients can be sent to a member: its address works, and the other nodes know it.

use super::external;
use crate::model::NodeReport;
use crate::model::addresses::history::SERVICE_TIMEOUT_MS;
use crate::plan::analysis::addresses::{self, Address, Fit};
use crate::plan::analysis::members::is_retired;
use crate::view::{ClusterView, Member};

/// Returns how long the node has been waiting for its stable address, in milliseconds.
pub(crate) fn address_wait_ms(v: &ClusterView<'_>, node: &NodeReport) -> i64 {
    let since = v.snapshot.history.clients.unsettled_since.get(&node.id);
    since.map_or(0, |since| v.snapshot.now.since(*since))
}

/// Whether the node has timed out waiting for its stable address. In a large cluster, it keeps waiting as
/// long as other nodes are still getting theirs.
pub(crate) fn is_address_overdue(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let progress_at = v.snapshot.history.clients.progress_at;
    address_wait_ms(v, node) >= SERVICE_TIMEOUT_MS
        && progress_at.is_none_or(|at| v.snapshot.now.since(at) >= SERVICE_TIMEOUT_MS)
}

/// Returns how long the node has been announcing its current address and endpoint, in milliseconds. Returns
/// `i64::MAX` if the announcement is assumed to be old because the operator did not see it begin.
fn announced_for_ms(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> i64 {
    match v.snapshot.history.clients.announced.get(&node.id) {
        Some(known) if known.ip == node.announced_ip() && known.endpoint == node.endpoint() => {
            known.since.map_or(i64::MAX, |since| v.snapshot.now.since(since))
        }
        None if member.is_in_service() => i64::MAX,
        Some(_) | None => 0,
    }
}

/// Whether the node's announced address has propagated to all its peers, or has had enough time to.
pub(crate) fn is_address_known(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    v.peer_lists().entries_for(&node.id).all(|peer| peer.handshake || peer.announced == node.announced_ip())
        || announced_for_ms(v, member, node) >= SERVICE_TIMEOUT_MS
}

/// Whether the member announces a stable address that routes to it and is known to its peers. Also true if
/// there is nothing to wait for: stable addresses are disabled, the member is unresponsive, or it timed out
/// waiting for one.
pub(crate) fn has_stable_address(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some(node) = member.node().filter(|_| addresses::are_enabled(v)) else { return true };
    match addresses::announced_by(v, member) {
        Some(address) => address.leads_to(member) && is_address_known(v, member, node),
        None => is_address_overdue(v, node),
    }
}

/// Whether the member is about to move from the shard's spare address (the extra one for joining members) to a
/// regular one. It should not take clients until then, because some client libraries reject a redirect to an
/// address that they have not seen before.
fn awaits_regular_address(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let is_becoming_free =
        |address: Address<'_>| match address.holder().and_then(|holder| v.by_id(&holder.node)) {
            Some(other) if other.pod.uid == member.pod.uid => true,
            // The holder is a replica that is being removed.
            Some(other) => other.link().is_some() && (is_retired(other) || other.is_stopping()),
            None => true,
        };
    let mut regular = addresses::of_shard(v, member.pod.shard)
        .filter(|address| addresses::fit(v, member, address.index) == Fit::Permanent);
    addresses::uses_spare_address(v, member)
        && announced_for_ms(v, member, node) < SERVICE_TIMEOUT_MS
        && regular.any(is_becoming_free)
}

/// Whether the member may receive slots or be promoted: internal and external clients have been able to
/// reach it for `spec.networking.minReachableSeconds`.
pub(crate) fn can_take_clients(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let is_newly_announced = |node: &NodeReport| {
        let uses_service = node.announced_ip().is_some() || external::external_endpoint(v, node).is_some();
        uses_service && announced_for_ms(v, member, node) < v.snapshot.desired.access.min_reachable_ms
    };
    let has_to_wait =
        member.node().is_some_and(|node| is_newly_announced(node) || awaits_regular_address(v, member, node));
    has_stable_address(v, member) && external::is_member_reachable(v, member) && !has_to_wait
}
