//! Derives the effective spec from the simulated world, with the operator's own function.

use std::collections::BTreeMap;

use valkey_cluster_operator::model::addresses::Addresses;
use valkey_cluster_operator::model::addresses::external::ServiceTarget;
use valkey_cluster_operator::model::{
    Desired, EffectiveSpec, ObservationHistory, Pod, PodName, RecordedState, SpecSource, ValkeyState,
};
use valkey_cluster_operator::plan::record::recorded_state;
use valkey_cluster_operator::resources::addresses::ServiceSummary;
use valkey_cluster_operator::resources::creation_defaults::find_defaults;
use valkey_cluster_operator::resources::effective_spec::{LiveCluster, effective_spec};
use valkey_cluster_operator::resources::valkey_conf::parse_spec_settings;
use valkey_cluster_operator::resources::working_spec;

use crate::sim::world::World;

impl World {
    /// Returns the state recorded in the status.
    pub(super) fn recorded_state(&self) -> RecordedState {
        RecordedState {
            formation_started: self.resource.formation_started,
            formation_complete: self.resource.formation_complete,
            shards_with_slots: self.resource.shards_with_slots.clone(),
            shape: self.resource.shape.clone(),
            ..self.resource.status.as_ref().map_or_default(recorded_state)
        }
    }

    /// Returns the settings from `spec.config` that are in `valkey.conf`.
    pub(crate) fn start_settings_in_file(&self) -> BTreeMap<String, String> {
        self.kube.config_file.as_deref().map_or_default(parse_spec_settings)
    }

    /// Returns the spec that the operator chooses from the manifest. A script has no manifest, and can only break the
    /// image, so its fallback is the current spec with the last working image. For it, this also derives
    /// whether the cluster has a Service for its primary, which standalone (non-cluster) clients need.
    pub(super) fn spec_with_fallback(&self, history: &ObservationHistory) -> Desired {
        let depth = history.template_fallback.depth(self.resource.desired.generation);
        if let Some(manifest) = &self.resource.manifest {
            let status = self.resource.status.as_ref();
            let members = || self.kube.pods.values().map(|object| object.pod.clone()).collect();
            let defaults = find_defaults(manifest, status, None, members, |_| Vec::new());
            return working_spec::choose(manifest, status, defaults, depth).expect("the spec is valid");
        }
        let mut desired = self.resource.desired.clone();
        let access = &mut desired.access;
        access.has_primary_service = desired.shards == 1 && access.addresses != Some(Addresses::Pod);
        access.has_standalone_clients &= access.has_primary_service;

        let Some(working_image) = &self.resource.working_image else { return desired };
        if *working_image == desired.template.image || desired.purge {
            return desired;
        }
        desired.source = SpecSource::UntriedTemplate;
        desired.has_earlier_template = depth == 0;
        if depth > 0 {
            desired.source = SpecSource::PreviousTemplate;
            desired.template.image.clone_from(working_image);
        }
        desired
    }

    /// Adjusts a spec to the observed Pods and nodes. External access is not simulated.
    pub(super) fn effective_spec(
        &self,
        requested: Desired,
        pods: &BTreeMap<PodName, Pod>,
        valkey: &ValkeyState,
        recorded: &RecordedState,
    ) -> EffectiveSpec {
        let mut routed = self.services.all.iter().filter(|(_, service)| service.route.is_some());
        let has_stable_addresses = routed.any(|(target, _)| *target != ServiceTarget::Primary);
        let live = LiveCluster {
            pods,
            valkey,
            recorded,
            services: ServiceSummary { has_stable_addresses, has_external: false },
            config_file: self.kube.config_file.as_deref(),
            system_secret: None,
            network_policy: None,
            has_usable_certificate: self.has_usable_certificate(),
        };
        effective_spec(requested, &live)
    }

    /// Returns the effective spec as far as the API server's current objects determine it, without querying
    /// any node.
    pub(crate) fn current_spec(&self) -> EffectiveSpec {
        let pods = self.kube.pods.iter().map(|(name, object)| (name.clone(), object.pod.clone())).collect();
        self.effective_spec(
            self.resource.desired.clone(),
            &pods,
            &ValkeyState::default(),
            &self.recorded_state(),
        )
    }
}
