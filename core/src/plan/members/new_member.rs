//! Builds the step that creates a member, shared by the rules for missing, outdated and unreachable members.

use crate::model::addresses::external::ServiceTarget;
use crate::model::{ApiStep, PlacementConstraints, Proposal, Reason, Shard, SpecSource, known_faults};
use crate::plan::analysis::addresses;
use crate::plan::analysis::addresses::{external, services};
use crate::plan::analysis::replacement_backoff;
use crate::resources::addresses::external::has_external_services;
use crate::resources::addresses::services::baseline_indexes;
use crate::resources::labels::pod_name;
use crate::resources::valkey_conf::memory_limit;
use crate::view::ClusterView;

/// Returns the step for the `nth` new member of the shard in this pass. `placement::assign` chooses
/// the worker.
pub(crate) fn create_step(
    v: &ClusterView<'_>,
    shard: Shard,
    nth: usize,
    reason: Reason,
    note: String,
) -> Option<Proposal> {
    if is_template_too_small(v, shard) {
        return None;
    }
    let index = next_index(v, shard, nth, reason)?;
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
    Some(Proposal::new(step, reason, note))
}

/// Whether new Pods come from an earlier template, whose memory limit the shard has outgrown.
pub(crate) fn is_template_too_small(v: &ClusterView<'_>, shard: Shard) -> bool {
    let s = v.snapshot;
    s.desired.source == SpecSource::PreviousTemplate
        && memory_limit(&s.desired).is_some_and(|limit| !s.fits_shard(shard, limit))
}

/// Returns the Pod index (the last number in the Pod's name) of the `nth` new member, or `None` if the member must
/// wait. Lower indexes are preferred.
fn next_index(v: &ClusterView<'_>, shard: Shard, nth: usize, reason: Reason) -> Option<u16> {
    // Do not roll out a Valkey version that would redirect clients without the ports that its peers announce.
    if reason == Reason::Upgrade
        && let Some(version) = known_faults::parse_image_version(&v.snapshot.desired.template.image)
        && external::ignores_ports(v, version)
    {
        return None;
    }
    let indexes = Indexes { view: v, shard, wants_stable_addresses: addresses::are_enabled(v) };
    if indexes.wants_stable_addresses || !services::carry_external_traffic(v) {
        return indexes.unused().nth(nth);
    }
    indexes.nth_for_pod_services(nth, reason)
}

/// The member indexes of a shard.
struct Indexes<'v, 'a> {
    view: &'v ClusterView<'a>,
    shard: Shard,
    wants_stable_addresses: bool,
}

/// Ranks free indexes. Fields are compared in order, and the lowest rank is used first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct IndexRank {
    has_no_service_address: bool,
    /// Clients may still have the hostname in their DNS caches.
    may_be_in_dns_cache: bool,
}

impl Indexes<'_, '_> {
    fn unused(&self) -> impl Iterator<Item = u16> {
        (0..=u16::MAX).filter(|&index| self.is_free(index) && !self.may_be_in_dns_cache(index))
    }

    /// Chooses an index when clients connect through Services that select Pods by name. The baseline indexes
    /// (enough for the shard's copies plus one replacement) get such Services in advance, so they are preferred. A
    /// planned replacement waits for an index whose Service has an address, but a missing copy never waits.
    fn nth_for_pod_services(&self, nth: usize, reason: Reason) -> Option<u16> {
        let v = self.view;
        let range = baseline_indexes(&v.snapshot.desired);
        let mut baseline: Vec<u16> = range.clone().filter(|&index| self.is_free(index)).collect();
        baseline.sort_by_key(|&index| IndexRank {
            has_no_service_address: !self.has_service_address(index),
            may_be_in_dns_cache: self.may_be_in_dns_cache(index),
        });
        if reason.is_planned_replacement() {
            baseline.retain(|&index| self.has_service_address(index));
            // Without external Services, clients come through a gateway that may look up the Pods by
            // hostname, so also avoid names that may still be in a DNS cache.
            if !has_external_services(&v.snapshot.kubernetes) {
                baseline.retain(|&index| !self.may_be_in_dns_cache(index));
            }
            // A failed Pod keeps its name until it has a replacement, so waiting would not free it.
            let failed_pod_holds_index = v
                .members(self.shard)
                .iter()
                .any(|m| replacement_backoff::is_kept_for_diagnosis(v, m) && range.contains(&m.pod.index));
            if !failed_pod_holds_index {
                return baseline.get(nth).copied();
            }
        }
        let additional = self.unused().filter(|index| !range.contains(index));
        baseline.into_iter().chain(additional).nth(nth)
    }

    fn is_free(&self, index: u16) -> bool {
        let s = self.view.snapshot;
        let name = pod_name(&s.desired.key.name, self.shard, index);
        !s.kubernetes.pods.contains_key(&name)
            && !s.kubernetes.unavailable_pod_names.contains(&name)
            && !self.is_taken_by_address(index)
    }

    /// Whether clients may still resolve this index's hostname to a Pod that has just left. They would
    /// connect to the old address, which may belong to another cluster by now.
    fn may_be_in_dns_cache(&self, index: u16) -> bool {
        let s = self.view.snapshot;
        !self.wants_stable_addresses
            && s.desired.host_names.is_some()
            && s.history.may_be_in_dns_cache(&pod_name(&s.desired.key.name, self.shard, index), s.now)
    }

    /// Whether a new Pod with this index would get another node's clients. That happens if a stable address still
    /// routes to this index. It also happens while stable addresses are being disabled, if a member still announces
    /// the Service that is named after this Pod.
    fn is_taken_by_address(&self, index: u16) -> bool {
        for address in addresses::of_shard(self.view, self.shard) {
            let Some(route) = address.route else { continue };
            let is_held = route.holder.is_some();
            let is_selected = route.to == (self.shard, index) && (is_held || address.index != index);
            let is_announced = !self.wants_stable_addresses && address.index == index && is_held;
            if is_selected || is_announced {
                return true;
            }
        }
        false
    }

    fn has_service_address(&self, index: u16) -> bool {
        services::has_address(self.view, ServiceTarget::Member(self.shard, index))
    }
}
