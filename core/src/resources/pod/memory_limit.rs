//! Rejects a memory limit that is too low for the data, so that members keep their current limit.
//!
//! With such a limit, a member would be `OOMKilled` while syncing, or reject all writes once promoted.
//! The rest of the spec is still applied, and replacement Pods get the current limit.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use crate::model::memory_budget::MemoryBudget;
use crate::model::quantity::MEMORY;
use crate::model::valkey_config::MAXMEMORY;
use crate::model::{Advice, Desired, Memory, Phase, Pod, PodName, PodUid, SpecSource};
use crate::resources::{pod_revision, valkey_conf};

/// A node's memory overhead, in bytes (13 to 18 MB on Valkey 8.0.1 and 9.1.2 with 190 to 340 MB of
/// data).
const SERVER_OVERHEAD: u64 = 16 << 20;

/// If the spec lowers the memory limit below what a shard's data needs, returns the desired state with
/// the members' current limit, and a message for the user.
///
/// There are three exceptions:
///
/// - With `spec.purgeKeysOnRebalance`, the new limit applies, because the keys are deleted first.
/// - A rolling update that is in progress continues, because reverting it would also replace members. A resize is
///   not undone, however.
/// - A repair from an earlier template is judged by the planner, because only the repaired shard has to fit.
///
/// `memory_of` returns the memory usage of a Pod's node, if that node owns slots.
#[must_use]
pub fn with_sufficient_limit(
    desired: Desired,
    pods: &BTreeMap<PodName, Pod>,
    memory_of: impl Fn(&PodUid) -> Option<Memory>,
) -> (Desired, Option<Advice>) {
    let is_exempt = desired.purge || desired.source == SpecSource::PreviousTemplate;
    let Some(limit) = valkey_conf::memory_limit(&desired).filter(|_| !is_exempt) else {
        return (desired, None);
    };
    let usage = pods.values().filter_map(|p| Some((p, memory_of(&p.uid)?)));
    let too_large = usage
        .map(|(p, m)| (p, m, lowest_sufficient_limit(&desired, m)))
        .filter(|(p, _, minimum)| *minimum > limit && p.memory_limit.is_none_or(|current| current > limit));
    let Some((pod, memory, minimum)) = too_large.max_by_key(|(_, _, minimum)| *minimum) else {
        return (desired, None);
    };
    let desired_revision = pod_revision(&desired);
    let is_updated = |p: &Pod| p.revision == desired_revision && !matches!(p.phase, Phase::Finished { .. });
    if pods.values().any(is_updated) && pod.resources.attempt.is_none() {
        return (desired, None);
    }
    let alternative =
        if memory.evicts { "lower spec.config.maxmemory first to evict keys" } else { "delete keys" };
    let problem = format!(
        "spec.resources.limits.memory is {} MiB, but shard {} holds {} MiB: all Pods keep their current limit",
        limit >> 20,
        pod.shard,
        memory.used >> 20,
    );
    let advice =
        Advice::new(problem, format!("set at least {}Mi, or {alternative}", minimum.div_ceil(1 << 20)));
    if let Some(attempt) =
        pod.resources.attempt.as_ref().filter(|attempt| pod.resources.requested.satisfies(&attempt.to))
    {
        let mut resized = desired;
        resized.template.resources = (&attempt.to).into();
        return (resized, Some(advice));
    }
    // If the Pod's revision matches a spec without a limit, any limit on the Pod came from a LimitRange. Then leave the
    // limit unset, because copying it into the spec would change the revision and make the Pod outdated.
    let unlimited = Some(with_limit(&desired, None)).filter(|d| pod_revision(d) == pod.revision);
    (unlimited.unwrap_or_else(|| with_pod_limit(&desired, pod)), Some(advice))
}

/// Returns the largest node size in bytes: the highest memory limit in the spec or on any Pod. A Pod
/// without a limit is sized by its memory usage, rounded up to a power of two to keep the result
/// stable.
pub fn node_size(
    desired: &Desired,
    pods: &BTreeMap<PodName, Pod>,
    memory_of: impl Fn(&PodUid) -> Option<Memory>,
) -> u64 {
    let size = |pod: &Pod| pod.memory_limit.or_else(|| memory_of(&pod.uid)?.used.checked_next_power_of_two());
    pods.values().filter_map(size).chain(valkey_conf::memory_limit(desired)).max().unwrap_or(0)
}

/// Returns the lowest limit, in bytes, that fits the data and still allows writes. Write headroom is
/// ignored if the node evicts keys or the spec sets `maxmemory`.
fn lowest_sufficient_limit(desired: &Desired, memory: Memory) -> u64 {
    let needed_for_data = memory.used + memory.used / 20 + SERVER_OVERHEAD;
    let skips_write_headroom = memory.evicts || desired.config.contains_key(MAXMEMORY);
    let needed_for_writes = if skips_write_headroom { 0 } else { MemoryBudget::limit_for(memory.used) };
    needed_for_data.max(needed_for_writes)
}

/// Returns the desired state with this Pod's memory limit. Users usually lower the request along with the limit, so
/// this also sets the request to the Pod's limit if the result is the spec that the Pod was created from.
fn with_pod_limit(desired: &Desired, pod: &Pod) -> Desired {
    let limited = with_limit(desired, pod.memory_limit);
    let mut with_equal_request = limited.clone();
    if let (Some(requests), Some(bytes)) =
        (&mut with_equal_request.template.resources.requests, pod.memory_limit)
    {
        requests.insert(MEMORY.to_owned(), Quantity(bytes.to_string()));
    }
    if pod_revision(&with_equal_request) == pod.revision { with_equal_request } else { limited }
}

fn with_limit(desired: &Desired, bytes: Option<u64>) -> Desired {
    let mut adjusted = desired.clone();
    let limits = adjusted.template.resources.limits.get_or_insert_default();
    match bytes {
        Some(bytes) => drop(limits.insert(MEMORY.to_owned(), Quantity(bytes.to_string()))),
        None => drop(limits.remove(MEMORY)),
    }
    adjusted
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Revision, Shard};

    const MIB: u64 = 1 << 20;

    /// Returns a one-shard desired state with this memory limit.
    fn target(limit: Option<u64>) -> Desired {
        let desired = Desired { shards: 1, ..Desired::default() };
        with_limit(&desired, limit)
    }

    /// Returns a single Pod, given the limit in the spec that it was created from and its effective
    /// limit.
    fn member((spec_limit, effective_limit): (Option<u64>, Option<u64>)) -> BTreeMap<PodName, Pod> {
        let name = PodName::new("valkey-c-0-0");
        let original = pod_revision(&target(spec_limit));
        let pod = Pod {
            memory_limit: effective_limit,
            phase: Phase::Running,
            ..Pod::new(name.clone(), PodUid::new("u"), (Shard(0), 0), original)
        };
        [(name, pod)].into()
    }

    /// Returns the resulting revision and refusal for a Pod that uses `used` bytes and has the `original` limits.
    fn apply_limit(
        desired: &Desired,
        original: (Option<u64>, Option<u64>),
        used: u64,
    ) -> (Revision, Option<Advice>) {
        let (adjusted, refusal) = with_sufficient_limit(desired.clone(), &member(original), |_| {
            Some(Memory { used, ..Memory::default() })
        });
        (pod_revision(&adjusted), refusal)
    }

    #[test]
    fn rejects_low_limit_and_suggests_minimum() {
        for before in [None, Some(2048 * MIB)] {
            let (revision, refusal) = apply_limit(&target(Some(64 * MIB)), (before, before), 332 * MIB);
            assert_eq!(revision, pod_revision(&target(before)), "the Pod revision should not change");
            let refusal = refusal.unwrap().to_string();
            for expected in ["is 64 MiB", "shard 0 holds 332 MiB", "at least 511Mi"] {
                assert!(refusal.contains(expected), "{expected}: {refusal}");
            }
            assert_eq!(apply_limit(&target(Some(511 * MIB)), (before, before), 332 * MIB).1, None);
            assert!(apply_limit(&target(Some(510 * MIB)), (before, before), 332 * MIB).1.is_some());
        }
    }

    #[test]
    fn keeps_request_along_with_limit() {
        let guaranteed = |bytes: u64| {
            let mut desired = target(Some(bytes));
            let requests = desired.template.resources.requests.get_or_insert_default();
            requests.insert(MEMORY.to_owned(), Quantity(bytes.to_string()));
            desired
        };
        let mut pods = member((None, Some(1024 * MIB)));
        for pod in pods.values_mut() {
            pod.revision = pod_revision(&guaranteed(1024 * MIB));
        }
        let full = |_: &PodUid| Some(Memory { used: 332 * MIB, ..Memory::default() });
        let (adjusted, refusal) = with_sufficient_limit(guaranteed(64 * MIB), &pods, full);
        assert_eq!(pod_revision(&adjusted), pod_revision(&guaranteed(1024 * MIB)));
        assert!(refusal.is_some());
    }

    #[test]
    fn does_not_adopt_limit_range_default() {
        let (revision, refusal) = apply_limit(&target(Some(64 * MIB)), (None, Some(1024 * MIB)), 332 * MIB);
        assert_eq!((revision, refusal.is_some()), (pod_revision(&target(None)), true));
    }

    #[test]
    fn accepts_equal_or_higher_limit() {
        for limit in [64, 65] {
            let desired = target(Some(limit * MIB));
            assert_eq!(
                apply_limit(&desired, (Some(64 * MIB), Some(64 * MIB)), 60 * MIB),
                (pod_revision(&desired), None)
            );
        }
    }

    #[test]
    fn cache_needs_no_write_headroom() {
        let desired = target(Some(400 * MIB));
        let refusal = |used| {
            let usage = |_: &PodUid| Some(Memory { used, evicts: true, ..Memory::default() });
            with_sufficient_limit(desired.clone(), &member((None, None)), usage).1
        };
        assert_eq!(refusal(332 * MIB), None);
        assert!(refusal(380 * MIB).unwrap().next.contains("lower spec.config.maxmemory first"));
    }

    #[test]
    fn continues_update_in_progress() {
        let mut pods = member((None, None));
        let desired = target(Some(64 * MIB));
        let name = PodName::new("valkey-c-0-1");
        let new_pod = Pod::new(name.clone(), PodUid::new("v"), (Shard(0), 1), pod_revision(&desired));
        pods.insert(name, new_pod);
        let full = |_: &PodUid| Some(Memory { used: 332 * MIB, ..Memory::default() });
        assert_eq!(with_sufficient_limit(desired.clone(), &pods, full), (desired, None));
    }
}
