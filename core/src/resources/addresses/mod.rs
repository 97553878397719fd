//! Which addresses a cluster uses if its spec does not say. Pure.

pub mod external;
pub mod name_slices;
pub mod services;

use crate::model::addresses::Addresses;
use crate::model::{Desired, KubernetesState, RecordedState};

/// Returns the spec with a choice of addresses: stable ones for a new cluster, and the present ones
/// for any other. The Services show them if the status was lost.
pub fn with_present_addresses(
    mut desired: Desired,
    kubernetes: &KubernetesState,
    recorded: &RecordedState,
) -> Desired {
    let is_stable = !recorded.formation_started || kubernetes.has_stable_addresses();
    let observed = if is_stable { Addresses::Service } else { Addresses::Pod };
    desired.access.addresses.get_or_insert(recorded.addresses.unwrap_or(observed));
    desired
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Shard;
    use crate::model::addresses::Route;
    use crate::model::addresses::external::{PresentService, ServiceKind, ServiceState, ServiceTarget};

    /// Returns the choice for a cluster that has this routed Service.
    fn choice(
        spec: Option<Addresses>,
        recorded: &RecordedState,
        routed: Option<ServiceTarget>,
    ) -> Option<Addresses> {
        let mut desired = Desired::default();
        desired.access.addresses = spec;
        let service = ServiceState::Present(PresentService {
            kind: ServiceKind::ClusterIp,
            port: None,
            is_current: true,
            follows_readiness: true,
            terminating: false,
            ip: None,
            route: Some(Route { to: (Shard(0), 0), holder: None }),
            version: None,
            uid: None,
        });
        let services = routed.map(|target| (target, service)).into_iter().collect();
        let kubernetes = KubernetesState { services, ..KubernetesState::default() };
        with_present_addresses(desired, &kubernetes, recorded).access.addresses
    }

    #[test]
    fn only_a_new_cluster_gets_stable_addresses_without_asking() {
        let (service, pod) = (Some(Addresses::Service), Some(Addresses::Pod));
        let formed = |addresses| RecordedState { formation_started: true, addresses, ..Default::default() };
        let member = Some(ServiceTarget::Member(Shard(0), 0));
        assert_eq!(choice(None, &RecordedState::default(), None), service);
        assert_eq!(choice(pod, &RecordedState::default(), None), pod);
        assert_eq!(choice(None, &formed(None), None), pod, "of an earlier release");
        assert_eq!(choice(None, &formed(None), Some(ServiceTarget::Primary)), pod);
        assert_eq!(choice(service, &formed(pod), None), service);
        assert_eq!(choice(None, &formed(None), member), service, "its status was lost");
        assert_eq!(choice(None, &formed(service), None), service, "its Services were deleted");
        assert_eq!(choice(None, &formed(pod), member), pod, "its Services are about to go");
    }
}
