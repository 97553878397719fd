//! Chooses each shard's initial primary, spreading them evenly across workers and zones.

use std::collections::BTreeMap;

use crate::model::{Shard, SpreadMode};
use crate::plan::algorithms::even_spread::{BalanceScope, Location, spread_evenly};
use crate::view::{ClusterView, Member};

/// Returns the initial primary of each desired shard that has a responsive node. Slot owners keep their
/// role. Replicas, whose primary may have died during formation, cannot be assigned slots.
pub(crate) fn initial_primaries<'v, 'a>(v: &'v ClusterView<'a>) -> BTreeMap<Shard, &'v Member<'a>> {
    let mut choices: BTreeMap<Shard, Vec<&Member<'a>>> = BTreeMap::new();
    for shard in v.snapshot.desired.shards() {
        let all = v.staying(shard).filter(|m| m.node().is_some_and(|n| !n.loading));
        let primaries = all.filter(|m| m.link().is_none());
        let (owners, others): (Vec<_>, Vec<_>) =
            primaries.partition(|m| m.node().is_some_and(|n| !n.slots().is_empty()));
        choices.insert(shard, if owners.is_empty() { prefer_reliable_workers(v, others) } else { owners });
    }
    let locations: BTreeMap<Shard, Vec<Location<'_>>> = choices
        .iter()
        .map(|(shard, members)| (*shard, members.iter().map(|m| location_of(v, m)).collect()))
        .collect();
    let chosen = spread_evenly(&locations, balance_scope(v));
    choices
        .into_iter()
        .filter_map(|(shard, members)| Some((shard, *members.get(*chosen.get(&shard)?)?)))
        .collect()
}

/// Returns those of the possible primaries whose workers are reliable, or all of them if there is none.
pub(crate) fn prefer_reliable_workers<'v, 'a>(
    v: &ClusterView<'a>,
    members: Vec<&'v Member<'a>>,
) -> Vec<&'v Member<'a>> {
    let (unreliable, reliable): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|m| v.snapshot.has_unreliable_worker(m.pod));
    if reliable.is_empty() { unreliable } else { reliable }
}

/// Returns whether the spec spreads primaries across workers and across zones.
pub(crate) fn balance_scope(v: &ClusterView<'_>) -> BalanceScope {
    let scheduling = &v.snapshot.desired.template.scheduling;
    let is_enabled = |mode: SpreadMode| mode != SpreadMode::Disabled;
    BalanceScope {
        workers: is_enabled(scheduling.node.primaries),
        zones: is_enabled(scheduling.zone.primaries),
    }
}

/// Returns the member's location. An unscheduled member is treated as having a worker to itself.
pub(crate) fn location_of<'a>(v: &ClusterView<'a>, m: &Member<'a>) -> Location<'a> {
    let worker = m.pod.worker.as_ref();
    let zone = worker.and_then(|w| v.snapshot.kubernetes.workers.get(w)).and_then(|w| w.zone.as_ref());
    Location {
        worker: worker.map_or(m.pod.name.as_str(), |w| w.as_str()),
        zone: zone.map(crate::model::Zone::as_str),
    }
}
