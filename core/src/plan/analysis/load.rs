//! The cluster's measured load, and the thresholds for starting a round of load-based slot moves.

use crate::model::Shard;
use crate::model::balance::{LoadFacts, Measure, covers_all_slots_once};
use crate::model::quantity::parse_thousandths;
use crate::plan::analysis::layout_check::headroom_for;
use crate::plan::analysis::slot_ownership::owners_after_migration;
use crate::view::ClusterView;

/// The minimum CPU usage that justifies a round, as a percentage of one core or of the CPU limit if lower.
const CPU_FLOOR_PERCENT: u64 = 30;
/// The minimum shard traffic that justifies a round, in bytes per second.
const TRAFFIC_FLOOR: u64 = 10_000_000;
/// The minimum shard size that justifies a round, in bytes. If `maxmemory` is set, half of it is used
/// instead.
const MEMORY_FLOOR: u64 = 256 << 20;

/// Returns the inputs for balancing, or `None` without `spec.balance`, without load measurements, or
/// while slot ownership is changing.
pub fn load_facts(v: &ClusterView<'_>) -> Option<LoadFacts> {
    let settings = v.snapshot.desired.balance?;
    let load = v.snapshot.valkey.load.latest.as_deref().filter(|load| load.by == settings.by)?;
    let mut owners = owners_after_migration(v)?;
    owners.retain(|_, slots| !slots.is_empty());
    if !covers_all_slots_once(&owners) {
        return None;
    }
    let memory = |shard: &Shard| v.primary(*shard).and_then(|(_, node)| node.memory);
    let maxmemory = owners.keys().filter_map(memory).map(|m| m.limit).filter(|limit| *limit > 0).min();
    let room = headroom_for(v, v.snapshot.desired.shards);
    Some(LoadFacts {
        settings,
        load: load.clone(),
        room: owners
            .keys()
            .map(|shard| (*shard, memory(shard).map_or(0, |_| room.bytes_that_fit(*shard))))
            .collect(),
        room_of_new_shard: room.bytes_that_fit(Shard(u16::MAX)),
        floor: match settings.by {
            Measure::Cpu => usable_millicores(v) * 1_000_000 / 100 * CPU_FLOOR_PERCENT,
            Measure::Traffic => TRAFFIC_FLOOR,
            Measure::Memory => maxmemory.map_or(MEMORY_FLOOR, |limit| limit / 2),
        },
        owners,
    })
}

/// Returns the CPU available to Valkey's main thread, in millicores.
fn usable_millicores(v: &ClusterView<'_>) -> u64 {
    let limit = v.snapshot.desired.template.resources.limits.as_ref().and_then(|limits| limits.get("cpu"));
    let limit = limit.and_then(|limit| u64::try_from(parse_thousandths(&limit.0)?).ok());
    limit.filter(|limit| *limit > 0).map_or(1000, |limit| limit.min(1000))
}
