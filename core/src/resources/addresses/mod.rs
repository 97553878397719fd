//! Chooses the default for `spec.networking.addresses`.

pub mod external;
pub mod name_slices;
pub mod services;

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;

use self::services::{parse_service_target, recorded_route, service_kind};
use crate::model::addresses::Addresses;
use crate::model::addresses::external::ServiceTarget;
use crate::model::{Desired, RecordedState};

/// The facts about a cluster's Services that can be determined without a spec.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServiceSummary {
    /// Whether any Service provides a node's stable address.
    pub has_stable_addresses: bool,
    /// Whether any Service is reachable from outside Kubernetes, or soon will be.
    pub has_external: bool,
}

impl ServiceSummary {
    /// Summarises the named cluster's Services. Other Services are ignored.
    pub fn of<'a>(cluster: &str, services: impl IntoIterator<Item = &'a Service>) -> Self {
        let mut summary = Self::default();
        for service in services {
            let Some(target) = parse_service_target(cluster, &service.name_any()) else { continue };
            summary.has_stable_addresses |=
                target != ServiceTarget::Primary && recorded_route(service).is_some();
            summary.has_external |= service_kind(service).is_external();
        }
        summary
    }
}

/// Fills in `networking.addresses`. A new cluster gets stable addresses, and an existing cluster keeps its
/// mode, which is inferred from its Services if the status was lost.
pub(super) fn with_default_addresses(
    mut desired: Desired,
    services: ServiceSummary,
    recorded: &RecordedState,
) -> Desired {
    let is_stable = !recorded.formation_started || services.has_stable_addresses;
    let observed = if is_stable { Addresses::Service } else { Addresses::Pod };
    desired.access.addresses.get_or_insert(recorded.addresses.unwrap_or(observed));
    desired
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Shard;
    use crate::model::addresses::Route;
    use crate::model::addresses::external::ServiceKind;

    /// Returns the chosen address mode. `routed` is an existing Service that the operator has pointed at a Pod.
    fn chosen_mode(
        spec: Option<Addresses>,
        recorded: &RecordedState,
        routed: Option<ServiceTarget>,
    ) -> Option<Addresses> {
        let mut desired = Desired::default();
        desired.access.addresses = spec;
        desired.key.name = "c".to_owned();
        let route = Route { to: (Shard(0), 0), holder: None };
        let service = routed.map(|target| {
            services::build_node_service(&desired, target, (ServiceKind::ClusterIp, Some(&route)), true)
        });
        with_default_addresses(desired, ServiceSummary::of("c", &service), recorded).access.addresses
    }

    #[test]
    fn only_new_clusters_default_to_stable_addresses() {
        let (service, pod) = (Some(Addresses::Service), Some(Addresses::Pod));
        let formed = |addresses| RecordedState { formation_started: true, addresses, ..Default::default() };
        let member = Some(ServiceTarget::Member(Shard(0), 0));
        assert_eq!(chosen_mode(None, &RecordedState::default(), None), service);
        assert_eq!(chosen_mode(pod, &RecordedState::default(), None), pod);
        assert_eq!(
            chosen_mode(None, &formed(None), None),
            pod,
            "for a cluster created by an earlier release"
        );
        assert_eq!(chosen_mode(None, &formed(None), Some(ServiceTarget::Primary)), pod);
        assert_eq!(chosen_mode(service, &formed(pod), None), service);
        assert_eq!(chosen_mode(None, &formed(None), member), service, "after the status was lost");
        assert_eq!(chosen_mode(None, &formed(service), None), service, "after the Services were deleted");
        assert_eq!(chosen_mode(None, &formed(pod), member), pod, "while obsolete Services still exist");
    }
}
