//! Per-node Services: which should exist, and of what type.

use std::collections::BTreeSet;

use super::external::{self, ExternalNames};
use crate::model::addresses::external::{ServiceKind, ServiceState, ServiceTarget};
use crate::model::{Phase, Shard};
use crate::plan::analysis::addresses;
use crate::resources::addresses::external::has_external_services;
use crate::resources::addresses::services::baseline_targets;
use crate::view::ClusterView;

/// The maximum number of Services to look up, write or delete per reconciliation, so that a failover
/// never waits behind thousands of requests.
pub const MAX_SERVICES_PER_PASS: usize = 16;

/// The Services that should currently exist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DesiredServices {
    /// The Service type.
    pub kind: ServiceKind,
    /// The target of each Service.
    pub targets: BTreeSet<ServiceTarget>,
    /// Whether existing Services are left unchanged because the spec cannot be applied to the nodes
    /// yet.
    pub is_frozen: bool,
}

/// Returns the desired Services, or `None` if the cluster needs none.
///
/// Each shard gets one Service per desired member, plus one for a replacement, so a rolling update never waits for
/// a load balancer. A Pod with a higher index gets its own Service while it exists, unless it can use one of the
/// shard's stable addresses instead.
pub fn desired_services(v: &ClusterView<'_>) -> Option<DesiredServices> {
    let desired = &v.snapshot.desired;
    let is_frozen = external::is_in_use(v) && ExternalNames::desired(v).is_some_and(|names| names.is_frozen);
    let uses_stable_addresses = addresses::are_enabled(v);
    let internal =
        (uses_stable_addresses || desired.access.has_node_services).then_some(ServiceKind::ClusterIp);
    let kind = external_kind(v, is_frozen).or(internal)?;
    let members = || v.all_members().filter(|m| !matches!(m.pod.phase, Phase::Finished { .. }));
    let shards: BTreeSet<Shard> = desired.shards().chain(members().map(|m| m.pod.shard)).collect();
    let by_name = members().filter(|m| !uses_stable_addresses || addresses::is_bound_to_name(v, m));
    let by_name = by_name.map(|m| ServiceTarget::Member(m.pod.shard, m.pod.index));
    let in_use = members().filter_map(|m| addresses::best_held_address(v, m)).map(|address| address.target());
    let targets = baseline_targets(desired, shards, kind).chain(by_name).chain(in_use);
    Some(DesiredServices { kind, targets: targets.collect(), is_frozen })
}

/// Returns the targets of all desired Services, including the primary Service.
pub fn desired_targets(v: &ClusterView<'_>) -> BTreeSet<ServiceTarget> {
    let primary = v.snapshot.desired.access.has_primary_service.then_some(ServiceTarget::Primary);
    desired_services(v).into_iter().flat_map(|services| services.targets).chain(primary).collect()
}

/// Returns the Service type that should currently expose the cluster. While the spec cannot be applied
/// (`is_frozen`), this is the type of the existing external Services.
fn external_kind(v: &ClusterView<'_>, is_frozen: bool) -> Option<ServiceKind> {
    let external = v.snapshot.desired.access.external.as_ref()?;
    if is_frozen {
        let present = v.snapshot.kubernetes.services.values().filter_map(ServiceState::present);
        return present.map(|service| service.kind).find(|kind| kind.is_external());
    }
    let is_exposed = || has_external_services(&v.snapshot.kubernetes) || external::is_in_use(v);
    external
        .mode
        .service_kind()
        .filter(|_| is_exposed() || external::obstacle_to_exposing(v, external).is_none())
}

/// Whether the Services may carry external traffic, directly or through a gateway.
pub(crate) fn carry_external_traffic(v: &ClusterView<'_>) -> bool {
    (v.snapshot.desired.access.has_node_services || has_external_services(&v.snapshot.kubernetes))
        && external::is_in_use(v)
}

/// Whether the Service exists and has been assigned the address and port that its clients connect to.
pub(crate) fn has_address(v: &ClusterView<'_>, target: ServiceTarget) -> bool {
    let service = v.snapshot.kubernetes.services.get(&target).and_then(ServiceState::present);
    service.is_some_and(|service| service.port.is_some())
}
