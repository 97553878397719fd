//! Simulates the scheduler: its required constraints, and how it scores a Pod's preferences.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand_chacha::ChaCha12Rng;
use valkey_cluster_operator::model::{Moment, Phase, PodName, Shard, Worker, WorkerName, Zone};

use super::{Kubernetes, PodObject, pod_problem, reserved_memory};
use crate::sim::TICK_MS;

/// Milliseconds from a server's exit until the kubelet has stopped the rest of its Pod and reports it as failed.
const POD_TEARDOWN_MS: i64 = 2000;

impl PodObject {
    /// Whether the scheduler still counts the Pod, which it does until the Pod has failed or is removed.
    fn is_seen_by_scheduler(&self, now: i64) -> bool {
        !matches!(self.pod.phase, Phase::Finished { at, .. } if Moment(now * TICK_MS).since(at) >= POD_TEARDOWN_MS)
    }
}

impl Kubernetes {
    /// Returns the Pods of the shard that the scheduler sees on the worker.
    fn copies_on(&self, shard: Shard, worker: &WorkerName, now: i64) -> impl Iterator<Item = &PodObject> {
        self.pods.values().filter(move |o| {
            o.pod.shard == shard && o.pod.worker.as_ref() == Some(worker) && o.is_seen_by_scheduler(now)
        })
    }

    /// Whether a Pod that has exited or is terminating keeps this one off its preferred worker. The scheduler scales
    /// node affinity and Pod anti-affinity to the same range, whatever their weights, so a worker without any Pod of
    /// the shard then scores as high as the preferred one.
    fn is_repelled(&self, object: &PodObject, now: i64) -> bool {
        let Some(worker) = &object.preferred_worker else { return false };
        let repels = |o: &PodObject| {
            (o.pod.terminating || matches!(o.pod.phase, Phase::Finished { .. }))
                && !object.constraints.departed.contains(&o.pod.reference())
        };
        !object.strict_workers && self.copies_on(object.pod.shard, worker, now).any(repels)
    }

    /// Whether the scheduling constraints of this Pod and the existing Pods allow this worker.
    fn satisfies_constraints(&self, object: &PodObject, w: &Worker, now: i64) -> bool {
        let constraints = &object.constraints;
        let mut copies = self.copies_on(object.pod.shard, &w.name, now);
        let repels = |o: &PodObject| {
            (object.strict_workers && o.pod.placement.has_anti_affinity_label)
                || (o.strict_workers && object.pod.placement.has_anti_affinity_label)
        };
        w.zone.as_ref().is_none_or(|z| !constraints.excluded_zones.contains(z))
            && constraints.zone.as_ref().is_none_or(|z| w.zone.as_ref() == Some(z))
            && !copies.any(repels)
            && (!object.strict_zones || self.satisfies_zone_spread(object, w))
    }

    /// Evaluates `maxSkew: 1` across zones, with `DoNotSchedule` and `nodeTaintsPolicy: Honor`. A
    /// worker without a zone is ineligible. Terminating Pods are ignored, as are zones without a
    /// schedulable worker.
    fn satisfies_zone_spread(&self, object: &PodObject, w: &Worker) -> bool {
        let schedulable = self.workers.values().filter(|o| o.is_schedulable());
        let zones: BTreeSet<&Zone> = schedulable.filter_map(|o| o.worker.zone.as_ref()).collect();
        let zone_of = |o: &PodObject| self.workers.get(o.pod.worker.as_ref()?)?.worker.zone.as_ref();
        let is_counted = |o: &&PodObject| {
            o.pod.shard == object.pod.shard
                && o.pod.placement.has_anti_affinity_label
                && !o.pod.terminating
                && !matches!(o.pod.phase, Phase::Finished { .. })
        };
        let copies =
            |zone: &Zone| self.pods.values().filter(is_counted).filter(|o| zone_of(o) == Some(zone)).count();
        let min_copies = zones.iter().map(|z| copies(z)).min().unwrap_or(0);
        let own_count = usize::from(object.pod.placement.has_anti_affinity_label);
        w.zone.as_ref().is_some_and(|zone| copies(zone) + own_count <= min_copies + 1)
    }

    /// Binds each pending Pod to its preferred worker if possible, or else to the eligible worker with
    /// the fewest Pods.
    pub(super) fn schedule(&mut self, now: i64, rng: &mut ChaCha12Rng) {
        let unscheduled: Vec<PodName> = self
            .pods
            .iter()
            .filter(|(_, o)| o.pod.worker.is_none() && !o.pod.terminating)
            .map(|(n, _)| n.clone())
            .collect();
        for name in unscheduled {
            let pod_count =
                |w: &WorkerName| self.pods.values().filter(|o| o.pod.worker.as_ref() == Some(w)).count();
            let eligible = self.workers.values().filter(|w| {
                w.is_schedulable()
                    && pod_count(&w.worker.name) < w.capacity
                    && self.has_room_on(&w.worker.name, reserved_memory(&self.pods[&name].pod))
                    && self.satisfies_constraints(&self.pods[&name], &w.worker, now)
            });
            let object = &self.pods[&name];
            let is_repelled = self.is_repelled(object, now);
            let best = eligible.min_by_key(|w| {
                let worker = &w.worker.name;
                let is_avoided =
                    is_repelled && self.copies_on(object.pod.shard, worker, now).next().is_some();
                (is_avoided, Some(worker) != object.preferred_worker.as_ref(), pod_count(worker))
            });
            let chosen = best.map(|w| w.worker.name.clone());
            let Some(object) = self.pods.get_mut(&name) else { continue };
            match chosen {
                Some(worker) => {
                    object.pod.worker = Some(worker);
                    object.pod.problem = None;
                    object.starts_at = Some(now + rng.random_range(3..=12));
                }
                None => object.pod.problem = Some(pod_problem("Unschedulable", "0 workers are available")),
            }
        }
    }
}
