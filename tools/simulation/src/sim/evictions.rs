//! Simulates evictions. The API server allows an eviction only within the shard's disruption budget,
//! and `kubectl drain` retries until it succeeds.

use std::collections::BTreeMap;

use k8s_openapi::api::policy::v1::PodDisruptionBudgetSpec;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use valkey_cluster_operator::model::{Phase, PodName, Shard, Snapshot};
use valkey_cluster_operator::resources::disruption_budgets;

use crate::sim::kubernetes::PodObject;
use crate::sim::operator::mutant::{EVICTION_BUDGETS, Mutant};
use crate::sim::ticks;
use crate::sim::world::World;

/// The eviction retry interval, in milliseconds.
const RETRY_MS: i64 = 1000;

/// Milliseconds after which an eviction is no longer retried, unless the Pod's worker is being drained.
const GIVE_UP_MS: i64 = 60_000;

/// Returns the desired `PodDisruptionBudget` of each shard that needs one in this snapshot.
pub(crate) fn desired_budgets(snapshot: &Snapshot) -> BTreeMap<Shard, PodDisruptionBudgetSpec> {
    let shards = disruption_budgets::protected_shards(snapshot).into_iter();
    shards.map(|shard| (shard, disruption_budgets::build_spec(&snapshot.desired, shard))).collect()
}

impl World {
    /// Starts trying to evict a Pod.
    pub(crate) fn request_eviction(&mut self, name: &PodName) {
        self.kube.pods.get_mut(name).expect("the Pod should exist").eviction_requested_at = Some(self.now);
    }

    /// Whether any eviction is still being retried.
    pub(crate) fn has_waiting_eviction(&self) -> bool {
        self.kube.pods.values().any(|o| o.eviction_requested_at.is_some() && !o.pod.terminating)
    }

    /// Attempts the evictions that are due in this tick, and abandons those that have timed out.
    pub(crate) fn run_evictions(&mut self) {
        for object in self.kube.pods.values_mut() {
            let worker = object.pod.worker.as_ref().and_then(|name| self.kube.workers.get(name));
            if !worker.is_some_and(|w| w.worker.draining) {
                object.eviction_requested_at.take_if(|since| self.now - *since > ticks(GIVE_UP_MS));
            }
        }
        // The first attempt comes one tick after the request, and then one every `RETRY_MS`.
        let is_due = |o: &&PodObject| {
            !o.pod.terminating
                && o.eviction_requested_at.is_some_and(|since| (self.now - since) % ticks(RETRY_MS) == 1)
        };
        let due: Vec<PodName> = self.kube.pods.values().filter(is_due).map(|o| o.pod.name.clone()).collect();
        for name in due {
            if self.can_evict(&self.kube.pods[&name]) {
                self.evict(&name);
            }
        }
    }

    /// Whether the API server allows the eviction. Budgets only protect running Pods.
    fn can_evict(&self, object: &PodObject) -> bool {
        let is_ready = |o: &PodObject| {
            let worker = o.pod.worker.as_ref().and_then(|w| self.kube.workers.get(w));
            o.pod.gate == Some(true)
                && o.pod.phase == Phase::Running
                && !o.pod.terminating
                && worker.is_some_and(|w| w.worker.unreachable_since.is_none())
        };
        if self.kube.unreachable {
            return false;
        }
        let shard = object.pod.shard;
        let Some(budget) = self.kube.budgets.get(&shard) else { return true };
        if object.pod.phase != Phase::Running || self.mutant == Mutant::Protection(EVICTION_BUDGETS) {
            return true;
        }
        if !is_ready(object) && budget.unhealthy_pod_eviction_policy.as_deref() == Some("AlwaysAllow") {
            return true;
        }
        let Some(IntOrString::Int(min_ready)) = budget.min_available else { return false };
        let others = self.kube.pods.values().filter(|o| o.pod.shard == shard && o.pod.uid != object.pod.uid);
        i32::try_from(others.filter(|o| is_ready(o)).count()).is_ok_and(|ready| ready >= min_ready)
    }

    fn evict(&mut self, name: &PodName) {
        self.note(&format!("{name} is evicted"));
        self.kube.delete(name, self.now, &mut self.rng);
        let object = self.kube.pods.get_mut(name).expect("a terminating Pod should still exist");
        object.pod.disrupted = true;
        let uid = object.pod.uid.clone();
        self.checks.evicted.insert(uid, self.now);
        self.wake();
    }
}
