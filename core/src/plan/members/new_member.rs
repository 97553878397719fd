//! Creates a member: the step that the rules for missing, outdated and unreachable members share.

use crate::model::external::ServiceTarget;
use crate::model::{ApiStep, PlacementConstraints, Proposal, Reason, Shard, known_faults};
use crate::plan::analysis::replacement_backoff;
use crate::plan::analysis::{addresses, external, node_services};
use crate::resources::external::has_external_services;
use crate::resources::labels::pod_name;
use crate::resources::node_services::usual_indexes;
use crate::view::ClusterView;

/// Returns the step for the `nth` new member of the shard in this pass. `placement::assign` chooses
/// the worker.
pub(crate) fn create_step(
    v: &ClusterView<'_>,
    shard: Shard,
    nth: usize,
    why: Reason,
    note: String,
) -> Option<Proposal> {
    let index = next_index(v, shard, nth, why)?;
    let name = pod_name(&v.snapshot.desired.key.name, shard, index);
    let failures = replacement_backoff::failures_before_next_pod(v, shard);
    let step = ApiStep::CreatePod {
        name,
        shard,
        index,
        worker: None,
        constraints: PlacementConstraints::default(),
        failures,
    };
    Some(Proposal::new(step, why, note))
}

/// Returns the index of that member: the first free one. If clients use host names, that of a Pod
/// that has just left is not free: clients would connect to the old address, which may belong to
/// another cluster by now.
///
/// Nor is an index free that a stable address still selects, or whose name a member still announces
/// while the cluster returns to Pod addresses.
///
/// If clients come through Services that select Pods by name, the indexes that have one go first. A
/// planned replacement waits for one with an address, whereas a missing copy never waits.
fn next_index(v: &ClusterView<'_>, shard: Shard, nth: usize, why: Reason) -> Option<u16> {
    let s = v.snapshot;
    let name = |index: &u16| pod_name(&s.desired.key.name, shard, *index);
    let is_stable = addresses::are_wanted(v);
    let is_cached = |index: &u16| {
        !is_stable && s.desired.host_names.is_some() && s.history.is_cached(&name(index), s.now)
    };
    let is_taken_by_address = |index: u16| {
        addresses::of_shard(v, shard).filter_map(|address| Some((address.index, address.route?))).any(
            |(own, route)| {
                let is_selected = route.to == (shard, index) && (route.holder.is_some() || own != index);
                is_selected || (!is_stable && own == index && route.holder.is_some())
            },
        )
    };
    let is_free = |index: &u16| {
        let name = name(index);
        !s.kubernetes.pods.contains_key(&name)
            && !s.kubernetes.unavailable_pod_names.contains(&name)
            && !is_taken_by_address(*index)
    };
    let mut unused = (0..=u16::MAX).filter(|index| is_free(index) && !is_cached(index));
    let version = || known_faults::version_of_image(&s.desired.template.image);
    if why == Reason::Upgrade && version().is_some_and(|version| external::ignores_ports(v, version)) {
        return None;
    }
    if is_stable || !node_services::carry_clients(v) {
        return unused.nth(nth);
    }
    let has_address = |index: &u16| node_services::has_address(v, ServiceTarget::Member(shard, *index));
    let range = usual_indexes(&s.desired);
    let mut usual: Vec<u16> = range.clone().filter(is_free).collect();
    usual.sort_by_key(|index| (!has_address(index), is_cached(index)));
    let mut may_exceed = true;
    if matches!(why, Reason::Upgrade | Reason::Evacuate | Reason::Placement) {
        // A gateway may still find the Pods by their inside names.
        let has_gateway = !has_external_services(&s.kubernetes);
        usual.retain(|index| has_address(index) && !(has_gateway && is_cached(index)));
        // A failed Pod keeps its name until it has a replacement.
        may_exceed = v
            .members(shard)
            .iter()
            .any(|m| replacement_backoff::is_kept_for_diagnosis(v, m) && range.contains(&m.pod.index));
    }
    let further = may_exceed.then(|| unused.filter(|index| !range.contains(index)));
    usual.into_iter().chain(further.into_iter().flatten()).nth(nth)
}
