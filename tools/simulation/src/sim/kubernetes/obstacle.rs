//! What can stop a change halfway: a memory quota, an admission rule, or workers without free memory.

use std::collections::BTreeMap;

use valkey_cluster_operator::model::rollout::Resources;
use valkey_cluster_operator::model::{Desired, Phase, Pod, WorkerName};
use valkey_cluster_operator::resources::pod_revision;

use super::Kubernetes;

/// An obstacle to new and resized Pods. Sizes are in bytes.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Obstacle {
    /// A quota on the sum of the memory limits.
    Quota(u64),
    /// A policy that admits only Pods like those of this spec.
    Admission(Box<Desired>),
    /// The memory of each worker.
    FullWorkers(BTreeMap<WorkerName, u64>),
}

/// Returns the memory that Kubernetes sets aside for a Pod. During a resize, that is the larger size.
pub(crate) fn reserved_memory(pod: &Pod) -> u64 {
    if matches!(pod.phase, Phase::Finished { .. }) {
        return 0;
    }
    limit_of(&pod.resources.requested).max(pod.resources.applied_limit().unwrap_or(0))
}

fn limit_of(resources: &Resources) -> u64 {
    resources.memory().map_or(0, |size| size.limit)
}

impl Kubernetes {
    /// Returns the memory that all Pods reserve.
    pub(crate) fn memory_in_quota(&self) -> u64 {
        self.pods.values().map(|object| reserved_memory(&object.pod)).sum()
    }

    /// Returns the memory that a worker has given to its Pods.
    pub(crate) fn memory_on(&self, worker: &WorkerName) -> u64 {
        let pods =
            self.pods.values().map(|object| &object.pod).filter(|pod| pod.worker.as_ref() == Some(worker));
        pods.map(|pod| reserved_memory(pod).min(pod.resources.applied_limit().unwrap_or(0))).sum()
    }

    pub(crate) fn has_room_on(&self, worker: &WorkerName, bytes: u64) -> bool {
        let Some(Obstacle::FullWorkers(capacity)) = &self.obstacle else { return true };
        self.memory_on(worker) + bytes <= capacity[worker]
    }

    /// Returns the API server's error for a new Pod from this spec.
    pub(crate) fn admit_pod(&self, desired: &Desired) -> Result<(), String> {
        if let Some(Obstacle::Admission(allowed)) = &self.obstacle {
            let (new, known) = (&desired.template, &allowed.template);
            let has_known_metadata = new.metadata.labels == known.metadata.labels
                && new.metadata.annotations.keys().all(|key| known.metadata.annotations.contains_key(key));
            if pod_revision(desired) != pod_revision(allowed)
                || !has_known_metadata
                || new.scheduling != known.scheduling
            {
                return Err("denied by a policy".to_owned());
            }
        }
        self.admit_growth(limit_of(&(&desired.template.resources).into()))
    }

    /// Returns the API server's error for giving the Pod these resources.
    pub(crate) fn admit_resize(&self, pod: &Pod, to: &Resources) -> Result<(), String> {
        if let Some(Obstacle::Admission(allowed)) = &self.obstacle
            && limit_of(to) > limit_of(&(&allowed.template.resources).into())
        {
            return Err("denied by a policy".to_owned());
        }
        self.admit_growth(limit_of(to).saturating_sub(reserved_memory(pod)))
    }

    fn admit_growth(&self, bytes: u64) -> Result<(), String> {
        match self.obstacle {
            Some(Obstacle::Quota(limit)) if bytes > 0 && self.memory_in_quota() + bytes > limit => {
                Err(format!("exceeded quota: limits.memory={limit}"))
            }
            _ => Ok(()),
        }
    }
}
